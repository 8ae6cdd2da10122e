package virtual

import "cmp"

// Three rules keep a record true to the VM's disks:
//
//   - Only a guest that runs makes a disk the newest one, because that lets the VM's other disks expire.
//   - The table follows a disk to another host only if that disk is at least as new as the record.
//   - A VM shows a loss whenever it continues with a disk that is not known to contain its latest data.

// marksOfPlace describe the host on which the table expects the disk, so they end when the disk is found.
const marksOfPlace = MarkUnusable | MarkMissing | MarkCopied | MarkReplace | MarkAccept

// DiskHost returns the host on which the table expects the VM's newest disk, or "" if there is none.
func (m *Machine) DiskHost() string { return cmp.Or(m.Disk, m.Host) }

// WithReport returns the record of the VM m after a host's report on its disk.
func (r Record) WithReport(d *DiskReport, host string, m *Machine) Record {
	isDiskHost := m.DiskHost() == host
	switch {
	case d.Identity != r.Identity:
	case d.Unusable || d.Missing:
		if d.Unusable && cmp.Or(m.Host, m.Disk) == host {
			r.Marks |= MarkUnusable
		}
		if isDiskHost && !r.isRestoring(m) {
			r.Marks = r.Marks.With(MarkMissing, d.Missing)
		}
	case d.Disk.IsOlderThan(&r.Disk):
	case d.Retained:
		r.noteCopy(&d.Disk)
	case isDiskHost && (d.Ran || d.Disk.Serial == max(r.Disk.Serial, 1)):
		r.setDisk(d)
	}
	return r
}

// isRestoring reports whether the VM m is stopped for a restore. The table then neither misses nor follows its disk.
func (r *Record) isRestoring(m *Machine) bool { return m.Stopped && r.Marks.Has(MarkRestoring) }

// setDisk records the disk that is in the VM's place.
func (r *Record) setDisk(d *DiskReport) {
	next := d.Disk
	switch {
	case next.Serial == r.Disk.Serial:
		next.Checksum = cmp.Or(r.Disk.Checksum, next.Checksum)
	case r.Lost != 0 && d.From == r.Lost:
		r.Lost = 0
	case d.Blank:
		r.noteLoss(max(r.Disk.Serial, 1))
	}
	r.Disk, r.Marks = next, r.Marks&^marksOfPlace
}

// noteLoss records that the VM lacks the data of a disk. An earlier loss takes precedence.
func (r *Record) noteLoss(serial uint32) { r.Lost = cmp.Or(r.Lost, serial) }

// noteCopy records that a host retains a disk which is at least as new as the record. A higher serial number proves
// that the cluster has returned to an older table.
func (r *Record) noteCopy(d *Disk) {
	if d.Serial == r.Disk.Serial {
		r.Marks |= MarkCopied
	} else if d.Serial > r.highest {
		r.highest = d.Serial
		r.noteLoss(d.Serial)
	}
}

// isLeftBehind reports whether the VM m of c, which has this record, is assigned to a host that lacks its local disk.
func (r *Record) isLeftBehind(c *Cluster, m *Machine) bool {
	isElsewhere := m.Host != "" && m.Disk != "" && !m.Stopped
	return isElsewhere && c.Image != "" && r.Disk.IsLocal()
}

// leaveDisk records that the VM runs without its local disk. It needs no report on the new disk.
func (r *Record) leaveDisk() {
	r.noteLoss(r.Disk.Serial)
	r.Disk.Revision++
	r.Marks &^= MarkMissing | MarkCopied
}

// HasLostData reports whether the VM m of c has started without its data, or is about to.
func (t *Table) HasLostData(c *Cluster, m *Machine) bool {
	r, _ := t.Records.find(m.ID)
	return r.Lost != 0 || r.isLeftBehind(c, m)
}

// Finds reports whether a CommandFound names the newest disk of the VM m, which has the record r.
func (o *Command) Finds(r *Record, m *Machine) bool {
	isNewest := o.Disk.Identity == r.Identity && !o.Disk.Disk.IsOlderThan(&r.Disk)
	return isNewest && r.Disk.IsLocal() && m.DiskHost() == o.To && !r.isRestoring(m)
}

// followDisk applies a CommandFound to the record.
func (r *Record) followDisk(d *DiskReport) {
	if d.Blank {
		r.noteLoss(r.Disk.Serial)
	}
	r.Disk, r.Marks = d.Disk, r.Marks&^marksOfPlace
}

// followDisk applies a CommandFound to the VM. If another host has the VM, that host must release it first.
func (m *Machine) followDisk(o *Command, version uint64) {
	if m.Host != "" && m.Host != o.Host && !m.Stopped {
		m.halt(version, Failure{1, m.Host, diskIsElsewhere})
	}
	m.Disk = o.Host
	m.normalizeDisk()
}
