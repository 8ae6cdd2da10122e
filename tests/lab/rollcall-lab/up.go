package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rollcall/cmd/testbridge"
	"rollcall/tests/lab/cluster"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// optionFlags adds the flags that describe a cluster.
func optionFlags(f *pflag.FlagSet, o *cluster.Options) {
	f.IntVar(&o.Nodes, "nodes", 16, "number of nodes")
	f.IntVar(&o.Groups, "groups", 1, "number of groups; each has its own bridge, and a router connects them")
	f.IntVar(&o.PerGroup, "per-group", 0, "number of nodes in each group; overrides --nodes")
	f.DurationVar(&o.Interval, "interval", 0, "time between heartbeat rounds (default: 10ms, or longer if this host cannot sustain that)")
	f.IntVar(&o.Rounds, "rounds", 5, "number of missed heartbeat rounds after which a node is removed")
	f.Var(quarantineFlag{o}, "quarantine", "number of `removals` in ten minutes after which a node is quarantined; 0 disables quarantine")
	f.StringVar(&o.Pacer, "pacer", "auto", "what sends the leader's heartbeats: auto, kernel or thread")
	f.StringVar(&o.Attach, "attach", "native", "how the data plane is attached: native, tc, generic or socket")
	f.StringVar(&o.Transport, "transport", "udp", "transport for frames: udp or ether")
	f.IntSliceVar(&o.EtherOf, "ether-of", nil, "`groups` that use the ether transport while the others use udp, counting from 0")
	f.DurationVar(&o.FoundWait, "found-wait", 0,
		"`time` that founders wait for nodes that do not answer (default: depends on --interval and --nodes)")
	f.IntVar(&o.Rails, "rails", 1, "number of network interfaces per node, each on its own bridge")
	f.BoolVar(&o.IPv6, "ipv6", false, "send frames over IPv6")
	f.Func("extra", "additional configuration `lines` for every node, such as 'prefer = \"n02\"'; may be repeated", func(lines string) error {
		o.Extra = strings.TrimPrefix(o.Extra+"\n"+lines, "\n")
		return nil
	})
	f.StringVar(&o.Daemon, "daemon", "", "path of rollcalld (default: next to this program, or in PATH)")
}

// quarantineFlag is the value of --quarantine. As in the daemon's configuration, 0 turns quarantine off.
type quarantineFlag struct{ options *cluster.Options }

// Set implements pflag.Value.
func (f quarantineFlag) Set(s string) error {
	n, err := strconv.ParseUint(s, 10, 16)
	if err != nil {
		return errors.New("give a number of removals, or 0 to turn quarantine off")
	}
	f.options.Quarantine, f.options.NoQuarantine = int(n), n == 0
	return nil
}

// String implements pflag.Value.
func (f quarantineFlag) String() string {
	if f.options.NoQuarantine {
		return "0"
	}
	return strconv.Itoa(cmp.Or(f.options.Quarantine, testbridge.DefaultQuarantine))
}

// Type implements pflag.Value.
func (quarantineFlag) Type() string { return "int" }

func nameFlag(f *pflag.FlagSet, name *string, lab string) {
	f.StringVar(name, "name", lab, "name of the lab: 1 to 16 lowercase letters and digits")
}

func upCommand() *cobra.Command {
	var o cluster.Options
	vmHosts := ""
	c := &cobra.Command{
		Use:   "up",
		Short: "Start a cluster and leave it running",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if o.Disks = vmHosts != ""; o.Disks {
				o.VMHosts, err = hostlist.Expand(vmHosts)
			}
			if err != nil {
				return fmt.Errorf("--machines: %w", err)
			}
			return up(c.Context(), c.OutOrStdout(), o)
		},
	}
	optionFlags(c.Flags(), &o)
	c.Flags().IntVar(&o.Heads, "heads", 0, "number of head nodes (1 to 3), which form group 0 and hold all seats; --nodes and --groups include them")
	nameFlag(c.Flags(), &o.Lab, "lab")
	c.Flags().StringVar(&vmHosts, "machines", "", "`nodes` that host VMs, with shared storage for disks")
	c.Flags().BoolVar(&o.DieWithParent, "foreground", false, "stay in the foreground, and remove the lab on Ctrl-C")
	return c
}

