package image

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"slices"
)

// A disk carries a random ID in a header extension of its qcow2 file, so the ID follows every rename and copy. QEMU
// ignores and preserves extensions that it does not know (docs/interop/qcow2 and qcow2_update_header in QEMU).

// An extension consists of its type, the length of its data, and the data, which is padded to a multiple of 8 bytes.
const (
	idExtension = "RCid\x00\x00\x00\x10"
	idBytes     = 16
)

// These are offsets in the header of a qcow2 file of version 3.
const (
	versionAt      = 4
	backingNameAt  = 8
	headerLengthAt = 100
)

// NewDiskID returns a random ID for a disk.
func NewDiskID() string {
	id := make([]byte, idBytes)
	_, _ = rand.Read(id) // It never fails.
	return hex.EncodeToString(id)
}

// SetDiskID inserts an ID into a disk that qemu-img has just created with a backing file, and syncs the disk.
func SetDiskID(f *os.File, id string) error {
	head := make([]byte, 8*sector) // The header, its extensions and the longest name of a backing file fit.
	if _, err := f.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	data, err := hex.DecodeString(id)
	at, added := extensionsAt(head), append([]byte(idExtension), data...)
	if err != nil || len(data) != idBytes || at == 0 || !bytes.HasSuffix(head, make([]byte, len(added))) {
		return errors.New("qemu-img has not created a qcow2 file of version 3")
	}
	binary.BigEndian.PutUint64(head[backingNameAt:], binary.BigEndian.Uint64(head[backingNameAt:])+uint64(len(added)))
	if _, err := f.WriteAt(slices.Insert(head, at, added...)[:len(head)], 0); err != nil {
		return err
	}
	return f.Sync()
}

// DiskID returns the ID of the disk at path, or "" if it has none.
func DiskID(path string) (string, error) {
	head, _, err := readHead(path, 8)
	return parseDiskID(head), err
}

func parseDiskID(head []byte) string {
	for at := extensionsAt(head); at > 0 && at+len(idExtension)+idBytes <= len(head) && binary.BigEndian.Uint32(head[at:]) != 0; {
		if data, found := bytes.CutPrefix(head[at:], []byte(idExtension)); found {
			return hex.EncodeToString(data[:idBytes])
		}
		at += 8 + (int(min(binary.BigEndian.Uint32(head[at+4:]), uint32(len(head))))+7)&^7
	}
	return ""
}

// extensionsAt returns the offset of the first header extension, or 0 unless head begins a qcow2 file of version 3.
func extensionsAt(head []byte) int {
	if len(head) < sector || string(head[:4]) != "QFI\xfb" || binary.BigEndian.Uint32(head[versionAt:]) != 3 {
		return 0
	}
	if length := binary.BigEndian.Uint32(head[headerLengthAt:]); length > headerLengthAt && length <= sector {
		return int(length)
	}
	return 0
}
