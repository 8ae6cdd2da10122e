package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"rollcall/tests/must"
)

// event is one line of `go test -json`. See `go doc cmd/test2json` and `go help buildjson`.
type event struct {
	Action      string
	Package     string
	Test        string
	Output      string
	FailedBuild string
	Key, Value  string // Key and Value are the arguments of t.Attr.
}

// stream turns the events of one layer into results. It holds back the output of each test until the test has failed.
type stream struct {
	out      io.Writer
	verbose  bool                       // verbose prints all output immediately.
	packages map[string]*runningPackage // packages holds the packages that have started and not ended.
	results  []result
	latest   string // latest is the test that finished last.
}

type runningPackage struct {
	dir         string
	tests       map[string]*runningTest // tests holds the tests and subtests that have started and not ended.
	crash       string                  // crash is the first line of a panic or a fatal error, if there was one.
	hasFailures bool
}

type runningTest struct {
	output   transcript
	retries  []string
	skip     result           // skip is the result that an attribute has announced for a skip. Its Outcome is empty otherwise.
	subtests map[outcome]bool // subtests holds the outcomes of the finished subtests.
}

func newStream(out io.Writer, verbose bool) *stream {
	return &stream{out: out, verbose: verbose, packages: map[string]*runningPackage{}}
}

// handleLine handles an event, and prints any other line.
func (s *stream) handleLine(line string) {
	var e event
	if json.Unmarshal([]byte(line), &e) != nil || e.Action == "" {
		fmt.Fprintln(s.out, strings.TrimSuffix(line, "\n"))
		return
	}
	if e.Package == "" { // The event comes from the build.
		fmt.Fprint(s.out, e.Output)
		return
	}
	p := s.packages[e.Package]
	if p == nil {
		p = &runningPackage{dir: directoryOf(e.Package), tests: map[string]*runningTest{}}
		s.packages[e.Package] = p
	}
	switch {
	case e.Action == "output":
		s.handleOutput(p, e)
	case e.Test != "":
		s.handleTest(p, e)
	case e.Action == "pass" || e.Action == "skip":
		s.endPackage(e.Package, "")
	case e.Action == "fail" && e.FailedBuild != "":
		s.endPackage(e.Package, "the build of "+e.FailedBuild+" failed")
	case e.Action == "fail":
		s.endPackage(e.Package, cmp.Or(p.crash, "the package failed outside its tests"))
	}
}

func (s *stream) handleOutput(p *runningPackage, e event) {
	if p.crash == "" {
		p.crash = shorten(crash.FindString(e.Output))
	}
	t := p.tests[e.Test]
	if t != nil {
		t.output.add(e.Output)
	}
	if s.verbose {
		fmt.Fprint(s.out, e.Output)
		return
	}
	if t != nil || isRoutine(e.Output) {
		return
	}
	fmt.Fprint(s.out, e.Output)
}

func (s *stream) handleTest(p *runningPackage, e event) {
	t := p.tests[e.Test]
	if t == nil {
		t = &runningTest{subtests: map[outcome]bool{}}
		p.tests[e.Test] = t
	}
	switch e.Action {
	case "attr":
		s.handleAttribute(t, e)
	case "pass":
		if !t.output.hasPassed { // The test called exit(0), and go test attributes the end of the package to it.
			s.endPackage(e.Package, "")
			return
		}
		s.endTest(p, e.Test, result{Outcome: passed})
	case "fail":
		s.endTest(p, e.Test, result{Outcome: failed, Reason: t.output.failureReason()})
	case "skip":
		if t.skip.Outcome == "" {
			t.skip = result{Outcome: skipped, Reason: t.output.lastMessage()}
		}
		s.endTest(p, e.Test, t.skip)
	}
}

func (s *stream) handleAttribute(t *runningTest, e event) {
	switch e.Key {
	case must.AttrRetried:
		t.retries = append(t.retries, e.Value)
	case must.AttrInconclusive:
		t.skip = result{Outcome: inconclusive, Reason: shorten(e.Value)}
	case must.AttrLeftOut:
		t.skip = result{Outcome: leftOut, Reason: e.Value}
	case must.AttrHostLacks:
		t.skip = result{Outcome: skipped, Reason: shorten(e.Value), IsHostLimit: true}
	case must.AttrPassedInGuest:
		pkg, test, _ := strings.Cut(e.Value, " ")
		s.results = append(s.results, result{Package: directoryOf(pkg), Test: test, Outcome: passedInGuest})
	}
}

func directoryOf(importPath string) string { return strings.TrimPrefix(importPath, "rollcall/") }

// endTest completes and records the result of a test.
func (s *stream) endTest(p *runningPackage, name string, r result) {
	t := p.tests[name]
	delete(p.tests, name)
	s.latest = name
	if parent := p.parentOf(name); parent != nil {
		parent.subtests[r.Outcome] = true
		maps.Copy(parent.subtests, t.subtests)
	}
	if r.Outcome == failed {
		p.hasFailures = true
	}
	// The output of an inconclusive test shows how its attempts failed.
	if !s.verbose && (r.Outcome == failed || r.Outcome == inconclusive) {
		fmt.Fprintf(s.out, "--- %s: %s %s\n%s", strings.ToUpper(string(r.Outcome)), p.dir, name, t.output.String())
	}
	if r.Outcome == passed && t.subtests[inconclusive] {
		r = result{Outcome: inconclusive, Reason: "a subtest was inconclusive"}
	}
	if !t.isCountedBySubtests(r.Outcome) {
		r.Package, r.Test, r.Retries = p.dir, name, t.retries
		s.results = append(s.results, r)
	}
}

// isCountedBySubtests reports whether the results of a test's subtests contain all that its own result would add.
func (t *runningTest) isCountedBySubtests(o outcome) bool {
	if len(t.retries) > 0 {
		return false
	}
	if o == passed {
		return len(t.subtests) > 0
	}
	// A subtest may have skipped for an allowed reason, and its parent for a forbidden one.
	return o != skipped && t.subtests[o]
}

// parentOf returns the running test that started a subtest, or nil. The name of a subtest may itself contain slashes.
func (p *runningPackage) parentOf(name string) *runningTest {
	for {
		slash := strings.LastIndexByte(name, '/')
		if slash < 0 {
			return nil
		}
		name = name[:slash]
		if t := p.tests[name]; t != nil {
			return t
		}
	}
}

// endPackage fails the package's unfinished tests. If failure is not empty and no test has failed, the package itself
// fails for that reason.
func (s *stream) endPackage(name, failure string) {
	p := s.packages[name]
	delete(s.packages, name)
	reason := "the test never finished"
	if p.crash != "" {
		reason += ": " + p.crash
	}
	for _, test := range slices.Backward(slices.Sorted(maps.Keys(p.tests))) { // Subtests end before their parents.
		s.endTest(p, test, result{Outcome: failed, Reason: reason})
	}
	if failure != "" && !p.hasFailures {
		s.results = append(s.results, result{Package: p.dir, Outcome: failed, Reason: failure})
	}
}

// end fails whatever is still running, and returns all results.
func (s *stream) end() []result {
	for _, name := range slices.Sorted(maps.Keys(s.packages)) {
		s.endPackage(name, "the package never finished")
	}
	return s.results
}

// progress returns the end of a progress line.
func (s *stream) progress() string {
	if s.latest == "" {
		return ""
	}
	return fmt.Sprintf(", %d tests finished, most recently %s", len(s.results)-count(s.results, leftOut), s.latest)
}
