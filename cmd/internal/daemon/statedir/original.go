package statedir

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"

	"rollcall/cmd/internal/host/disk"
	"rollcall/control/record"
)

// The record consists of several files, which an operator can remove, restore or clone separately. It counts as an
// original only if all of them still are what a daemon has written last.

// markedEnding ends a WholeRecordFile that was written together with IdentityFile, and with the mark of an original.
// Releases before 0.7 ignore the space, and omit it when they replace the file after a downgrade.
const markedEnding = " \n"

// hardwareID returns the UUID that the firmware gives this computer, or "" if that is unknown. Unlike /etc/machine-id,
// it is not part of a disk's image. Tests replace it.
var hardwareID = sync.OnceValue(func() string {
	id, _ := os.ReadFile("/sys/class/dmi/id/product_uuid")
	return string(bytes.TrimSpace(id))
})

// isOriginal reports whether the record in dir holds all that this founder has ever confirmed. The argument whole is
// the content of WholeRecordFile, and id that of IdentityFile. Each is nil if its file is missing.
func isOriginal(dir string, whole []byte, id *identity) bool {
	isMarked := func(file string) bool { return !disk.IsCopy(filepath.Join(dir, file)) }
	isFromOlderRelease := func(file string) bool { return disk.MayBeNew(filepath.Join(dir, file)) }
	switch {
	case id != nil && (whole == nil || !isMarked(IdentityFile)):
		return false
	case bytes.HasSuffix(whole, []byte(markedEnding)):
		return id != nil && isMarked(WholeRecordFile)
	case whole != nil:
		return isFromOlderRelease(WholeRecordFile) && bytes.Count(whole, []byte("\n")) == 1
	}
	return isFromOlderRelease(RecordFile)
}

// storedHardware returns the hardwareID in IdentityFile, or "" if there is none.
func storedHardware(dir string) string {
	var id identity
	_, _ = loadRecordFile(dir, IdentityFile, &id, id.Founders.Validate) // LoadRecord reports a damaged file.
	return id.Hardware
}

// isClone reports whether the record in dir belongs to a founder with another name and other hardware. A renamed host
// changes only the first, and a repaired one only the second.
func isClone(dir string, owner record.Owner, node string) bool {
	stored := storedHardware(dir)
	return owner.Node != node && stored != "" && hardwareID() != "" && stored != hardwareID()
}
