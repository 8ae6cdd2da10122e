package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/BurntSushi/toml"
	"github.com/spf13/cobra"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/names"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// defaultMemory is what a machine gets unless its user says otherwise.
const defaultMemory = "1G"

func (a *app) vcCreateCommand() *cobra.Command {
	spec, memory, disk, wait := publish.VirtualSpec{}, "", "", ""
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a virtual cluster",
		Long: `Create a virtual cluster, and start its machines. Files are looked for in the hosts' folder for
images. Nothing is created if one is missing, if no host has room, or if the name is taken by
another cluster.`,
		Example: `  rollcall vc create mpi --count 8 --image debian.qcow2 --disk 20G --cpus 2 --memory 2G
  rollcall vc create diskless --count 8 --kernel vmlinuz --initrd node.img`,
		Args: exactly(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			spec.Name = args[0]
			if spec.Memory, err = config.ParseSize(memory); err != nil {
				return fmt.Errorf("--memory: %w", err)
			}
			if spec.Disk, err = config.ParseSize(disk); err != nil {
				return fmt.Errorf("--disk: %w", err)
			}
			if spec.Wait, err = parseWait(wait); err != nil {
				return fmt.Errorf("--wait-for-host: %w", err)
			}
			return a.provide(c.Context(), publish.VirtualOrder{Kind: "create", Spec: &spec}, "rollcall vc show "+spec.Name+" tells how its machines fare")
		},
	}
	f := c.Flags()
	f.SortFlags = false
	f.IntVar(&spec.Count, "count", 1, "`number` of machines")
	f.StringVar(&spec.Image, "image", "", "`file` that each machine's disk begins with: qcow2, or raw")
	f.StringVar(&disk, "disk", "0", "`size` of that disk, such as 20G; 0: the image's")
	f.StringVar(&spec.UserData, "user-data", "", "`file` for cloud-init in the image")
	f.StringVar(&spec.Kernel, "kernel", "", "`file` that the machines boot, in place of what the image has")
	f.StringVar(&spec.Initrd, "initrd", "", "`file` for that kernel: without an image, the machines' file system")
	f.StringVar(&spec.Append, "append", "", "`words` for that kernel's command line, such as root=/dev/vda1")
	f.IntVar(&spec.CPUs, "cpus", 1, "`processors` of each machine")
	f.StringVar(&memory, "memory", defaultMemory, "`size` of each machine's memory, such as 512M")
	f.IntVar(&spec.MaxPerHost, "max-per-host", 0, "most `machines` of it on one host; 0: no limit")
	f.StringVar(&spec.Hosts, "hosts", "", "`nodeset` of the hosts that may run them; default: all")
	f.StringVar(&wait, "wait-for-host", "0s", "`time` for which a machine waits for a host that is gone with its disk, such as\n10m, or forever; then another host starts it anew. The grace period always applies")
	for _, file := range []string{"image", "user-data", "kernel", "initrd"} {
		completes(c, file, files)
	}
	completes(c, "hosts", a.offerNodes())
	return c
}

// parseWait reads for how long machines wait for hosts that are gone, as VirtualSpec.Wait has it.
func parseWait(s string) (int, error) {
	if s = strings.ToLower(strings.TrimSpace(s)); s == "forever" {
		return -1, nil
	}
	d, err := time.ParseDuration(s)
	if err != nil || d < 0 || d%time.Second != 0 {
		return 0, fmt.Errorf("bad time %.80q; write for example 10m, or forever", s)
	}
	return int(d / time.Second), nil
}

func (a *app) vcScaleCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "scale NAME COUNT",
		Short: "Change how many machines a virtual cluster has",
		Long: `Change how many machines a virtual cluster has. New ones get the lowest free numbers; those with
the highest numbers go.`,
		Example:           "  rollcall vc scale mpi 16",
		Args:              exactly(2),
		ValidArgsFunction: inTurn(a.offerVirtual),
		RunE: func(c *cobra.Command, args []string) error {
			count, err := strconv.Atoi(args[1])
			if err != nil {
				return fmt.Errorf("count %.80q: give a number", args[1])
			}
			return a.provide(c.Context(), publish.VirtualOrder{Kind: "scale", Names: args[0], Count: count}, "rollcall vc show "+args[0]+" tells how its machines fare")
		},
	}
}

