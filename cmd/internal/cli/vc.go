package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

func (a *app) vcCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "vc",
		Short: "Show virtual clusters, and change them",
		Long: `Show virtual clusters, and change them: clusters of virtual machines that run on nodes of this
one. Each has a key and views of its own, agreed by its machines. The machines of mpi are called
mpi1, mpi2 and so on.`,
		Example: "  rollcall vc list\n  rollcall vc show mpi",
		Args:    exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(a.vcListCommand(), a.vcShowCommand(), a.vcWaitCommand(), a.vcRoomCommand(), a.vcConsoleCommand(), a.vcCreateCommand(), a.vcApplyCommand(), a.vcScaleCommand(),
		a.vcNamesCommand("start", "Start virtual machines that were stopped, or failed", "'mpi[3-5]'"),
		a.vcNamesCommand("stop", "Stop virtual machines, which keep their disks", "'mpi[3-5]'"),
		a.vcMoveCommand(), a.vcDrainCommand(), a.vcUndrainCommand(), a.vcDisksCommand(),
		a.vcNamesCommand("delete", "Delete virtual clusters, or some of their machines", "mpi"))
	return c
}

func (a *app) vcListCommand() *cobra.Command {
	watch := false
	c := &cobra.Command{
		Use:   "list",
		Short: "List the virtual clusters",
		Long: `List the virtual clusters: how many machines are wanted and run, how many are in the view that
the machines agreed on, and the hosts that run them. -o nodeset lists the machines that run.`,
		Example: "  rollcall vc list\n  rollcall vc list -o json",
		Args:    exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.again(c.Context(), watch, a.vcList)
		},
	}
	watchFlag(c, &watch, "show it again every second")
	return c
}

// virtual asks for the virtual clusters, and warns where others may know better.
func (a *app) virtual(ctx context.Context) (*publish.VirtualDocument, error) {
	d, err := a.client().Virtual(ctx)
	if err == nil && d.Outdated {
		a.note("this node has no valid view: others may have moved its machines, and know better")
	}
	return d, err
}

func (a *app) vcList(ctx context.Context) error {
	d, err := a.virtual(ctx)
	if err != nil {
		return err
	}
	var rows [][]string
	var running []string
	for i := range d.Clusters {
		c := &d.Clusters[i]
		runs := machinesIn(c, publish.MachineRuns)
		running = append(running, runs...)
		members, epoch := "-", "-"
		if v := agreed(c); v != nil {
			members, epoch = strconv.Itoa(len(v.Nodes)), strconv.FormatUint(v.Epoch, 10)
		}
		rows = append(rows, []string{c.Name, strconv.Itoa(c.Count), strconv.Itoa(len(runs)), members, epoch, dash(hostlist.Fold(hostsOf(c)))})
	}
	switch a.output {
	case outputJSON:
		return a.json(d)
	case outputNodeset:
		return a.nodeset(running)
	}
	return a.rows([]string{"NAME", "WANTED", "RUNNING", "VIEW", "EPOCH", "HOSTS"}, rows)
}

func machinesIn(c *publish.VirtualCluster, state publish.MachineState) (names []string) {
	for _, m := range c.Machines {
		if m.State == state {
			names = append(names, m.Name)
		}
	}
	return names
}

