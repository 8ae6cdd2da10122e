package vmd

import (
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
// and means nothing without that disk.
//
// Releases up to 0.6 write no labels. Such a disk gets one when the table shows a VM with the same name and ID whose
// disk is in that place. Until then it is never deleted, and does not expire.

// labelSuffix is appended to the path of a disk to get that of its label.
const labelSuffix = ".json"

// diskLabel is the content of a label.
type diskLabel struct {
	Identity publish.VirtualIdentity `json:"identity"`
	publish.VirtualDisk
	Blank bool `json:"blank,omitempty"` // Blank is set if the disk was created in place of an earlier disk.
	// Host is the name under which this host last used a local disk. It is empty if a copy has taken the disk's place.
	Host string `json:"host,omitempty"`
	// ImageStamp is the stamp that the image had when it last matched Checksum.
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

// describeUnlabeled returns a label for the disk at path, with the image and the size that the disk's header names.
func describeUnlabeled(path string, identity publish.VirtualIdentity, serial uint32, shared bool) (*diskLabel, error) {
	backing, size, err := image.Backing(path)
	if !filepath.IsAbs(backing) {
		backing = ""
	}
	return &diskLabel{Identity: identity, VirtualDisk: publish.VirtualDisk{Serial: serial, Shared: shared, Image: backing, Bytes: size}}, err
}

// belongsTo reports whether the disk is one of the VM with the given record. Both l and r may be nil.
func (l *diskLabel) belongsTo(r *publish.VirtualRecord) bool {
	return l != nil && r != nil && r.Identity.Matches(l.Identity)
}

// report returns the report on a disk of the VM with the given record.
func (l *diskLabel) report(r *publish.VirtualRecord) *publish.MachineDisk {
	return &publish.MachineDisk{Identity: r.Identity, VirtualDisk: l.VirtualDisk, Blank: l.Blank}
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
	return removeIfExists(from + labelSuffix)
}

// removeDisk deletes a disk and then its label.
func removeDisk(path string) error {
	if err := removeIfExists(path); err != nil {
		return err
	}
	return removeIfExists(path + labelSuffix)
}
