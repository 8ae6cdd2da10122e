package garbage

import (
	"os"
	"runtime"
	"runtime/debug"
	"testing"
	"time"
)

var kept, dropped []byte

// TestMain begins once, as a daemon does.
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
		if most := debug.SetMemoryLimit(-1) >> 20; most < int64(3*megabytes/2) || most > int64(3*megabytes/2+40) {
			t.Errorf("with %d MB in use, the next collection is at %d MB", megabytes, most)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range 1000 {
			dropped = make([]byte, 1<<20)
		}
		runtime.ReadMemStats(&after)
		if times := int(after.NumGC - before.NumGC); times < 1 || times > 1000/max(megabytes/2, 8)*2 {
			t.Errorf("with %d MB in use, 1,000 MB more led to %d collections", megabytes, times)
		}
	}
}

// TestCollectAhead: in a quiet moment the heap is collected when most of its room is used, and not before.
func TestCollectAhead(t *testing.T) {
	processors := runtime.GOMAXPROCS(0)
	for _, c := range []struct{ megabytes, want int }{{5, 0}, {11, 1}} {
		ahead, byItself := 0, 1
		for try := 0; try < 10 && byItself > 0; try++ { // now and then Go collects long before its bound
			keep(t, 40)
			ahead, byItself = collections(func() {
				dropped = make([]byte, c.megabytes<<20)
				CollectAhead()
			})
		}
		if ahead != c.want || byItself > 0 {
			t.Errorf("%d MB beside 40 led to %d collections ahead and %d others, want %d and none", c.megabytes, ahead, byItself, c.want)
		}
	}
	if now := runtime.GOMAXPROCS(0); now != processors {
		t.Errorf("%d threads may run, and %d did", now, processors)
	}
}

// collections counts those that something leads to.
func collections(do func()) (ahead, byItself int) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	do()
	collecting.Lock()
	defer collecting.Unlock()
	runtime.ReadMemStats(&after)
	ahead = int(after.NumForcedGC - before.NumForcedGC)
	return ahead, int(after.NumGC-before.NumGC) - ahead
}

// keep has so much of the heap in use, and collects until the bounds are set by that: no event tells when they are.
func keep(t *testing.T, megabytes int) {
	t.Helper()
	kept, dropped = make([]byte, megabytes<<20), nil
	for end := time.Now().Add(10 * time.Second); ; runtime.Gosched() {
		debug.FreeOSMemory() // what is free counts against the bound until it is given back
		live, _ := inUse()
		if off := int64(halfway.Load() - live - max(live/2, least)/2); max(off, -off) < 1<<18 && int(live>>20) <= megabytes+1 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("with %d MB in use, the heap is halfway at %d MB", megabytes, halfway.Load()>>20)
		}
	}
}
