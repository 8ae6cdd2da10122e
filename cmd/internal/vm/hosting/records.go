package hosting

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/control/virtual"
	"rollcall/view/publish"
)

// rollcall-vmd receives the table's records, and reports on the disks that it has. The daemon submits a command
// whenever the two differ.

// identityText converts an identity to the form in which it is published.
func identityText(i virtual.Identity) publish.VirtualIdentity {
	return publish.VirtualIdentity(fmt.Sprintf("%016x%08x", i.Cluster, i.Salt))
}

// recordsIn returns the records of a table for rollcall-vmd, including those that an older leader has not written.
func recordsIn(t *virtual.Table, v *config.Virtual) publish.VirtualRecords {
	network := v.Addresses
	t = t.WithRecords(network)
	records := publish.VirtualRecords{}
	for _, run := range t.Records.Runs {
		if run.Ended != 0 {
			records = append(records, publish.VirtualRecord{
				First: run.First, Last: run.Last, Identity: identityText(run.Identity), Lost: run.Lost,
			})
		}
	}
	var before virtual.Record
	for c, m := range allVMs(t) {
		r := t.RecordOf(c, m)
		// No operator has chosen a time for a VM that its host has given up, or that waits while a renamed host still
		// runs it.
		if (m.Stopped && m.Failed.Hosts > 0) || (!m.Stopped && m.Host == "") {
			r.Shutdown = shutdownSeconds(v)
		}
		if n := len(records); n > 0 && r == before && records[n-1].Last+1 == m.ID && records[n-1].NameOf(m.ID) == c.MachineName(m) {
			records[n-1].Last = m.ID
			continue
		}
		before, records = r, append(records, publish.VirtualRecord{
			First: m.ID, Last: m.ID, Identity: identityText(r.Identity), Cluster: c.Name, Number: m.Number,
			Address: r.Address(m.ID, network).Addr(), Serial: r.Disk.Serial, Shared: r.Disk.Shared, Shutdown: r.Shutdown,
			Revision: r.Disk.Revision, Copied: r.Marks.Has(virtual.MarkCopied), Unusable: r.Marks.Has(virtual.MarkUnusable | virtual.MarkMissing),
			Lost: r.Lost,
		})
	}
	slices.SortFunc(records, func(a, b publish.VirtualRecord) int { return cmp.Compare(a.First, b.First) })
	return records
}

// shutdownSeconds returns shutdown_timeout in whole seconds, rounded up.
func shutdownSeconds(v *config.Virtual) uint32 {
	return uint32((v.ShutdownTimeout + time.Second - 1) / time.Second)
}

// describeRecord adds a VM's record to its description.
func describeRecord(d *publish.VirtualMachine, c *virtual.Cluster, r *virtual.Record, network netip.Prefix) {
	d.Identity, d.Address = identityText(r.Identity), r.Address(d.ID, network).String()
	d.ReplaceDisk, d.AcceptDisk = r.Marks.Has(virtual.MarkReplace), r.Marks.Has(virtual.MarkAccept)
	d.Tied = r.IsTied(c)
	if r.Disk.Serial > 0 {
		d.NewestDisk = new(publish.VirtualDisk(r.Disk))
	}
}

// diskRecorder is a host's state for recording its disks. Hosting.mu guards it.
type diskRecorder struct {
	reports []publish.MachineReport // reports holds the latest reports of rollcall-vmd that describe a disk.
	// submitting is set while commands are in flight. They have a queue of their own, so that they never delay
	// the other commands.
	submitting bool
	retryAt    time.Time
}

// recordRetry is the delay after the cluster has not accepted a report on a disk.
const recordRetry = 5 * time.Second

// recordDisks submits the commands that follow from the latest reports on disks. The caller must hold s.mu.
func (s *Hosting) recordDisks() {
	r := &s.recorder
	if r.submitting || time.Now().Before(r.retryAt) {
		return
	}
	commands := diskCommands(s.Table(), s.Config.Node, s.Config.Virtual.Hosts, r.reports)
	if r.submitting = len(commands) > 0; !r.submitting {
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), submitTimeout)
		defer cancel()
		var retryAt time.Time
		for i := range commands {
			if s.client.submit(ctx, &commands[i]) != nil {
				retryAt = time.Now().Add(recordRetry)
			}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		r.submitting, r.retryAt = false, retryAt
	}()
}

