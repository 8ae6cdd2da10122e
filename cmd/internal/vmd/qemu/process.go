package qemu

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/disk"
)

// process identifies a process uniquely. The PID alone is not enough, because the kernel reuses it.
type process struct {
	PID  int    `json:"pid"`
	Born string `json:"born"` // Born is the start time of the process, in clock ticks since boot.
	Boot string `json:"boot"` // Boot is the kernel's boot ID.
}

// identify returns the identity of the process that currently has the given PID.
func identify(pid int) (process, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return process{}, err
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return process{}, err
	}
	// startTime is the field number in proc_pid_stat(5). Field 2 is in parentheses and may contain spaces.
	const startTime = 22
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) <= startTime-3 {
		return process{}, fmt.Errorf("/proc/%d/stat: %d fields", pid, len(fields))
	}
	return process{pid, fields[startTime-3], string(bytes.TrimSpace(boot))}, nil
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
// the zero process, for which open fails.
func loadProcess(dir string) (p process, err error) {
	text, err := os.ReadFile(filepath.Join(dir, processFile))
	if errors.Is(err, fs.ErrNotExist) || err == nil && json.Unmarshal(text, &p) != nil {
		return process{}, nil
	}
	return p, err
}

// open returns a pidfd for the process, or an error if the process no longer exists.
func (p process) open() (fd int, err error) {
	if fd, err = unix.PidfdOpen(p.PID, 0); err != nil {
		return -1, err
	}
	if now, err := identify(p.PID); err != nil || now != p {
		unix.Close(fd)
		return -1, errors.Join(unix.ESRCH, err)
	}
	return fd, nil
}

// ErrExiting is wrapped by the error of Machine.Kill if QEMU has received SIGKILL but is still blocked in the kernel.
var ErrExiting = errors.New("was killed but has not exited yet; it may be blocked on disk I/O")

// kill kills the process and waits for it to exit. It is not an error if the process has already exited.
func (p process) kill(timeout time.Duration) error {
	fd, err := p.open()
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	if err := unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("kill process %d: %w", p.PID, err)
	}
	for deadline := time.Now().Add(timeout); ; {
		left := time.Until(deadline)
		if left <= 0 {
			return fmt.Errorf("process %d %w", p.PID, ErrExiting)
		}
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(left.Milliseconds())+1)
		if n > 0 || err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
