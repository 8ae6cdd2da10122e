package vc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

func (a *app) vcCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "vc",
		Short: "Manage virtual clusters",
		Long: `Manage virtual clusters. A virtual cluster is a set of VMs that run on the nodes of this cluster.
Its VMs run rollcalld themselves, with their own key and their own views. The VMs of a cluster
named mpi are called mpi1, mpi2 and so on.`,
		Example: "  rollcall vc list\n  rollcall vc show mpi",
		Args:    command.Exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(a.vcListCommand(), a.vcShowCommand(), a.vcWaitCommand(), a.vcRoomCommand(),
		a.vcConsoleCommand(), a.vcCreateCommand(), a.vcApplyCommand(), a.vcScaleCommand(),
		a.vcNamesCommand("start", "Start VMs that are stopped or have failed", "'mpi[3-5]'"),
		a.vcStopCommand(),
		a.vcMoveCommand(), a.vcDrainCommand(), a.vcUndrainCommand(), a.vcDisksCommand(), a.vcRecoverCommand(),
		a.vcNamesCommand("delete", "Delete virtual clusters or individual VMs, and retain their disks", "mpi"))
	return c
}

func (a *app) vcListCommand() *cobra.Command {
	watch := false
	c := &cobra.Command{
		Use:   "list",
		Short: "List the virtual clusters",
		Long: `List the virtual clusters. For each, show how many VMs are wanted, running and in the cluster's own
view, and which hosts run them. -o nodeset lists the running VMs.`,
		Example: "  rollcall vc list\n  rollcall vc list -o json",
		Args:    command.Exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.ShowOrWatch(c.Context(), watch, a.vcList)
		},
	}
	command.WatchFlag(c, &watch, "refresh the output every second")
	return c
}

// virtual fetches the virtual clusters, and warns if the answer may be out of date.
func (a *app) virtual(ctx context.Context) (*publish.VirtualDocument, error) {
	d, err := a.Client().Virtual(ctx)
	if err == nil && d.Outdated {
		a.Note("this node has no valid view, so this output may be out of date and its VMs may have moved")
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
		runs := vmsInState(c, publish.MachineRuns)
		running = append(running, runs...)
		members, epoch := "-", "-"
		if v := newestValidView(c); v != nil {
			members, epoch = strconv.Itoa(len(v.Nodes)), strconv.FormatUint(v.Epoch, 10)
		}
		rows = append(rows, []string{c.Name, strconv.Itoa(c.Count), strconv.Itoa(len(runs)), members, epoch, command.Dash(hostlist.Fold(hostsOf(c)))})
	}
	switch a.Output {
	case command.OutputJSON:
		return a.JSON(d)
	case command.OutputNodeset:
		return a.Nodeset(running)
	}
	return a.Rows([]string{"NAME", "WANTED", "RUNNING", "VIEW", "EPOCH", "HOSTS"}, rows)
}