// diskCommands returns the commands that make the table agree with a host's reports on its disks. hosts lists the
// configured VM hosts. VMs with equal reports share a command.
func diskCommands(t *virtual.Table, node string, hosts []string, reports []publish.MachineReport) (commands []virtual.Command) {
	if t.Records == nil || len(reports) == 0 {
		return nil
	}
	byID := map[uint64][]*publish.MachineDisk{}
	for i := range reports {
		byID[reports[i].ID] = append(byID[reports[i].ID], reports[i].Disk)
	}
	for c, m := range allVMs(t) {
		for _, d := range byID[m.ID] {
			o, due := diskCommand(t.RecordOf(c, m), m, node, hosts, d)
			if !due || c.Image == "" && d.Retained {
				continue
			}
			i := slices.IndexFunc(commands, func(e virtual.Command) bool { return e.Kind == o.Kind && e.To == o.To && *e.Disk == *o.Disk })
			if i < 0 {
				i, commands = len(commands), append(commands, o)
			}
			commands[i].Names = strings.TrimPrefix(commands[i].Names+","+c.MachineName(m), ",")
		}
	}
	return commands
}

// diskCommand returns the command, without Names, for a report on a disk of the VM m with the record r. due is false if
// the order would change nothing, or must not be given.
func diskCommand(r virtual.Record, m *virtual.Machine, node string, hosts []string, d *publish.MachineDisk) (_ virtual.Command, due bool) {
	report := &virtual.DiskReport{
		Identity: r.Identity, Disk: virtual.Disk(d.VirtualDisk), Ran: d.Ran && !m.Stopped, Blank: d.Blank, From: d.From,
		Retained: d.Retained, Unusable: d.Unusable, Missing: d.Missing,
	}
	o, expectedOn := virtual.Command{Kind: virtual.CommandDisk, Host: node, Disk: report}, m.DiskHost()
	// As long as the expected host may have the disk, this one could be a clone with an outdated copy.
	isVacant := !slices.Contains(hosts, expectedOn) || r.Marks.Has(virtual.MarkMissing)
	switch {
	case d.Identity != identityText(r.Identity), d.Retained && expectedOn == node:
		return o, false
	case d.Retained && (isVacant || m.Host == node && !m.Stopped): // A copy serves the VM better than a blank disk.
		o.Kind, o.To, report.Blank = virtual.CommandFound, expectedOn, !isVacant || d.Serial != r.Disk.Serial
		return o, o.Finds(&r, m)
	}
	return o, r.WithReport(report, node, m) != r
}

// lostData returns the names of the VMs that have started without their data, as far as include accepts them.
func lostData(t *virtual.Table, include func(*virtual.Machine) bool) (names []string) {
	if t.Records == nil {
		return nil
	}
	for c, m := range allVMs(t) {
		if include(m) && t.HasLostData(c, m) {
			names = append(names, c.MachineName(m))
		}
	}
	return names
}

// LostData returns the names of the VMs that have started without their data. Exactly one node reports each VM: its
// host, or the cluster leader if it has none.
func (s *Hosting) LostData() []string {
	in := s.Installed()
	leads := in != nil && in.Cluster.Leader == s.Config.Node
	return lostData(s.Table(), func(m *virtual.Machine) bool { return m.Host == s.Config.Node || m.Host == "" && leads })
}

// CountLostData counts the VMs of LostData by virtual cluster. It includes a zero for every cluster with disks.
func (s *Hosting) CountLostData() map[string]int {
	counts := map[string]int{}
	for _, c := range s.Table().Clusters {
		if c.Image != "" {
			counts[c.Name] = 0
		}
	}
	for _, name := range s.LostData() {
		counts[strings.TrimRight(name, "0123456789")]++
	}
	return counts
}

// hasForeignAddresses reports whether a VM has an address outside the configured network, so that a start would change
// that address.
func hasForeignAddresses(t *virtual.Table, network netip.Prefix) bool {
	return t.Records != nil && slices.ContainsFunc(t.Records.Runs, func(r virtual.Run) bool {
		first, last := r.Address(r.First, network).Addr(), r.Address(r.Last, network).Addr()
		return r.Ended == 0 && !(network.Contains(first) && network.Contains(last))
	})
}