func up(ctx context.Context, out io.Writer, o cluster.Options) (err error) {
	c, d, err := cluster.Launch(ctx, out, o)
	if err != nil {
		return err
	}
	if err := errors.Join(publish.Table(out, d), c.StartVMHosts(defaultImages())); err != nil {
		return errors.Join(err, c.Down())
	}
	printHints(out, c)
	if !o.DieWithParent {
		c.Close()
		return nil
	}
	fmt.Fprintln(out, "\nPress Ctrl-C to remove the lab.")
	<-ctx.Done()
	return c.Down()
}

// printHints prints commands to try on a running cluster.
func printHints(out io.Writer, c *cluster.Cluster) {
	o := c.Options()
	name := ""
	if o.Lab != "lab" {
		name = " --name " + o.Lab
	}
	first, last := c.Nodes()[0], c.Nodes()[len(c.Nodes())-1]
	fmt.Fprintf(out, `
Commands to try:
  %[7]srollcall --socket %[1]s view
  %[7]srollcall --socket %[1]s watch &
  %[7]srollcall-lab kill %[2]s%[3]s      # also: boot, stop, cont, restart, cut, heal
  %[7]srollcall --socket %[1]s events -o wide
  bpftool map dump pinned %[4]s/%[5]s/rc_group
  ip netns exec %[6]s ip address
  %[7]srollcall-lab switches%[3]s
  %[7]srollcall-lab status%[3]s
  %[7]srollcall-lab down%[3]s
`, first.Socket(), last.Name, name, first.PinDir(), o.Lab, first.Namespace, commandDir(os.Args[0]))
	if len(o.VMHosts) > 0 {
		fmt.Fprintf(out, "  %srollcall --socket %s vc create mpi --count 2 %s\n", commandDir(os.Args[0]), first.Socket(), bootArguments(c))
	}
}

// commandDir returns the directory part of a command as it was invoked, with the trailing slash. It is empty if the
// command was found in PATH.
func commandDir(command string) string {
	return command[:strings.LastIndexByte(command, '/')+1]
}

func downCommand() *cobra.Command {
	var lab string
	all := false
	c := &cobra.Command{
		Use:   "down [NODES]",
		Short: "Remove a lab, or shut nodes down gracefully",
		Long: "Without NODES, remove the lab selected by --name, even if the process that created it crashed.\n" +
			"With --all, remove every lab on this host, except those that a running process owns.\n\n" +
			"With NODES, a hostlist such as n[03-05], make those nodes leave the cluster and shut them down.\n" +
			"Use \"boot\" to start them again.",
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case all && (len(args) > 0 || c.Flags().Changed("name")):
				return errors.New("--all cannot be combined with NODES or --name")
			case all:
				return downAll(c.OutOrStdout())
			case len(args) > 0:
				return withNodes(lab, args, func(k *cluster.Cluster, names []string) error {
					ctx, cancel := cluster.WithStartupTimeout(c.Context(), len(names))
					defer cancel()
					return k.Leave(ctx, names...)
				})
			}
			return down(c.OutOrStdout(), lab)
		},
	}
	nameFlag(c.Flags(), &lab, "lab")
	c.Flags().BoolVar(&all, "all", false, "remove every lab on this host")
	return c
}

// down removes one lab. If there is no such lab, it lists the existing ones.
func down(out io.Writer, lab string) error {
	labs, err := cluster.Labs()
	if err != nil {
		return err
	}
	if !slices.Contains(labs, lab) {
		fmt.Fprintf(out, "lab %s not found", lab)
		if len(labs) > 0 {
			fmt.Fprintf(out, "; existing labs: %s", strings.Join(labs, ", "))
		}
		fmt.Fprintln(out)
		return nil
	}
	if err := cluster.Down(lab); err != nil {
		return err
	}
	fmt.Fprintf(out, "removed lab %s\n", lab)
	return nil
}

// downAll removes every lab that no running process owns.
func downAll(out io.Writer) error {
	labs, err := cluster.Labs()
	errs := []error{err}
	for _, lab := range labs {
		errs = append(errs, down(out, lab))
	}
	return errors.Join(errs...)
}

// defaultImages returns the directory in which "make bin/machines" puts the VM boot images.
func defaultImages() string { return filepath.Join(commandDir(os.Args[0]), "machines") }

// bootArguments returns example arguments for "rollcall vc create" that select a boot image.
func bootArguments(c *cluster.Cluster) string {
	if _, err := os.Stat(filepath.Join(c.Images(), "node.img")); err == nil {
		return "--kernel vmlinuz --initrd node.img --memory 512M"
	}
	return "--image IMAGE      # IMAGE is a file in " + c.Images() + ", or run \"make bin/machines\" first"
}
