package qemu

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
)

// stoppedVM returns a VM whose fake QEMU stops it with the given run state after the first status query.
func stoppedVM(t *testing.T, why string) *Machine {
	t.Helper()
	dir := t.TempDir()
	l, err := net.Listen("unix", filepath.Join(dir, monitorFile))
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, logFile), []byte("KVM internal error. Suberror: 1\nEAX=00000000\n"), 0o600)
	}
	must.Do(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		now := `{"status": "running", "running": true}`
		for d := json.NewDecoder(conn); ; {
			var command struct {
				Execute string
				ID      uint64
			}
			if d.Decode(&command) != nil {
				return
			}
			switch command.Execute {
			case "query-status":
				fmt.Fprintf(conn, `{"return": %s, "id": %d}`, now, command.ID)
				if stopped := fmt.Sprintf(`{"status": %q, "running": false}`, why); now != stopped {
					now = stopped
					fmt.Fprint(conn, `{"event": "STOP"}`)
				}
			case "ringbuf-read":
				fmt.Fprintf(conn, `{"return": "", "id": %d}`, command.ID)
			case "cont":
				fmt.Fprintf(conn, `{"event": "RESUME"} {"return": {}, "id": %d}`, command.ID)
			default:
				fmt.Fprintf(conn, `{"return": {}, "id": %d}`, command.ID)
			}
		}
	}()
	m, err := attach(t.Context(), dir, process{})
	must.Do(t, err)
	return m
}

// TestInternalErrorEndsVM checks that a VM with a QEMU internal error counts as ended, and that its output has the
// reason.
func TestInternalErrorEndsVM(t *testing.T) {
	m := stoppedVM(t, StatusInternalError)
	select {
	case <-m.Ended():
	case <-time.After(time.Minute):
		t.Fatal("the VM was not reported as ended")
	}
	if output := m.ConsoleOutput(t.Context()); !strings.HasSuffix(output, "KVM internal error. Suberror: 1") {
		t.Errorf("the console output %q lacks QEMU's error", output)
	}
}

// TestFullDiskPausesVM checks that a VM that cannot write to its disk counts as paused, and can be resumed.
func TestFullDiskPausesVM(t *testing.T) {
	m := stoppedVM(t, statusIOError)
	paused := make(chan bool, 3)
	m.FollowPauses(func(is bool) { paused <- is })
	for is := range paused { // The first call may come before the pause.
		if is {
			break
		}
	}
	if !m.DiskFull(t.Context()) {
		t.Error("DiskFull = false, want true")
	}
	if err := m.Resume(t.Context()); err != nil || <-paused {
		t.Errorf("the VM did not resume: %v", err)
	}
	select {
	case <-m.Ended():
		t.Error("the paused VM was reported as ended")
	default:
	}
}

// TestPausesReportsEachChangeOnce also checks that events take precedence over query results.
func TestPausesReportsEachChangeOnce(t *testing.T) {
	var p Pauses
	p.setInitial(true)
	var reported []bool
	p.FollowPauses(func(paused bool) { reported = append(reported, paused) })
	p.SetPaused(true)
	p.SetPaused(false)
	p.setInitial(true)
	p.SetPaused(false)
	p.SetPaused(true)
	p.SetPaused(false)
	if want := []bool{true, false, true, false}; !slices.Equal(reported, want) {
		t.Errorf("reported %v, want %v", reported, want)
	}
}
