package describe

import (
	"fmt"
	"time"

	"rollcall/view/publish"
)

// FindingsWait is the time in which a node that has started or joined normally learns the findings.
const FindingsWait = time.Minute

// Acknowledgment returns the text that follows an acknowledged finding, or "" for any other finding.
func Acknowledgment(f publish.Finding) string {
	if f.Acknowledged == nil {
		return ""
	}
	return fmt.Sprintf(" (acknowledged until %s: %s)", publish.When(f.Acknowledged.Until), f.Acknowledged.Why)
}

// FindingsUnknown describes a daemon that has a valid view but no current list of findings.
const FindingsUnknown = "the cluster's findings are unknown here; if that lasts, check TCP between this node and its leader"

// FindingsPending replaces FindingsUnknown while the first list may still arrive.
const FindingsPending = "the cluster's findings are not known yet, which is normal in a node's first minute"

// Check describes the last result of a host check, optionally with its time.
func Check(r publish.CheckResult, withTime bool) string {
	text := r.Name + ": " + r.Result
	if withTime && !r.At.IsZero() {
		text += " at " + publish.When(r.At)
	}
	if r.Message != "" {
		text += ": " + r.Message
	}
	return text
}
