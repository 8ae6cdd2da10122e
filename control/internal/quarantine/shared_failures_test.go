package quarantine

import (
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/view"
)

// TestQuarantineIsLiftedIfOthersFailToo covers the first of several ports that fail one after the other.
func TestQuarantineIsLiftedIfOthersFailToo(t *testing.T) {
	n := newTestNode(protocol.Config{Quarantine: 2})
	removeAfter(n, time.Minute, "n1")
	if state := removeAfter(n, time.Minute, "n1"); state != view.Quarantined {
		t.Fatalf("n1 is %v after two failures of its own", state)
	}
	removeAfter(n, time.Second/2, "n2")
	removeAfter(n, time.Second/2, "n3")
	last := n.Out.Events[len(n.Out.Events)-1]
	if n.tracker.WhyQuarantined(n.State, "n1") != "" || n.tracker.Former[0] != (protocol.Past{Name: "n1", State: view.Gone}) ||
		last.Kind != protocol.EventReadmitted {
		t.Errorf("G13: n1 failed together with n2, but is %v; the last event is %+v", n.tracker.Former[0], last)
	}
	state := removeAfter(n, time.Minute, "n1")
	if length := n.tracker.historyOf("n1").length(); state != view.Quarantined || length != firstQuarantine {
		t.Errorf("after its second own failure n1 is %v for %v, want quarantined for %v", state, length, firstQuarantine)
	}
}
