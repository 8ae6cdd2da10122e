package vms

import (
	"rollcall/control/virtual"
)

// This file models local disks, and checks that a VM leaves one only if it is disposable or an operator has abandoned
// the disk (V6).

// reportsDisk reports whether the host of the VM m of c must report its local disk now. Some disks are never reported,
// as if their hosts had left first.
func (ck *Checker) reportsDisk(t *virtual.Table, c *virtual.Cluster, m *virtual.Machine) bool {
	isUnrecorded := t.Records != nil && t.RecordOf(c, m).Disk.Serial == 0
	return ck.ReportsDisks && isUnrecorded && m.Disk == "" && m.ID%5 != 0
}

// reportDisk submits a host's report on the first disk of a VM.
func (ck *Checker) reportDisk(h *Host, t *virtual.Table, c *virtual.Cluster, m *virtual.Machine) {
	report := &virtual.DiskReport{Identity: t.RecordOf(c, m).Identity, Disk: virtual.Disk{Serial: 1}, Ran: true}
	ck.SubmitCommand(h, c.Name, virtual.Command{Kind: virtual.CommandDisk, Names: c.MachineName(m), Host: h.Name, Disk: report})
}

// checkLocalDisks checks the table of the newest epoch against that of the previous one.
func (ck *Checker) checkLocalDisks(k Epoch, t *virtual.Table) {
	before := ck.newestTable
	if !ck.LocalDisks || k.compare(ck.newestTableIn) <= 0 {
		return
	}
	ck.newestTable, ck.newestTableIn = t, k
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := 0; j < len(c.Machines) && before != nil && c.Image != "" && c.Wait <= 0 && !ck.abandoned[c.Name]; j++ {
			m := &c.Machines[j]
			wasIn, was := Find(before, m.ID)
			if was == nil || keyOf(before, wasIn, was) != keyOf(t, c, m) || m.Host == "" || m.Disk == "" || m.Host == was.Host {
				continue
			}
			// A host that is in the view may release a VM for which it has reported no disk.
			if r := before.RecordOf(wasIn, was); r.Disk.IsLocal() || m.Since == 0 {
				ck.Fail("V6", "epoch %d starts %s on %s without its disk on %s", k.Seq, c.MachineName(m), m.Host, m.Disk)
			}
		}
	}
}

// addTied adds to run the IDs of the tied VMs that a table assigns to the host, or that wait for it. Their fences ignore
// the lease. The table may be nil.
func addTied(run map[uint64]bool, host string, t *virtual.Table) {
	for i := 0; t != nil && i < len(t.Clusters); i++ {
		c := &t.Clusters[i]
		for j := range c.Machines {
			m := &c.Machines[j]
			if r := t.RecordOf(c, m); r.IsTied(c) && keepsGuest(m, host) {
				run[m.ID] = true
			}
		}
	}
}