func hostsOf(c *publish.VirtualCluster) (names []string) {
	for _, m := range c.Machines {
		if m.Host != "" {
			names = append(names, m.Host)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// agreed is the newest view that machines of a cluster hold and may trust; nil if none said so.
func agreed(c *publish.VirtualCluster) *publish.Verdict {
	for i := range c.Views { // the newest comes first
		if c.Views[i].Valid {
			return &c.Views[i]
		}
	}
	return nil
}

func (a *app) vcShowCommand() *cobra.Command {
	watch := false
	c := &cobra.Command{
		Use:   "show NAME",
		Short: "Show the machines of a virtual cluster, or one of them",
		Long: `Show the machines of a virtual cluster: where each runs, since when, and why it does not. VIEW
is the epoch that the machine's own daemon holds. Where that does not answer, WHY is what the
machine's console said last. -o wide shows as well how often it was started, how many frames were
dropped that did not come from its own addresses, a minute ago, and why it was last started ANEW.

With the name of a machine, show all that is known of it, with more of its last words.`,
		Example:           "  rollcall vc show mpi\n  rollcall vc show mpi --watch\n  rollcall vc show mpi3",
		SuggestFor:        []string{"status", "info"},
		Args:              exactly(1),
		ValidArgsFunction: inTurn(a.offerMachines),
		RunE: func(c *cobra.Command, args []string) error {
			return a.again(c.Context(), watch, func(ctx context.Context) error { return a.vcShow(ctx, args[0]) })
		},
	}
	watchFlag(c, &watch, "show it again every second")
	return c
}

func (a *app) vcShow(ctx context.Context, name string) error {
	d, err := a.virtual(ctx)
	if err != nil {
		return err
	}
	c, err := clusterNamed(d, name)
	if err != nil {
		if c, m := machineNamed(d, name); m != nil {
			return a.printMachine(c, m)
		}
		return err
	}
	switch a.output {
	case outputJSON:
		return a.json(c)
	case outputNodeset:
		return a.nodeset(machinesIn(c, publish.MachineRuns))
	}
	held := epochsIn(c)
	var rows [][]string
	for _, m := range c.Machines {
		since := "-"
		if !m.Since.IsZero() {
			since = m.Since.UTC().Format(time.RFC3339)
		}
		row := []string{m.Name, dash(m.Host), m.Address, string(m.State), since, dash(held[m.Name]), dash(lastLine(m.Why))}
		if a.output == outputWide {
			row = append(row, strconv.Itoa(m.Starts), strconv.FormatUint(m.Strange, 10), dash(lastLine(m.Anew)))
		}
		rows = append(rows, row)
	}
	header := []string{"MACHINE", "HOST", "ADDRESS", "STATE", "SINCE", "VIEW", "WHY"}
	if a.output == outputWide {
		header = append(header, "STARTS", "DROPPED", "ANEW")
	}
	return a.rows(header, rows)
}

// clusterNamed finds a virtual cluster.
func clusterNamed(d *publish.VirtualDocument, name string) (*publish.VirtualCluster, error) {
	i := slices.IndexFunc(d.Clusters, func(c publish.VirtualCluster) bool { return c.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("no virtual cluster %.80q: rollcall vc list has them", name)
	}
	return &d.Clusters[i], nil
}

// epochsIn are those that the machines of a cluster hold, by their names.
func epochsIn(c *publish.VirtualCluster) map[string]string {
	held := map[string]string{}
	for _, v := range c.Views {
		for _, node := range v.Nodes {
			if held[node] = strconv.FormatUint(v.Epoch, 10); !v.Valid {
				held[node] += " not valid"
			}
		}
	}
	return held
}

// offerVirtual offers the names of virtual clusters.
func (a *app) offerVirtual(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return starting(typed, a.virtualNames(c.Context(), "")), cobra.ShellCompDirectiveNoFileComp
}

// offerMachines offers virtual clusters, or further ones, and the machines of one whose name is typed.
func (a *app) offerMachines(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	last := typed[strings.LastIndexByte(typed, ',')+1:]
	return further(typed, a.virtualNames(c.Context(), last)), cobra.ShellCompDirectiveNoFileComp
}

// virtualNames are those of the virtual clusters, and of the machines of one whose name was typed, with or without the
// beginning of a number. A daemon that cannot be reached offers none.
func (a *app) virtualNames(ctx context.Context, typed string) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, completeTime)
	defer cancel()
	d, err := a.client().Virtual(ctx)
	if err != nil {
		return nil
	}
	for i := range d.Clusters {
		c := &d.Clusters[i]
		names = append(names, c.Name)
		for j := range c.Machines {
			if strings.TrimRight(typed, "0123456789") == c.Name {
				names = append(names, c.Machines[j].Name)
			}
		}
	}
	return names
}

// machineNamed finds a virtual machine, and its cluster; nil: there is none of that name.
func machineNamed(d *publish.VirtualDocument, name string) (*publish.VirtualCluster, *publish.VirtualMachine) {
	for i := range d.Clusters {
		c := &d.Clusters[i]
		for j := range c.Machines {
			if c.Machines[j].Name == name {
				return c, &c.Machines[j]
			}
		}
	}
	return nil, nil
}

// printMachine shows all that is known of a virtual machine.
func (a *app) printMachine(c *publish.VirtualCluster, m *publish.VirtualMachine) error {
	switch a.output {
	case outputJSON:
		return a.json(m)
	case outputNodeset:
		return a.nodeset([]string{m.Name})
	}
	lines := [][2]string{
		{"machine", m.Name}, {"host", m.Host}, {"address", m.Address}, {"state", string(m.State)}, {"since", publish.When(m.Since)},
		{"starts", strconv.Itoa(m.Starts)}, {"view", epochsIn(c)[m.Name]}, {"dropped", strconv.FormatUint(m.Strange, 10)},
	}
	for _, words := range [][2]string{{"anew", m.Anew}, {"why", m.Why}} {
		title := words[0]
		for line := range strings.Lines(words[1]) {
			lines = append(lines, [2]string{title, lastLine(line)})
			title = ""
		}
	}
	return a.pairs(lines)
}

func (a *app) vcWaitCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "wait NAME",
		Short: "Wait until the machines of a virtual cluster have agreed on a view",
		Long: `Wait until all machines of a virtual cluster, but for those that are stopped, have agreed on a
view. With -t it takes no longer, and tells who is missing.`,
		Example:           "  rollcall vc wait mpi -t 5m",
		Args:              exactly(1),
		ValidArgsFunction: inTurn(a.offerVirtual),
		RunE:              func(c *cobra.Command, args []string) error { return a.vcWait(c.Context(), args[0]) },
	}
}

