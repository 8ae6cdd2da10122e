package labtest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"rollcall/tests/lab/cluster"
)

// raceReports is a directory in which the race detector of each process writes a file.
type raceReports struct {
	dir string

	mu    sync.Mutex
	taken map[string]int // taken holds the number of bytes of each file that take has returned.
}

// races holds the reports of all commands and daemons. It is nil unless cluster.DetectsRaces is true.
var races *raceReports

// newRaceReports creates the directory, in which every user may write.
func newRaceReports(dir string) (*raceReports, error) {
	if err := errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o777|os.ModeSticky)); err != nil {
		return nil, fmt.Errorf("create a directory for the race detector's reports: %w", err)
	}
	return &raceReports{dir: dir, taken: map[string]int{}}, nil
}

// options returns the value of GORACE. It also removes the second for which each process would sleep when it exits.
func (r *raceReports) options() string {
	return "atexit_sleep_ms=0 log_path=" + filepath.Join(r.dir, "process")
}

// take returns an error with the reports that have appeared since its last call, or nil. r may be nil.
func (r *raceReports) take() error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	files, err := os.ReadDir(r.dir)
	for _, f := range files {
		text, readErr := os.ReadFile(filepath.Join(r.dir, f.Name()))
		err = errors.Join(err, readErr)
		if seen := r.taken[f.Name()]; len(text) > seen {
			r.taken[f.Name()] = len(text)
			err = errors.Join(err, fmt.Errorf("the race detector reported in %s:\n%s", strings.ReplaceAll(f.Name(), ".", " "), text[seen:]))
		}
	}
	return err
}

// collectRaces directs the race reports of all processes that this one starts into the directory of the commands.
func collectRaces() (err error) {
	if !cluster.DetectsRaces() {
		return nil
	}
	if races, err = newRaceReports(filepath.Join(dir, "races")); err != nil {
		return err
	}
	return os.Setenv("GORACE", races.options())
}

// Env returns an environment that contains only the given variables, and those of the race detector.
func Env(variables ...string) []string {
	if races != nil {
		return append(variables, "GORACE="+races.options())
	}
	return variables
}

// FailOnRace makes the test fail at its end if a command or daemon has reported a data race. A report is shown once,
// and may come from a parallel test. If t is one attempt of a test, its method Unwrap must return the test, so that no
// repetition hides the race.
func FailOnRace(t testing.TB) {
	if attempt, ok := t.(interface{ Unwrap() testing.TB }); ok {
		t = attempt.Unwrap()
	}
	t.Cleanup(func() {
		if err := races.take(); err != nil {
			t.Error(err)
		}
	})
}
