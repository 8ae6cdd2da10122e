package e2e

import (
	"cmp"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/view/publish"
)

// configure replaces the matches of pattern with text in every node's configuration file.
func (r *rig) configure(pattern, text string) {
	r.Helper()
	for _, n := range r.Nodes() {
		r.rewrite(n, pattern, text)
	}
}

func (r *rig) rewrite(n *cluster.Node, pattern, text string) {
	r.Helper()
	previous, err := os.ReadFile(n.Config())
	r.must(err)
	edited := regexp.MustCompile("(?m)"+pattern).ReplaceAllString(string(previous), text)
	if edited == string(previous) {
		r.Fatalf("the configuration of %s does not match %s:\n%s", n.Name, pattern, previous)
	}
	r.must(os.WriteFile(n.Config(), []byte(edited), 0o644))
}

// restart restarts the nodes' daemons, simultaneously or one at a time, so that they read their configuration.
func (r *rig) restart(atOnce bool, nodes ...string) {
	r.Helper()
	if atOnce {
		r.must(r.Restart(nodes...))
		return
	}
	for _, name := range nodes {
		r.must(r.Restart(name))
		r.status(name)
	}
}

// waitForInventory waits until the nodes agree on a view with exactly the given members, and list no absent nodes.
func (r *rig) waitForInventory(what string, nodes, members []string) *publish.Document {
	r.Helper()
	r.must(r.watch.UntilAll(r.waitContext(), what, nodes, func(states map[string]cluster.NodeState) bool {
		return cluster.Agree(states, members) && !slices.ContainsFunc(nodes, func(name string) bool {
			return len(states[name].View.Members) != len(members)
		})
	}))
	return r.watch.State(nodes[0]).View
}

// TestConfigurationChanges follows the manual's procedures to add, remove and rename a node, change the port, and
// replace a founder permanently. After each one, the members must be exactly the configured nodes.
func TestConfigurationChanges(t *testing.T) {
	t.Parallel()
	r := build(t, cluster.Options{Nodes: 6, Interval: 50 * time.Millisecond, FoundWait: time.Second})
	all, first := r.Names(), r.Names()[:5]
	r.configure(`^nodes .*`, `nodes = "n[01-05]"`)
	r.must(r.Start(first...))
	before := incarnations(r.waitForInventory("five nodes form a cluster", first, first))

	r.configure(`^nodes .*`, `nodes = "n[01-06]"`) // Add a node.
	last := r.named("n05")
	r.must(r.Signal(syscall.SIGHUP, last.Name))
	r.eventually(last, "the daemon warns that its configuration has changed", func(d *publish.StatusDocument) bool {
		return slices.ContainsFunc(d.Warnings, func(w string) bool { return strings.Contains(w, "(group): restart rollcalld") })
	})
	r.restart(false, first...)
	r.must(r.Start("n06"))
	for name, got := range incarnations(r.waitForInventory("the sixth node is admitted", all, all)) {
		if before[name] != "" && before[name] != got {
			t.Errorf("%s rejoined although its own settings did not change", name)
		}
	}

	r.run(0, "n06", "leave") // Remove a node.
	r.must(r.Terminate(syscall.SIGTERM, "n06"))
	r.configure(`^nodes .*`, `nodes = "n[01-05]"`)
	r.restart(true, first...)
	r.waitForInventory("no node lists the sixth node", first, first)

	renamed := []string{"n01", "n02", "n03", "n04", "x05"}
	r.configure(`^nodes .*`, `nodes = "n[01-04],x05"`)
	r.rewrite(last, `^node .*`, `node = "x05"`)
	r.restart(true, first...)
	r.waitForInventory("all nodes use the new name", first, renamed)

	r.configure(`^transport .*`, "transport = \"udp\"\nport = 7800")
	r.restart(true, first...)
	r.waitForInventory("the cluster forms on the new port", first, renamed)
	r.configure(`^port .*`, "port = 7801")
	r.restart(false, first...)
	r.waitForInventory("the cluster forms on the new port after a rolling restart", first, renamed)

	r.must(r.Kill("n03")) // Replace a founder permanently.
	r.configure(`^founders .*`, `founders = "n01,n02,n04"`)
	r.configure(`^nodes .*`, `nodes = "n[01-02,04],x05"`)
	left := []string{"n01", "n02", "n04", "n05"}
	r.restart(true, left...)
	r.waitForInventory("no node lists the old founder", left, []string{"n01", "n02", "n04", "x05"})
	r.waitForFounders("n01,n02,n04", "n01", "n02", "n04")
	r.must(r.Kill(left...))
	left = []string{"n01", "n04", "n05"}
	r.must(r.Boot(left...)) // A bootstrap now depends on the new founder.
	r.until("the nodes bootstrap a new instance", left, func(s cluster.NodeState) bool {
		return s.View != nil && s.View.Valid && slices.Equal(cluster.Members(s.View), []string{"n01", "n04", "x05"})
	})
}

