package control

import (
	"testing"
	"time"

	"rollcall/view"
)

// removeAfter lets time pass, installs a view without the named nodes, and returns the state of the last one.
func removeAfter(n *Node, wait time.Duration, names ...string) view.State {
	n.now = n.now.Add(wait)
	n.gone.forget(n.member, nil, names)
	return n.gone.past[len(n.gone.past)-1].State
}

func TestAnnouncedFailuresAreNotCounted(t *testing.T) {
	for kind, announce := range map[string]func(*Host, []string){"down": (*Host).Expect, "outage": (*Host).ExpectOutage} {
		h := NewHost(HostConfig{Config: Config{Quarantine: 2}})
		n := h.nodes[0]
		announce(h, []string{"n1"})
		for range 3 {
			if removeAfter(n, time.Minute, "n1") != view.Gone {
				t.Fatalf("G13: %s was announced, but n1 is quarantined", kind)
			}
		}
		announce(h, nil)
		if first, second := removeAfter(n, time.Minute, "n1"), removeAfter(n, time.Minute, "n1"); first != view.Gone || second != view.Quarantined {
			t.Errorf("after the %s announcement ended, n1 is %v and then %v, want gone and then quarantined", kind, first, second)
		}
	}
}

func TestExpectedNodeExcusesNoOtherNode(t *testing.T) {
	h := NewHost(HostConfig{Config: Config{Quarantine: 1}})
	h.Expect([]string{"n1"})
	if state := removeAfter(h.nodes[0], time.Minute, "n1", "n2"); state != view.Quarantined {
		t.Errorf("G13: n2 failed while n1 was reset as announced, and is %v", state)
	}
}

// TestQuarantineIsLiftedIfOthersFailToo covers the first of several ports that fail one after the other.
func TestQuarantineIsLiftedIfOthersFailToo(t *testing.T) {
	n := New(Config{Quarantine: 2})
	removeAfter(n, time.Minute, "n1")
	if state := removeAfter(n, time.Minute, "n1"); state != view.Quarantined {
		t.Fatalf("n1 is %v after two failures of its own", state)
	}
	removeAfter(n, time.Second/2, "n2")
	removeAfter(n, time.Second/2, "n3")
	last := n.out.Events[len(n.out.Events)-1]
	if n.gone.quarantined(n.member, "n1") != "" || n.gone.past[0] != (Past{"n1", view.Gone}) || last.Kind != EventReadmitted {
		t.Errorf("G13: n1 failed together with n2, but is %v; the last event is %+v", n.gone.past[0], last)
	}
	state := removeAfter(n, time.Minute, "n1")
	if length := n.gone.removalsOf("n1").length(); state != view.Quarantined || length != quarantineFor {
		t.Errorf("after its second own failure n1 is %v for %v, want quarantined for %v", state, length, quarantineFor)
	}
}
