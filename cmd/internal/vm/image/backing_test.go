package image

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"rollcall/tests/must"
)

// FuzzSetBacking checks that a new name overwrites neither the old one nor the header before it, whatever that header
// contains, so that a power cut before the last write changes nothing.
func FuzzSetBacking(f *testing.F) {
	f.Add(uint16(528), uint16(20), "/new")
	f.Add(uint16(firstSlot), uint16(backingMax), "/new")
	f.Add(uint16(secondSlot), uint16(backingMax), "/new")
	f.Add(uint16(secondSlot-1), uint16(2), "/new")
	f.Fuzz(func(t *testing.T, at, length uint16, name string) {
		const pointerEnd = backingNameAt + 12
		before := bytes.Repeat([]byte("x"), headSectors*sector)
		copy(before, "QFI\xfb")
		binary.BigEndian.PutUint64(before[backingNameAt:], uint64(at))
		binary.BigEndian.PutUint32(before[backingNameAt+8:], uint32(length))
		path := filepath.Join(t.TempDir(), "disk")
		must.Do(t, os.WriteFile(path, before, 0o600))
		disk, err := os.OpenFile(path, os.O_RDWR, 0)
		must.Do(t, err)
		defer disk.Close()
		setErr := SetBacking(disk, name)
		after, err := os.ReadFile(path)
		must.Do(t, err)
		if now, _ := parseBacking(after); setErr == nil && now != name || setErr != nil && !bytes.Equal(before, after) {
			t.Fatalf("after the error %v, the disk names %q", setErr, now)
		}
		copy(after, before[:pointerEnd]) // This is the disk after a power cut.
		old, _ := parseBacking(before)
		if now, _ := parseBacking(after); now != old || !bytes.Equal(before[:firstSlot], after[:firstSlot]) {
			t.Errorf("a power cut would leave the name %q instead of %q, or another header", now, old)
		}
	})
}
