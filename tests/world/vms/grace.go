package vms

import (
	"fmt"
	"slices"

	"rollcall/control/virtual"
)

// Abandoned finds a VM that the shown epoch k assigns to another host than its last one (V6). It returns the
// last shown epoch in which that VM was still with its disk, and a description, which is empty if there is no such VM.
// If there are several, it returns the one that was with its disk most recently.
//
// It ignores VMs that were ever stopped or moved, because these may leave a host that is in the view.
func (r *Record) Abandoned(k Epoch) (lastTogether Epoch, what string) {
	at, _ := slices.BinarySearchFunc(r.shown, k, func(e epoch, k Epoch) int { return e.compare(k) })
	table, latest := r.shown[at].table, -1
	for i := range table.Clusters {
		c := &table.Clusters[i]
		for _, m := range c.Machines {
			if m.Since != 0 || m.Host == "" || m.Disk == "" {
				continue
			}
			name := c.MachineName(&m)
			for before := at - 1; before > latest; before-- {
				if runsWithDisk(r.shown[before].table, name, &m) {
					latest, lastTogether = before, r.shown[before].Epoch
					what = fmt.Sprintf("epoch %d starts %s on %s instead of %s", k.Seq, name, m.Host, m.Disk)
				}
			}
		}
	}
	return lastTogether, what
}

// runsWithDisk reports whether the table assigns the VM to the host that m names as the host of its disk.
func runsWithDisk(t *virtual.Table, name string, m *virtual.Machine) bool {
	_, previous := t.Machine(name)
	return previous != nil && previous.ID == m.ID && previous.Host == m.Disk && previous.Disk == ""
}

// Abandoned is Record.Abandoned for the epochs that the hosts have shown.
func (ck *Checker) Abandoned(k Epoch) (Epoch, string) { return ck.record.Abandoned(k) }