// otherwise is what other tools call the orders.
var otherwise = map[string][]string{
	"start": {"resume", "boot"}, "stop": {"suspend", "shutdown"}, "delete": {"remove", "rm", "destroy"},
}

// vcNamesCommand makes the command of an order about machines that a hostlist names.
func (a *app) vcNamesCommand(kind, short, example string) *cobra.Command {
	return &cobra.Command{
		Use:               kind + " NODESET",
		SuggestFor:        otherwise[kind],
		Short:             short,
		Long:              short + ".\n\nThe set names machines, such as mpi[3-5], or whole clusters. Giving the order\nagain changes nothing.",
		Example:           "  rollcall vc " + kind + " " + example,
		Args:              exactly(1),
		ValidArgsFunction: inTurn(a.offerMachines),
		RunE: func(c *cobra.Command, args []string) error {
			done := "rollcall vc list tells what runs"
			if kind == "delete" {
				if none := a.withoutMachine(c.Context(), args[0]); len(none) > 0 {
					done = "there was no " + hostlist.Fold(none)
				}
			}
			return a.provide(c.Context(), publish.VirtualOrder{Kind: kind, Names: args[0]}, done)
		},
	}
}

// withoutMachine are the names of a list that no virtual cluster or machine has. Where the daemon does not say, or the
// list is wrong, there are none.
func (a *app) withoutMachine(ctx context.Context, list string) []string {
	ctx, cancel := a.soon(ctx)
	defer cancel()
	d, err := a.client().Virtual(ctx)
	if err != nil {
		return nil
	}
	names, _ := hostlist.Expand(list)
	return slices.DeleteFunc(names, func(name string) bool {
		_, m := machineNamed(d, name)
		_, unknown := clusterNamed(d, name)
		return m != nil || unknown == nil
	})
}

// provideTime is longer than a daemon tries to have an order confirmed: it can say more of it.
const provideTime = 20 * time.Second

func (a *app) provide(ctx context.Context, o publish.VirtualOrder, done string) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(a.timeout, provideTime))
	defer cancel()
	err := a.client().Provide(ctx, o)
	if errors.Is(err, context.Canceled) || errors.Is(err, publish.ErrTimeout) {
		a.note("the order may be carried out all the same; give it again to be sure")
	}
	if err != nil {
		return err
	}
	a.note("ordered; %s", done)
	return nil
}

// lastLine is the last line of what a machine said, fit for a table.
func lastLine(words string) string {
	words = strings.TrimSpace(words)
	words = words[strings.LastIndexByte(words, '\n')+1:]
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, words)
}

// specMax bounds the file of a virtual cluster, in bytes: the decoder takes forever over long dotted keys.
const specMax = config.LineMax

func (a *app) vcApplyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "apply FILE",
		Short: "Have a virtual cluster be as a file says",
		Long: `Have a virtual cluster be as a file says, whether it is there or not; - is standard input. What
runs goes on: other files, processors and memory are for machines that are started from then on.
The file has the flags of create as keys, with _ for -, and the name:

  name      = "mpi"
  count     = 8
  image     = "debian.qcow2"
  disk      = "20G"
  user_data = "mpi.yaml"
  memory    = "2G"`,
		Example:           "  rollcall vc apply mpi.toml",
		Args:              exactly(1),
		ValidArgsFunction: inTurn(files),
		RunE: func(c *cobra.Command, args []string) error {
			f := os.Stdin
			if args[0] != "-" {
				var err error
				if f, err = os.Open(args[0]); err != nil {
					return fmt.Errorf("read virtual cluster: %w", err)
				}
				defer f.Close()
			}
			spec, err := readSpec(f)
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			return a.provide(c.Context(), publish.VirtualOrder{Kind: "apply", Spec: spec}, "rollcall vc show "+spec.Name+" tells how its machines fare")
		},
	}
}

