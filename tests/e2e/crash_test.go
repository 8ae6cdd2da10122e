package e2e

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// isNextView reports whether an event installs the view that follows the given epoch. The leader skips one number if
// the founders had not yet written that epoch to disk.
func isNextView(e *publish.EventDocument, after uint64) bool {
	return e.From == after && (e.To == after+1 || e.To == after+2)
}

// TestCrashOneRound checks that after a crash every survivor installs the same next view, which is committed in one
// round.
func TestCrashOneRound(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers removing a crashed member.
	retryOnStall(testCrashOneRound)(t)
}

func testCrashOneRound(t T) {
	r := sharedCluster(t)
	victim := r.members(1)[0]
	removal := r.crashOne(victim, 1)
	if !isNextView(&removal.Record, r.first.Epoch) {
		t.Errorf("epoch %d replaced %d, want the successor of %d", removal.Record.To, removal.Record.From, r.first.Epoch)
	}
	if got := len(removal.Installs); got != len(r.Names())-1 {
		t.Errorf("only %d survivors installed the view", got)
	}
	r.reboot(victim)
}

// TestAnswersWhileTheViewChanges checks that a query during a view change returns either the old or the new view, and
// never an invalid one.
func TestAnswersWhileTheViewChanges(t *testing.T) { retryOnStall(testAnswersWhileTheViewChanges)(t) }

func testAnswersWhileTheViewChanges(t T) {
	t.Parallel()
	// The interval is long enough that no stall expires a lease.
	r := startCluster(t, cluster.Options{Nodes: 4, Interval: 100 * time.Millisecond})
	victim := r.members(1)[0]
	over := make(chan struct{})
	var asking sync.WaitGroup
	defer asking.Wait()
	defer close(over)
	for _, name := range r.without(victim) {
		n := r.named(name)
		asking.Go(func() {
			client := publish.NewClient(n.Socket())
			for asked := 0; ; asked++ {
				select {
				case <-over:
					return
				case <-time.After(time.Millisecond):
				}
				if d, err := client.View(t.Context()); err != nil || !d.Valid {
					t.Errorf("query %d to %s: %v, %+v", asked, name, err, d)
					return
				}
			}
		})
	}
	r.must(r.Kill(victim))
	r.agreed(r.without(victim)...)
	r.must(r.Boot(victim))
	r.agreed(r.Names()...)
}

// TestLeaderCrashTwoRounds checks that removing a crashed leader takes two rounds: the successor's prepare, and its
// first view, which removes only the old leader.
func TestLeaderCrashTwoRounds(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers electing a leader.
	retryOnStall(testLeaderCrashTwoRounds)(t)
}

func testLeaderCrashTwoRounds(t T) {
	r := sharedCluster(t)
	old := r.first.Leader
	removal := r.crashOne(old, 2)
	if removal.Record.Leader == old || !isNextView(&removal.Record, r.first.Epoch) {
		t.Errorf("%s leads epoch %d, which replaced %d; want a new leader in the successor of %d",
			removal.Record.Leader, removal.Record.To, removal.Record.From, r.first.Epoch)
	}
	r.reboot(old)
}

// TestCrashedNodeRejoins checks that a crashed node rejoins the same instance with a new incarnation.
func TestCrashedNodeRejoins(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers joining.
	retryOnStall(testCrashedNodeRejoins)(t)
}

func testCrashedNodeRejoins(t T) {
	r := sharedCluster(t)
	victims := []string{r.members(1)[0], r.first.Leader}
	for i, victim := range victims {
		r.must(r.Kill(victim))
		r.agreed(r.without(victims[:i+1]...)...)
	}
	r.must(r.Boot(victims...))
	d := r.agreed(r.Names()...)
	if d.Instance != r.first.Instance || d.Epoch <= r.first.Epoch {
		t.Errorf("the view is %d.%d, want a later epoch of the same instance as %d.%d", d.Instance, d.Epoch, r.first.Instance, r.first.Epoch)
	}
	before, after := incarnations(r.first), incarnations(d)
	for _, name := range r.Names() {
		if changed := before[name] != after[name]; changed != slices.Contains(victims, name) {
			t.Errorf("%s: the incarnation was %s and is now %s", name, before[name], after[name])
		}
	}
}

