package publish

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// VirtualDisk describes a disk of a VM.
type VirtualDisk struct {
	// Serial numbers the disks of a VM from 1. It increases whenever the VM gets a new or a restored disk.
	Serial uint32 `json:"serial"`
	// Revision increases at each start and migration of the VM, so that an earlier copy of the disk is known to be outdated.
	Revision uint32 `json:"revision,omitempty"`
	Shared   bool   `json:"shared,omitempty"`   // whether the disk is on shared storage
	Image    string `json:"image,omitempty"`    // the path of the image on which the disk depends
	Checksum string `json:"checksum,omitempty"` // the image's SHA-256 in hex, or empty if that is unknown
	Bytes    uint64 `json:"bytes,omitempty"`    // the size that the guest sees
}

// MachineDisk is the report of rollcall-vmd on a disk.
type MachineDisk struct {
	Identity VirtualIdentity `json:"identity"`
	VirtualDisk
	Ran      bool   `json:"ran,omitempty"`      // whether the guest runs with the disk
	Blank    bool   `json:"blank,omitempty"`    // whether the disk may lack data that the VM had before
	From     uint32 `json:"from,omitempty"`     // the serial number that the disk had before the VM got it back, or 0
	Unusable bool   `json:"unusable,omitempty"` // whether the VM waits because of its disk or its image
	Missing  bool   `json:"missing,omitempty"`  // whether there is no disk in the VM's place
	Retained bool   `json:"retained,omitempty"` // whether the disk is retained although it may be the VM's newest
}

// VirtualIdentity distinguishes a VM from all other VMs that have ever had the same ID. It has 16 hex digits that
// identify the virtual cluster, and 8 that identify the command which created the VM, or are zeros if that is unknown.
type VirtualIdentity string

// Matches reports whether a file with the stored identity belongs to the VM with the identity i.
func (i VirtualIdentity) Matches(stored VirtualIdentity) bool {
	cluster, unsalted := strings.CutSuffix(string(i), "00000000")
	return i == stored || unsalted && strings.HasPrefix(string(stored), cluster)
}

// VirtualRecord is what the cluster has recorded about the VMs with the IDs from First to Last.
type VirtualRecord struct {
	First    uint64          `json:"first"`
	Last     uint64          `json:"last"`
	Identity VirtualIdentity `json:"identity"`
	// Cluster is the name of the virtual cluster. It is empty if the VMs no longer exist.
	Cluster  string     `json:"cluster,omitempty"`
	Number   int        `json:"number,omitempty"`   // the number in the name of the first VM, which the others follow
	Deleted  bool       `json:"deleted,omitempty"`  // never set, because a deleted VM retains its disk
	Address  netip.Addr `json:"address,omitzero"`   // the address of the first VM, which the others follow
	Serial   uint32     `json:"serial,omitempty"`   // VirtualDisk.Serial of the newest disk, or 0 if none is known
	Shared   bool       `json:"shared,omitempty"`   // whether that disk is on shared storage
	Revision uint32     `json:"revision,omitempty"` // VirtualDisk.Revision of that disk
	Copied   bool       `json:"copied,omitempty"`   // whether another host has a copy of that disk with the same revision
	Unusable bool       `json:"unusable,omitempty"` // whether that disk is missing, or the VM cannot start with it
	// Lost is the serial number of the first disk that the VMs have run without, or 0 once an operator has dealt with that.
	Lost uint32 `json:"lost,omitempty"`
	// Shutdown is the number of seconds that the guests of these VMs get to shut down. It is 0 while they should run.
	Shutdown uint32 `json:"shutdown,omitempty"`
}

// NameOf returns the name of the existing VM with the given ID.
func (r *VirtualRecord) NameOf(id uint64) string {
	return r.Cluster + strconv.Itoa(r.Number+int(id-r.First))
}

// VirtualRecords lists the records of all VMs that exist or have recently ended, sorted by ID.
type VirtualRecords []VirtualRecord

// Find returns the record for an ID, or nil if there is none.
func (l VirtualRecords) Find(id uint64) *VirtualRecord {
	i, _ := slices.BinarySearchFunc(l, id, func(r VirtualRecord, id uint64) int { return cmp.Compare(r.Last, id) })
	if i == len(l) || l[i].First > id {
		return nil
	}
	return &l[i]
}

// VirtualDescription lets a cluster that has forgotten a VM get it back. It contains the virtual cluster's secret key.
type VirtualDescription struct {
	ID       uint64          `json:"id"`
	Identity VirtualIdentity `json:"identity"`
	Table    []byte          `json:"table"`          // the VM's excerpt of the VM table, which only daemons read
	Runs     bool            `json:"runs,omitempty"` // in a report, whether the guest runs on the host
	// Serial and Revision identify the disk that Table records as the VM's newest.
	Serial   uint32 `json:"serial,omitempty"`
	Revision uint32 `json:"revision,omitempty"`
	// Ahead is set in a report if the host keeps a fenced guest that has run with a newer disk than the cluster records.
	Ahead bool `json:"ahead,omitempty"`
}

// Predates reports whether the records show the described VM with an older disk. A recorded disk never gets older, so the
// cluster must have returned to an earlier table.
func (l VirtualRecords) Predates(d *VirtualDescription) bool {
	r := l.Find(d.ID)
	if !l.Knows(d) || r.Cluster == "" {
		return false
	}
	return cmp.Or(cmp.Compare(r.Serial, d.Serial), cmp.Compare(r.Revision, d.Revision)) < 0
}

// Knows reports whether the records show that the described VM exists or has ended.
func (l VirtualRecords) Knows(d *VirtualDescription) bool {
	r := l.Find(d.ID)
	return r != nil && r.Identity.Matches(d.Identity)
}
