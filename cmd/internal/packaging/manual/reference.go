package manual

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/config"
)

const generatedNotice = "<!-- Generated from the code. Do not edit; run: go test ./cmd/rollcall -run Reference -rewrite -->\n\n"

// configurationIntro holds the opening paragraphs of the configuration page and of the man page.
var configurationIntro = []string{
	"All nodes of a cluster share one TOML file, `" + config.DefaultPath + "`. `rollcalld` reads it when it starts, so " +
		"restart the daemons after a change. Unknown keys and invalid values are errors. `rollcall config check` checks the " +
		"file on any host, and `rollcalld --check` checks it on a node.",
	"Write durations, sizes and hostlists as strings. A duration has a unit, as in `\"250ms\"`, `\"30s\"` or `\"2h\"`. A " +
		"size uses powers of 1024, as in `\"512M\"` or `\"48G\"`. A hostlist uses Slurm's syntax, as in `\"cn[001-064],login1\"`.",
}

// ConfigurationPage returns docs/reference/configuration.md.
func ConfigurationPage(tables []config.Table) string {
	var b strings.Builder
	b.WriteString("# Configuration reference\n\n" + generatedNotice)
	for _, text := range configurationIntro {
		b.WriteString(wrap(text) + "\n\n")
	}
	for _, table := range tables {
		fmt.Fprintf(&b, "- [%s](#%s)\n", strings.NewReplacer("[", "", "]", "").Replace(table.Title), anchor(table.Title))
	}
	for _, table := range tables {
		fmt.Fprintf(&b, "\n## %s\n\n%s\n", table.Title, wrap(table.Intro))
		for _, k := range table.Keys {
			fmt.Fprintf(&b, "\n### `%s%s`\n\n%s\n\n%s\n", table.Prefix, k.Name, wrap(keySummary(k)), wrap(k.Text))
		}
	}
	return b.String()
}

// keySummary states the type, default and limits of a key.
func keySummary(k config.KeyDoc) string {
	summary := "Type: " + k.Type + ". Default: " + k.Default + "."
	if k.Default == config.Required {
		summary = "Type: " + k.Type + ". Required."
	}
	if k.Limits != "" {
		summary += " Allowed: " + k.Limits + "."
	}
	return summary
}

// CommandPage returns docs/reference/cli.md for the given programs.
func CommandPage(programs ...*cobra.Command) string {
	var b strings.Builder
	b.WriteString("# Command reference\n\n" + generatedNotice)
	b.WriteString("This page contains the same text as `--help` and the man pages.\n\n| Program | Purpose |\n|---|---|\n")
	for _, p := range programs {
		writeIndexRow(&b, p)
	}
	for _, p := range programs {
		writeCommand(&b, p)
	}
	return b.String()
}

func writeIndexRow(b *strings.Builder, c *cobra.Command) {
	fmt.Fprintf(b, "| [`%s`](#%s) | %s |\n", c.Name(), anchor(c.CommandPath()), c.Short)
}

// writeCommand writes the sections of a command and its subcommands. A flag appears only under the command that
// defines it, so global flags appear once.
func writeCommand(b *strings.Builder, c *cobra.Command) {
	heading := "##"
	if c.HasParent() {
		heading = "###"
	}
	fmt.Fprintf(b, "\n%s %s\n\n", heading, c.CommandPath())
	if _, arguments, ok := strings.Cut(c.Use, " "); ok {
		fmt.Fprintf(b, "Usage: `%s %s`\n\n", c.CommandPath(), arguments)
	}
	b.WriteString(strings.ReplaceAll(c.Long, "\n  ", "\n    ") + "\n")
	flags := c.LocalFlags()
	if flags.HasAvailableFlags() {
		title := "Flag"
		if c.HasAvailablePersistentFlags() {
			title = "Flag (also for all subcommands)"
		}
		fmt.Fprintf(b, "\n| %s | Description |\n|---|---|\n", title)
		for _, m := range flagUsage.FindAllStringSubmatch(flags.FlagUsages(), -1) {
			flag := strings.TrimSuffix(m[1], "[=true|false]") // pflag prints this after every switch.
			fmt.Fprintf(b, "| `%s` | %s |\n", flag, strings.ReplaceAll(strings.Join(strings.Fields(m[2]), " "), "|", `\|`))
		}
	}
	if c.Example != "" {
		fmt.Fprintf(b, "\n```sh\n%s\n```\n", strings.ReplaceAll(strings.TrimPrefix(c.Example, "  "), "\n  ", "\n"))
	}
	var subcommands []*cobra.Command
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			subcommands = append(subcommands, sub)
		}
	}
	if len(subcommands) > 0 {
		b.WriteString("\n| Command | Purpose |\n|---|---|\n")
		for _, sub := range subcommands {
			writeIndexRow(b, sub)
		}
	}
	for _, sub := range subcommands {
		writeCommand(b, sub)
	}
}

// flagUsage matches one flag in the help text. It captures the flag with its placeholder, and the description with any
// continuation lines.
var flagUsage = regexp.MustCompile(`(?m)^ {2,6}(-\S+(?: \S+)*) {2,}(.*(?:\n {7,}.*)*)`)

// anchor returns the fragment that links to a Markdown heading.
func anchor(heading string) string {
	return strings.NewReplacer(" ", "-", "[", "", "]", "", ".", "").Replace(strings.ToLower(heading))
}

// wrap reflows a paragraph to lines of at most 120 bytes.
func wrap(text string) string {
	const width = 120
	var lines []string
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && len(lines[last])+1+len(word) <= width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return strings.Join(lines, "\n")
}