func vmsInState(c *publish.VirtualCluster, state publish.MachineState) (names []string) {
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

// newestValidView returns the newest valid view that a cluster's VMs reported, or nil if there is none.
func newestValidView(c *publish.VirtualCluster) *publish.Verdict {
	for i := range c.Views { // The views are sorted newest first.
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
		Short: "Show the VMs of a virtual cluster, or one VM",
		Long: `Show the VMs of a virtual cluster, with the host and the state of each. VIEW is the epoch that the
VM's own daemon holds. WHY explains why a VM is not running.

-o wide adds the number of starts, the number of frames dropped because of a spoofed source address
(up to a minute old), and RESTART, which is the reason for the last restart.

Given the name of a VM, show all its details, including its disk and the image from which that was
created. rollcall vc console --log prints its console output.`,
		Example:           "  rollcall vc show mpi\n  rollcall vc show mpi --watch\n  rollcall vc show mpi3",
		SuggestFor:        []string{"status", "info"},
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(a.completeVMs),
		RunE: func(c *cobra.Command, args []string) error {
			return a.ShowOrWatch(c.Context(), watch, func(ctx context.Context) error { return a.vcShow(ctx, args[0]) })
		},
	}
	command.WatchFlag(c, &watch, "refresh the output every second")
	return c
}

func (a *app) vcShow(ctx context.Context, name string) error {
	d, err := a.virtual(ctx)
	if err != nil {
		return err
	}
	c, err := findVirtualCluster(d, name)
	if err != nil {
		if c, m := findVM(d, name); m != nil {
			return a.printVM(c, m)
		}
		return err
	}
	switch a.Output {
	case command.OutputJSON:
		return a.JSON(c)
	case command.OutputNodeset:
		return a.Nodeset(vmsInState(c, publish.MachineRuns))
	}
	held := epochsIn(c)
	var rows [][]string
	for _, m := range c.Machines {
		since := "-"
		if !m.Since.IsZero() {
			since = m.Since.UTC().Format(time.RFC3339)
		}
		why := cmp.Or(lastLine(m.Offline), lastLine(m.Why))
		row := []string{m.Name, command.Dash(m.Host), m.Address, string(m.State), since, command.Dash(held[m.Name]), command.Dash(why)}
		if a.Output == command.OutputWide {
			row = append(row, strconv.Itoa(m.Starts), strconv.FormatUint(m.Strange, 10), command.Dash(lastLine(m.Anew)))
		}
		rows = append(rows, row)
	}
	header := []string{"MACHINE", "HOST", "ADDRESS", "STATE", "SINCE", "VIEW", "WHY"}
	if a.Output == command.OutputWide {
		header = append(header, "STARTS", "DROPPED", "RESTART")
	}
	err = a.Rows(header, rows)
	var lost []string
	for _, m := range c.Machines {
		if m.LostData {
			lost = append(lost, m.Name)
		}
	}
	a.noteLostData(lost)
	return err
}

// lostDataRemedy follows the statement that VMs have started without their data.
const lostDataRemedy = "rollcall vc disks lists old disks to restore or delete, and rollcall vc disks dismiss accepts the loss"

func (a *app) noteLostData(vms []string) {
	if len(vms) > 0 {
		a.Note("%s started without the earlier data; %s", hostlist.Fold(vms), lostDataRemedy)
	}
}

// findVirtualCluster finds a virtual cluster.
func findVirtualCluster(d *publish.VirtualDocument, name string) (*publish.VirtualCluster, error) {
	i := slices.IndexFunc(d.Clusters, func(c publish.VirtualCluster) bool { return c.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("no virtual cluster %.80q; rollcall vc list shows the names", name)
	}
	return &d.Clusters[i], nil
}

// epochsIn returns the epoch that each VM of a cluster holds, by VM name.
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

// completeVirtualCluster completes the name of a virtual cluster.
func (a *app) completeVirtualCluster(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return command.WithPrefix(typed, a.virtualNames(c.Context(), "")), cobra.ShellCompDirectiveNoFileComp
}

// completeVMs completes a list of virtual clusters and VMs.
func (a *app) completeVMs(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	last := typed[strings.LastIndexByte(typed, ',')+1:]
	return command.CompleteList(typed, a.virtualNames(c.Context(), last)), cobra.ShellCompDirectiveNoFileComp
}

// virtualNames returns the names of all virtual clusters. If typed is a cluster's name, optionally followed by digits,
// it also returns that cluster's VMs. It returns nothing if the daemon is unreachable.
func (a *app) virtualNames(ctx context.Context, typed string) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, command.CompletionTimeout)
	defer cancel()
	d, err := a.Client().Virtual(ctx)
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

// findVM returns a VM and its cluster, or nil if no VM has that name.
func findVM(d *publish.VirtualDocument, name string) (*publish.VirtualCluster, *publish.VirtualMachine) {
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

// printVM prints the details of a VM.
func (a *app) printVM(c *publish.VirtualCluster, m *publish.VirtualMachine) error {
	switch a.Output {
	case command.OutputJSON:
		return a.JSON(m)
	case command.OutputNodeset:
		return a.Nodeset([]string{m.Name})
	}
	lines := [][2]string{
		{"machine", m.Name}, {"host", m.Host}, {"address", m.Address}, {"state", string(m.State)}, {"since", publish.When(m.Since)},
		{"starts", strconv.Itoa(m.Starts)}, {"view", epochsIn(c)[m.Name]}, {"dropped", strconv.FormatUint(m.Strange, 10)},
	}
	if d := m.NewestDisk; d != nil {
		where := "on " + cmp.Or(m.Disk, m.Host)
		if d.Shared {
			where = "on shared storage"
		}
		lines = append(lines, [2]string{"disk", fmt.Sprintf("number %d, %s, %s", d.Serial, exactSize(d.Bytes), where)},
			[2]string{"image", d.Image}, [2]string{"sha256", d.Checksum})
	}
	if m.LostData {
		lines = append(lines, [2]string{"data", "it started without its earlier data; " + lostDataRemedy})
	}
	for _, words := range [][2]string{{"network", m.Offline}, {"restart", m.Anew}, {"why", m.Why}} {
		title := words[0]
		for line := range strings.Lines(words[1]) {
			lines = append(lines, [2]string{title, lastLine(line)})
			title = ""
		}
	}
	return a.Pairs(lines)
}

func (a *app) vcWaitCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "wait NAME",
		Short: "Wait until the VMs of a virtual cluster agree on a view",
		Long: `Wait until all VMs of a virtual cluster, except stopped ones, agree on a view. If --timeout expires
first, the command lists the missing VMs and exits with code 4.`,
		Example:           "  rollcall vc wait mpi -t 5m",
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(a.completeVirtualCluster),
		RunE:              func(c *cobra.Command, args []string) error { return a.vcWait(c.Context(), args[0]) },
	}
}

