// Package garbage has daemons collect theirs when there is some. Go also does so every two minutes whatever there is,
// which takes a daemon at rest more processor time than all else that it does.
package garbage

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
)

// least is by how much the heap grows between two collections at least, in bytes.
const least = 8 << 20

// halfway is how large the heap is when it has grown by half of what it may; 0: Go decides.
var halfway atomic.Uint64

// collecting is held while the heap is collected ahead.
var collecting sync.Mutex

// CollectWhenGrown starts a collection when the heap has grown by half, and never because time has passed. Go would
// let the heap double, which adds about 10 MB to the peak of a daemon in the largest cluster.
// Whoever sets GOGC or GOMEMLIMIT has it as these say.
func CollectWhenGrown() {
	if os.Getenv("GOGC") == "" && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetGCPercent(-1)
		awaitNext()
	}
}

// CollectAhead is for moments when nobody waits: it has the heap collected if that would come soon, and returns at
// once. Else the work after a crash would be what fills the heap, and share the processor with its collection.
func CollectAhead() {
	s := []metrics.Sample{{Name: objects}}
	metrics.Read(s)
	if at := halfway.Load(); at != 0 && s[0].Value.Uint64() >= at && collecting.TryLock() {
		go collectAlone()
	}
}

// collectAlone collects with one thread at a time running Go code. Of two, Go's sweeper spins until the other has done
// its part, and at a real-time priority keeps the processor from that one for a whole time slice: 100 ms.
func collectAlone() {
	defer collecting.Unlock()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	runtime.GC()
}

const objects = "/memory/classes/heap/objects:bytes"

// collected is what the next collection finds that nobody refers to.
type collected struct{ _ *collected }

// awaitNext sets the bound that leads to the next collection, and after that to the one after it.
func awaitNext() {
	live, beside := inUse()
	room := max(live/2, least)
	debug.SetMemoryLimit(int64(beside + live + room))
	halfway.Store(live + room/2)
	runtime.AddCleanup(new(collected), func(struct{}) { awaitNext() }, struct{}{})
}

// inUse is how many bytes of the heap are, and beside it.
func inUse() (live, beside uint64) {
	s := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, // when it was last collected
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: objects},
	}
	metrics.Read(s)
	live, beside = s[0].Value.Uint64(), s[1].Value.Uint64()
	for _, part := range s[2:] {
		beside -= part.Value.Uint64()
	}
	return live, beside
}