// TestQuarantine checks that a node that is removed repeatedly is quarantined, and that an operator can readmit it
// through any member.
func TestQuarantine(t *testing.T) { retryOnStall(testQuarantine)(t) }

func testQuarantine(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 4, Quarantine: 2, Interval: 50 * time.Millisecond})
	victim, other := r.members(2)[1], r.members(2)[0]
	r.must(r.Kill(victim))
	r.agreed(r.without(victim)...)
	r.must(r.Boot(victim))
	r.agreed(r.Names()...)
	r.must(r.Kill(victim))
	r.agreed(r.without(victim)...)
	r.must(r.Boot(victim))
	r.until("the node learns that it is quarantined", []string{victim}, func(s cluster.NodeState) bool {
		return slices.ContainsFunc(s.Events, func(e publish.EventDocument) bool {
			return e.Kind == "refused" && strings.Contains(e.Why, "rollcall readmit "+victim)
		})
	})
	if d := r.watch.State(other).View; state(d, victim) != "quarantined" || d.Counts[view.Quarantined] != 1 {
		t.Errorf("%s reports the node as %s, want quarantined", other, state(d, victim))
	}
	r.run(0, other, "readmit", victim)
	r.agreed(r.Names()...)
}

// TestFourCrashesOneView checks that four simultaneous crashes cause a single view change.
func TestFourCrashesOneView(t *testing.T) { retryOnStall(testFourCrashesOneView)(t) }

func testFourCrashesOneView(t T) {
	r := sharedCluster(t)
	victims := r.members(4)
	fault, err := r.Crash(victims...)
	r.must(err)
	removal := r.removed(fault, victims...)
	if got := slices.Sorted(slices.Values(removal.Record.Removed)); !slices.Equal(got, victims) {
		t.Errorf("removed %v in one view, want %v", got, victims)
	}
	survivors := r.without(victims...)
	r.agreed(survivors...)
	for _, name := range survivors {
		if got := installs(r.watch.State(name), fault); len(got) != 1 {
			t.Errorf("%s installed %d views: %+v", name, len(got), got)
		}
	}
	r.reboot(victims...)
}

// TestQuickRebootIsNoticed checks that a node that reboots before the failure detector times out is removed because of
// its new incarnation.
func TestQuickRebootIsNoticed(t *testing.T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 5, Interval: time.Second})
	victim := r.members(1)[0]
	r.must(r.Kill(victim))
	r.must(r.Boot(victim))
	old := incarnations(r.first)[victim]
	r.until("the rebooted node has rejoined", r.Names(), func(s cluster.NodeState) bool {
		return s.View != nil && s.View.Valid && incarnations(s.View)[victim] != "" && incarnations(s.View)[victim] != old
	})
	d := r.agreed(r.Names()...)
	if d.Instance != r.first.Instance || d.Epoch < r.first.Epoch+2 {
		t.Errorf("view %d.%d follows %d.%d, want one view that removes the node and a later one that admits it",
			d.Instance, d.Epoch, r.first.Instance, r.first.Epoch)
	}
	explanations := 0
	for _, name := range r.without(victim) {
		for _, e := range r.watch.State(name).Events {
			if !slices.Contains(e.Removed, victim) {
				continue
			}
			for _, why := range e.Evidence {
				explanations++
				if why.Why != "rebooted" || why.Missed >= r.Options().Rounds {
					t.Errorf("%s: %s was removed because of %+v, want a reboot and fewer than %d rounds unanswered",
						name, victim, why, r.Options().Rounds)
				}
			}
		}
	}
	if explanations == 0 {
		t.Errorf("no event explains why %s was removed", victim)
	}
}
