package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/tests/must"
)

// allCommands returns every command that users can type.
func allCommands(t *testing.T) []*cobra.Command {
	t.Helper()
	root := command.Tree(commands)
	var all []*cobra.Command
	var add func(*cobra.Command)
	add = func(c *cobra.Command) {
		all = append(all, c)
		for _, below := range c.Commands() {
			if below.Name() != "help" {
				add(below)
			}
		}
	}
	add(root)
	return all
}

func TestEveryCommandHasHelp(t *testing.T) {
	for _, c := range allCommands(t) {
		for what, text := range map[string]string{"summary": c.Short, "description": c.Long, "example": c.Example} {
			if text == "" {
				t.Errorf("%s has no %s", c.Name(), what)
			}
		}
		if strings.HasSuffix(c.Short, ".") {
			t.Errorf("%s: the summary %q ends with a period", c.Name(), c.Short)
		}
		if !strings.Contains(c.Example, c.CommandPath()) {
			t.Errorf("%s: the example does not use the command", c.Name())
		}
		for line := range strings.Lines(c.Long) {
			if len(line) > 100 {
				t.Errorf("%s: line of %d characters in the description", c.Name(), len(line))
			}
		}
		path := strings.Fields(c.CommandPath())[1:]
		if r := invoke(t.Context(), "/nowhere", append(path, "--help")...); r.Code != command.ExitOK || !strings.Contains(r.Stdout, c.Example) {
			t.Errorf("%s --help: exit %d, or no example in it", c.Name(), r.Code)
		}
	}
}

// TestExamplesParse checks that every example uses commands and flags that exist.
func TestExamplesParse(t *testing.T) {
	for _, c := range allCommands(t) {
		for line := range strings.Lines(c.Example) {
			for _, call := range invocations(line) {
				if slices.ContainsFunc(call, func(word string) bool { return strings.Contains(word, "[") && word[0] != '\'' }) {
					t.Errorf("example %q: quote the node set, because zsh treats it as a glob", strings.TrimSpace(line))
				}
				found, rest, err := command.Tree(commands).Find(call)
				if err == nil {
					err = found.ParseFlags(rest)
				}
				if err == nil {
					err = found.ValidateArgs(found.Flags().Args())
				}
				if err != nil {
					t.Errorf("example %q: %v", strings.TrimSpace(line), err)
				}
			}
		}
	}
}

// invocations returns the arguments of each rollcall command in a line of shell code.
func invocations(line string) [][]string {
	var found [][]string
	line = strings.ReplaceAll(line, "$(hostname -s)", "cn001")
	for {
		_, rest, ok := strings.Cut(line, "rollcall ")
		if !ok {
			return found
		}
		end := strings.IndexAny(rest, ")|>&\n")
		if end < 0 {
			end = len(rest)
		}
		found = append(found, strings.Fields(rest[:end]))
		line = rest[end:]
	}
}

func TestCompletion(t *testing.T) {
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if r := invoke(t.Context(), "/nowhere", "completion", shell); r.Code != command.ExitOK || !strings.Contains(r.Stdout, "rollcall") {
			t.Errorf("completion %s: exit %d, %d bytes", shell, r.Code, len(r.Stdout))
		}
	}
}

// TestManualShowsRealCommands checks that the commands, subcommands and long flags that README.md and the pages below
// docs/ show exist. A test in package manual checks that the reference lists every command.
func TestManualShowsRealCommands(t *testing.T) {
	pages := []string{"../../README.md"}
	must.Do(t, filepath.WalkDir("../../docs", func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) == ".md" {
			pages = append(pages, path)
		}
		return err
	}))
	root, checked := command.Tree(commands), 0
	for _, page := range pages {
		text, err := os.ReadFile(page)
		must.Do(t, err)
		for _, words := range shownCommands(string(text)) {
			checked++
			if word := unknownWord(root, words); word != "" {
				t.Errorf("%s shows rollcall %s, but %s does not exist", page, strings.Join(words, " "), word)
			}
		}
	}
	if checked < 100 {
		t.Errorf("found only %d commands in the manual", checked)
	}
}

var (
	inlineCommand = regexp.MustCompile("`rollcall ([a-z][^`|#;&)]*)")
	blockCommand  = regexp.MustCompile(`^\s*(?:[$#] )?(?:sudo )?rollcall ([a-z][^|#;&)]*)`)
	lowercaseWord = regexp.MustCompile(`^[a-z]+$`)
)

// shownCommands returns the arguments of each rollcall command in the inline code and code blocks of a Markdown page.
func shownCommands(page string) (found [][]string) {
	fenced := false
	for line := range strings.Lines(page) {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			fenced = !fenced
		}
		matches := inlineCommand.FindAllStringSubmatch(line, -1)
		if fenced || strings.HasPrefix(line, "    ") {
			matches = append(matches, blockCommand.FindAllStringSubmatch(line, -1)...)
		}
		for _, m := range matches {
			found = append(found, strings.Fields(m[1]))
		}
	}
	return found
}

// unknownWord returns the first subcommand or long flag in words that does not exist, or "" if all exist.
func unknownWord(root *cobra.Command, words []string) string {
	c, rest, _ := root.Find(words)
	if c.HasSubCommands() && len(rest) > 0 && lowercaseWord.MatchString(rest[0]) && rest[0] != "help" {
		return rest[0]
	}
	for _, word := range rest {
		if word == "--" { // The remaining words belong to another program.
			break
		}
		name, isFlag := strings.CutPrefix(word, "--")
		if name, _, _ = strings.Cut(name, "="); isFlag && name != "help" && c.Flag(name) == nil {
			return word
		}
	}
	return ""
}

// TestExampleConfigurationsAreValid runs config check on every example that is installed.
func TestExampleConfigurationsAreValid(t *testing.T) {
	files, err := filepath.Glob("../internal/packaging/*.toml")
	if err != nil || len(files) == 0 {
		t.Fatalf("no examples: %v", err)
	}
	for _, file := range slices.Concat(files, []string{"../internal/packaging/rollcall.toml"}) {
		if r := invoke(t.Context(), "/nowhere", "config", "check", file); r.Code != command.ExitOK {
			t.Errorf("%s: %v", file, r)
		}
	}
}
