package image

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
)

// The header of a qcow2 file points to the name of its backing file, which may be anywhere between the header extensions
// and the end of the first cluster (docs/interop/qcow2 in QEMU). qemu-img rebase overwrites the name and the pointer
// together, although they are in different sectors, so a power cut could leave neither name.

// These are the offsets of two places for a name. Each has room for the longest one.
const (
	firstSlot  = 2048
	secondSlot = 3072
)

// clusterBitsAt is the offset of the base-2 logarithm of the cluster size in the header.
const clusterBitsAt = 20

// SetBacking durably changes the name of a disk's backing file. A power cut leaves either the old name or the new one.
// No QEMU process may use the disk.
func SetBacking(f *os.File, name string) error {
	head, at, end, err := locateBacking(f)
	if err != nil {
		return err
	}
	var slot uint64
	switch {
	case len(name) > backingMax:
		return fmt.Errorf("the name %.80s... is longer than %d bytes", name, backingMax)
	case binary.BigEndian.Uint32(head[clusterBitsAt:]) < 12:
		return errors.New("its clusters are smaller than 4 KiB")
	case end <= firstSlot, at == secondSlot:
		slot = firstSlot
	case end <= secondSlot:
		slot = secondSlot
	default:
		return errors.New("its header has no room for another name")
	}
	return writeBacking(f, name, slot)
}

// ShortenBacking overwrites the name of an image's backing file with one that is no longer. That needs no room in the
// header, but a power cut may damage the file.
func ShortenBacking(f *os.File, name string) error {
	_, at, end, err := locateBacking(f)
	if err != nil {
		return err
	}
	if uint64(len(name)) > end-at {
		return fmt.Errorf("the name %s is longer than the present one", name)
	}
	return writeBacking(f, name, at)
}

// locateBacking returns the beginning of a qcow2 file, and the offsets at which the name of its backing file begins
// and ends.
func locateBacking(f *os.File) (head []byte, at, end uint64, _ error) {
	head = make([]byte, headSectors*sector)
	if _, err := f.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, 0, 0, err
	}
	name, _ := parseBacking(head)
	if name == "" {
		return nil, 0, 0, errors.New("it is not a qcow2 file with a backing file")
	}
	at = binary.BigEndian.Uint64(head[backingNameAt:])
	return head, at, at + uint64(len(name)), nil
}

// writeBacking writes a name at the given offset, and then the pointer to it, which lies within one sector.
func writeBacking(f *os.File, name string, at uint64) error {
	if _, err := f.WriteAt([]byte(name), int64(at)); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	pointer := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, at), uint32(len(name)))
	if _, err := f.WriteAt(pointer, backingNameAt); err != nil {
		return err
	}
	return f.Sync()
}
