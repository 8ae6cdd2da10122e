package publish

import (
	"context"
	"time"
)

// RetainedDisk is a disk that no VM uses. It is kept until it expires or an operator deletes it.
type RetainedDisk struct {
	Name      string    `json:"name"`    // identifies the disk in the cluster
	Machine   string    `json:"machine"` // the name of the VM
	MachineID uint64    `json:"machine_id"`
	Host      string    `json:"host"`
	Path      string    `json:"path"`  // of the qcow2 file on Host
	Bytes     uint64    `json:"bytes"` // allocated in the host's file system
	Since     time.Time `json:"since"`
	Expires   time.Time `json:"expires,omitzero"` // the earliest time at which Host deletes it; zero means never

	Maintenance    bool `json:"maintenance,omitempty"`     // Host is under network maintenance, which suspends expiry
	MachineDeleted bool `json:"machine_deleted,omitempty"` // the VM no longer exists, so a restore needs DiskRequest.To

	Reason RetentionReason `json:"reason,omitempty"` // why the disk was retained
	Serial uint32          `json:"serial,omitempty"` // see VirtualDisk.Serial; 0 if it is unknown
	Shared bool            `json:"shared,omitempty"` // the disk is on shared storage, which Host and other hosts see
	// MissingImage is the path of the image on which the disk depends, if Host does not have that image.
	MissingImage string `json:"missing_image,omitempty"`
}

// RetentionReason says what the cluster has recorded about a retained disk.
type RetentionReason string

// The reasons. Only a disk with one of the first two can expire.
const (
	RetainedReplaced RetentionReason = "replaced" // the VM has since run with a newer disk
	RetainedRemoved  RetentionReason = "removed"  // the VM was removed
	RetainedLost     RetentionReason = "lost"     // the VM has run without its data, and the loss is not dismissed
	RetainedUnused   RetentionReason = "unused"   // the VM exists, and is not known to have a newer disk
	RetainedUnknown  RetentionReason = "unknown"  // the cluster has no record of the VM
)

// DisksDocument lists retained disks, sorted by VM and then by age.
type DisksDocument struct {
	Schema int            `json:"schema"`
	Disks  []RetainedDisk `json:"disks"`
	Silent []string       `json:"silent,omitempty"` // hosts that did not answer, and whose disks are not listed
	// LostData lists the VMs with VirtualMachine.LostData.
	LostData []string `json:"lost_data,omitempty"`
	// Forgotten lists the VMs that hosts have, but that the VM table does not know. Their local disks are not in Disks.
	Forgotten []string `json:"forgotten,omitempty"`
}

// The kinds of DiskRequest.
const (
	DiskRestore = "restore" // restart the VM with this disk, and retain the disk that it has now
	DiskDelete  = "delete"
)

// DiskRequest asks for a retained disk to be restored or deleted.
type DiskRequest struct {
	Kind string `json:"kind"`
	Host string `json:"host"` // RetainedDisk.Host
	Disk string `json:"disk"` // RetainedDisk.Name
	// To names the VM that gets a restored disk. If it is empty, the disk returns to its own VM.
	To   string `json:"to,omitempty"`
	ToID uint64 `json:"to_id,omitempty"` // the ID of To, which the daemon fills in for rollcall-vmd
}

// RetainedDisks lists the retained disks of all hosts.
func (c *Client) RetainedDisks(ctx context.Context) (*DisksDocument, error) {
	return get[DisksDocument](ctx, c, "virtual-disks")
}

// ChangeDisk restores or deletes a retained disk. It needs the same permission as Do.
func (c *Client) ChangeDisk(ctx context.Context, r DiskRequest) error {
	return c.post(ctx, "virtual-disk", r)
}
