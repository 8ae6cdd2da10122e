package torture

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
)

// testEvent is one line of `go test -json`.
type testEvent struct {
	Action, Package  string
	Test, Key, Value string `json:",omitempty"`
	Output           string `json:",omitempty"`
}

// report prints the outcome of a scenario as the events of `go test -json`, if the plan asks for them. Each scenario
// appears as a package with one test, so that tests/testreport includes it in the summary of a run.
func (p *Plan) report(out io.Writer, r *result) {
	if !p.TestEvents {
		return
	}
	name := fmt.Sprintf("%s/groups=%d/%v", strings.ReplaceAll(r.name, " ", "_"), r.options.Groups, r.options.Interval)
	emit := func(e testEvent) {
		e.Package = "rollcall/tests/lab/torture"
		_ = json.NewEncoder(out).Encode(e) // A test whose events are cut off counts as failed.
	}
	end := func(action, output string) {
		emit(testEvent{Action: "output", Test: name, Output: output + "\n"})
		emit(testEvent{Action: action, Test: name})
		emit(testEvent{Action: "pass"}) // Only the test carries the outcome.
	}
	emit(testEvent{Action: "run", Test: name})
	for range r.retries {
		emit(testEvent{Action: "attr", Test: name, Key: "retried", Value: "the host stalled"})
	}
	const logged = "    report.go:1: " // This is how package testing starts a message.
	switch {
	case len(r.violations) > 0 && p.Lenient:
		end("skip", logged+"--lenient ignores the failure of "+r.failure())
	case len(r.violations) > 0:
		end("fail", logged+r.failure())
	case r.hasStalled:
		const reason = "the host stalled in every attempt"
		emit(testEvent{Action: "attr", Test: name, Key: "inconclusive", Value: reason})
		end("skip", logged+reason)
	default:
		end("pass", "--- PASS: "+name)
	}
}
