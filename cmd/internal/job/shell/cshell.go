package shell

import (
	"regexp"
	"strings"
)

// cString matches a string of the C shell, which spans lines only behind a backslash.
const cString = `'(?:\\\n|[^'\n])*'|"(?:\\\n|[^"\n])*"`

var (
	// cShell matches the first line of a script for csh or tcsh.
	cShell = regexp.MustCompile(`^#![^#\n]*\bt?csh\b`)
	// cToken matches a string, an escaped character, a line's end, the text's end, a comment or the start of a
	// here-document. It captures the backslash at the end of a comment, and the word of a document.
	cToken = regexp.MustCompile(cString + `|\\(?s:.)|\n|$|(?:^|[ \t])#(?:.*(\\\n)|.*)|<<[ \t]*((?:` + cString + `|\\.|[^\s;&|<>()'"\\])+)`)
	// withoutQuotes turns the word of a here-document into the line that ends it in Bash.
	withoutQuotes = strings.NewReplacer(`'`, "", `"`, "", `\`, "")
)

// fromCShell rewrites constructs of a script for csh or tcsh that are valid in Bash but mean something else. It returns
// other scripts unchanged.
//
//   - A here-document ends at a line that repeats its word exactly, even with quotes. The result has the line that
//     Bash expects instead.
//   - A command continues behind a comment that ends in a backslash. The result omits the comment.
func fromCShell(text string) string {
	if !cShell.MatchString(text) {
		return text
	}
	var result strings.Builder
	var open []string // open holds the redirections of the here-documents that begin behind the current line.
	lines := linesOf(text)
	for text != "" {
		at := cToken.FindStringSubmatchIndex(text)
		token, rest := text[at[0]:at[1]], text[at[1]:]
		if at[2] >= 0 {
			token = " \\\n"
		} else if at[4] >= 0 && lines.occursIn(rest, text[at[4]:at[5]]) {
			open = append(open, token)
		}
		result.WriteString(text[:at[0]] + token)
		for ; token == "\n" && len(open) > 0; open = open[1:] {
			rest = copyDocument(&result, rest, open[0])
		}
		text = rest
	}
	return result.String()
}

// copyDocument copies the here-document at the beginning of a text, and returns what follows it.
func copyDocument(to *strings.Builder, text, redirection string) (rest string) {
	operand := strings.TrimPrefix(redirection, "<<")
	word := strings.TrimLeft(operand, " \t")
	inBash := withoutQuotes.Replace(strings.TrimLeft(strings.TrimPrefix(operand, "-"), " \t"))
	for line := range strings.Lines(text) {
		if text = text[len(line):]; strings.TrimSuffix(line, "\n") == word {
			to.WriteString("\n" + inBash + "\n") // The empty line ends a last line that has a backslash.
			break
		}
		to.WriteString(line)
	}
	return text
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

// occursIn reports whether the rest of the text contains a line.
func (l lastLines) occursIn(rest, line string) bool {
	distance, exists := l[line]
	return exists && distance <= len(rest)
}
