// The race detector's own memory grows with the addresses that a process has used.
//go:build !race

package hostcheck

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
)

// privateKiB returns the anonymous resident memory of a process.
func privateKiB(t *testing.T, pid int) (size int) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	must.Do(t, err)
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	_, err = fmt.Sscan(rest, &size)
	must.Do(t, err)
	return size
}

// TestWorkerDoesNotGrow runs the built-in checks of eight hours without their pauses. They produce over 3 MB of
// garbage.
func TestWorkerDoesNotGrow(t *testing.T) {
	t.Parallel()
	w, programs := &worker{}, t.TempDir()
	defer w.close()
	runFor := func(minutes int) {
		for i := range minutes * (readsPerStart + 1) {
			q := request{check: diskCheck}
			if i%(readsPerStart+1) == readsPerStart {
				q = request{check: startCheck, List: programs}
			}
			_, err := w.run(t.Context(), q, time.Minute, func(string) {})
			must.Do(t, err)
		}
	}
	runFor(10)
	early := privateKiB(t, w.pid)
	runFor(8 * 60)
	if late := privateKiB(t, w.pid); late > early+2<<10 {
		t.Errorf("the worker grew from %d KiB to %d KiB", early, late)
	}
}
