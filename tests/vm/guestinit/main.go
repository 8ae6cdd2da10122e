// Command guest is the first process of a small virtual machine: it makes the machine ready, and then runs the
// commands that come through a virtio port. Package machine tells it by the kernel's command line, which ends up in
// the environment, who it is. Where there is a disk, the disk's own init takes over, and runs guest as a service.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/tests/vm/machine"
	"rollcall/tests/vm/remote"
)

func main() {
	if os.Getpid() != 1 {
		if err := serve(); err != nil {
			fmt.Fprintln(os.Stderr, "guest:", err)
			os.Exit(1)
		}
		return
	}
	err := boot()
	fmt.Fprintln(os.Stderr, "guest: the machine cannot go on:", err)
	os.Exit(1) // the kernel panics, and the machine ends
}

// boot makes the machine ready. It returns only with an error.
func boot() error {
	if err := mounts(); err != nil {
		return err
	}
	if err := modules(); err != nil {
		return err
	}
	if out, err := exec.Command("/bin/busybox", "--install", "-s", "/bin").CombinedOutput(); err != nil {
		return fmt.Errorf("install busybox: %w: %s", err, out)
	}
	if err := network(); err != nil {
		return err
	}
	if disk := os.Getenv(machine.DiskKey); disk != "" {
		return handOver(disk)
	}
	return reap()
}

// mounts mounts what programs expect.
func mounts() error {
	for _, m := range []struct{ what, where string }{
		{"proc", "/proc"}, {"sysfs", "/sys"}, {"devtmpfs", "/dev"}, {"devpts", "/dev/pts"}, {"tmpfs", "/run"},
		{"bpf", "/sys/fs/bpf"}, {"cgroup2", "/sys/fs/cgroup"}, {"tracefs", "/sys/kernel/tracing"},
	} {
		if err := os.MkdirAll(m.where, 0o755); err != nil {
			return fmt.Errorf("make %s: %w", m.where, err)
		}
		if err := unix.Mount(m.what, m.where, m.what, 0, ""); err != nil && !errors.Is(err, unix.EBUSY) {
			return fmt.Errorf("mount %s: %w", m.where, err)
		}
	}
	return nil
}

// modules loads the modules that came along, in their order.
func modules() error {
	names, err := filepath.Glob(machine.Modules + "/*.ko")
	if err != nil {
		return err
	}
	for _, name := range names {
		image, err := os.ReadFile(name)
		if err != nil {
			return fmt.Errorf("load module: %w", err)
		}
		if err := unix.InitModule(image, ""); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("load module %s: %w", name, err)
		}
	}
	return nil
}

// identity reads the kernel's parameter ip, which has the machine's name and address (qemu.Address).
func identity() (name, address string, err error) {
	line, err := os.ReadFile("/proc/cmdline")
	if err != nil {
		return "", "", err
	}
	for word := range strings.FieldsSeq(string(line)) {
		if ip, ok := strings.CutPrefix(word, "ip="); ok {
			if parts := strings.Split(ip, ":"); len(parts) >= 5 {
				mask := net.IPMask(net.ParseIP(parts[3]).To4())
				return parts[4], (&net.IPNet{IP: net.ParseIP(parts[0]), Mask: mask}).String(), nil
			}
		}
	}
	return "", "", fmt.Errorf("no parameter ip with a name in %q", line)
}

// network gives the machine its name and address.
func network() error {
	name, address, err := identity()
	if err != nil {
		return err
	}
	if err := unix.Sethostname([]byte(name)); err != nil {
		return fmt.Errorf("set host name: %w", err)
	}
	for _, i := range []struct{ name, address string }{{"lo", ""}, {"eth0", address}} {
		link, err := netlink.LinkByName(i.name)
		if err != nil {
			return fmt.Errorf("find interface %s: %w", i.name, err)
		}
		if i.address != "" {
			a, err := netlink.ParseAddr(i.address)
			if err != nil {
				return fmt.Errorf("address %q of %s: %w", i.address, i.name, err)
			}
			if err := netlink.AddrAdd(link, a); err != nil {
				return fmt.Errorf("give %s its address: %w", i.name, err)
			}
		}
		if err := netlink.LinkSetUp(link); err != nil {
			return fmt.Errorf("set %s up: %w", i.name, err)
		}
	}
	return nil
}

// reap runs the server as a process of its own, or what the machine is there for, and waits for it and for all orphans,
// as the first process must.
func reap() error {
	server := machine.Service
	if _, err := os.Stat(server); err != nil {
		server = "/proc/self/exe"
	}
	c := exec.Command(server)
	c.Stdout, c.Stderr, c.Dir = os.Stdout, os.Stderr, "/"
	c.Env = []string{"PATH=/bin", "HOME=/", "TMPDIR=/tmp"}
	if err := c.Start(); err != nil {
		return fmt.Errorf("start the server: %w", err)
	}
	for {
		var status unix.WaitStatus
		switch pid, err := unix.Wait4(-1, &status, 0, nil); {
		case err != nil && !errors.Is(err, unix.EINTR):
			return fmt.Errorf("wait for processes: %w", err)
		case pid == c.Process.Pid:
			return fmt.Errorf("the server ended with %d", status.ExitStatus())
		}
	}
}

// serve runs the commands that come through the port.
func serve() error {
	names, err := filepath.Glob("/sys/class/virtio-ports/*/name")
	if err != nil {
		return err
	}
	for _, name := range names {
		if is, err := os.ReadFile(name); err != nil || string(bytes.TrimSpace(is)) != machine.Port {
			continue
		}
		port, err := os.OpenFile("/dev/"+filepath.Base(filepath.Dir(name)), os.O_RDWR, 0)
		if err != nil {
			return fmt.Errorf("open the port for commands: %w", err)
		}
		defer port.Close()
		return remote.Serve(port)
	}
	return fmt.Errorf("no virtio port is called %s", machine.Port)
}
