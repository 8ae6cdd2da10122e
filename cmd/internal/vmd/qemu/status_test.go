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

// stopping is a machine that qemu stopped by itself, and says why.
func stopping(t *testing.T, why string) *Machine {
	t.Helper()
	folder := t.TempDir()
	l, err := net.Listen("unix", filepath.Join(folder, monitorFile))
	if err == nil {
		err = os.WriteFile(filepath.Join(folder, saidFile), []byte("KVM internal error. Suberror: 1\nEAX=00000000\n"), 0o600)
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
	m, err := attach(t.Context(), folder, process{})
	must.Do(t, err)
	return m
}

// TestBroken: a machine that qemu cannot run any further has ended, and says why.
func TestBroken(t *testing.T) {
	m := stopping(t, WordBroken)
	select {
	case <-m.Ended():
	case <-time.After(time.Minute):
		t.Fatal("it waits for ever")
	}
	if said := m.Said(t.Context()); !strings.HasSuffix(said, "KVM internal error. Suberror: 1") {
		t.Errorf("it said %q", said)
	}
}

// TestFull: a machine that cannot write to its disk is there still, and goes on when it is told to.
func TestFull(t *testing.T) {
	m := stopping(t, wordFull)
	paused := make(chan bool, 3)
	m.FollowPauses(func(is bool) { paused <- is })
	for is := range paused { // at once, it may not be
		if is {
			break
		}
	}
	if !m.Full(t.Context()) {
		t.Error("nobody knows that it needs room")
	}
	if err := m.Continue(t.Context()); err != nil || <-paused {
		t.Errorf("it does not go on: %v", err)
	}
	select {
	case <-m.Ended():
		t.Error("it is taken for one that ended")
	default:
	}
}

// TestPauses tells of each pause once, and goes by what was heard rather than by an answer that may be older.
func TestPauses(t *testing.T) {
	var p Pauses
	p.learn(true)
	var told []bool
	p.FollowPauses(func(paused bool) { told = append(told, paused) })
	p.Hear(true)
	p.Hear(false)
	p.learn(true)
	p.Hear(false)
	p.Hear(true)
	p.Hear(false)
	if want := []bool{true, false, true, false}; !slices.Equal(told, want) {
		t.Errorf("told %v, want %v", told, want)
	}
}