// readSpec reads the file of a virtual cluster.
func readSpec(from io.Reader) (*publish.VirtualSpec, error) {
	text, err := io.ReadAll(io.LimitReader(from, specMax+1))
	if err != nil {
		return nil, err
	}
	if len(text) > specMax {
		return nil, fmt.Errorf("longer than %d bytes", specMax)
	}
	said := struct {
		Name, Image, Disk, Kernel, Initrd, Append, Memory, Hosts string

		UserData    string `toml:"user_data"`
		Wait        string `toml:"wait_for_host"`
		Count, CPUs int
		MaxPerHost  int `toml:"max_per_host"`
	}{Count: 1, CPUs: 1, Memory: defaultMemory, Disk: "0", Wait: "0s"}
	about, err := toml.Decode(string(text), &said)
	if syntax := (toml.ParseError{}); errors.As(err, &syntax) {
		return nil, fmt.Errorf("line %d: %s", syntax.Position.Line, syntax.Message)
	}
	if err != nil {
		return nil, err
	}
	if unknown := about.Undecoded(); len(unknown) > 0 {
		keys := []string{"name", "count", "image", "disk", "user_data", "kernel", "initrd", "append", "cpus", "memory", "max_per_host", "hosts", "wait_for_host"}
		return nil, fmt.Errorf("unknown key %.80s%s", unknown[0], names.Suggest(unknown[0].String(), keys))
	}
	if said.Name == "" {
		return nil, errors.New(`no name; say for example name = "mpi"`)
	}
	memory, err := config.ParseSize(said.Memory)
	if err != nil {
		return nil, fmt.Errorf("memory: %w", err)
	}
	disk, err := config.ParseSize(said.Disk)
	if err != nil {
		return nil, fmt.Errorf("disk: %w", err)
	}
	wait, err := parseWait(said.Wait)
	if err != nil {
		return nil, fmt.Errorf("wait_for_host: %w", err)
	}
	return &publish.VirtualSpec{
		Name: said.Name, Count: said.Count, Image: said.Image, Disk: disk, UserData: said.UserData,
		Kernel: said.Kernel, Initrd: said.Initrd, Append: said.Append, CPUs: said.CPUs, Memory: memory,
		MaxPerHost: said.MaxPerHost, Hosts: said.Hosts, Wait: wait,
	}, nil
}

func (a *app) vcMoveCommand() *cobra.Command {
	return &cobra.Command{
		Use:        "move NODESET [HOST]",
		SuggestFor: []string{"migrate"},
		Short:      "Move virtual machines to another host as they run",
		Long: `Move virtual machines to another host as they run, and wait until they are there. That needs disks
that the hosts share, or machines without one, and hosts with the same processors.

Without a host, start VMs that wait for an absent host on another one, from their image.`,
		Example:           "  rollcall vc move mpi3 cn007\n  rollcall vc move db1",
		Args:              arguments(1, 2),
		ValidArgsFunction: inTurn(a.offerMachines, a.offerNodes()),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 1 {
				return a.provide(c.Context(), publish.VirtualOrder{Kind: "move", Names: args[0]}, "rollcall vc list tells what runs")
			}
			err := a.provide(c.Context(), publish.VirtualOrder{Kind: "move", Names: args[0], To: args[1]}, "waiting until the other host has them")
			if err != nil {
				return err
			}
			return a.untilMoved(c.Context(), func(c *publish.VirtualCluster, m *publish.VirtualMachine) (bool, error) {
				if !named(args[0], c, m) || m.Host == args[1] || m.Moving {
					return m.Moving, nil
				}
				return false, stays(m)
			})
		},
	}
}

// named reports whether a list has a machine, or its whole cluster.
func named(list string, c *publish.VirtualCluster, m *publish.VirtualMachine) bool {
	names, _ := hostlist.Expand(list)
	return slices.Contains(names, m.Name) || slices.Contains(names, c.Name)
}

// stays is why a machine is where it was.
func stays(m *publish.VirtualMachine) error {
	if m.Stays == "" {
		return fmt.Errorf("%s stays on %s, which does not say why", m.Name, m.Host)
	}
	return fmt.Errorf("%s stays on %s: %s", m.Name, m.Host, m.Stays)
}

// untilMoved waits as long as some machine is on its way, and gives what those say that stay.
func (a *app) untilMoved(ctx context.Context, leaves func(*publish.VirtualCluster, *publish.VirtualMachine) (bool, error)) error {
	ctx, cancel := a.late(ctx)
	defer cancel()
	tick := time.NewTicker(refresh)
	defer tick.Stop()
	for {
		d, err := a.client().Virtual(ctx)
		if err != nil {
			return err
		}
		var on []string
		var stay error
		for i := range d.Clusters {
			for j := range d.Clusters[i].Machines {
				m := &d.Clusters[i].Machines[j]
				is, why := leaves(&d.Clusters[i], m)
				stay = errors.Join(stay, why)
				if is {
					on = append(on, m.Name)
				}
			}
		}
		if len(on) == 0 {
			return stay
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%w after %v: %s still on the way", publish.ErrTimeout, a.timeout, hostlist.Fold(on))
		}
	}
}

