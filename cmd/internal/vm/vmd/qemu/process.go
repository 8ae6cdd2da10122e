package qemu

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"rollcall/cmd/internal/host/disk"
)

// process identifies a process uniquely. The PID alone is not enough, because the kernel reuses it.
type process struct {
	PID  int    `json:"pid"`
	Born string `json:"born"` // Born is the start time of the process, in clock ticks since boot.
	Boot string `json:"boot"` // Boot is the kernel's boot ID.
}

// identify returns the identity of the process that currently has the given PID.
func identify(pid int) (process, error) {
	p, _, err := inspect(pid)
	return p, err
}

// errNoProcess means that no process has the requested PID.
var errNoProcess = errors.New("no such process")

// inspect returns the identity of the process with the given PID, and whether all of its threads have exited. Only then
// has the process closed its files.
func inspect(pid int) (_ process, exited bool, _ error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return process{}, false, err
	}
	stat, err := readStat(pid)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
		err = errNoProcess
	}
	if err != nil {
		return process{}, false, err
	}
	exited = stat.State == "X" || (stat.State == "Z" && stat.NumThreads == 1)
	return process{pid, strconv.FormatUint(stat.Starttime, 10), string(bytes.TrimSpace(boot))}, exited, nil
}

func readStat(pid int) (procfs.ProcStat, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return procfs.ProcStat{}, err
	}
	return p.Stat()
}

// processFile, in a VM's directory, holds the identity of the VM's QEMU process.
const processFile = "process"

// save writes the identity of the process to the VM's directory.
func (p process) save(dir string) error {
	text, err := json.Marshal(p)
	if err == nil {
		err = disk.Replace(filepath.Join(dir, processFile), text, 0o600)
	}
	return err
}

// loadProcess reads the identity of a VM's process. If the file is missing or was damaged by a power cut, it returns
// the zero process, which is never running.
func loadProcess(dir string) (p process, err error) {
	text, err := os.ReadFile(filepath.Join(dir, processFile))
	if errors.Is(err, fs.ErrNotExist) || err == nil && json.Unmarshal(text, &p) != nil {
		return process{}, nil
	}
	return p, err
}

// isRunning reports whether the process exists and has not exited. An error means that this is unknown.
func (p process) isRunning() (bool, error) {
	now, exited, err := inspect(p.PID)
	if err != nil && !errors.Is(err, errNoProcess) {
		return false, fmt.Errorf("inspect process %d: %w", p.PID, err)
	}
	return err == nil && now == p && !exited, nil
}

// ErrExiting is wrapped by the error of Machine.Kill if QEMU has received SIGKILL but is still blocked in the kernel.
var ErrExiting = errors.New("was killed but has not exited yet; it may be blocked on disk I/O")

// kill kills the process and waits for it to exit. It is not an error if the process has already exited.
func (p process) kill(timeout time.Duration) error {
	// Since Linux 5.3, the handle is a pidfd, which keeps referring to the process that is verified next. Older kernels
	// offer only the PID, which would have to be reused between the check and the signal to hit another process.
	handle, err := os.FindProcess(p.PID)
	if err != nil {
		return fmt.Errorf("kill process %d: %w", p.PID, err)
	}
	defer func() { _ = handle.Release() }()
	if running, err := p.isRunning(); !running {
		return err
	}
	if err := handle.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill process %d: %w", p.PID, err)
	}
	for began, delay := time.Now(), time.Millisecond; time.Since(began) < timeout; delay = min(2*delay, exitPollMax) {
		time.Sleep(delay)
		if running, err := p.isRunning(); !running {
			return err
		}
	}
	return fmt.Errorf("process %d %w", p.PID, ErrExiting)
}

// exitPollMax is the longest time between two checks for the exit of a killed process.
const exitPollMax = 10 * time.Millisecond
