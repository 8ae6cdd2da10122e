package shell

import (
	"regexp"
	"strings"
)

// cString matches a string of the C shell, which spans lines only behind a backslash.
const cString = `'(?:\\\n|[^'\n])*'|"(?:\\\n|[^"\n])*"`

var (
	// cShell matches the first line of a script for csh or tcsh.
	cShell = regexp.MustCompile(`^#!.*\bt?csh\b`)
	// cToken matches a string, an escaped character, $#, a comment, the start of a here-document, a line's end or the text's.
	cToken = regexp.MustCompile(cString + `|\\(?s:.)|\$\{?#|#.*\\\n|#.*|<<[ \t]*(?:` + cString + `|\\.|[^\s;&|<>()'"])+|\n|$`)
)

// fromCShell rewrites constructs of a script for csh or tcsh that are valid in Bash but mean something else. It returns
// other scripts unchanged.
//
//   - A here-document ends at a line that repeats its word exactly, even with quotes. The result omits the document.
//   - A command continues behind a comment that ends in a backslash. The result omits the comment.
func fromCShell(text string) string {
	if !cShell.MatchString(text) {
		return text
	}
	var result strings.Builder
	var documents []string // documents holds the closing lines of the here-documents that the current line has opened.
	ahead := linesOf(text)
	for text != "" {
		at := cToken.FindStringIndex(text)
		result.WriteString(text[:at[0]])
		token := text[at[0]:at[1]]
		text = text[at[1]:]
		switch {
		case strings.HasPrefix(token, "<<"):
			documents, token = append(documents, strings.TrimLeft(token[2:], " \t")), ""
		case strings.HasPrefix(token, "#") && strings.HasSuffix(token, "\n"):
			token = " \\\n"
		case token == "\n":
			for _, closing := range documents {
				text = ahead.skipPast(closing, text)
			}
			documents = nil
		}
		result.WriteString(token)
	}
	return result.String()
}

// lastLines maps each line of a text to the distance from its last occurrence to the end of the text.
type lastLines map[string]int

func linesOf(text string) lastLines {
	lines, remaining := lastLines{}, len(text)
	for line := range strings.Lines(text) {
		lines[strings.TrimSuffix(line, "\n")] = remaining
		remaining -= len(line)
	}
	return lines
}

// skipPast returns what follows a line in the rest of the text. Without such a line it skips nothing, because << can
// also be an operator.
func (l lastLines) skipPast(wanted, rest string) string {
	if distance, exists := l[wanted]; !exists || distance > len(rest) {
		return rest
	}
	for rest != "" {
		var line string
		if line, rest, _ = strings.Cut(rest, "\n"); line == wanted {
			break
		}
	}
	return rest
}
