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
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/disk"
)

// process names one for good: its number alone may be given to another once it has ended.
type process struct {
	PID  int    `json:"pid"`
	Born string `json:"born"` // ticks of the clock from the kernel's start to its own
	Boot string `json:"boot"` // the kernel's
}

// identify notes which process has a number now.
func identify(pid int) (process, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return process{}, err
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return process{}, err
	}
	const startTime = 22 // of the fields of proc_pid_stat(5); the second, in brackets, may have spaces
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) <= startTime-3 {
		return process{}, fmt.Errorf("/proc/%d/stat: %d fields", pid, len(fields))
	}
	return process{pid, fields[startTime-3], string(bytes.TrimSpace(boot))}, nil
}

// processFile in a machine's folder says which process is the machine's.
const processFile = "process"

// note writes down in a machine's folder that the process is the machine's.
func (p process) note(folder string) error {
	text, err := json.Marshal(p)
	if err == nil {
		err = disk.Replace(filepath.Join(folder, processFile), text, 0o600)
	}
	return err
}

// noted reads which process is that of a machine. It is none, which cannot be opened, where nothing was noted, or where
// a power cut left the note empty.
func noted(folder string) (p process, err error) {
	text, err := os.ReadFile(filepath.Join(folder, processFile))
	if errors.Is(err, fs.ErrNotExist) || err == nil && json.Unmarshal(text, &p) != nil {
		return process{}, nil
	}
	return p, err
}

// open gives a descriptor of the process, which stays its own; an error if it is no more.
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

// kill ends the process, and waits for that. One that has ended is no error.
func (p process) kill(patience time.Duration) error {
	fd, err := p.open()
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	if err := unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("kill process %d: %w", p.PID, err)
	}
	for deadline := time.Now().Add(patience); ; {
		left := time.Until(deadline)
		if left <= 0 {
			return errors.New("process " + strconv.Itoa(p.PID) + " was killed and has not ended yet: does it wait for a disk?")
		}
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(left.Milliseconds())+1)
		if n > 0 || err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
