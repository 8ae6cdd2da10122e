package virtual

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"rollcall/view/hostlist"
)

// DiskReport is what a host has found out about the disks of the VMs in an order.
type DiskReport struct {
	Identity Identity `json:"identity"` // The report applies only to VMs with this identity.
	Disk     Disk     `json:"disk"`
	// Blank is set if the disk was created from the image in place of an earlier disk.
	Blank bool `json:"blank,omitempty"`
	// Unusable is set if the host cannot start the VMs because the disk is missing or its image has changed. Disk is
	// then ignored.
	Unusable bool `json:"unusable,omitempty"`
}

// These are the limits on records.
const (
	ShutdownMax = 3600 // ShutdownMax limits Record.Shutdown, in seconds.
	ChecksumMax = 64   // ChecksumMax limits Disk.Checksum, in bytes.
)

func (d *Disk) check() error {
	if len(d.Checksum) > ChecksumMax || !printable(d.Checksum) || d.Bytes > DiskMax {
		return errors.New("the size of a disk or the checksum of its image is out of range")
	}
	return validPath(d.Image)
}

// errNoRecords is the error for an order that needs records, if the leader cannot keep any.
var errNoRecords = errors.New("the VM table has no records yet: upgrade all daemons")

// giveToRecords applies an order that changes only records.
func (t *Table) giveToRecords(o *Order) (*Table, error) {
	err := error(nil)
	switch {
	case t.Records == nil:
		err = errNoRecords
	case o.Kind == OrderDismiss:
		if _, unknown, invalid := t.resolve(o.Names); len(unknown) > 0 {
			err = fmt.Errorf("no such VM or virtual cluster: %.200s", hostlist.Fold(unknown))
		} else {
			err = invalid
		}
	case o.Disk == nil:
		err = errors.New("the report is missing")
	case o.Host == "" || len(o.Host) > HostsMax || !printable(o.Host):
		err = fmt.Errorf("invalid host name %.80q", o.Host)
	default:
		err = o.Disk.Disk.check()
	}
	if err != nil {
		return nil, fmt.Errorf("%s VMs: %w", o.Kind, err)
	}
	if o.Kind == OrderFound {
		return t.applyToNamed(o)
	}
	n := t.withEdits(t.editsForNamed(t, o))
	if n != t {
		n.Version++
	}
	return n, nil
}

// updateRecords returns t, which is the result of an order on the table before, with the order's effect on the records.
func (t *Table) updateRecords(before *Table, o *Order) *Table {
	if t.Records == nil {
		return t
	}
	var edits recordEdits
	switch o.Kind {
	case OrderCreate, OrderApply, OrderScale, OrderDelete:
		salt := uint32(0)
		if o.Key != "" {
			salt = uint32(hashOfKey("command", o.Key))
		}
		edits = t.editsForMembership(o.Network.Addresses, salt, MarkDeleted.With(MarkDeleted, o.Kind != OrderApply))
	case OrderStart, OrderStop, OrderRestore, OrderMove:
		edits = t.editsForNamed(before, o)
	}
	n := t.withEdits(edits)
	if n != t && t == before {
		n.Version++
	}
	return n
}

// editsForNamed returns the edits with which an order changes the records of the VMs in o.Names. before has the same
// VMs as t, in their state before the order.
func (t *Table) editsForNamed(before *Table, o *Order) (edits recordEdits) {
	chosen, _, _ := before.resolve(o.Names) // An invalid list names no VM.
	var addresses *idAllocator
	for i := range chosen {
		for j := 0; j < len(before.Clusters[i].Machines) && !chosen[i].isEmpty(); j++ {
			m := &before.Clusters[i].Machines[j]
			r, found := t.Records.find(m.ID)
			if !found || !chosen[i].contains(m) {
				continue
			}
			r.apply(o, m)
			if o.Kind == OrderStart && m.Host == "" && r.isOutside(m.ID, &o.Network) {
				if addresses == nil {
					addresses = t.newIDAllocator(&o.Network, o.Taken)
				}
				addresses.last = m.ID - 1
				if like, err := addresses.next(); err == nil { // Otherwise the VM keeps its address.
					r.setAddress(m.ID, like, o.Network.Addresses)
				}
			}
			edits.set(m.ID, r)
		}
	}
	return edits
}

// isOutside reports whether a network is configured that lacks the VM's address.
func (r *Record) isOutside(id uint64, in *Network) bool {
	return in.Addresses.IsValid() && !in.Addresses.Contains(r.Address(id, in.Addresses).Addr())
}

// apply applies an order to the record of the VM m.
func (r *Record) apply(o *Order, m *Machine) {
	switch o.Kind {
	case OrderStart:
		r.Shutdown = 0
		if m.Stopped && m.Host == "" && r.Disk.IsLocal() {
			r.Marks |= MarkQueued
		}
	case OrderStop:
		if m.Host != "" {
			r.Shutdown = uint32(o.Count)
		}
	case OrderRestore:
		r.Shutdown, r.Marks = 0, r.Marks&^MarkReplace
	case OrderMove:
		if !o.startsMigrations() && m.Host != "" && r.Marks.Has(MarkUnusable) {
			r.Marks |= MarkReplace
		}
	case OrderDismiss:
		r.Marks &^= MarkLostData
	case OrderDisk:
		*r = r.WithReport(o.Disk, o.Host, m)
	}
}

// WithReport returns the record of the VM m after a host's report on its disk. Only the host that the table names as
// the disk's location can record a disk, so a disk counts as the newest only after the VM has run with it.
func (r Record) WithReport(d *DiskReport, host string, m *Machine) Record {
	switch {
	case d.Identity != r.Identity:
	case d.Unusable:
		if m.Host == host {
			r.Marks |= MarkUnusable
		}
	case cmp.Or(m.Disk, m.Host) == host && d.Disk.Serial >= r.Disk.Serial:
		if d.Disk.Serial > r.Disk.Serial {
			r.Marks = r.Marks.With(MarkLostData, d.Blank)
		}
		r.Disk, r.Marks = d.Disk, r.Marks&^(MarkUnusable|MarkReplace)
	}
	return r
}

// IsDiskOf reports whether a local disk that was last used under the host name usedOn is the newest disk of m.
func (d *DiskReport) IsDiskOf(r *Record, m *Machine, usedOn string) bool {
	isNewest := r.Disk.IsLocal() && d.Identity == r.Identity && d.Disk.Serial == r.Disk.Serial
	return isNewest && cmp.Or(m.Disk, m.Host) == usedOn
}

// followDisk applies an OrderFound to the VM. If another host has the VM, that host must release it first.
func (m *Machine) followDisk(o *Order, version uint64) {
	if m.Host != "" && m.Host != o.Host && !m.Stopped {
		m.Stopped, m.Since, m.Next, m.Moving, m.Failed = true, version, "", false, Failure{1, m.Host, diskIsElsewhere}
	}
	m.Disk = o.Host
	m.normalizeDisk()
}

// OnlyRecords reports whether the order can change nothing but records, and so has no effect on the placement.
func (o *Order) OnlyRecords() bool {
	return slices.Contains([]OrderKind{OrderDisk, OrderDismiss}, o.Kind)
}
