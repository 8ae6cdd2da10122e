package e2e

import (
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// TestGroupsLoseAndRegain crashes a member, a group leader, the root and a whole group. Each crash must cause one epoch
// that removes exactly the victims, and the victims must be able to rejoin. Each group has its own bridge. Two groups
// use raw Ethernet internally, and the top level uses UDP through a router.
func TestGroupsLoseAndRegain(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers groups.
	retryOnStall(testGroupsLoseAndRegain)(t)
}

func testGroupsLoseAndRegain(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Groups: 3, PerGroup: 3, EtherOf: []int{1, 2}, Interval: 50 * time.Millisecond})
	for i, names := range r.Groups() {
		want := "udp"
		if slices.Contains(r.Options().EtherOf, i) {
			want = "ether"
		}
		for _, name := range names {
			if d := r.status(name); d.Transport != want {
				t.Errorf("%s of group %d uses %s", name, i, d.Transport)
			}
		}
	}
	root := func() string { return r.agreed(r.Names()...).Leader }
	other := func() []string { // other returns a group that does not contain the root, leader first.
		groups := r.Groups()
		names := groups[2]
		if slices.Contains(names, root()) {
			names = groups[1]
		}
		n := r.named(names[0])
		d, err := n.Client().Status(r.waitContext())
		r.must(err)
		return slices.Insert(slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == d.Leader }), 0, d.Leader)
	}
	r.waitForSeats()
	r.waitForKernelPacing(root())
	for _, tc := range []struct {
		what                   string
		victims                func() []string
		groupRounds, topRounds int // These are the maximum rounds. groupRounds is 0 if the group commits nothing.
	}{
		{"a member", func() []string { return other()[2:] }, 1, 1},
		{"a group leader", func() []string { return other()[:1] }, 2, 1},
		{"the root", func() []string { return []string{root()} }, 2, 2},
		{"a group", other, 0, 1},
	} {
		r.waitForSeats()
		victims := slices.Sorted(slices.Values(tc.victims()))
		from := r.agreed(r.Names()...).Epoch
		fault, err := r.Crash(victims...)
		r.must(err)
		removal := r.removed(fault, victims...)
		if gone := slices.Sorted(slices.Values(removal.Epoch.Removed)); !slices.Equal(gone, victims) || len(removal.Epoch.Joined) > 0 {
			t.Errorf("%s, %v: the epoch removed %v and admitted %v", tc.what, victims, gone, removal.Epoch.Joined)
		}
		if removal.Epoch.RoundsUsed > tc.topRounds || tc.groupRounds > 0 && removal.Record.RoundsUsed > tc.groupRounds ||
			removal.Record.Top != (tc.groupRounds == 0) {
			t.Errorf("%s: used %d rounds at the top level and %d in the group; events: %+v and %+v",
				tc.what, removal.Epoch.RoundsUsed, removal.Record.RoundsUsed, removal.Epoch, removal.Record)
		}
		to := r.agreed(r.without(victims...)...).Epoch
		output := strings.Fields(r.run(0, r.without(victims...)[0], "diff", strconv.FormatUint(from, 10), strconv.FormatUint(to, 10)))
		want := []string{"CHANGE", "NNODES", "NODELIST", "removed", strconv.Itoa(len(victims)), hostlist.Fold(victims)}
		if !slices.Equal(output, want) {
			t.Errorf("%s: rollcall diff %d %d printed %v, want %v", tc.what, from, to, output, want)
		}
		r.reboot(victims...)
	}
	r.waitForSeats()
	n := r.follower(r.Names()...)
	v, err := n.Client().Verify(r.waitContext())
	r.must(err)
	if !v.Agree || v.Asked != len(r.Names()) || len(v.Silent) != 0 {
		t.Errorf("verify with all daemons running returned %+v", v)
	}
	tree, err := n.Client().Tree(r.waitContext())
	r.must(err)
	leaders := map[int]string{}
	for _, b := range tree.Groups {
		leaders[int(b.Group)] = b.Leader
	}
	for i, names := range r.Groups() {
		if !slices.Contains(names, leaders[i]) {
			t.Errorf("%s reports %q as the leader of group %v", n.Name, leaders[i], names)
		}
	}
	if bySlot, now := r.seats(); tree.Leader != now || len(tree.Seats) != len(bySlot) {
		t.Errorf("%s reports leader %s and voters %v, but the voters are %v", n.Name, tree.Leader, tree.Seats, bySlot)
	}

	// A group leader's kernel keeps leading while its daemon is down. Verify must still reach the other members of its
	// group.
	lost := []string{leaders[n.Segment], leaders[(n.Segment+1)%len(leaders)]}
	r.must(r.Signal(syscall.SIGSTOP, lost[0]))
	r.must(r.Terminate(syscall.SIGKILL, lost[1]))
	v, err = n.Client().Verify(r.waitContext())
	if err != nil || !v.Agree || v.Asked != len(r.Names()) || !slices.Equal(v.Silent, slices.Sorted(slices.Values(lost))) {
		t.Errorf("verify without the daemons of %v returned %+v, %v", lost, v, err)
	}
}

// follower returns one of the named nodes that is neither a leader nor a top-level voter, and so has to forward
// queries.
func (r *rig) follower(names ...string) *cluster.Node {
	r.Helper()
	for _, name := range names {
		n := r.named(name)
		d, err := n.Client().Status(r.waitContext())
		r.must(err)
		if d.Leader != name && !slices.ContainsFunc(d.Places, func(p publish.Place) bool { return p.Role != "absent" }) {
			return n
		}
	}
	r.Fatalf("all of %v are leaders or top-level voters", names)
	return nil
}

// waitForKernelPacing waits until the root's kernel has sent heartbeats at levels 0 and 1 for a while, and its daemon
// has sent none.
func (r *rig) waitForKernelPacing(name string) {
	r.Helper()
	const enough = 20
	n := r.named(name)
	var before []publish.PacedLevel
	r.eventually(n, "only the kernel sends heartbeats", func(d *publish.StatusDocument) bool {
		now := d.Pacing.Levels
		for i, l := range now {
			if len(before) != len(now) || l.Level != before[i].Level || l.Thread != before[i].Thread {
				before = now
				return false
			}
		}
		return len(now) == 2 && now[0].Kernel >= before[0].Kernel+enough && now[1].Kernel >= before[1].Kernel+enough
	})
}
