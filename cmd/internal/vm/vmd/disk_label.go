package vmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/vm/image"
	"rollcall/view/publish"
)

// Every disk has a label, which is a file next to it that says whose disk it is. A host compares the label with the
// cluster's records, and never relies on the name of a file or of a host. A label is written before its disk appears,
// and means nothing without that disk. It repeats the ID that the disk's file contains, so it never passes to another
// disk that takes the same path.
//
// Releases up to 0.6 write no labels. Such a disk gets one when the table shows a VM with the same name and ID whose
// disk is in that place. Until then it is never deleted, and does not expire.

// labelSuffix is appended to the path of a disk to get that of its label.
const labelSuffix = ".json"

// diskLabel is the content of a label.
type diskLabel struct {
	Identity publish.VirtualIdentity `json:"identity"`
	publish.VirtualDisk
	Machine string `json:"machine"`           // Machine is the name of the VM.
	DiskID  string `json:"disk_id,omitempty"` // DiskID is the ID in the disk, or empty if it has none.
	Blank   bool   `json:"blank,omitempty"`   // Blank is set if the disk may lack data that the VM had before.
	From    uint32 `json:"from,omitempty"`    // From is the serial number before the disk was restored, or 0.
	// FirstVM is the ID of the VM for which the disk was created, or 0 if the disk has never been restored.
	FirstVM uint64 `json:"first_vm,omitempty"`
	// Recorded is set from when the host has seen that the cluster records this local disk as the newest, until the
	// host knows of a better one. A retained disk returns to its VM without a command only if Recorded is set.
	Recorded bool `json:"recorded,omitempty"`
	// Source is the path of the operator's image if Image, which is the file that the disk names, is a kept image.
	Source string `json:"source,omitempty"`
	// ImageStamp is the stamp that the image had when it was last verified.
	ImageStamp string `json:"image_stamp,omitempty"`
	// Obsolete is when a host first saw the record that lets this retained disk expire. It is zero until then.
	Obsolete time.Time `json:"obsolete,omitzero"`
}

// labelMax limits the size of a label, in bytes.
const labelMax = 16 << 10

// readLabel returns the label of the disk at path, or nil if it has none.
func readLabel(path string) (*diskLabel, error) {
	text, err := disk.ReadAtMost(path+labelSuffix, labelMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var l *diskLabel
	if err == nil {
		l, err = parseLabel(text)
	}
	if err == nil {
		var header *diskLabel
		header, err = describeDisk(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil // A label means nothing without its disk.
		}
		if err == nil && !l.matches(header) {
			return nil, nil // Another disk has taken the path.
		}
		if err == nil && l.Image != header.Image {
			l.followImage(header.Image)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read the label of a disk: %w: if %s is damaged, delete it", err, path+labelSuffix)
	}
	return l, nil
}

func parseLabel(text []byte) (*diskLabel, error) {
	l := new(diskLabel)
	if err := json.Unmarshal(text, l); err != nil {
		return nil, err
	}
	if l.Identity == "" || l.Serial == 0 {
		return nil, errors.New("it lacks the identity or the serial number")
	}
	return l, nil
}

// save durably writes the label of the disk at path.
func (l *diskLabel) save(path string) error { return l.write(path, disk.ReplaceDurably) }

func (l *diskLabel) write(path string, write func(string, []byte, fs.FileMode) error) error {
	text, err := json.Marshal(l)
	if err == nil {
		err = write(path+labelSuffix, text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("label the disk %s: %w", path, err)
	}
	return nil
}

// describeDisk returns the part of a label that the header of the disk at path shows.
func describeDisk(path string) (*diskLabel, error) {
	id, idErr := image.DiskID(path)
	backing, size, err := image.Backing(path)
	if !filepath.IsAbs(backing) {
		backing = ""
	}
	described := publish.VirtualDisk{Image: backing, Checksum: keptChecksum(backing), Bytes: size}
	return &diskLabel{DiskID: id, VirtualDisk: described}, cmp.Or(err, idErr)
}

// matches reports whether l is the label of the disk that describeDisk has described as header. A disk is converted
// before its label is, so it may name a kept copy of the label's image.
func (l *diskLabel) matches(header *diskLabel) bool {
	isConverted := header.Checksum != "" && header.Checksum == cmp.Or(l.Checksum, header.Checksum)
	return l.DiskID == header.DiskID && (l.Image == header.Image || isConverted)
}

// diskOwner names the VM to which a disk is given.
type diskOwner struct {
	name     string
	id       uint64
	identity publish.VirtualIdentity
}

// relabel returns the label with which the disk at path becomes the disk of a VM with the given serial number. old is
// the disk's present label, or nil.
func relabel(path string, old *diskLabel, to diskOwner, serial uint32, shared bool) (*diskLabel, error) {
	l, err := describeDisk(path)
	l.Identity, l.Machine, l.Serial, l.Shared = to.identity, to.name, serial, shared
	if old != nil {
		l.Checksum, l.ImageStamp, l.FirstVM = cmp.Or(l.Checksum, old.Checksum), old.ImageStamp, old.FirstVM
		l.Source = old.Source
		if old.Machine == to.name && to.identity.Matches(old.Identity) {
			l.From = old.Serial
		}
	}
	return l, err
}

// isOlderThan reports whether the cluster has recorded a later disk, or a later revision of this one.
func (l *diskLabel) isOlderThan(serial, revision uint32) bool {
	return cmp.Or(cmp.Compare(l.Serial, serial), cmp.Compare(l.Revision, revision)) < 0
}

// belongsTo reports whether the disk is one of the VM with the given record. Both l and r may be nil.
func (l *diskLabel) belongsTo(r *publish.VirtualRecord) bool {
	return l != nil && r != nil && r.Identity.Matches(l.Identity)
}

// report returns the report on a disk of the VM with the given record.
func (l *diskLabel) report(r *publish.VirtualRecord) *publish.MachineDisk {
	d := &publish.MachineDisk{Identity: r.Identity, VirtualDisk: l.VirtualDisk, Blank: l.Blank, From: l.From}
	d.Image = l.sourceImage()
	return d
}

// recordNamed returns the record of the existing VM with the given name and ID, or nil if there is none. The name
// may be followed by a dot and any text.
func recordNamed(records publish.VirtualRecords, name string, id uint64) *publish.VirtualRecord {
	name, _, _ = strings.Cut(name, ".")
	if r := records.Find(id); r != nil && r.Cluster != "" && r.NameOf(id) == name {
		return r
	}
	return nil
}

// moveDisk renames a disk together with its label. It needs no free space, and a power cut leaves the disk labeled.
func moveDisk(from, to string) error {
	if err := os.Link(from+labelSuffix, to+labelSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := renameDurably(from, to); err != nil {
		if _, missing := os.Lstat(to); missing != nil {
			_ = os.Remove(to + labelSuffix)
		}
		return err
	}
	wakeKeepers()
	return removeIfExists(from + labelSuffix)
}

// removeDisk deletes a disk and then its label, and releases its kept image.
func removeDisk(path string) error {
	id, _ := image.DiskID(path)
	if err := removeIfExists(path); err != nil {
		return err
	}
	if id != "" && syncDir(filepath.Dir(path)) == nil { // A power cut must not bring the disk back without its image.
		releaseImage(path, id)
	}
	return removeIfExists(path + labelSuffix)
}
