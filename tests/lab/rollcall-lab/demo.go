package main

import (
	"time"

	"github.com/spf13/cobra"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/demo"
)

func runCommand() *cobra.Command {
	o := cluster.Options{DieWithParent: true}
	c := &cobra.Command{
		Use:   "run",
		Short: "Demonstrate how a cluster handles the crash of a member and of its leader",
		Long: "Start a cluster, crash a member and then the leader, and reboot both. For each crash, print a\n" +
			"timeline of the node's removal. The lab is removed at the end.\n\n" +
			"With --groups, crash and reboot a member, a group leader, the cluster leader and a whole group,\n" +
			"one after another.",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return demo.Run(c.Context(), c.OutOrStdout(), o)
		},
	}
	optionFlags(c.Flags(), &o)
	nameFlag(c.Flags(), &o.Lab, "run")
	return c
}

func machinesCommand() *cobra.Command {
	images := ""
	o := cluster.Options{
		Nodes: 3, VMHosts: []string{"n01", "n02", "n03"}, Interval: 10 * time.Millisecond, DieWithParent: true,
		Extra: `grace_period = "0s"`,
	}
	c := &cobra.Command{
		Use:   "machines",
		Short: "Demonstrate VM failover after a host crash and after a network failure",
		Long: "Run a virtual cluster of six VMs on three hosts, and demonstrate two failures:\n\n" +
			"  1. A host crashes, and the other hosts restart its VMs.\n" +
			"  2. A host is disconnected from the other hosts. Its VMs keep running, but the host blocks their\n" +
			"     traffic before the other hosts restart them.\n\n" +
			"By default, VMs wait 10 s for their host. The demo sets grace_period to 0s, which leaves the fence\n" +
			"the least time. The VMs always use emulated CPUs, even if KVM is available.",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return demo.VMs(c.Context(), c.OutOrStdout(), o, images)
		},
	}
	nameFlag(c.Flags(), &o.Lab, "machines")
	c.Flags().StringVar(&o.Daemon, "daemon", "",
		"path of rollcalld; rollcall-vmd must be in the same directory (default: next to this program, or in PATH)")
	c.Flags().StringVar(&images, "images", defaultImages(),
		"`directory` with vmlinuz and node.img; the image must run rollcalld with http = \":7747\"")
	return c
}

func mpiCommand() *cobra.Command {
	o := cluster.Options{Nodes: 4, Interval: 10 * time.Millisecond, DieWithParent: true}
	c := &cobra.Command{
		Use:   "mpi",
		Short: "Demonstrate how \"rollcall run\" restarts an MPI job after a crash",
		Long: `Run an MPICH job on four nodes, crash one of them, and print a timeline up to the job's result. Then
run the same job without "rollcall run", and watch it hang for 10 s.

The demo needs mpicc.mpich and mpiexec.mpich, which Debian's packages mpich and libmpich-dev provide.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return demo.MPI(c.Context(), c.OutOrStdout(), o)
		},
	}
	nameFlag(c.Flags(), &o.Lab, "mpi")
	c.Flags().DurationVar(&o.Interval, "interval", o.Interval, "time between heartbeats")
	c.Flags().StringVar(&o.Daemon, "daemon", "",
		"path of rollcalld; rollcall must be in the same directory (default: next to this program, or in PATH)")
	return c
}

func degradedCommand() *cobra.Command {
	o := cluster.Options{Nodes: 4, Interval: 100 * time.Millisecond, DieWithParent: true}
	c := &cobra.Command{
		Use:   "degraded",
		Short: "Demonstrate how a lossy link is named while an MPI job runs",
		Long: `Run an MPICH job on four nodes with the default timing, and drop 5% of the packets of one node. Show
how the cluster names that link without removing the node, and how the finding clears after the repair.

The demo needs mpicc.mpich and mpiexec.mpich, which Debian's packages mpich and libmpich-dev provide.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return demo.Degraded(c.Context(), c.OutOrStdout(), o)
		},
	}
	nameFlag(c.Flags(), &o.Lab, "degraded")
	c.Flags().StringVar(&o.Daemon, "daemon", "",
		"path of rollcalld; rollcall must be in the same directory (default: next to this program, or in PATH)")
	return c
}
