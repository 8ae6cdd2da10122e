package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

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
		Long: `List the retained disks of all hosts. A host retains the disk of a VM when that VM is restarted
elsewhere from its image, and deletes it after retain_disks in [virtual]. -o wide adds the path
of each disk on its host, and -o nodeset lists the hosts.`,
		Example: "  rollcall vc disks\n  rollcall vc disks restore db1.3f9a1c2e",
		Args:    exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return a.vcDisks(c.Context()) },
	}
	c.AddCommand(&cobra.Command{
		Use:   "restore DISK",
		Short: "Restart a VM with one of its retained disks",
		Long: `Restart a VM with one of its retained disks. The VM is powered off, and starts on the host that
has the disk. The disk that it used until now is retained, so you can go back to it.`,
		Example:           "  rollcall vc disks restore db1.3f9a1c2e",
		Args:              exactly(1),
		ValidArgsFunction: positional(a.completeDisks),
		RunE: func(c *cobra.Command, args []string) error {
			return a.changeDisks(c.Context(), publish.DiskRestore, args)
		},
	}, &cobra.Command{
		Use:               "delete DISK...",
		Short:             "Delete retained disks",
		Long:              "Delete retained disks before they expire. This cannot be undone.",
		Example:           "  rollcall vc disks delete db1.3f9a1c2e",
		Args:              arguments(1, disksPerCommandMax),
		ValidArgsFunction: a.completeDisks,
		RunE: func(c *cobra.Command, args []string) error {
			return a.changeDisks(c.Context(), publish.DiskDelete, args)
		},
	})
	return c
}

// disksPerCommandMax is how many disks one command may name.
const disksPerCommandMax = 1024

// retainedDisks lists the disks, and warns if the list may be incomplete.
func (a *app) retainedDisks(ctx context.Context) (*publish.DisksDocument, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(a.timeout, diskTimeout))
	defer cancel()
	d, err := a.client().RetainedDisks(ctx)
	if err == nil && len(d.Silent) > 0 {
		a.note("the disks of %s are not listed: the host is out of the view, the path to it loses packets, or its rollcall-vmd is stopped or too old",
			hostlist.Fold(d.Silent))
	}
	return d, err
}

func (a *app) vcDisks(ctx context.Context) error {
	d, err := a.retainedDisks(ctx)
	if err != nil {
		return err
	}
	header := []string{"DISK", "MACHINE", "HOST", "SIZE", "SINCE", "EXPIRES"}
	if a.output == outputWide {
		header = append(header, "PATH")
	}
	var rows [][]string
	var hosts []string
	for i := range d.Disks {
		disk := &d.Disks[i]
		machine := disk.Machine
		if disk.MachineDeleted {
			machine += " (deleted)"
		}
		row := []string{disk.Name, machine, disk.Host, diskSize(disk.Bytes), disk.Since.UTC().Format(time.RFC3339), expiry(disk), disk.Path}
		rows, hosts = append(rows, row[:len(header)]), append(hosts, disk.Host)
	}
	switch a.output {
	case outputJSON:
		return a.json(d)
	case outputNodeset:
		return a.nodeset(slices.Compact(slices.Sorted(slices.Values(hosts))))
	}
	return a.rows(header, rows)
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
func (a *app) changeDisks(ctx context.Context, kind string, names []string) error {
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
		if err := a.changeDisk(ctx, kind, &disks[i]); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) changeDisk(ctx context.Context, kind string, d *publish.RetainedDisk) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(a.timeout, diskTimeout))
	defer cancel()
	if err := a.client().ChangeDisk(ctx, publish.DiskRequest{Kind: kind, Host: d.Host, Disk: d.Name}); err != nil {
		return err
	}
	if kind == publish.DiskRestore {
		a.note("%s starts on %s with the restored disk; rollcall vc disks lists the disk that it replaced", d.Machine, d.Host)
	} else {
		a.note("deleted %s on %s", d.Name, d.Host)
	}
	return nil
}

// completeDisks completes the names of retained disks.
func (a *app) completeDisks(c *cobra.Command, _ []string, typed string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
	defer cancel()
	if d, err := a.client().RetainedDisks(ctx); err == nil {
		for i := range d.Disks {
			names = append(names, d.Disks[i].Name)
		}
	}
	return withPrefix(typed, names), cobra.ShellCompDirectiveNoFileComp
}
