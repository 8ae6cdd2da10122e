package main

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"rollcall/cmd/internal/cli/command"
	"rollcall/tests/must"
)

const (
	sourceRoot = "../../"
	adviceList = "advice_list.txt"
	usualTools = "bpftool|chgrp|chmod|chown|chrt|dmesg|ethtool|firewall-cmd|ip|journalctl|mkdir|modprobe|mount|nft|ss|sysctl|systemctl|tc|ulimit"
)

var (
	// ownCommand matches a mention of a subcommand, or of the words in its place.
	ownCommand = regexp.MustCompile(`\brollcall((?: [a-z]+){1,2}(?: restore| dismiss| delete| abandon| accept)?)`)
	// foreignCommand matches a program and its first arguments. It finds any program in backticks or after "run:", and the
	// usual tools after the other words that introduce advice, or with a flag at the start of a string.
	foreignCommand = regexp.MustCompile("(?m)(?:(?:^|[ (])`|(?:^|[;,] |or )run: )([a-z][a-z-]+(?: [^ `\n]+){0,2})|" +
		`(?:\b[Rr]un:?|see|check|raise) ((?:` + usualTools + `)\b(?: [^ ` + "`\n),]+)?)|^((?:" + usualTools + `) -\w+)`)
	// outsideStatus matches the files whose messages cannot appear in an alert, a finding, status or doctor: those of
	// jobs, of Slurm, of packages and of the manual, and the other commands of rollcall.
	outsideStatus = regexp.MustCompile(`^cmd/internal/(cli|health/healthcli|job|packaging|slurm|vm/vc)/|` +
		`^cmd/internal/config/reference\.go$|^control/awaiting/|\.js$`)
	insideStatus = regexp.MustCompile(`^cmd/internal/cli/(describe|doctor)/|` +
		`^cmd/internal/(cli|health/healthcli|vm/vc)/(check|doctor|findings|status|why)[^/]*$`)
	withoutTest  = regexp.MustCompile(`^(refusal|not advice|not run, because .+)$`)
	testFunction = regexp.MustCompile(`(?m)^func (Test\w+)\(`)
)

// TestAllAdviceIsListed requires that advice_list.txt names a test for each command that a message recommends.
func TestAllAdviceIsListed(t *testing.T) {
	advised, tests := findAdvice(t), findTests(t)
	list, err := os.ReadFile(adviceList)
	must.Do(t, err)
	file := ""
	for line := range strings.Lines(string(list)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		command, coverage, isEntry := strings.Cut(strings.TrimSpace(line), ": ")
		if !isEntry {
			file = command
			continue
		}
		entry := file + ": " + command
		if !advised[entry] {
			t.Errorf("%s lists advice that the product does not give: %s", adviceList, entry)
		}
		delete(advised, entry)
		if !tests[coverage] && !withoutTest.MatchString(coverage) {
			t.Errorf("%s: %q is neither a test nor a reason", entry, coverage)
		}
	}
	for _, entry := range slices.Sorted(maps.Keys(advised)) {
		t.Errorf("%s: run this advice in a test, and add that test to %s", entry, adviceList)
	}
}

// findAdvice returns the commands in the product's messages, each as "FILE: COMMAND". Help texts do not count.
func findAdvice(t *testing.T) map[string]bool {
	root, advised := command.Tree(commands), map[string]bool{}
	for _, dir := range []string{"cmd", "control", "dataplane", "view"} {
		must.Do(t, filepath.WalkDir(sourceRoot+dir, func(path string, _ fs.DirEntry, err error) error {
			file := strings.TrimPrefix(path, sourceRoot)
			if outsideStatus.MatchString(file) && !insideStatus.MatchString(file) {
				return err
			}
			messages := messagesIn(t, path, "Long", "Short", "Example", "Help")
			for _, m := range ownCommand.FindAllStringSubmatch(messages, -1) {
				if c, _, _ := root.Find(strings.Fields(m[1])); c != root {
					advised[file+": "+c.CommandPath()] = true
				}
			}
			for _, m := range foreignCommand.FindAllStringSubmatch(messages, -1) {
				if command := m[1] + m[2] + m[3]; !strings.HasPrefix(command, "rollcall ") {
					advised[file+": "+command] = true
				}
			}
			return err
		}))
	}
	return advised
}

// findTests returns the names of all tests.
func findTests(t *testing.T) map[string]bool {
	tests := map[string]bool{}
	for _, dir := range []string{"cmd", "control", "dataplane", "tests", "view"} {
		must.Do(t, filepath.WalkDir(sourceRoot+dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			for _, m := range testFunction.FindAllSubmatch(text, -1) {
				tests[string(m[1])] = true
			}
			return err
		}))
	}
	return tests
}
