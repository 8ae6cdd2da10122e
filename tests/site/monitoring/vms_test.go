package monitoring

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
	"rollcall/view/publish"
)

// virtual is the name of the virtual cluster.
const virtual = "mpi"

// withVMHosts describes a site with two VM hosts, each with 2 GiB for VMs. The operator works on n01.
var withVMHosts = cluster.Options{Nodes: 3, VMHosts: []string{"n02", "n03"}, Extra: `grace_period = "2s"`}

// withSharedDisks is like withVMHosts, but its VMs can fail over with their disks.
var withSharedDisks = cluster.Options{Nodes: 3, VMHosts: withVMHosts.VMHosts, Disks: true}

// vmCauses run rollcall-vmd and QEMU. Most of their VMs boot a disk that only halts the CPU.
var vmCauses = []cause{
	{
		name: "the image of a VM is deleted", alert: "RollcallMachinesDown", options: withVMHosts,
		adviser: "n01", shows: `mpi2 .*failed.*empty\.img`,
		apply: func(s site, _ *recording) {
			s.createVMs(1, "--image", "empty.img", "--memory", "32M")
			s.must(os.Remove(filepath.Join(s.Images(), "empty.img")))
			s.run("n01", "vc", "scale", virtual, "2")
			s.awaitSample(`rollcall_machines.*state="failed".* 1`)
		},
	},
	{
		name: "the host of a disposable VM crashes", alert: "RollcallMachinesLostData", options: withVMHosts,
		adviser: "n01", shows: `mpi1.* n0[23] `,
		apply: func(s site, _ *recording) {
			home := s.createVMs(1, "--image", "empty.img", "--memory", "32M", "--wait-for-host", "1s")[0].Host
			s.must(s.Kill(home))
			s.awaitSample(`rollcall_machines_lost_data.* 1`)
			s.must(s.Boot(home))
			s.must(s.StartVMD(home))
			s.awaitAllBut()
			s.awaitSample(`rollcall_machines_alone.* 0`)
		},
	},
	{
		name: "the hosts are too full for a failover", alert: "RollcallMachinesAlone", options: withSharedDisks,
		adviser: "n01", shows: `(?s)n02 .* 0.5G of 2G.*mpi\[1-2\]`,
		apply: func(s site, _ *recording) {
			s.createVMs(2, "--image", "empty.img", "--memory", "1500M")
			s.awaitSample(`rollcall_machines_alone.* 1`)
		},
	},
	{
		name: "the daemon in a VM does not start", alert: "RollcallMachinesSilent", options: withVMHosts,
		adviser: "n01", shows: `mpi3.*see rollcall vc console`,
		unrelated: []string{"RollcallWarning"}, // The VMs have no disks, so their founders keep their records in memory.
		apply: func(s site, r *recording) {
			const service = "#!/bin/sh\n[ $(hostname) = mpi3 ] || exec rollcalld --http :7747\nwhile sleep 1; do :; done\n"
			kernel, err := machine.Fetch(s.Context(), cmp.Or(os.Getenv("ROLLCALL_VM"), s.TempDir()), "6.1")
			s.must(err)
			s.must(kernel.Node(s.Context(), s.Images(), service))
			m := s.createVMs(3, "--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "320M")[0]
			address, _, _ := strings.Cut(m.Address, "/")
			must.Await(s, 2*waitTimeout, m.Name+" has a view of two VMs", func() bool {
				text, _ := metricsAt(s.Cluster, m.Host, address)
				return strings.Contains(text, `rollcall_view_members{cluster="mpi"} 2`)
			})
			r.addTarget(target{m.Name, m.Host, address})
		},
	},
}

// createVMs starts rollcall-vmd, creates the virtual cluster, and returns its VMs once they run.
func (s site) createVMs(count int, flags ...string) (machines []publish.VirtualMachine) {
	s.Helper()
	s.must(os.MkdirAll(s.Images(), 0o755))
	image := make([]byte, 1<<20)
	copy(image, "\xf4\xeb\xfd")   // These instructions halt the CPU in a loop.
	copy(image[510:], "\x55\xaa") // This signature marks a boot sector.
	s.must(os.WriteFile(filepath.Join(s.Images(), "empty.img"), image, 0o644))
	s.must(s.StartVMD(s.Options().VMHosts...))
	labtest.Poll(s, waitTimeout, "the hosts accept the VMs", func() string {
		if out, err := s.try("n01", append([]string{"vc", "create", virtual, "--count", strconv.Itoa(count)}, flags...)...); err != nil {
			return out
		}
		return ""
	})
	labtest.Poll(s, waitTimeout, "all VMs run", func() string {
		d, err := s.node("n01").Client().Virtual(s.Context())
		s.must(err)
		machines = d.Clusters[0].Machines
		if slices.ContainsFunc(machines, func(m publish.VirtualMachine) bool { return m.State != publish.MachineRuns }) {
			return s.run("n01", "vc", "show", virtual)
		}
		return ""
	})
	return machines
}
