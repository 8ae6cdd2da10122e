package statedir

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"

	"rollcall/cmd/internal/host/disk"
	"rollcall/control/record"
)

// The record consists of two files, which an operator can remove, restore or clone separately. It counts as an
// original only if both still are what a daemon has written last.

// hardwareID returns the UUID that the firmware gives this computer, or "" if that is unknown. Unlike /etc/machine-id,
// it is not part of a disk's image. Tests replace it.
var hardwareID = sync.OnceValue(func() string {
	id, _ := os.ReadFile("/sys/class/dmi/id/product_uuid")
	return string(bytes.TrimSpace(id))
})

// isOriginal reports whether the record in dir holds all that this founder has ever confirmed. RecordFile must exist.
func isOriginal(dir string) bool {
	return isMarked(dir, RecordFile) && exists(dir, IdentityFile) && isMarked(dir, IdentityFile)
}

// isMarked reports whether a file still has the mark of an original, or cannot have one.
func isMarked(dir, file string) bool { return !disk.IsCopy(filepath.Join(dir, file)) }

// storedHardware returns the hardwareID in IdentityFile, or "" if there is none.
func storedHardware(dir string) string {
	id, _ := loadIdentity(dir) // LoadRecord reports a damaged file.
	if id == nil {
		return ""
	}
	return id.Hardware
}

// isClone reports whether the record in dir belongs to a founder with another name and other hardware. A renamed host
// changes only the first, and a repaired one only the second.
func isClone(dir string, owner record.Owner, node string) bool {
	stored := storedHardware(dir)
	return owner.Node != node && stored != "" && hardwareID() != "" && stored != hardwareID()
}
