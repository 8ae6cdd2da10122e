package e2e

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

// TestExpectedDown checks "rollcall expect down". After the node crashes, every other node must show it as planned,
// even after a daemon restart, and must be able to explain its removal. After it rejoins, the node must know about the
// expectation too, and "expect clear" must remove it everywhere.
func TestExpectedDown(t *testing.T) { retryOnStall(testExpectedDown)(t) }

func testExpectedDown(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 5, Interval: 50 * time.Millisecond})
	m := r.members(2)
	victim, other := m[0], m[1]
	r.run(0, other, "expect", "down", victim, "--for", "1h", "--reason", "new DIMMs")
	fault, err := r.Crash(victim)
	r.must(err)
	left := r.without(victim)
	r.removed(fault, victim)
	planned := func(s cluster.NodeState) bool { return s.Err == nil && state(s.View, victim) == "planned" }
	r.until("the node is planned", left, planned)
	r.must(r.Restart(other))
	r.must(r.WaitForAPI(r.waitContext(), other))
	r.until("the restarted daemon also shows the node as planned", []string{other}, planned)
	for _, name := range left {
		if out := r.run(0, name, "expect"); !strings.Contains(out, "@"+other) || !strings.Contains(out, "new DIMMs") {
			t.Errorf("%s expects:\n%s", name, out)
		}
	}
	for _, name := range r.without(victim, other) {
		out := r.run(0, name, "why", victim)
		for _, part := range []string{"planned since", "removed", "missed", "verdict   by n0", "decided in 1 round"} {
			if !strings.Contains(out, part) {
				t.Errorf("the output of why on %s lacks %q:\n%s", name, part, out)
			}
		}
	}

	r.reboot(victim)
	if out := r.run(0, victim, "expect", "-o", "nodeset"); out != victim {
		t.Errorf("after rejoining, %s expects %q to be down, want itself", victim, out)
	}
	r.run(0, victim, "expect", "clear", victim)
	for _, name := range r.Names() {
		if out, code := r.rollcall(r.named(name), "expect", "-o", "nodeset"); out != "" || code != 0 {
			t.Errorf("%s printed %q and exited with %d, want no output and 0", name, out, code)
		}
	}
}

// A node that rejoins after a network outage has a new incarnation and the same boot identity. A reboot changes both.
func TestBootIdentityTellsRebootFromOutage(t *testing.T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 3, Interval: 50 * time.Millisecond})
	m := r.members(2)
	victim, observer := m[0], m[1]
	rejoined := func(before publish.Member) (now publish.Member) {
		t.Helper()
		r.until("the node is in the view with a new incarnation", []string{observer}, func(s cluster.NodeState) bool {
			if s.Err != nil {
				return false
			}
			now = s.View.Members[slices.IndexFunc(s.View.Members, func(m publish.Member) bool { return m.Name == victim })]
			return now.Incarnation != "" && now.Incarnation != before.Incarnation
		})
		return now
	}
	first := rejoined(publish.Member{})

	r.must(r.Cut(netlab.Closed, victim))
	r.until("the node is removed", []string{observer}, func(s cluster.NodeState) bool { return s.Err == nil && state(s.View, victim) == "gone" })
	r.must(r.Heal(victim))
	if second := rejoined(first); second.Boot == "" || second.Boot != first.Boot {
		t.Errorf("an outage changed the boot identity from %q to %q", first.Boot, second.Boot)
	} else {
		first = second
	}

	fault, err := r.Crash(victim)
	r.must(err)
	r.removed(fault, victim)
	r.reboot(victim)
	if third := rejoined(first); !third.Rebooted(first.Boot) {
		t.Errorf("a reboot changed the boot identity from %q to %q", first.Boot, third.Boot)
	}
}
