package daemon

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"time"
	"unsafe"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"
)

// lockMemory prevents page faults that would wait for a disk. It locks pages once they are used, and reads the whole
// executable now, because the file server that holds it may be the next node to fail.
func lockMemory() error {
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		return fmt.Errorf("lock memory: %w; grant CAP_IPC_LOCK", err)
	}
	exe, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return fmt.Errorf("lock memory: %w", err)
	}
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return fmt.Errorf("lock memory: %w", err)
	}
	for s := bufio.NewScanner(bytes.NewReader(maps)); s.Scan(); {
		var start, end uintptr
		var permissions string
		if !bytes.HasSuffix(s.Bytes(), []byte(" "+exe)) {
			continue
		}
		if _, err := fmt.Sscanf(s.Text(), "%x-%x %s", &start, &end, &permissions); err != nil {
			return fmt.Errorf("lock memory: parse the mapping %q: %w", s.Text(), err)
		}
		if strings.Contains(permissions, "w") {
			readPages(start, end)
		} else if _, _, errno := unix.Syscall(unix.SYS_MLOCK, start, end-start, 0); errno != 0 {
			return fmt.Errorf("lock the program in memory: %w", errno)
		}
	}
	return nil
}

// readPages reads one byte of each page in a range of addresses, which locks the page. In a writable mapping, mlock
// would instead make a private copy of every page, although most are never written. The result keeps the compiler from
// dropping the reads.
//
//go:noinline
//go:norace
//go:nocheckptr
func readPages(start, end uintptr) (sum byte) {
	for at := start; at < end; at += uintptr(os.Getpagesize()) {
		sum += *(*byte)(unsafe.Add(nil, at))
	}
	return sum
}

// tryLockMemory calls lockMemory, and reports whether that succeeded.
func tryLockMemory(log zerolog.Logger) (locked bool) {
	if err := lockMemory(); err != nil {
		log.Warn().Err(err).Msg("failed to lock memory; page faults may delay the daemon")
		return false
	}
	return true
}

// quietPeriod is the time without events after which the daemon considers its start or a view change to be over.
const quietPeriod = 10 * time.Second

// afterEachBurst calls do once after the start and after each burst of events, as soon as no event has happened for
// quietPeriod. nextEvent returns a channel that the next event closes. An idle daemon is never woken.
func afterEachBurst(ctx context.Context, nextEvent func() <-chan struct{}, do func()) {
	quiet := time.NewTimer(quietPeriod)
	defer quiet.Stop()
	for event := nextEvent(); ; {
		select {
		case <-event:
			event = nextEvent()
			quiet.Reset(quietPeriod)
		case <-quiet.C:
			do()
		case <-ctx.Done():
			return
		}
	}
}

// releaseAfter is the number of allocated bytes that makes a release worth its CPU time. One epoch allocates less.
const releaseAfter = 1 << 20

// memoryReleaser returns unused memory to the kernel. The runtime would keep it, because an idle daemon's heap stays
// below the size at which a collection starts.
type memoryReleaser struct {
	allocated uint64 // allocated is the number of bytes that the process had allocated until the last release.
}

// release returns all unused memory, unless the process has allocated little since the last release.
func (r *memoryReleaser) release() {
	allocated := allocatedBytes()
	if allocated-r.allocated < releaseAfter {
		return
	}
	r.allocated = allocated
	runtime.GC() // Pooled buffers survive one collection.
	debug.FreeOSMemory()
}

// allocatedBytes returns the number of bytes that the process has allocated since its start.
func allocatedBytes() uint64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.TotalAlloc
}

// periodicCollector runs the periodic garbage collections. The first one after a busy time also returns the unused
// memory to the kernel. That covers work without events, such as the test of a lossy path or a series of requests.
type periodicCollector struct {
	allocated uint64 // allocated is the result of allocatedBytes at the last collection.
	wasBusy   bool   // wasBusy is true if the process allocated releaseAfter bytes in the period before that collection.
}

func (c *periodicCollector) collect() {
	if c.hasCalmedDown(allocatedBytes()) {
		debug.FreeOSMemory() // This includes a collection.
	} else {
		runtime.GC()
	}
}

// hasCalmedDown ends a period, and reports whether it was a quiet one that followed a busy one.
func (c *periodicCollector) hasCalmedDown(allocated uint64) bool {
	wasBusy := c.wasBusy
	c.allocated, c.wasBusy = allocated, allocated-c.allocated >= releaseAfter
	return wasBusy && !c.wasBusy
}
