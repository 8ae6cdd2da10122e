package qemu

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/must"
)

// TestMain lets this program be qemu, and the process that starts it and is killed.
func TestMain(m *testing.M) {
	switch filepath.Base(os.Args[0]) {
	case "qemu-system-x86_64":
		beQEMU()
	case "starter":
		startAndCrash(os.Args[1], os.Args[2])
	default:
		os.Exit(m.Run())
	}
}

// beQEMU answers every command, to one after the other. It ends by itself where a test has failed to end it.
func beQEMU() {
	time.AfterFunc(2*time.Minute, func() { os.Exit(1) })
	l, err := net.FileListener(os.NewFile(monitorFD, "monitor"))
	for err == nil {
		var conn net.Conn
		if conn, err = l.Accept(); err != nil {
			break
		}
		for d := json.NewDecoder(conn); ; {
			var command struct{ ID uint64 }
			if d.Decode(&command) != nil {
				break
			}
			fmt.Fprintf(conn, `{"return": {"status": "running", "running": true}, "id": %d}`+"\n", command.ID)
		}
	}
	fmt.Fprintln(os.Stderr, err)
}

func startAndCrash(folder, when string) {
	o := Options{Name: "mpi1", Began: func(int) {
		if when == beforeNote {
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		}
	}}
	_, err := start(context.Background(), folder, o, os.NewFile(3, "tap"))
	fmt.Println(err)
	_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
}

// When the starter is killed.
const (
	beforeNote = "before it is noted which process it is"
	afterStart = "when it has started"
)

// beThem has this program be found as qemu and as its starter.
func beThem(t *testing.T) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("needs root: machines have users of their own")
	}
	self, err := os.Executable()
	must.Do(t, err)
	programs := t.TempDir()
	for _, name := range []string{"qemu-system-x86_64", "starter"} {
		must.Do(t, os.Symlink(self, filepath.Join(programs, name)))
	}
	t.Setenv("PATH", programs)
}

// TestCrash: whenever the process is killed that starts a machine, the next one finds the machine, or none is left.
func TestCrash(t *testing.T) {
	beThem(t)
	for when, runs := range map[string]bool{beforeNote: false, afterStart: true} {
		t.Run(when, func(t *testing.T) {
			folder := t.TempDir()
			held, tap, err := os.Pipe() // nobody has the tap any more when there is nothing more to read
			must.Do(t, err)
			defer held.Close()
			c := exec.Command("starter", folder, when)
			c.ExtraFiles = []*os.File{tap}
			said, err := c.Output()
			tap.Close()
			if killed := new(exec.ExitError); !errors.As(err, &killed) || runs != (string(said) == "<nil>\n") {
				t.Fatalf("it was to be killed: %v, and said %s", err, said)
			}
			m, err := Adopt(t.Context(), folder)
			if runs && err == nil {
				err = m.Kill()
			} else if !runs && errors.Is(err, ErrNone) {
				err = nil
			}
			if err != nil {
				t.Errorf("found %v, %v", m, err)
			}
			_ = held.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := held.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
				t.Errorf("somebody has the tap still: %v", err)
			}
		})
	}
}

// TestHanging: a machine whose process hangs is found, and looked after as soon as it goes on.
func TestHanging(t *testing.T) {
	beThem(t)
	folder := t.TempDir()
	_, tap, err := os.Pipe()
	must.Do(t, err)
	defer tap.Close()
	first, err := start(t.Context(), folder, Options{Name: "mpi1"}, tap)
	must.Do(t, err)
	first.monitor.conn.Close() // it talks to one at a time
	must.Do(t, syscall.Kill(first.process.PID, syscall.SIGSTOP))
	brief, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	m, err := Adopt(brief, folder)
	if err != nil {
		t.Fatal(errors.Join(err, first.Kill()))
	}
	if err := syscall.Kill(m.process.PID, syscall.SIGCONT); err != nil {
		t.Error(err)
	}
	if runs, err := m.runs(t.Context()); !runs || err != nil {
		t.Errorf("it runs: %v, %v", runs, err)
	}
	if err := m.Kill(); err != nil {
		t.Error(err)
	}
	<-m.Ended()
}

// TestNoted: what a power cut left of a note is none, and no machine's process.
func TestNoted(t *testing.T) {
	folder := t.TempDir()
	for _, text := range []string{"", "\x00\x00", `{"pid": 1`} {
		must.Do(t, os.WriteFile(filepath.Join(folder, processFile), []byte(text), 0o600))
		if m, err := Adopt(t.Context(), folder); !errors.Is(err, ErrNone) {
			t.Errorf("%q: found %v, %v", text, m, err)
		}
	}
}
