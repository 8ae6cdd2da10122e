// Command guestinit is the init process of a test VM. It sets the VM up, and then runs the commands that arrive on a
// virtio port. Package machine passes the VM's name, address and disk on the kernel command line. If there is a disk,
// the disk's own init takes over and runs guestinit as a service.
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
	fmt.Fprintln(os.Stderr, "guest: init failed:", err)
	os.Exit(1) // The kernel panics when init exits, which ends the VM.
}

// boot sets the VM up and runs its service. It returns only after an error.
func boot() error {
	if err := mountAll(); err != nil {
		return err
	}
	if err := loadModules(); err != nil {
		return err
	}
	if out, err := exec.Command("/bin/busybox", "--install", "-s", "/bin").CombinedOutput(); err != nil {
		return fmt.Errorf("install busybox: %w: %s", err, out)
	}
	if err := configureNetwork(); err != nil {
		return err
	}
	if disk := os.Getenv(machine.DiskKey); disk != "" {
		return switchRoot(disk)
	}
	return runService()
}

// mountAll mounts the pseudo file systems that programs expect.
func mountAll() error {
	for _, m := range []struct{ what, where string }{
		{"proc", "/proc"}, {"sysfs", "/sys"}, {"devtmpfs", "/dev"}, {"devpts", "/dev/pts"}, {"tmpfs", "/run"},
		{"bpf", "/sys/fs/bpf"}, {"cgroup2", "/sys/fs/cgroup"},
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

// loadModules loads the kernel modules in the initramfs, in the order of their file names.
func loadModules() error {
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

// parseIdentity reads the VM's name and address from the kernel parameter ip (see qemu.Address).
func parseIdentity() (name, address string, err error) {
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
	return "", "", fmt.Errorf("no ip parameter with a host name in %q", line)
}

// configureNetwork sets the VM's host name and address.
func configureNetwork() error {
	name, address, err := parseIdentity()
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
				return fmt.Errorf("add the address to %s: %w", i.name, err)
			}
		}
		if err := netlink.LinkSetUp(link); err != nil {
			return fmt.Errorf("set %s up: %w", i.name, err)
		}
	}
	return nil
}

// runService starts machine.Service, or the command server if that file does not exist. It then reaps all orphaned
// processes, as init must, until the service exits.
func runService() error {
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
			return fmt.Errorf("the server exited with status %d", status.ExitStatus())
		}
	}
}

// serve runs the commands that arrive on the virtio port.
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
	return fmt.Errorf("no virtio port is named %s", machine.Port)
}
