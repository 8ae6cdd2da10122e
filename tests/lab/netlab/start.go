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

// starter runs functions on a thread that lives as long as this process. Child processes must be started there, because
// the kernel sends the parent-death signal when the starting thread exits, and the Go runtime may end other threads at
// any time. The thread does nothing else, so it does not matter in which namespace it is left.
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

// Start starts a command in the node's network namespace. The command shares all other namespaces with the caller. Its
// working directory is / unless c.Dir is set. If it has a parent-death signal, it receives the signal only when this
// process exits.
func (n *Network) Start(name string, c *exec.Cmd) error { return n.start(name, c.Start) }

// StartBooted is like Start, but gives the command the node's own boot ID and hosts file.
func (n *Network) StartBooted(name string, boot Boot, c *exec.Cmd) error {
	return n.RunBooted(name, boot, c.Start)
}

// RunBooted calls f on a thread that is in the node's network namespace and sees the node's files. The function must
// start a process or replace this one.
func (n *Network) RunBooted(name string, boot Boot, f func() error) error {
	return n.start(name, func() error { return boot.run(f) })
}

func (n *Network) start(name string, f func() error) error {
	done := make(chan error, 1)
	starter() <- func() {
		if err := enter(Namespace(n.config.Lab, name)); err != nil {
			done <- err
			return
		}
		if err := testbridge.ForkNormal(); err != nil { // The child must not inherit the lab's real-time priority.
			done <- err
			return
		}
		done <- f()
	}
	return <-done
}

// Boot lists the files that a node sees instead of the host's. All nodes share one kernel and one root directory, but
// they must appear to boot independently and must resolve each other's names.
type Boot struct {
	ID    string // ID replaces the kernel's boot_id.
	Hosts string // Hosts replaces /etc/hosts.

	// Hostname replaces the host's name, unless it is empty.
	Hostname string
	// HidesProcesses mounts a new /proc in the node's mount namespace, in which users see only their own processes.
	HidesProcesses bool
	// Mount makes further mounts in the node's mount namespace, unless it is nil.
	Mount func() error
}

// kvm is hidden from the nodes, because finding out whether it works can take half a minute, and because a lab should
// behave the same on every host.
const kvm = "/dev/kvm"

// run calls f in a new mount namespace in which the node's files replace the host's. The calling thread must be locked,
// and afterwards no longer shares its working directory with other threads. Later unmounts on the host propagate to the
// processes that f starts.
func (b Boot) run(f func() error) error {
	return unshared("mnt", unix.CLONE_NEWNS, func() error {
		if err := b.bind(); err != nil {
			return err
		}
		if b.Hostname == "" {
			return f()
		}
		return unshared("uts", unix.CLONE_NEWUTS, func() error {
			if err := unix.Sethostname([]byte(b.Hostname)); err != nil {
				return fmt.Errorf("set host name %s: %w", b.Hostname, err)
			}
			return f()
		})
	})
}

// unshared calls f in a new namespace, and then returns the calling thread to its previous one. kind is the namespace's
// name in /proc/PID/ns, and flag is the matching flag of unshare(2).
func unshared(kind string, flag int, f func() error) error {
	home, err := os.Open("/proc/thread-self/ns/" + kind)
	if err != nil {
		return fmt.Errorf("open own %s namespace: %w", kind, err)
	}
	defer home.Close()
	if err := unix.Unshare(flag); err != nil {
		return fmt.Errorf("create %s namespace: %w", kind, err)
	}
	err = f()
	if back := unix.Setns(int(home.Fd()), flag); back != nil {
		return errors.Join(err, fmt.Errorf("return from %s namespace: %w", kind, back))
	}
	return err
}

func (b Boot) bind() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return fmt.Errorf("stop mounts from propagating to the host: %w", err)
	}
	// Before Linux 5.8, all mounts of /proc share their options. Those kernels know only numbers as values of hidepid.
	if b.HidesProcesses {
		if err := unix.Mount("proc", "/proc", "proc", 0, "hidepid=invisible"); err != nil {
			return fmt.Errorf("mount /proc with hidepid: %w", err)
		}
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
	if b.Mount != nil {
		return b.Mount()
	}
	return nil
}
