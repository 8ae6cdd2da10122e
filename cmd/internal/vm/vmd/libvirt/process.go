package libvirt

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/vm/vmhost"
)

// process is a QEMU process that libvirt has started.
type process struct {
	pid        int
	user       uint32
	name, uuid string // name and uuid are those of the domain.
}

// inspect returns the domain that a process runs as the given user. It returns the zero process if the process runs
// none, belongs to another user, or has exited.
func inspect(pid int, user uint32) (process, error) {
	// Any user can choose a process's name and arguments, and reading the arguments can block, for example on hung
	// storage. The user is therefore checked first.
	owner, err := vmhost.UserOfProcess(pid)
	if err == nil && owner != user {
		return process{}, nil
	}
	var text []byte
	if err == nil {
		text, err = os.ReadFile(vmhost.ProcDir(pid) + "/cmdline")
	}
	if vmhost.HasExited(err) {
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
	return process{pid, user, name, value("-uuid")}, err
}

// listProcesses returns the QEMU processes of a VM's user, whether or not libvirt still knows their domains.
func listProcesses(user uint32) (all []process, _ error) {
	candidates, err := vmhost.Processes()
	if err != nil {
		return nil, err
	}
	for _, c := range candidates {
		if c.User != user {
			continue
		}
		if p, err := inspect(c.PID, user); err != nil {
			return nil, err
		} else if p.pid != 0 {
			all = append(all, p)
		}
	}
	return all, nil
}

// killProcesses kills any QEMU process of the domain. libvirt leaves such a process running if it cannot load the
// domain's status file at its start (virDomainObjListLoadAllConfigs in its src/conf/virdomainobjlist.c).
func (m *Machine) killProcesses() error {
	all, err := listProcesses(m.user)
	for _, p := range all {
		if p.uuid == formatUUID(m.domain.UUID) {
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
		if now, err := inspect(p.pid, p.user); now != p {
			return err
		}
		if err := handle.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return fmt.Errorf("kill process %d: %w", p.pid, err)
		}
	}
	return fmt.Errorf("process %d was killed but has not exited yet: check the storage of its disk", p.pid)
}
