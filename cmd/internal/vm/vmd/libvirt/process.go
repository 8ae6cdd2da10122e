package libvirt

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	rpc "github.com/digitalocean/go-libvirt"
)

// process is a QEMU process that libvirt has started.
type process struct {
	pid        int
	name, uuid string // name and uuid are those of the domain.
}

// inspect returns the domain that a process runs. It returns the zero process if the process runs none, or has exited.
func inspect(pid int) (process, error) {
	// Reading a command line can block, for example on hung storage, so only those of QEMU are read.
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if err == nil && !strings.HasPrefix(string(text), "qemu") {
		return process{}, nil
	}
	if err == nil {
		text, err = os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
		return process{}, nil
	}
	args := strings.Split(string(text), "\x00")
	value := func(option string) string {
		if i := slices.Index(args[:len(args)-1], option); i >= 0 {
			return args[i+1]
		}
		return ""
	}
	name, ok := strings.CutPrefix(value("-name"), "guest=")
	if !ok {
		return process{}, err
	}
	name, _, _ = strings.Cut(name, ",")
	return process{pid, name, value("-uuid")}, err
}

// listProcesses returns the QEMU processes of all domains, whether or not libvirt still knows them.
func listProcesses() (all []process, _ error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if p, err := inspect(pid); err != nil {
			return nil, err
		} else if p.pid != 0 {
			all = append(all, p)
		}
	}
	return all, nil
}

// killProcesses kills any QEMU process of a domain. libvirt leaves such a process running if it cannot load the
// domain's status file at its start (virDomainObjListLoadAllConfigs in its src/conf/virdomainobjlist.c).
func killProcesses(id rpc.UUID) error {
	all, err := listProcesses()
	for _, p := range all {
		if p.uuid == formatUUID(id) {
			err = errors.Join(err, p.kill())
		}
	}
	return err
}

const (
	exitTimeout      = 10 * time.Second // exitTimeout allows a killed process on a busy host enough time to exit.
	exitPollInterval = 10 * time.Millisecond
)

// kill kills the process and waits for it to exit.
func (p process) kill() error {
	handle, err := os.FindProcess(p.pid) // The handle keeps referring to the process that is verified next.
	if err != nil {
		return fmt.Errorf("kill process %d: %w", p.pid, err)
	}
	defer func() { _ = handle.Release() }()
	for began := time.Now(); time.Since(began) < exitTimeout; time.Sleep(exitPollInterval) {
		if now, err := inspect(p.pid); now != p {
			return err
		}
		if err := handle.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return fmt.Errorf("kill process %d: %w", p.pid, err)
		}
	}
	return fmt.Errorf("process %d was killed but has not exited yet: check the storage of its disk", p.pid)
}
