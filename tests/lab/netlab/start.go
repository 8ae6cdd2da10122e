package netlab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"

	"rollcall/cmd/testbridge"
)

// starter is a thread that lives as long as this process and does nothing but start others:
// a child that is to die with its parent dies when the thread ends that started it, and Go
// ends threads as it sees fit. Which namespace the thread is in does not matter to anybody.
var starter = sync.OnceValue(func() chan<- func() {
	work := make(chan func())
	go func() {
		runtime.LockOSThread()
		for f := range work {
			f()
		}
	}()
	return work
})

// Start starts a command in the node's network namespace; all else it shares with the caller, but for the
// directory, which is the root unless c.Dir names another.
// With a parent-death signal it gets that when this process ends, not earlier.
func (n *Network) Start(name string, c *exec.Cmd) error { return n.start(name, c.Start) }

// StartBooted starts a command likewise, of a node that is in a boot of its own.
func (n *Network) StartBooted(name string, boot Boot, c *exec.Cmd) error {
	return n.start(name, func() error { return boot.during(c.Start) })
}

func (n *Network) start(name string, f func() error) error {
	done := make(chan error, 1)
	starter() <- func() {
		if err := enter(Namespace(n.config.Lab, name)); err != nil {
			done <- err
			return
		}
		if err := testbridge.ForkNormal(); err != nil { // a lab may have a priority of its own
			done <- err
			return
		}
		done <- f()
	}
	return <-done
}

// Boot are the files that a node sees in place of the machine's: all nodes of a lab have one kernel and one
// root directory, but are not booted together, and know each other by their names.
type Boot struct {
	ID    string // for the kernel's boot_id
	Hosts string // for /etc/hosts
}

const ownMounts = "/proc/thread-self/ns/mnt"

// kvm is a device that no node has: whether a machine's is of any use takes half a minute to find out, and a lab is to
// do the same everywhere.
const kvm = "/dev/kvm"

// during runs f where the files of a boot stand in for those of the machine. The calling thread is locked, and
// shares nothing of where it is in the file system with others; what it starts sees later
// unmounts of the lab's.
func (b Boot) during(f func() error) error {
	home, err := os.Open(ownMounts)
	if err != nil {
		return fmt.Errorf("open own mount namespace: %w", err)
	}
	defer home.Close()
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("make mount namespace: %w", err)
	}
	if err = b.bind(); err == nil {
		err = f()
	}
	if back := unix.Setns(int(home.Fd()), unix.CLONE_NEWNS); back != nil {
		return errors.Join(err, fmt.Errorf("return from mount namespace: %w", back))
	}
	return err
}

func (b Boot) bind() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return fmt.Errorf("keep mounts to this namespace: %w", err)
	}
	files := [][2]string{{b.ID, "/proc/sys/kernel/random/boot_id"}, {b.Hosts, "/etc/hosts"}}
	if _, err := os.Stat(kvm); err == nil {
		files = append(files, [2]string{"/dev/null", kvm})
	}
	for _, bound := range files {
		if err := unix.Mount(bound[0], bound[1], "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("bind %s to %s: %w", bound[0], bound[1], err)
		}
	}
	return nil
}
