package vc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// diskTimeout is the default timeout of the disk commands. It is longer than the daemon's timeout, whose error is more
// specific.
const diskTimeout = 35 * time.Second

func (a *app) vcDisksCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "disks",
		Short: "List, restore or delete the retained disks of VMs",
		Long: `List the disks that no VM uses, and the VMs that have started without their data. REASON is one of:

  replaced  The VM has since run with a newer disk.
  removed   The VM was removed.
  lost      The VM has run without its data, and the loss is not dismissed.
  unused    The VM exists, and is not known to have a newer disk.
  unknown   The cluster has no record of the VM.

A disk stays until you delete it. If retain_disks is set in [virtual], replaced and removed disks
expire after that time. -o wide adds each disk's path on its host, and -o nodeset lists the hosts.`,
		Example: "  rollcall vc disks\n  rollcall vc disks restore db1.3f9a1c2e",
		Args:    command.Exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return a.vcDisks(c.Context()) },
	}
	to := ""
	restore := &cobra.Command{
		Use:   "restore DISK",
		Short: "Restart a VM with one of its retained disks",
		Long: `Restart a VM with one of its retained disks. The guest shuts down, and starts on the host that
has the disk. The disk that it used until now is retained, so you can go back to it. With
--to, another VM gets the disk, for example a new one that replaces a removed VM.`,
		Example:           "  rollcall vc disks restore db1.3f9a1c2e\n  rollcall vc disks restore db3.77c01b5d --to db1",
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(a.completeDisks),
		RunE: func(c *cobra.Command, args []string) error {
			return a.changeDisks(c.Context(), publish.DiskRequest{Kind: publish.DiskRestore, To: to}, args)
		},
	}
	restore.Flags().StringVar(&to, "to", "", "`NAME` of the VM that gets the disk (default: the disk's own VM)")
	command.CompleteFlag(restore, "to", a.completeVMs)
	c.AddCommand(restore, a.vcAbandonCommand(), a.vcAcceptCommand(), &cobra.Command{
		Use:   "dismiss NODESET",
		Short: "Accept that VMs have started without their data",
		Long: `Accept that VMs have started without their data, which ends the warnings about them. Their old
disks stay retained, and may then expire. NODESET names VMs or whole virtual clusters.`,
		Example:           "  rollcall vc disks dismiss 'mpi[3-5]'",
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(a.completeVMs),
		RunE: func(c *cobra.Command, args []string) error {
			return a.sendVMRequest(c.Context(), publish.VirtualOrder{Kind: "dismiss", Names: args[0]}, "rollcall vc disks lists what is left")
		},
	}, &cobra.Command{
		Use:               "delete DISK...",
		Short:             "Delete retained disks",
		Long:              "Delete retained disks. No other command destroys a VM's data. This cannot be undone.",
		Example:           "  rollcall vc disks delete db1.3f9a1c2e",
		Args:              command.Arguments(1, disksPerCommandMax),
		ValidArgsFunction: a.completeDisks,
		RunE: func(c *cobra.Command, args []string) error {
			return a.changeDisks(c.Context(), publish.DiskRequest{Kind: publish.DiskDelete}, args)
		},
	})
	return c
}

func (a *app) vcAbandonCommand() *cobra.Command {
	c := a.vcNamesCommand("abandon", "Start waiting VMs without their data", "")
	c.Long = `Start VMs from their image, without their data, if they wait for a disk or for its host. The
command leaves other VMs alone. It deletes no disk, so you can restore an old one that turns up.
If the image is gone, set another one with rollcall vc apply first.

If the host is out of the view, you assert that it is off or cut off from the VMs' network.
Otherwise two copies of a VM use one address, until that host rejoins and stops its copy.`
	c.Example = "  rollcall vc disks abandon db1"
	return c
}

func (a *app) vcAcceptCommand() *cobra.Command {
	c := a.vcNamesCommand("accept", "Start waiting VMs with an older disk, such as a backup", "")
	c.Long = `Start VMs that wait because the disks in their places are older than their last ones, or have no
label. The command never gives a VM an empty disk. The VMs show a loss until you dismiss it.`
	c.Example = "  rollcall vc disks accept db1"
	return c
}

// disksPerCommandMax is how many disks one command may name.
const disksPerCommandMax = 1024

// retainedDisks lists the disks, and warns if the list may be incomplete.
func (a *app) retainedDisks(ctx context.Context) (*publish.DisksDocument, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(a.Timeout, diskTimeout))
	defer cancel()
	d, err := a.Client().RetainedDisks(ctx)
	if err == nil && len(d.Silent) > 0 {
		a.Note("the disks of %s are not listed: the host is out of the view, the path to it loses packets, or its rollcall-vmd is stopped",
			hostlist.Fold(d.Silent))
	}
	return d, err
}

