package virtual

import (
	"errors"
	"fmt"
	"slices"

	"rollcall/view/hostlist"
)

// DiskReport is what a host has found out about the disks of the VMs in an order.
type DiskReport struct {
	Identity Identity `json:"identity"` // The report applies only to VMs with this identity.
	Disk     Disk     `json:"disk"`
	Ran      bool     `json:"ran,omitempty"` // Ran is set if the guests run with the disk.
	// Blank is set if the disk may lack data that the VM had before, for example because it was created from the image.
	Blank bool `json:"blank,omitempty"`
	// From is the serial number that the disk had before the VM got it back, or 0.
	From uint32 `json:"from,omitempty"`
	// Retained is set if the host has the disk although the table expects it on another host.
	Retained bool `json:"retained,omitempty"`
	// Unusable is set if the host cannot start the VMs because of the disk or its image, and Missing if there is no
	// disk in their place. With either, Disk is ignored.
	Unusable bool `json:"unusable,omitempty"`
	Missing  bool `json:"missing,omitempty"`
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

// errNoRecords is the error for a command that needs records, if the leader cannot keep any.
var errNoRecords = errors.New("the VM table has no records yet: upgrade all daemons")

// giveToRecords applies a command that changes only records.
func (t *Table) giveToRecords(o *Command) (*Table, error) {
	err := error(nil)
	switch {
	case t.Records == nil:
		err = errNoRecords
	case o.Kind == CommandDismiss:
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
	if o.Kind == CommandFound {
		return t.applyToNamed(o)
	}
	n := t.withEdits(t.editsForNamed(t, o))
	if n != t {
		n.Version++
	}
	return n, nil
}

// updateRecords returns t, which is the result of a command on the table before, with the command's effect on the
// records.
func (t *Table) updateRecords(before *Table, o *Command) *Table {
	if t.Records == nil {
		return t
	}
	var edits recordEdits
	switch o.Kind {
	case CommandCreate, CommandApply, CommandScale, CommandDelete:
		salt := uint32(0)
		if o.Key != "" {
			salt = uint32(hashOfKey("command", o.Key))
		}
		edits = t.editsForMembership(o.Network.Addresses, salt, o.marksOfNamesakes())
	case CommandStart, CommandStop, CommandRestore, CommandAbandon, CommandAccept, CommandRun, CommandFound:
		edits = t.editsForNamed(before, o)
	}
	n := t.withEdits(edits)
	if n != t && t == before {
		n.Version++
	}
	return n
}

// marksOfNamesakes returns the marks with which new VMs wait for a decision on the unknown disks that have their names.
func (o *Command) marksOfNamesakes() map[string]Marks {
	marks := map[string]Marks{}
	names, _ := hostlist.Expand(o.To) // An invalid list names no VM.
	for _, name := range names {
		marks[name] = MarkUnusable
	}
	return marks
}

// editsForNamed returns the edits with which a command changes the records of the VMs in o.Names. before has the same
// VMs as t, in their state before the command.
func (t *Table) editsForNamed(before *Table, o *Command) (edits recordEdits) {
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
			if o.Kind == CommandRun && t.Clusters[i].Machines[j].Disk == "" && r.isLeftBehind(&t.Clusters[i], m) {
				r.leaveDisk()
			}
			if o.Kind == CommandStart && m.Host == "" && r.isOutside(m.ID, &o.Network) {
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

// apply applies a command to the record of the VM m.
func (r *Record) apply(o *Command, m *Machine) {
	switch o.Kind {
	case CommandStart:
		r.Shutdown, r.Marks = 0, r.Marks&^MarkRestoring
	case CommandStop:
		r.Marks &^= MarkReplace | MarkAccept
		r.Shutdown = uint32(o.Count) // Even a VM without a host may still run on one that is out of the view.
	case CommandRestore:
		r.Shutdown, r.Marks = 0, r.Marks&^marksOfPlace|MarkRestoring
	case CommandAbandon, CommandAccept:
		if m.Host != "" && r.Marks.Has(MarkUnusable) {
			r.Marks = r.Marks.With(MarkReplace, o.Kind == CommandAbandon).With(MarkAccept, o.Kind == CommandAccept)
		}
	case CommandDismiss:
		r.Lost = 0
	case CommandFound:
		if o.Finds(r, m) {
			r.followDisk(o.Disk)
		}
	case CommandDisk:
		*r = r.WithReport(o.Disk, o.Host, m)
	}
}

// OnlyRecords reports whether the command can change nothing but records, and so has no effect on the placement.
func (o *Command) OnlyRecords() bool {
	return slices.Contains([]CommandKind{CommandDisk, CommandDismiss}, o.Kind)
}
