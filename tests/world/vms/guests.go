package vms

import (
	"fmt"
	"slices"

	"rollcall/control/virtual"
)

// This file checks that guests on healthy hosts outlast the faults of other hosts (V8), and that no table lets a host
// discard the disk of a VM that no command has removed (V5).

// vmKey identifies a VM, even if the cluster has lost its table and assigns the ID again.
type vmKey struct {
	id       uint64
	identity virtual.Identity
}

func keyOf(t *virtual.Table, c *virtual.Cluster, m *virtual.Machine) vmKey {
	return vmKey{m.ID, t.RecordOf(c, m).Identity}
}

// guest is a VM that runs on a host which the run spares from all faults.
type guest struct {
	name, host string
	since      uint64 // since is Machine.Since, which every command or report that ends the guest changes.
}

// followGuests checks the table of the newest epoch against the guests of the previous one, and records its own guests.
func (ck *Checker) followGuests(k Epoch, t *virtual.Table) {
	if k.compare(ck.newest) <= 0 || len(ck.Spared) == 0 {
		return
	}
	before := ck.guests
	if ck.lostGuests != nil {
		before = awaitedIn(t, ck.lostGuests)
		ck.lostGuests = nil
	}
	ck.newest, ck.guests = k, map[vmKey]guest{}
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			m := &c.Machines[j]
			key := keyOf(t, c, m)
			g, wasRunning := before[key]
			switch {
			case wasRunning && g.since == m.Since:
				ck.guests[key] = g
				if !keepsGuest(m, g.host) {
					ck.Fail("V8", "epoch %d takes %s from the healthy host %s: %s", k.Seq, g.name, g.host, Describe(t))
				}
			case slices.Contains(ck.Spared, m.Host) && keepsGuest(m, m.Host) && !m.Moving:
				ck.guests[key] = guest{c.MachineName(m), m.Host, m.Since}
			}
		}
	}
}

// awaitedIn returns those guests of a lost table that its successor t expects on their hosts.
func awaitedIn(t *virtual.Table, guests map[vmKey]guest) map[vmKey]guest {
	awaited := map[vmKey]guest{}
	for key, g := range guests {
		c, m := t.Machine(g.name)
		if m != nil && keyOf(t, c, m) == key && keepsGuest(m, g.host) && t.RecordOf(c, m).Marks.Has(virtual.MarkBooting) {
			awaited[key] = guest{g.name, g.host, m.Since}
		}
	}
	return awaited
}

// keepsGuest reports whether the VM runs on the host, or waits for it. In any other case, the host ends its guest.
func keepsGuest(m *virtual.Machine, host string) bool {
	runs := m.Host == host && m.Disk == ""
	waits := m.Host == "" && m.Disk == host
	return !m.Stopped && (runs || waits)
}

// FencedGuests returns the sorted names of the guests on spared hosts whose frames do not reach the network.
func (ck *Checker) FencedGuests() (names []string) {
	for key, g := range ck.guests {
		at := slices.IndexFunc(ck.hosts, func(h *Host) bool { return h.Name == g.host })
		if !ck.hosts[at].Running()[key.id] {
			names = append(names, g.name)
		}
	}
	slices.Sort(names)
	return names
}

// LoseTable notes that the only head node has lost the table, or has returned with an older one.
//
// V3 ends for the earlier commands, because it promises nothing if all founders lose their disks. Later commands must
// last. V8 still covers each guest that the surviving table awaits on its host. For any other guest, V8 depends on the
// files of rollcall-vmd and on rollcall vc recover, which the simulator does not run. The tests in tests/site/vms do.
func (ck *Checker) LoseTable() {
	ck.lostGuests = ck.guests
	ck.guests = nil
	ck.newest.Seq = ^uint64(0) // Epochs that were under way still have the lost table.
	for i := range ck.record.fates {
		ck.record.fates[i].is = Disputed
	}
}

// checkEnded checks that a table records a VM as ended only if a command could have removed it. A host deletes a disk,
// or lets it expire, only on such a record.
func (ck *Checker) checkEnded(k Epoch, t *virtual.Table) {
	if t.Records == nil {
		return
	}
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			if key := keyOf(t, c, &c.Machines[j]); !slices.Contains(ck.clustersOf[key], c.Name) {
				ck.clustersOf[key] = append(ck.clustersOf[key], c.Name)
			}
		}
	}
	for _, run := range t.Records.Runs {
		for id := run.First; id <= run.Last && run.Ended != 0; id++ {
			for _, cluster := range ck.clustersOf[vmKey{id, run.Identity}] {
				if !ck.mayHaveShrunk[cluster] {
					ck.Fail("V5", "epoch %d records the end of VM %d of %s, which no command has removed", k.Seq, id, cluster)
				}
			}
		}
	}
}

// noteCommand gives a command a key of its own, as the command line does, and notes whether it may remove VMs or give
// up their disks.
func (ck *Checker) noteCommand(cluster string, o *virtual.Command) {
	if o.Kind == virtual.CommandCreate || o.Kind == virtual.CommandScale {
		o.Key = fmt.Sprint(ck.ids)
	}
	if slices.Contains([]virtual.CommandKind{virtual.CommandDelete, virtual.CommandScale, virtual.CommandApply}, o.Kind) {
		ck.mayHaveShrunk[cluster] = true
	}
	if o.Kind == virtual.CommandAbandon {
		ck.abandoned[cluster] = true
	}
}