func (a *app) vcDisks(ctx context.Context) error {
	d, err := a.retainedDisks(ctx)
	if err != nil {
		return err
	}
	header := []string{"DISK", "MACHINE", "HOST", "SIZE", "SINCE", "EXPIRES", "REASON"}
	if a.Output == command.OutputWide {
		header = append(header, "PATH")
	}
	var rows [][]string
	var hosts []string
	for i := range d.Disks {
		disk := &d.Disks[i]
		machine := disk.Machine
		if disk.MachineDeleted && disk.Reason != publish.RetainedUnknown {
			machine += " (deleted)"
		}
		row := []string{
			disk.Name, machine, disk.Host, diskSize(disk.Bytes), disk.Since.UTC().Format(time.RFC3339), expiry(disk),
			command.Dash(string(disk.Reason)), disk.Path,
		}
		rows, hosts = append(rows, row[:len(header)]), append(hosts, disk.Host)
	}
	switch a.Output {
	case command.OutputJSON:
		return a.JSON(d)
	case command.OutputNodeset:
		return a.Nodeset(slices.Compact(slices.Sorted(slices.Values(hosts))))
	}
	err = a.Rows(header, rows)
	a.noteLostData(d.LostData)
	if len(d.Forgotten) > 0 {
		a.Note("the cluster has forgotten %s, which the hosts still have; run rollcall vc recover", hostlist.Fold(d.Forgotten))
	}
	return err
}

// diskSize formats a size in gigabytes or, if it is smaller than one, in megabytes rounded up.
func diskSize(bytes uint64) string {
	if bytes >= 1<<30 {
		return gigabytes(bytes)
	}
	return strconv.FormatUint((bytes+1<<20-1)>>20, 10) + "M"
}

func expiry(d *publish.RetainedDisk) string {
	if d.Expires.IsZero() {
		return "never"
	}
	when := d.Expires.UTC().Format(time.RFC3339)
	if d.Maintenance {
		when += " (not during maintenance)"
	}
	return when
}

// changeDisks restores or deletes the named disks. It changes nothing unless every name is known.
func (a *app) changeDisks(ctx context.Context, r publish.DiskRequest, names []string) error {
	d, err := a.retainedDisks(ctx)
	if err != nil {
		return err
	}
	var disks []publish.RetainedDisk
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		i := slices.IndexFunc(d.Disks, func(d publish.RetainedDisk) bool { return d.Name == name })
		if i < 0 {
			return fmt.Errorf("no retained disk %.80q: rollcall vc disks lists them", name)
		}
		disks = append(disks, d.Disks[i])
	}
	for i := range disks {
		if err := a.changeDisk(ctx, r, &disks[i]); err != nil {
			return err
		}
	}
	return nil
}

// restoreAttempts lets a restore outlast the default time for a shutdown, although the daemon ends each request after
// 30 s.
const restoreAttempts = 3

func (a *app) changeDisk(ctx context.Context, r publish.DiskRequest, d *publish.RetainedDisk) error {
	r.Host, r.Disk = d.Host, d.Name
	vm, err := cmp.Or(r.To, d.Machine), a.sendDiskRequest(ctx, r)
	mayRepeat := r.Kind == publish.DiskRestore && a.Timeout == 0
	for attempt := 1; err != nil && mayRepeat && attempt < restoreAttempts && a.isShuttingDown(ctx, vm); attempt++ {
		err = a.sendDiskRequest(ctx, r)
	}
	if err != nil {
		return err
	}
	if r.Kind == publish.DiskRestore {
		a.Note("%s starts with the restored disk; rollcall vc disks lists the disk that it replaced", vm)
	} else {
		a.Note("deleted %s on %s", d.Name, d.Host)
	}
	return nil
}

func (a *app) sendDiskRequest(ctx context.Context, r publish.DiskRequest) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(a.Timeout, diskTimeout))
	defer cancel()
	return a.Client().ChangeDisk(ctx, r)
}

// isShuttingDown reports whether a VM is known to be stopped, but not yet released by its host.
func (a *app) isShuttingDown(ctx context.Context, name string) bool {
	d, err := a.virtual(ctx)
	if err != nil {
		return false
	}
	_, m := findVM(d, name)
	return m != nil && m.Stopped && m.Host != ""
}

// completeDisks completes the names of retained disks.
func (a *app) completeDisks(c *cobra.Command, _ []string, typed string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), command.CompletionTimeout)
	defer cancel()
	if d, err := a.Client().RetainedDisks(ctx); err == nil {
		for i := range d.Disks {
			names = append(names, d.Disks[i].Name)
		}
	}
	return command.WithPrefix(typed, names), cobra.ShellCompDirectiveNoFileComp
}
