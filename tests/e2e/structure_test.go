package e2e

import (
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/view"
	"rollcall/view/publish"
)

// seats returns the top-level voters by slot, and the root.
func (r *rig) seats() (bySlot map[uint16]string, root string) {
	r.Helper()
	bySlot = map[uint16]string{}
	for _, n := range r.Nodes() {
		d, err := n.Client().Status(r.waitContext())
		if err != nil {
			continue // The node is down.
		}
		for _, p := range d.Places {
			if !p.Seat || p.Role == "absent" {
				continue
			}
			bySlot[p.Slot] = n.Name
			if p.Role == "leader" {
				root = n.Name
			}
		}
	}
	return bySlot, root
}

// succession returns the top-level voters in order of succession, starting with the root.
func (r *rig) succession() []string {
	r.Helper()
	bySlot, root := r.seats()
	var before, after []string
	for slot := uint16(0); slot < 256; slot++ {
		switch name := bySlot[slot]; {
		case name == "":
		case name == root || len(after) > 0:
			after = append(after, name)
		default:
			before = append(before, name)
		}
	}
	return append(after, before...)
}

// checkNoConflictingViews checks that no two nodes ever installed different views for one epoch.
func (r *rig) checkNoConflictingViews() {
	r.Helper()
	type number struct {
		instance uint32
		level    uint8
		group    uint16
		ballot   string
		to       uint64
	}
	hashes := map[number]string{}
	for _, name := range r.Names() {
		for _, e := range r.watch.State(name).Events {
			if e.Kind != "installed" || e.Hash == "" {
				continue
			}
			n := number{e.Instance, e.Level, e.Group, "", e.To}
			if !e.Top {
				n.ballot, _, _ = strings.Cut(e.Ballot, ".") // Numbering restarts in each generation.
			}
			if known := hashes[n]; known != "" && known != e.Hash {
				r.Errorf("view %+v has hash %s, but hash %s on %s", n, known, e.Hash, name)
			}
			hashes[n] = e.Hash
		}
	}
}

// rebootAndWaitForSeats boots crashed nodes, and waits until all nodes agree and every seat is filled again.
func (r *rig) rebootAndWaitForSeats(names ...string) {
	r.Helper()
	r.reboot(names...)
	r.waitForSeats()
}

