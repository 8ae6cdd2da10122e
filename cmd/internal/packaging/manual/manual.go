// Package manual generates documentation from the code: man pages and shell completions (manual.go), the reference
// pages in docs/reference (reference.go), and the copy of docs/ that packages install (copydocs.go).
//
// The commands import this package only if they are built with the tag "manual". They then write their documentation
// and exit; see `make manual`.
package manual

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/packaging/version"
)

// source is the footer of every man page. packaging/install.sh recognizes the pages by it.
const source = "Rollcall " + version.Number

// Write writes the man pages of a command and its subcommands to the directory given on the command line, and exits.
// SOURCE_DATE_EPOCH sets the date of the pages.
func Write(c *cobra.Command, section string) {
	if len(os.Args) != 2 {
		fmt.Fprintf(os.Stderr, "usage: %s DIRECTORY\n", os.Args[0])
		os.Exit(2)
	}
	dir := os.Args[1]
	c.DisableAutoGenTag = true
	err := doc.GenManTree(c, &doc.GenManHeader{Section: section, Source: source, Manual: "Rollcall"}, dir)
	if c.HasSubCommands() { // A command without subcommands is a service, which needs no completion.
		to := filepath.Join(dir, c.Name())
		err = errors.Join(err, c.GenBashCompletionFileV2(to+".bash", true), c.GenFishCompletionFile(to+".fish", true),
			c.GenZshCompletionFile(to+".zsh"))
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "write the manual of %s: %v\n", c.Name(), err)
		os.Exit(1)
	}
	os.Exit(0)
}

// Configuration returns the man page rollcall.toml(5), which describes every key and ends with the given example.
func Configuration(example string) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH \"ROLLCALL.TOML\" \"5\" %q %q \"Rollcall\"\n", date().Format("Jan 2006"), source)
	b.WriteString(".SH NAME\nrollcall.toml \\- the configuration of a Rollcall cluster\n.SH DESCRIPTION\n")
	for _, text := range configurationIntro {
		fmt.Fprintf(&b, ".PP\n%s\n", roffParagraph(text))
	}
	for _, table := range config.Reference() {
		fmt.Fprintf(&b, ".SH %s\n%s\n", roff(table.Title), roffParagraph(table.Intro))
		for _, k := range table.Keys {
			fmt.Fprintf(&b, ".TP\n\\fB%s\\fP\n%s\n.IP\n%s\n", roff(k.Name), roffParagraph(keySummary(k)), roffParagraph(k.Text))
		}
	}
	b.WriteString(".SH EXAMPLE\n.nf\n")
	for line := range strings.Lines(example) {
		b.WriteString(roff(line))
	}
	b.WriteString(".fi\n.SH SEE ALSO\n\\fBrollcalld(8)\\fP, \\fBrollcall\\-config(1)\\fP, \\fBrollcall\\-doctor(1)\\fP, " +
		"and the manual in share/doc/rollcall/manual/README.md.\n")
	return b.String()
}

var backQuoted = regexp.MustCompile("`([^`]*)`")

// roffParagraph converts a paragraph to roff, with text between back quotes in bold.
func roffParagraph(text string) string {
	return backQuoted.ReplaceAllString(roff(wrap(strings.ReplaceAll(text, "×", "x"))), `\fB$1\fP`)
}

// roff escapes text so that it is displayed literally.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "\n.", "\n\\&.").Replace(text)
	if strings.HasPrefix(text, ".") {
		text = `\&` + text
	}
	return text
}

// date returns the time in SOURCE_DATE_EPOCH, or the current time if that variable is not set.
func date() time.Time {
	if s, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
		return time.Unix(s, 0).UTC()
	}
	return time.Now()
}