func (a *app) vcDrainCommand() *cobra.Command {
	return &cobra.Command{
		Use:        "drain HOSTS",
		SuggestFor: []string{"evacuate", "maintenance"},
		Short:      "Have hosts run no virtual machines: others take them as they run",
		Long: `Have hosts run no virtual machines, until rollcall vc undrain: they get no others, and those that
run there are moved to other hosts as they run. Wait until none is left.

Machines that can not be moved stay, and go on. They are told with the reason.`,
		Example:           "  rollcall vc drain cn007",
		Args:              exactly(1),
		ValidArgsFunction: inTurn(a.offerNodes()),
		RunE:              func(c *cobra.Command, args []string) error { return a.drain(c.Context(), args[0]) },
	}
}

// drain has hosts hand over their virtual machines, and returns when none is left that can go.
func (a *app) drain(ctx context.Context, list string) error {
	hosts, err := hostlist.Expand(list)
	if err != nil {
		return err
	}
	if err := a.provide(ctx, publish.VirtualOrder{Kind: "drain", Names: list}, "waiting until others have their machines"); err != nil {
		return err
	}
	return a.untilMoved(ctx, func(_ *publish.VirtualCluster, m *publish.VirtualMachine) (bool, error) {
		if !slices.Contains(hosts, m.Host) || m.Stopped {
			return false, nil
		}
		if m.Stays != "" && !m.Moving {
			return false, stays(m)
		}
		return true, nil
	})
}

func (a *app) vcUndrainCommand() *cobra.Command {
	return &cobra.Command{
		Use:               "undrain HOSTS",
		Short:             "Have hosts run virtual machines again",
		Long:              "Have hosts run virtual machines again that were drained. None comes back by itself.",
		Example:           "  rollcall vc undrain cn007",
		Args:              exactly(1),
		ValidArgsFunction: inTurn(a.offerNodes()),
		RunE: func(c *cobra.Command, args []string) error {
			return a.provide(c.Context(), publish.VirtualOrder{Kind: "undrain", Names: args[0]}, "rollcall vc room tells what room there is")
		},
	}
}

// drainSome has those of these nodes drained that run virtual machines.
func (a *app) drainSome(ctx context.Context, nodes []string) error {
	d, err := a.virtual(ctx)
	if err != nil {
		return err
	}
	var hosts []string
	for i := range d.Hosts {
		if slices.Contains(nodes, d.Hosts[i].Name) {
			hosts = append(hosts, d.Hosts[i].Name)
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	if err := a.drain(ctx, hostlist.Fold(hosts)); err != nil {
		return err
	}
	a.note("others have their machines; rollcall vc undrain %s has them run some again", hostlist.Fold(hosts))
	return nil
}

// warnOfMachines says which virtual machines run on nodes that are about to go, if any do.
func (a *app) warnOfMachines(ctx context.Context, nodes []string) {
	ctx, cancel := a.soon(ctx)
	defer cancel()
	d, err := a.client().Virtual(ctx)
	if err != nil { // a cluster without any
		return
	}
	var names, on []string
	for i := range d.Clusters {
		for _, m := range d.Clusters[i].Machines {
			if slices.Contains(nodes, m.Host) && !m.Stopped {
				names, on = append(names, m.Name), append(on, m.Host)
			}
		}
	}
	if len(names) > 0 {
		a.note("%s runs %s: with --drain, other hosts take them first, as they run", hostlist.Fold(on), hostlist.Fold(names))
	}
}

// remindOfDrained says which of these nodes are to run no virtual machines, though they are expected to be there.
func (a *app) remindOfDrained(ctx context.Context, nodes []string) {
	ctx, cancel := a.soon(ctx)
	defer cancel()
	d, err := a.client().Virtual(ctx)
	if err != nil {
		return
	}
	drained := slices.DeleteFunc(d.Drained, func(host string) bool { return !slices.Contains(nodes, host) })
	if len(drained) > 0 {
		a.note("%s runs no virtual machines before rollcall vc undrain", hostlist.Fold(drained))
	}
}