// TestAllNodesAreRenamedWithoutShutdown omits the manual's shutdown. The nodes leave one at a time under their old
// names. The last one is a founder and closes the instance, so the renamed founders need not wait for those names.
func TestAllNodesAreRenamedWithoutShutdown(t *testing.T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 5, Interval: 50 * time.Millisecond, FoundWait: time.Second})
	r.configure(`([",])n([0\[])`, `${1}cn$2`)
	for _, name := range slices.Backward(r.Names()) {
		r.restart(false, name)
		// The API answers while the old name is still leaving, and two nodes must not leave at the same time.
		n := r.named(name)
		r.eventually(n, name+" has left", func(*publish.StatusDocument) bool { return strings.Contains(n.LogTail(1000), `"event":"left"`) })
	}
	r.waitForInventory("all nodes use their new names", r.Names(), []string{"cn01", "cn02", "cn03", "cn04", "cn05"})
}

// TestGroupsChange checks that a node moves to the group that the configuration assigns it to, even if it is a leader
// and a founder. If several groups are merged into one, the cluster must begin a new lifetime by itself. That is a new
// instance, or the next generation if a node that is still leaving has a register when the founders propose.
func TestGroupsChange(t *testing.T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Groups: 2, PerGroup: 3, Interval: 50 * time.Millisecond})
	r.configure(`"n\[01-03\]"`, `"n[01-04]"`)
	r.configure(`"n\[04-06\]"`, `"n[05-06]"`)
	r.configure(`^founders .*`, `founders = "n01,n05"`)
	r.restart(true, r.Names()...)
	d := r.waitForInventory("n04 moved", r.Names(), r.Names())
	for _, m := range d.Members {
		if in := m.Group == 0; in != (m.Name <= "n04") {
			t.Errorf("%s is in group %d", m.Name, m.Group)
		}
	}
	r.configure(`(?s)\[\[group\]\].*`, "[[group]]\nid = 0\nnodes = \"n[01-06]\"\n")
	r.restart(true, r.Names()...)
	const perGeneration = 1_000_000_000_000 // Each generation of an instance numbers its epochs from a multiple of this.
	next := r.waitForInventory("the groups are merged", r.Names(), r.Names())
	if cmp.Or(cmp.Compare(next.Instance, d.Instance), cmp.Compare(next.Epoch/perGeneration, d.Epoch/perGeneration)) <= 0 {
		t.Errorf("epoch %d of instance %d is in no later lifetime than epoch %d of instance %d", next.Epoch, next.Instance, d.Epoch, d.Instance)
	}
}

// TestNodeThatMissedTheSplitStaysOut boots a node of group 0 with a file that has no other group. If it joined, it
// would publish the view of that group as the cluster's.
func TestNodeThatMissedTheSplitStaysOut(t *testing.T) {
	t.Parallel()
	r := build(t, cluster.Options{Groups: 3, PerGroup: 2, Interval: defaultInterval, FoundWait: 2 * time.Second})
	outdated, others := r.Nodes()[1], r.without("n02")
	r.rewrite(outdated, `(?s)\[\[group\]\].*`, "[[group]]\nid = 0\nnodes = \"n[01-06]\"\n")
	r.must(r.Start(r.Names()...))
	r.agreed(others...)
	r.eventually(outdated, "the leader refuses the node", func(d *publish.StatusDocument) bool { return d.AwaitingCode == "inventory" && !d.Valid })
}

// TestGroupGetsAnotherNumber renumbers a group of one node, which the root's roster still names in the old slot.
func TestGroupGetsAnotherNumber(t *testing.T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Groups: 4, PerGroup: 1, Interval: defaultInterval})
	r.waitForSeats()
	r.configure(`^id += 3`, `id = 7`)
	r.restart(false, r.Names()...)
	r.until("n04 is in group 7", r.Names(), func(s cluster.NodeState) bool {
		return s.View != nil && s.View.Valid && len(cluster.Members(s.View)) == 4 && s.View.Members[3].Group == 7
	})
}

// TestRemovedGroupIsRefused boots a group with its old file after all other nodes have dropped it from theirs. The
// group must stay out until they list it again.
func TestRemovedGroupIsRefused(t *testing.T) {
	t.Parallel()
	r := build(t, cluster.Options{Groups: 4, PerGroup: 1, Interval: defaultInterval, FoundWait: 2 * time.Second})
	kept, removed := r.Nodes()[:3], r.Nodes()[3]
	for _, n := range kept {
		r.rewrite(n, `^\[\[group\]\]\n(id += 3)\n(nodes.*)`, "#[[group]]\n#$1\n#$2")
	}
	r.must(r.Start(r.Names()...))
	r.eventually(removed, "the root refuses the group", func(d *publish.StatusDocument) bool { return d.AwaitingCode == "inventory" })
	r.waitForInventory("the listed groups form the cluster", r.Names()[:3], r.Names()[:3])
	for _, n := range kept {
		r.rewrite(n, `^#`, "")
	}
	r.restart(false, r.Names()[:3]...)
	r.waitForInventory("the group joins", r.Names(), r.Names())
}
