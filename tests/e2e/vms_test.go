package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// vms returns the VMs of all virtual clusters, as reported by a node.
func (r *rig) vms(n *cluster.Node) (machines []publish.VirtualMachine) {
	r.Helper()
	d, err := n.Client().Virtual(r.waitContext())
	r.must(err)
	for _, c := range d.Clusters {
		machines = append(machines, c.Machines...)
	}
	return machines
}

// configureVMHost makes a node a VM host without rollcall-vmd. Its only image is vmlinuz.
func (r *rig) configureVMHost(host string) {
	images, vmDir := r.TempDir(), r.TempDir()
	r.must(os.Chmod(vmDir, 0o711))
	held, err := os.Open(vmDir) // Lock the directory as rollcall-vmd does, because the test takes its place.
	r.must(err)
	r.Cleanup(func() { held.Close() })
	r.must(unix.Flock(int(held.Fd()), unix.LOCK_EX))
	r.must(os.WriteFile(filepath.Join(images, "vmlinuz"), []byte("\x7fELF"), 0o644))
	r.configure(`\z`, `
[virtual]
hosts = "`+host+`"
bridge = "bridge"
addresses = "10.90.0.0/24"
cpus = 4
memory = "4G"
images = "`+images+`"
dir = "`+vmDir+`"
`)
}

// TestVMRequestsAreReplicated checks that a VM request that any node accepts becomes known to all nodes, and survives
// both a leader change and a power failure of the whole cluster.
func TestVMRequestsAreReplicated(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers VM requests, and restarting a cluster from its records.
	t.Parallel()
	r := build(t, cluster.Options{Nodes: 4, Interval: 50 * time.Millisecond, FoundWait: time.Second})
	r.configureVMHost("n02")
	r.startAll()
	command := func(on int, o publish.VirtualOrder) {
		t.Helper()
		r.must(r.Nodes()[on].Client().Provide(r.waitContext(), o))
	}
	placed := func(what string, names []string, count int) {
		t.Helper()
		r.until(what, names, func(cluster.NodeState) bool {
			for _, name := range names {
				n := r.named(name)
				l := r.vms(n)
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
	command(2, publish.VirtualOrder{Kind: "create", Spec: &publish.VirtualSpec{Name: "mpi", Count: 2, Kernel: "vmlinuz", CPUs: 1, Memory: 1 << 30}})
	placed("all nodes know both VMs", r.Names(), 2)

	// Other nodes must show what the host reports. A stopped VM keeps its host until the host reports that it has
	// exited.
	host, other := r.Nodes()[1], r.Nodes()[3]
	var runs []publish.MachineReport
	for _, m := range r.vms(host) {
		runs = append(runs, publish.MachineReport{ID: m.ID, State: publish.MachineRuns})
	}
	r.must(host.Client().Report(r.waitContext(), runs))
	command(0, publish.VirtualOrder{Kind: "stop", Names: "mpi1"})
	if l := r.vms(other); l[0].Host != "n02" || l[0].State != publish.MachineRuns || l[1].State != publish.MachineRuns {
		t.Errorf("wrong state while a stopped VM is still running: %+v", l)
	}
	r.must(host.Client().Report(r.waitContext(), runs[1:]))
	r.until("the VM that has exited has no host", []string{host.Name}, func(cluster.NodeState) bool {
		l := r.vms(host)
		return l[0].Host == "" && l[0].State == publish.MachineStopped && l[1].State == publish.MachineRuns
	})
	command(0, publish.VirtualOrder{Kind: "start", Names: "mpi"})

	leader := r.first.Leader
	if leader == "n02" {
		t.Fatalf("the VM host %s is the leader, so the test cannot crash the leader", leader)
	}
	_, err := r.Crash(leader)
	r.must(err)
	left := r.without(leader)
	r.agreed(left...)
	command(3, publish.VirtualOrder{Kind: "scale", Names: "mpi", Count: 3})
	placed("the new leader applies a request", left, 3)

	_, err = r.Crash(left...)
	r.must(err)
	r.reboot(r.Names()...)
	placed("the new instance knows the VMs", r.Names(), 3)
}