// TestStructureFails tests failures of the hierarchy in one IPv6 cluster: the root and its successor crash together, a
// group loses its quorum, a group is isolated, and a majority of the top-level voters crash.
func TestStructureFails(t *testing.T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Groups: 5, PerGroup: 3, IPv6: true, Interval: 50 * time.Millisecond, Quarantine: manyRemovals})
	defer r.checkNoConflictingViews()
	r.waitForSeats()

	step := func(what string, f func(*testing.T)) {
		if !t.Run(what, func(t *testing.T) {
			whole := r.T
			r.T = t
			defer func() { r.T = whole }()
			r.waitForAnchor(r.agreed(r.Names()...)) // A step may crash a majority of the founders.
			f(t)
		}) {
			t.FailNow()
		}
	}
	step("root and successor", func(t *testing.T) {
		victims := slices.Sorted(slices.Values(r.succession()[:2]))
		_, err := r.Crash(victims...)
		r.must(err)
		d := r.agreed(r.without(victims...)...)
		if slices.Contains(victims, d.Leader) {
			t.Errorf("the crashed node %s is the leader", d.Leader)
		}
		r.rebootAndWaitForSeats(victims...)
	})
	step("half a group", func(t *testing.T) {
		names := r.otherGroup()
		before, after := r.generation(names[2]), 0
		_, err := r.Crash(names[:2]...)
		r.must(err)
		r.agreed(r.without(names[:2]...)...)
		if after = r.generation(names[2]); after != before+1 {
			t.Errorf("the generation is %d, want the one after %d", after, before)
		}
		r.rebootAndWaitForSeats(names[:2]...)
	})
	step("a group is cut off", func(t *testing.T) {
		names := r.otherGroup()
		n := r.named(names[1])
		before := incarnations(r.watch.State(names[1]).View)
		fault := plane.Now()
		r.must(r.Network().SetUplink(n.Segment, netlab.Closed))
		removal := r.removed(fault, names...)
		for _, name := range names {
			n := r.named(name)
			d, err := n.Client().View(r.waitContext())
			r.must(err)
			if d.Valid {
				t.Errorf("%s still reports epoch %d as valid after epoch %d removed it", name, d.Epoch, removal.Epoch.To)
			}
		}
		unknown := func(v *publish.Document, nodes []string) bool {
			return !slices.ContainsFunc(v.Members, func(m publish.Member) bool {
				return (m.State == view.Unknown) != slices.Contains(nodes, m.Name)
			})
		}
		rest := r.without(names...)
		r.until("the isolated nodes know only the state of their own group", names, func(s cluster.NodeState) bool {
			return s.View != nil && unknown(s.View, rest)
		})
		r.agreed(rest...)
		r.until("the other nodes report the isolated nodes as unknown", rest, func(s cluster.NodeState) bool {
			return s.View != nil && unknown(s.View, names)
		})
		if out, code := r.rollcall(n, "view"); code != 2 {
			t.Errorf("view exited with code %d, want 2: %s", code, out)
		}
		r.eventually(n, "the node reports that its group is isolated", func(d *publish.StatusDocument) bool { return d.AwaitingCode == "isolated" })
		r.must(r.Network().SetUplink(n.Segment, netlab.Open))
		d := r.agreed(r.Names()...)
		for _, name := range names {
			if got := incarnations(d)[name]; got != before[name] {
				t.Errorf("%s rejoined with incarnation %s, want %s", name, got, before[name])
			}
		}
		r.waitForSeats()
	})
	step("no top-level quorum", func(t *testing.T) {
		seated := r.succession()
		most := len(seated)/2 + 1
		victims, left := slices.Sorted(slices.Values(seated[:most])), seated[most:]
		_, err := r.Crash(victims...)
		r.must(err)
		survivors := r.without(victims...)
		r.until("all views are invalid", survivors, func(s cluster.NodeState) bool { return s.View != nil && !s.View.Valid })
		n := r.named(left[0])
		r.eventually(n, "a voter waits for a quorum", func(d *publish.StatusDocument) bool {
			return slices.ContainsFunc(d.Places, func(p publish.Place) bool { return p.AwaitingCode == "seats_quorum" })
		})
		if code := r.runWithInput(n, "another\n", "recover"); code != 1 {
			t.Errorf("recover exited with code %d for the wrong cluster name, want 1", code)
		}
		if code := r.runWithInput(n, r.Options().Lab+"\n", "recover"); code != 0 {
			t.Errorf("recover exited with code %d", code)
		}
		d := r.agreed(survivors...)
		if d.Instance != r.first.Instance {
			t.Errorf("the instance is %d, want it unchanged at %d", d.Instance, r.first.Instance)
		}
		r.rebootAndWaitForSeats(victims...)
	})
}

// otherGroup returns the nodes of a group that does not contain the root, leader first.
func (r *rig) otherGroup() []string {
	r.Helper()
	_, root := r.seats()
	groups := r.Groups()
	names := groups[len(groups)-1]
	if slices.Contains(names, root) {
		names = groups[len(groups)-2]
	}
	n := r.named(names[0])
	d, err := n.Client().Status(r.waitContext())
	r.must(err)
	return slices.Insert(slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == d.Leader }), 0, d.Leader)
}

// generation returns the generation of a node's group according to that node.
func (r *rig) generation(name string) int {
	r.Helper()
	n := r.named(name)
	d, err := n.Client().Tree(r.waitContext())
	r.must(err)
	for _, g := range d.Groups {
		if int(g.Group) == n.Segment {
			return int(g.Generation)
		}
	}
	r.Fatalf("%s does not list group %d", name, n.Segment)
	return 0
}

// eventually polls a node's status until ok returns true.
func (r *rig) eventually(n *cluster.Node, what string, ok func(*publish.StatusDocument) bool) {
	r.Helper()
	ctx := r.waitContext()
	for {
		d, err := n.Client().Status(ctx)
		if err == nil && ok(d) {
			return
		}
		select {
		case <-ctx.Done():
			r.Fatalf("wait until %s: timed out after %v; status: %+v, %v", what, waitTimeout, d, err)
		case <-time.After(20 * time.Millisecond): // Poll, because there is no event for this.
		}
	}
}

// runWithInput runs the CLI against a node's daemon with the given standard input, and returns its exit code.
func (r *rig) runWithInput(n *cluster.Node, text string, args ...string) int {
	r.Helper()
	c := exec.CommandContext(r.waitContext(), labtest.Command("rollcall"), append([]string{"--socket", n.Socket()}, args...)...)
	c.Stdin = strings.NewReader(text)
	out, err := c.CombinedOutput()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		r.Logf("%s: %s", args, out)
		return exit.ExitCode()
	}
	r.must(err)
	return 0
}
