package command

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestSelectionIsLinear checks that a selection reads a name only a few times. A search through a list for each node
// would read the list's first name once per node.
func TestSelectionIsLinear(t *testing.T) {
	const nodes, readsMax = 2_000, 200
	d, of := &publish.Document{}, Selection{}
	for i := range nodes {
		name := fmt.Sprintf("cn%05d", i)
		d.Members = append(d.Members, publish.Member{Name: name})
		of.Requested = append(of.Requested, name)
	}
	reads := countAccesses(t, unsafe.StringData(d.Members[0].Name), func() {
		must.Do(t, of.ResolveIn(nil, d))
		if got := len(of.Filter(*d).Members); got != nodes {
			t.Errorf("%d of %d nodes selected", got, nodes)
		}
	})
	if reads > readsMax {
		t.Errorf("selecting %d nodes read the first name %d times, want at most %d", nodes, reads, readsMax)
	}
}

// countAccesses calls f, and returns how often it accessed a byte. It counts with a hardware watchpoint.
func countAccesses(t *testing.T, watched *byte, f func()) uint64 {
	const readsAndWrites = 3 // This is HW_BREAKPOINT_RW.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	event := unix.PerfEventAttr{
		Type: unix.PERF_TYPE_BREAKPOINT, Size: unix.PERF_ATTR_SIZE_VER1, Bits: unix.PerfBitExcludeKernel | unix.PerfBitExcludeHv,
		Bp_type: readsAndWrites, Ext1: uint64(uintptr(unsafe.Pointer(watched))), Ext2: 1,
	}
	fd, err := unix.PerfEventOpen(&event, 0, -1, -1, unix.PERF_FLAG_FD_CLOEXEC)
	if err != nil {
		must.SkipForHost(t, "needs a hardware watchpoint: %v", err)
	}
	defer unix.Close(fd)
	f()
	var count [8]byte
	_, err = unix.Read(fd, count[:])
	must.Do(t, err)
	if count == [8]byte{} {
		must.SkipForHost(t, "needs a hardware watchpoint: this CPU counted no access")
	}
	return binary.NativeEndian.Uint64(count[:])
}
