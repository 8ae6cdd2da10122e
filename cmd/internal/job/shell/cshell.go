package shell

import "regexp"

var (
	cShell = regexp.MustCompile(`^#!.*\bt?csh\b`)
	// quotedLine matches a line with a single quoted word, and captures that word.
	quotedLine = regexp.MustCompile(`(?m)^['"\\]([^\s'"\\]+)['"]?$`)
	// continuedComment matches a comment that ends in a backslash. A # behind other words could be part of a string, so
	// such a comment must have no quotes.
	continuedComment = regexp.MustCompile(`(?m)(?:^[ \t]*#.*|[ \t]#[^\n'"]*)\\$`)
)

// fromCShell rewrites the two constructs of a script for csh or tcsh that are valid in Bash but mean something else. It
// returns other scripts unchanged.
//
//   - A here-document ends at a line that repeats its word with the quotes. Bash would take the rest for data.
//   - A command continues behind a comment that ends in a backslash. Bash would end the command there.
func fromCShell(text string) string {
	if !cShell.MatchString(text) {
		return text
	}
	return continuedComment.ReplaceAllLiteralString(quotedLine.ReplaceAllString(text, "$1"), ` \`)
}
