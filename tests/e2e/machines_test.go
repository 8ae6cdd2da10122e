package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/cluster"
	"rollcall/view/publish"
)

// machines are those of all virtual clusters, as a node tells.
func (r *rig) machines(n *cluster.Node) (machines []publish.VirtualMachine) {
	r.Helper()
	d, err := n.Client().Virtual(r.bounded())
	r.must(err)
	for _, c := range d.Clusters {
		machines = append(machines, c.Machines...)
	}
	return machines
}

// TestMachinesAgreed: an order about virtual machines that any node takes is known to all, whoever leads, and when all
// lose their power at once, the next instance knows it.
func TestMachinesAgreed(t *testing.T) {
	t.Parallel()
	r := build(t, cluster.Options{Nodes: 4, Interval: 50 * time.Millisecond, FoundWait: time.Second})
	t.Cleanup(r.end)
	images, folder := t.TempDir(), t.TempDir()
	held, err := os.Open(folder) // as rollcall-vmd does, for which this test speaks
	r.must(err)
	defer held.Close()
	r.must(unix.Flock(int(held.Fd()), unix.LOCK_EX))
	r.must(os.WriteFile(filepath.Join(images, "vmlinuz"), []byte("\x7fELF"), 0o644))
	r.configure(`^\[\[group\]\]`, `[virtual]
hosts = "n02"
bridge = "bridge"
addresses = "10.78.0.0/24"
cpus = 4
memory = "4G"
images = "`+images+`"
dir = "`+folder+`"

[[group]]`)
	r.must(r.Start(r.Names()...))
	r.first = r.agreed(r.Names()...)
	order := func(on int, o publish.VirtualOrder) {
		t.Helper()
		r.must(r.Nodes()[on].Client().Provide(r.bounded(), o))
	}
	placed := func(what string, names []string, count int) {
		t.Helper()
		r.until(what, names, func(cluster.NodeState) bool {
			for _, name := range names {
				n, err := r.Node(name)
				r.must(err)
				l := r.machines(n)
				if len(l) != count {
					return false
				}
				for _, m := range l {
					if m.Host != "n02" {
						return false
					}
				}
			}
			return true
		})
	}
	order(2, publish.VirtualOrder{Kind: "create", Spec: &publish.VirtualSpec{Name: "mpi", Count: 2, Kernel: "vmlinuz", CPUs: 1, Memory: 1 << 30}})
	placed("all know of two machines", r.Names(), 2)

	// What its host reports, others tell as well. A stopped machine keeps its host until that says that it has ended.
	host, other := r.Nodes()[1], r.Nodes()[3]
	var runs []publish.MachineReport
	for _, m := range r.machines(host) {
		runs = append(runs, publish.MachineReport{ID: m.ID, State: publish.MachineRuns})
	}
	r.must(host.Client().Report(r.bounded(), runs))
	order(0, publish.VirtualOrder{Kind: "stop", Names: "mpi1"})
	if l := r.machines(other); l[0].Host != "n02" || l[0].State != publish.MachineRuns || l[1].State != publish.MachineRuns {
		t.Errorf("while a stopped machine still runs: %+v", l)
	}
	r.must(host.Client().Report(r.bounded(), runs[1:]))
	r.until("a machine that has ended has no host", []string{host.Name}, func(cluster.NodeState) bool {
		l := r.machines(host)
		return l[0].Host == "" && l[0].State == publish.MachineStopped && l[1].State == publish.MachineRuns
	})
	order(0, publish.VirtualOrder{Kind: "start", Names: "mpi"})

	leader := r.first.Leader
	if leader == "n02" {
		t.Fatalf("%s leads, which runs the machines", leader)
	}
	_, err = r.Crash(leader)
	r.must(err)
	left := r.without(leader)
	r.agreed(left...)
	order(3, publish.VirtualOrder{Kind: "scale", Names: "mpi", Count: 3})
	placed("the next leader carries orders out", left, 3)

	_, err = r.Crash(left...)
	r.must(err)
	r.reboot(r.Names()...)
	placed("the next instance knows the machines", r.Names(), 3)
}
