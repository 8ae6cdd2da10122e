package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// summaryWidth is the column at which lists of names wrap.
const summaryWidth = 120

// summarize prints the summary of a run, and returns errFailed if the run has failed. The failures come last, so that
// they stay on the screen.
func (r runner) summarize(results []result) error {
	sections := map[outcome]section{skipped: {}, inconclusive: {}, failed: {}}
	retries := section{}
	retried := 0
	for _, res := range results {
		if section, isListed := sections[res.Outcome]; isListed {
			section.add(res.Reason, res)
		}
		if len(res.Retries) > 0 {
			retries.add(strings.Join(res.Retries, "; "), res)
			retried++
		}
	}
	sections[skipped].print(r.out, "Skipped")
	retries.print(r.out, "Retried")
	sections[inconclusive].print(r.out, "Inconclusive")
	sections[failed].print(r.out, "Failed")

	if missing := neverSelected(results); missing != nil {
		fmt.Fprintf(r.out, "\nLeft out: %d tests of other suites, which tests/README.md lists\n", len(missing))
	}
	fmt.Fprintf(r.out, "\n%d passed, %d failed, %d skipped\n", count(results, passed), count(results, failed), count(results, skipped))
	fmt.Fprintf(r.out, "%d retried, %d inconclusive\n", retried, count(results, inconclusive))
	if r.policy.rejectsInconclusive(results) {
		fmt.Fprintln(r.out, "An inconclusive test fails this run. Repeat the run on a quieter computer.")
	}
	return r.policy.verdict(results)
}

// section lists the names of tests by reason, and then by package and layer.
type section map[string]map[string][]string

func (s section) add(reason string, r result) {
	if s[reason] == nil {
		s[reason] = map[string][]string{}
	}
	place := r.Package
	if r.Layer != "" && r.Layer != r.Package {
		place += " (" + r.Layer + ")"
	}
	s[reason][place] = append(s[reason][place], r.Test)
}

func (s section) print(out io.Writer, title string) {
	for _, reason := range slices.Sorted(maps.Keys(s)) {
		fmt.Fprintf(out, "\n%s: %s\n", title, reason)
		for _, place := range slices.Sorted(maps.Keys(s[reason])) {
			printWrapped(out, "    "+place, slices.Sorted(slices.Values(s[reason][place])))
		}
	}
}

// printWrapped prints the start of a line followed by words, on as many lines as they need.
func printWrapped(out io.Writer, line string, words []string) {
	for _, word := range words {
		if len(line)+len(word) >= summaryWidth {
			fmt.Fprintln(out, line)
			line = "       "
		}
		line += " " + word
	}
	fmt.Fprintln(out, strings.TrimRight(line, " "))
}
