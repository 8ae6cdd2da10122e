package netlab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	namespaceDir    = "/run/netns" // This is the directory that ip-netns(8) uses.
	namespacePrefix = "rc-"
	ownNamespace    = "/proc/thread-self/ns/net"
)

// switchNamespace returns the name of the namespace that contains a lab's bridges.
func switchNamespace(lab string) string { return namespacePrefix + lab }

// Namespace returns the name of a node's namespace, for use with ip-netns(8).
func Namespace(lab, node string) string { return namespacePrefix + lab + "-" + node }

// onThread runs f on a dedicated OS thread, and then returns the thread to its original network namespace.
func onThread(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		home, err := os.Open(ownNamespace)
		if err != nil {
			done <- fmt.Errorf("open own network namespace: %w", err)
			return
		}
		defer home.Close()
		err = f()
		if back := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); back != nil {
			// Leave the thread locked, so that it exits with this goroutine.
			done <- errors.Join(err, fmt.Errorf("return from network namespace: %w", back))
			return
		}
		runtime.UnlockOSThread()
		done <- err
	}()
	return <-done
}

// inside runs f on a thread in the named namespace. Goroutines that f starts do not run in that namespace.
func inside(name string, f func() error) error {
	return onThread(func() error {
		if err := enter(name); err != nil {
			return err
		}
		return f()
	})
}

// enter moves the calling thread to the named namespace.
func enter(name string) error {
	ns, err := os.Open(filepath.Join(namespaceDir, name))
	if err != nil {
		return fmt.Errorf("open network namespace: %w", err)
	}
	defer ns.Close()
	if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter network namespace %s: %w", name, err)
	}
	return nil
}

// makeNamespace creates a named namespace, brings up its loopback interface, and runs f in it.
func makeNamespace(name string, f func() error) error {
	path := filepath.Join(namespaceDir, name)
	if err := os.MkdirAll(namespaceDir, 0o755); err != nil {
		return fmt.Errorf("create %s: %w", namespaceDir, err)
	}
	if err := mountNamespaces(); err != nil {
		return fmt.Errorf("make %s a mount point: %w", namespaceDir, err)
	}
	mark, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDONLY, 0o444)
	if err != nil {
		return fmt.Errorf("create the mount point of a network namespace: %w", err)
	}
	mark.Close()
	err = onThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create network namespace %s: %w", name, err)
		}
		if err := unix.Mount(ownNamespace, path, "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("bind network namespace to %s: %w", path, err)
		}
		lo, err := netlink.LinkByName("lo")
		if err != nil {
			return fmt.Errorf("find loopback of %s: %w", name, err)
		}
		if err := netlink.LinkSetUp(lo); err != nil {
			return fmt.Errorf("bring up loopback of %s: %w", name, err)
		}
		return f()
	})
	if err != nil {
		err = errors.Join(err, removeNamespace(name))
	}
	return err
}

// removeNamespace removes the name of a namespace. The kernel deletes the namespace and its devices when its last
// process exits.
func removeNamespace(name string) error {
	path := filepath.Join(namespaceDir, name)
	if err := unix.Unmount(path, unix.MNT_DETACH); err != nil && err != unix.EINVAL && err != unix.ENOENT {
		return fmt.Errorf("unmount %s: %w", path, err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove network namespace: %w", err)
	}
	return nil
}

// namespacesOf returns the namespaces of a lab. The bridge's namespace is last.
func namespacesOf(lab string) ([]string, error) {
	entries, err := os.ReadDir(namespaceDir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("list network namespaces: %w", err)
	}
	var names []string
	hub := false
	for _, e := range entries {
		switch name := e.Name(); {
		case name == switchNamespace(lab):
			hub = true
		case strings.HasPrefix(name, switchNamespace(lab)+"-"):
			names = append(names, name)
		}
	}
	if hub {
		names = append(names, switchNamespace(lab))
	}
	return names, nil
}

// mountNamespaces turns /run/netns into a mount point, as the first "ip netns add" does. If ip did that later, the
// lab's namespaces would be mounted twice and could not be removed.
func mountNamespaces() error {
	dir, err := os.Open(namespaceDir)
	if err != nil {
		return err
	}
	defer dir.Close()
	// Other labs and ip-netns(8) take the same lock.
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	share := func() error { return unix.Mount("", namespaceDir, "none", unix.MS_SHARED|unix.MS_REC, "") }
	if err := share(); err != unix.EINVAL {
		return err
	}
	if err := unix.Mount(namespaceDir, namespaceDir, "none", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return err
	}
	return share()
}
