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

// TestMain lets the test binary also act as a fake QEMU, and as a process that starts QEMU and then crashes.
func TestMain(m *testing.M) {
	switch filepath.Base(os.Args[0]) {
	case "qemu-system-x86_64":
		runFakeQEMU()
	case "starter":
		startAndCrash(os.Args[1], os.Args[2])
	default:
		os.Exit(m.Run())
	}
}

// runFakeQEMU serves one monitor connection at a time and answers every command. It exits after two minutes in case a
// test fails to kill it.
func runFakeQEMU() {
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

func startAndCrash(dir, when string) {
	o := Options{Name: "mpi1", OnSpawn: func(int) {
		if when == beforeRecord {
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		}
	}}
	_, err := start(context.Background(), dir, o, os.NewFile(3, "tap"))
	fmt.Println(err)
	_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
}

// These are the points at which the starter crashes.
const (
	beforeRecord = "before the process is recorded"
	afterStart   = "after the start"
)

// installFakes puts the test binary on the PATH as both QEMU and the starter.
func installFakes(t *testing.T) {
	t.Helper()
	must.NeedRoot(t, "needs root, because each VM runs as its own user")
	self, err := os.Executable()
	must.Do(t, err)
	programs := t.TempDir()
	for _, name := range []string{"qemu-system-x86_64", "starter"} {
		must.Do(t, os.Symlink(self, filepath.Join(programs, name)))
	}
	t.Setenv("PATH", programs)
}

// TestCrashDuringStartLeaksNoVM checks that if the starting process crashes, the next process either adopts the VM or
// finds that nothing is left of it.
func TestCrashDuringStartLeaksNoVM(t *testing.T) {
	installFakes(t)
	for when, alive := range map[string]bool{beforeRecord: false, afterStart: true} {
		t.Run(when, func(t *testing.T) {
			dir := t.TempDir()
			// A pipe stands in for the tap device. It reads EOF once no process has it open.
			held, tap, err := os.Pipe()
			must.Do(t, err)
			defer held.Close()
			c := exec.Command("starter", dir, when)
			c.ExtraFiles = []*os.File{tap}
			output, err := c.Output()
			tap.Close()
			if killed := new(exec.ExitError); !errors.As(err, &killed) || alive != (string(output) == "<nil>\n") {
				t.Fatalf("the starter should have been killed: %v, output %s", err, output)
			}
			m, err := Adopt(t.Context(), dir)
			if alive && err == nil {
				err = m.Kill()
			} else if !alive && errors.Is(err, ErrNotRunning) {
				err = nil
			}
			if err != nil {
				t.Errorf("found %v, %v", m, err)
			}
			_ = held.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := held.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
				t.Errorf("a process still has the tap device open: %v", err)
			}
		})
	}
}

// TestAdoptHungQEMU checks that a VM whose QEMU hangs is adopted, and can be controlled once QEMU continues.
func TestAdoptHungQEMU(t *testing.T) {
	installFakes(t)
	dir := t.TempDir()
	_, tap, err := os.Pipe()
	must.Do(t, err)
	defer tap.Close()
	first, err := start(t.Context(), dir, Options{Name: "mpi1"}, tap)
	must.Do(t, err)
	first.monitor.conn.Close() // QEMU serves one monitor connection at a time.
	must.Do(t, syscall.Kill(first.process.PID, syscall.SIGSTOP))
	brief, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	m, err := Adopt(brief, dir)
	if err != nil {
		t.Fatal(errors.Join(err, first.Kill()))
	}
	if err := syscall.Kill(m.process.PID, syscall.SIGCONT); err != nil {
		t.Error(err)
	}
	if alive, err := m.isAlive(t.Context()); !alive || err != nil {
		t.Errorf("isAlive = %v, %v; want true", alive, err)
	}
	if err := m.Kill(); err != nil {
		t.Error(err)
	}
	<-m.Ended()
}

// TestAdoptIgnoresCorruptProcessFile checks that a process file damaged by a power cut counts as no process.
func TestAdoptIgnoresCorruptProcessFile(t *testing.T) {
	dir := t.TempDir()
	for _, text := range []string{"", "\x00\x00", `{"pid": 1`} {
		must.Do(t, os.WriteFile(filepath.Join(dir, processFile), []byte(text), 0o600))
		if m, err := Adopt(t.Context(), dir); !errors.Is(err, ErrNotRunning) {
			t.Errorf("%q: found %v, %v", text, m, err)
		}
	}
}
