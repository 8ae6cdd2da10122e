package e2e

import (
	"path/filepath"
	"slices"
	"testing"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// register reads a node's acceptor state from its pinned BPF map.
func (r *rig) register(n *cluster.Node) rules.Register {
	r.Helper()
	m, err := ebpf.LoadPinnedMap(filepath.Join(n.PinDir(), r.Options().Lab, "rc_group"), &ebpf.LoadPinOptions{ReadOnly: true})
	r.must(err)
	defer m.Close()
	b, err := m.LookupBytes(uint32(0))
	r.must(err)
	if len(b) < int(unsafe.Sizeof(rules.Register{})) {
		r.Fatalf("rc_group has %d bytes", len(b))
	}
	return *(*rules.Register)(unsafe.Pointer(&b[0]))
}

// TestCutNodeKnowsFirst checks that a disconnected node's lease expires before the other nodes commit a view without
// it. When the link is healed, the node must rejoin with a new incarnation.
func TestCutNodeKnowsFirst(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers leases.
	for name, pick := range map[string]func(*rig) string{
		"member": func(r *rig) string { return r.members(1)[0] },
		"leader": func(r *rig) string { return r.first.Leader },
	} {
		t.Run(name, retryOnStall(func(t T) {
			r := sharedCluster(t)
			victim := pick(r)
			n := r.named(victim)
			reader, err := publish.Open(n.Socket())
			r.must(err)
			defer reader.Close()
			if _, code := r.rollcall(n, "view"); !reader.Valid() || code != 0 {
				t.Fatalf("before the cut: valid %v, exit code %d", reader.Valid(), code)
			}

			fault := plane.Now()
			r.must(r.Cut(netlab.Closed, victim))
			removal := r.removed(fault, victim)
			if until := r.register(n).LeaseUntil; until == 0 || uint64(until) >= removal.Record.CommitNS {
				t.Errorf("the lease expired at %d, but the other nodes committed at %d", until, removal.Record.CommitNS)
			}
			if reader.Valid() {
				t.Error("the reader still reports a valid view after the other nodes committed")
			}
			r.until("the node reports that its view is invalid", []string{victim}, func(s cluster.NodeState) bool {
				return s.View != nil && !s.View.Valid
			})
			if out, code := r.rollcall(n, "view"); code != 2 {
				t.Errorf("view exited with code %d, want 2: %s", code, out)
			}

			old := incarnations(r.first)[victim]
			r.must(r.Heal(victim))
			d := r.agreed(r.Names()...)
			if got := incarnations(d)[victim]; got == old || d.Instance != r.first.Instance {
				t.Errorf("the node rejoined instance %d with incarnation %s; it had incarnation %s in instance %d",
					d.Instance, got, old, r.first.Instance)
			}
			if _, code := r.rollcall(n, "view"); code != 0 {
				t.Errorf("view exited with code %d after the node rejoined", code)
			}
		}))
	}
}

// TestNoQuorumNoView checks that without a quorum no node installs a view and every node reports what it is waiting
// for. The same instance must continue when the quorum returns.
func TestNoQuorumNoView(t *testing.T) {
	r := sharedCluster(t)
	cut := r.members(len(r.Names())/2 + 1)
	fault := plane.Now()
	r.must(r.Cut(netlab.Closed, cut...))
	r.until("all views are invalid", r.Names(), func(s cluster.NodeState) bool { return s.View != nil && !s.View.Valid })
	for _, n := range r.Nodes() {
		r.awaiting(n)
	}
	for _, name := range r.Names() {
		if got := installs(r.watch.State(name), fault); len(got) > 0 {
			t.Errorf("%s installed %+v", name, got)
		}
	}
	r.must(r.Heal(cut...))
	d := r.agreed(r.Names()...)
	if d.Instance != r.first.Instance || d.Epoch < r.first.Epoch {
		t.Errorf("the cluster continued in view %d.%d after %d.%d", d.Instance, d.Epoch, r.first.Instance, r.first.Epoch)
	}
}

// awaiting polls the node's status until it reports that it is waiting for something, and returns that text.
func (r *rig) awaiting(n *cluster.Node) string {
	r.Helper()
	for ctx := r.waitContext(); ; {
		d, err := n.Client().Status(ctx)
		r.must(err)
		if d.Awaiting != "" {
			return d.Awaiting
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// TestPartitionMajorityContinues checks that only the side with a quorum commits views during a partition, and that the
// other side rejoins it afterwards.
func TestPartitionMajorityContinues(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers quorums.
	r := sharedCluster(t)
	minority := append(r.members(2), r.first.Leader)
	majority := r.without(minority...)
	fault := plane.Now()
	r.must(r.Partition(minority))
	d := r.agreed(majority...)
	r.until("the minority's views are invalid", minority, func(s cluster.NodeState) bool { return s.View != nil && !s.View.Valid })
	for _, name := range minority {
		if got := installs(r.watch.State(name), fault); len(got) > 0 {
			t.Errorf("%s installed %+v without a quorum", name, got)
		}
	}
	r.must(r.Heal(minority...))
	if healed := r.agreed(r.Names()...); healed.Instance != d.Instance || healed.Epoch <= d.Epoch {
		t.Errorf("the sides merged in view %d.%d after %d.%d", healed.Instance, healed.Epoch, d.Instance, d.Epoch)
	}
}

// TestFoundersRebooted checks that founders that reboot together never bootstrap a second cluster, even if they cannot
// reach the running one.
func TestFoundersRebooted(t *testing.T) {
	founders := []string{"n01", "n02", "n03"}
	for name, apart := range map[string]bool{"connected": false, "cut off": true} {
		t.Run(name, func(t *testing.T) {
			r := sharedCluster(t)
			if apart {
				r.must(r.Partition(founders))
			}
			r.must(r.Kill(founders...))
			rest := r.agreed(r.without(founders...)...)
			r.must(r.Boot(founders...))
			if apart {
				for _, f := range founders {
					n := r.named(f)
					r.until(f+" answers", []string{f}, func(s cluster.NodeState) bool { return s.View != nil })
					t.Logf("%s waits for %s", f, r.awaiting(n))
				}
				time.Sleep(4 * r.Options().FoundWait) // This is long enough for a wrong bootstrap to happen.
				for _, f := range founders {
					if d := r.watch.State(f).View; d == nil || d.Instance != 0 {
						t.Errorf("%s installed a view: %+v", f, d)
					}
				}
				r.must(r.Heal(founders...))
			}
			d := r.agreed(r.Names()...)
			if d.Instance != r.first.Instance || d.Epoch <= rest.Epoch {
				t.Errorf("the founders rejoined in view %d.%d, but the other nodes were at %d.%d", d.Instance, d.Epoch, rest.Instance, rest.Epoch)
			}
			for _, name := range r.Names() {
				found := slices.ContainsFunc(r.watch.State(name).Events, func(e publish.EventDocument) bool { return e.Instance > r.first.Instance })
				if found {
					t.Errorf("%s has an event from a second instance", name)
				}
			}
		})
	}
}