func (a *app) vcWait(ctx context.Context, name string) error {
	ctx, cancel := a.late(ctx)
	defer cancel()
	tick := time.NewTicker(refresh)
	defer tick.Stop()
	var missing []string
	var answered restarts
	for {
		d, err := a.client().Virtual(ctx)
		if err == nil {
			c, unknown := clusterNamed(d, name)
			if unknown != nil {
				return unknown
			}
			if missing = outOfView(c); len(missing) == 0 {
				return nil
			}
		}
		if answered.over(err) {
			select {
			case <-tick.C:
				continue
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
		if missing != nil && (errors.Is(err, publish.ErrTimeout) || errors.Is(err, context.DeadlineExceeded)) {
			return fmt.Errorf("wait for %s: %w after %v: %s not in its view; rollcall vc show %s tells more",
				name, publish.ErrTimeout, a.timeout, hostlist.Fold(missing), name)
		}
		return err
	}
}

// outOfView are the machines of a cluster that should run, and do not hold the newest view that others may trust.
func outOfView(c *publish.VirtualCluster) (names []string) {
	v := agreed(c)
	for _, m := range c.Machines {
		if !m.Stopped && (v == nil || !slices.Contains(v.Nodes, m.Name)) {
			names = append(names, m.Name)
		}
	}
	return names
}

func (a *app) vcRoomCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "room",
		Short: "Show what room hosts have left for virtual machines",
		Long: `Show what room the hosts in the view have left for virtual machines, and whether another one could
fail: then others start its machines, for which they KEEP room. -o nodeset lists the machines that
no host has room for if their own fails. No room is kept for VMs that wait for their local disks.`,
		Example: "  rollcall vc room",
		Args:    exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return a.vcRoom(c.Context()) },
	}
}

func (a *app) vcRoom(ctx context.Context) error {
	d, err := a.virtual(ctx)
	if err != nil {
		return err
	}
	alone := alone(d)
	switch a.output {
	case outputJSON:
		return a.json(d.Hosts)
	case outputNodeset:
		return a.nodeset(alone)
	}
	var rows [][]string
	for i := range d.Hosts {
		h := &d.Hosts[i]
		rows = append(rows, []string{
			h.Name, strconv.Itoa(h.Machines), strconv.Itoa(h.Keeps),
			fmt.Sprintf("%d of %d", h.CPUsLeft, h.CPUs), fmt.Sprintf("%s of %s", gigabytes(h.MemoryLeft), gigabytes(h.Memory)),
		})
	}
	if err := a.rows([]string{"HOST", "MACHINES", "KEEPS", "CPUS LEFT", "MEMORY LEFT"}, rows); err != nil {
		return err
	}
	if len(alone) > 0 {
		a.note("nobody has room for %s if its host fails", hostlist.Fold(alone))
	} else {
		a.note("any one host may fail: others have room for its machines")
	}
	return nil
}

// alone are the machines that nobody would take over, but for those that are to wait for their hosts.
func alone(d *publish.VirtualDocument) (names []string) {
	for i := range d.Clusters {
		for _, m := range d.Clusters[i].Machines {
			if !m.Stopped && m.Next == "" && d.Clusters[i].Wait == 0 {
				names = append(names, m.Name)
			}
		}
	}
	return names
}

// gigabytes shows memory as users order it, with one digit after the point where there is a rest.
func gigabytes(bytes uint64) string {
	return strconv.FormatFloat(float64(bytes*10>>30)/10, 'f', -1, 64) + "G"
}
