package hierarchy

import (
	"testing"
	"time"

	"rollcall/control/internal/node"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestExpectedDownLeadLast checks that nodes that are expected to be down rank below all other candidates, even avoided
// ones. This applies to the host's existing nodes and to those that it creates later. The configured ranking returns
// when the announcement ends.
func TestExpectedDownLeadLast(t *testing.T) {
	h := NewHost(protocol.HostConfig{Top: 1, Config: protocol.Config{Self: rules.Peer{Name: "a"}, Prefer: []string{"a"}, Avoid: []string{"c"}}})
	h.Expect([]string{"a", "b"})
	for _, n := range []*node.Node{h.nodes[0].ForTest(), h.newNode(rules.SeatAt(1)).ForTest()} {
		if p := n.Cfg.Preferences; !(p["d"] < p["c"] && p["c"] < p["a"] && p["a"] == p["b"]) {
			t.Errorf("place %d: the ranks are %v, want d < c < a = b", n.Place, p)
		}
	}
	h.Expect(nil)
	if p := h.nodes[0].ForTest().Cfg.Preferences; !(p["a"] < p["b"] && p["b"] < p["c"]) {
		t.Errorf("after the announcement ended, the ranks are %v, want a < b < c", p)
	}
}

// TestDegradedNodesRankLast checks that a degraded node ranks below an avoided one even if it is preferred, and above a
// node that is expected to be down. Neither list replaces the other.
func TestDegradedNodesRankLast(t *testing.T) {
	h := NewHost(protocol.HostConfig{Top: 1, Config: protocol.Config{Self: rules.Peer{Name: "a"}, Prefer: []string{"a"}, Avoid: []string{"c"}}})
	h.Expect([]string{"b"})
	h.Demote([]string{"a", "b"})
	for _, n := range []*node.Node{h.nodes[0].ForTest(), h.newNode(rules.SeatAt(1)).ForTest()} {
		if p := n.Cfg.Preferences; !(p["d"] < p["c"] && p["c"] < p["a"] && p["a"] < p["b"]) {
			t.Errorf("place %d: the ranks are %v, want d < c < a < b", n.Place, p)
		}
	}
	h.Expect(nil)
	if p := h.nodes[0].ForTest().Cfg.Preferences; !(p["c"] < p["a"] && p["a"] == p["b"]) {
		t.Errorf("after the announcement ended, the ranks are %v, want c < a = b", p)
	}
	h.Demote(nil)
	if p := h.nodes[0].ForTest().Cfg.Preferences; !(p["a"] < p["b"] && p["b"] < p["c"]) {
		t.Errorf("after the nodes recovered, the ranks are %v, want a < b < c", p)
	}
}

func TestAnnouncedFailuresAreNotCounted(t *testing.T) {
	for kind, announce := range map[string]func(*Host, []string){"down": (*Host).Expect, "outage": (*Host).ExpectOutage} {
		h := NewHost(protocol.HostConfig{Config: protocol.Config{Quarantine: 2}})
		n := h.nodes[0].ForTest()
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
	h := NewHost(protocol.HostConfig{Config: protocol.Config{Quarantine: 1}})
	h.Expect([]string{"n1"})
	if state := removeAfter(h.nodes[0].ForTest(), time.Minute, "n1", "n2"); state != view.Quarantined {
		t.Errorf("G13: n2 failed while n1 was reset as announced, and is %v", state)
	}
}