func (a *app) vcWait(ctx context.Context, name string) error {
	ctx, cancel := a.WithOptionalTimeout(ctx)
	defer cancel()
	tick := time.NewTicker(command.RefreshInterval)
	defer tick.Stop()
	var missing []string
	var answered command.LastAnswer
	for {
		d, err := a.Client().Virtual(ctx)
		if err == nil {
			c, unknown := findVirtualCluster(d, name)
			if unknown != nil {
				return unknown
			}
			if missing = vmsOutOfView(c); len(missing) == 0 {
				return nil
			}
		}
		if answered.ShouldPoll(err) {
			select {
			case <-tick.C:
				continue
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
		if missing != nil && (errors.Is(err, publish.ErrTimeout) || errors.Is(err, context.DeadlineExceeded)) {
			return fmt.Errorf("wait for %s: %w after %v: %s not in its view; run rollcall vc show %s for details",
				name, publish.ErrTimeout, a.Timeout, hostlist.Fold(missing), name)
		}
		return err
	}
}

// vmsOutOfView returns the VMs that should run but do not hold the cluster's newest valid view.
func vmsOutOfView(c *publish.VirtualCluster) (names []string) {
	v := newestValidView(c)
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
		Short: "Show the hosts' remaining capacity for VMs",
		Long: `Show how many CPUs and how much memory each host in the view has left, and whether all VMs could
restart elsewhere if one host failed. KEEPS is the number of VMs that a host would take over as
their standby host. VMs that wait for their local disks need none.
-o nodeset lists the VMs that no other host could take.`,
		Example: "  rollcall vc room",
		Args:    command.Exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return a.vcRoom(c.Context()) },
	}
}

func (a *app) vcRoom(ctx context.Context) error {
	d, err := a.virtual(ctx)
	if err != nil {
		return err
	}
	unprotected := withoutStandby(d)
	switch a.Output {
	case command.OutputJSON:
		return a.JSON(d.Hosts)
	case command.OutputNodeset:
		return a.Nodeset(unprotected)
	}
	var rows [][]string
	for i := range d.Hosts {
		h := &d.Hosts[i]
		cpus, memory := fmt.Sprintf("%d of %d", h.CPUsLeft, h.CPUs), fmt.Sprintf("%s of %s", gigabytes(h.MemoryLeft), gigabytes(h.Memory))
		if h.Drained {
			cpus, memory = "drained", "drained"
		}
		rows = append(rows, []string{h.Name, strconv.Itoa(h.Machines), strconv.Itoa(h.Keeps), cpus, memory})
	}
	if err := a.Rows([]string{"HOST", "MACHINES", "KEEPS", "CPUS LEFT", "MEMORY LEFT"}, rows); err != nil {
		return err
	}
	if len(unprotected) > 0 {
		a.Note("no other host has capacity for %s after a host failure", hostlist.Fold(unprotected))
	} else {
		a.Note("any one host may fail: the other hosts have capacity for its VMs")
	}
	return nil
}

// withoutStandby returns the VMs that no host would take over, except those that are configured to wait for their host.
func withoutStandby(d *publish.VirtualDocument) (names []string) {
	for i := range d.Clusters {
		for _, m := range d.Clusters[i].Machines {
			if !m.Stopped && m.Next == "" && !m.Tied && d.Clusters[i].Wait == 0 {
				names = append(names, m.Name)
			}
		}
	}
	return names
}

// gigabytes formats a size in GiB, with one decimal place if it is not a whole number.
func gigabytes(bytes uint64) string {
	return strconv.FormatFloat(float64(bytes*10>>30)/10, 'f', -1, 64) + "G"
}
