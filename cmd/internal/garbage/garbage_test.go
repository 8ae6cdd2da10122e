package garbage

import (
	"os"
	"runtime"
	"runtime/debug"
	"testing"
	"time"
)

var kept, dropped []byte

// TestMain begins once, as a daemon does: of two that set the bounds, one may do so by an earlier collection.
func TestMain(m *testing.M) {
	os.Unsetenv("GOGC")
	os.Unsetenv("GOMEMLIMIT")
	CollectWhenGrown()
	m.Run()
}

// TestCollectWhenGrown: the heap is collected as often as it has grown, however much of it is in use.
func TestCollectWhenGrown(t *testing.T) {
	if percent := debug.SetGCPercent(-1); percent != -1 {
		t.Errorf("GOGC is %d: Go goes on to collect every two minutes", percent)
	}
	for _, megabytes := range []int{0, 100, 10} {
		keep(t, megabytes)
		if most := debug.SetMemoryLimit(-1) >> 20; most < int64(2*megabytes) || most > int64(2*megabytes+40) {
			t.Errorf("with %d MB in use, the next collection is at %d MB", megabytes, most)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range 1000 {
			dropped = make([]byte, 1<<20)
		}
		runtime.ReadMemStats(&after)
		if times := int(after.NumGC - before.NumGC); times < 1 || times > 1000/max(megabytes, 8)*2 {
			t.Errorf("with %d MB in use, 1,000 MB more led to %d collections", megabytes, times)
		}
	}
}

// TestCollectAhead: in a quiet moment the heap is collected when most of its room is used, and not before.
func TestCollectAhead(t *testing.T) {
	keep(t, 40)
	processors := runtime.GOMAXPROCS(0)
	for _, step := range []struct{ megabytes, collections int }{{10, 0}, {12, 1}} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		dropped = make([]byte, step.megabytes<<20)
		CollectAhead()
		collecting.Lock()
		runtime.ReadMemStats(&after)
		collecting.Unlock()
		if got := int(after.NumForcedGC - before.NumForcedGC); got != step.collections {
			t.Errorf("%d MB more led to %d collections ahead, want %d: %d bytes, halfway at %d", step.megabytes, got, step.collections, after.HeapAlloc, halfway.Load())
		}
	}
	if now := runtime.GOMAXPROCS(0); now != processors {
		t.Errorf("%d threads may run, and %d did", now, processors)
	}
}

// keep has so much of the heap in use, and collects until the bounds are set by that: no event tells when they are.
func keep(t *testing.T, megabytes int) {
	t.Helper()
	kept, dropped = make([]byte, megabytes<<20), nil
	for end := time.Now().Add(10 * time.Second); ; runtime.Gosched() {
		debug.FreeOSMemory() // what is free counts against the bound until it is given back
		live, _ := inUse()
		if off := int64(halfway.Load() - live - max(live, least)/2); max(off, -off) < 1<<18 && int(live>>20) <= megabytes+1 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("with %d MB in use, the heap is halfway at %d MB", megabytes, halfway.Load()>>20)
		}
	}
}
