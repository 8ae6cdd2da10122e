package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// unit makes the disk's systemd run the command server. It is installed in /run, so the disk needs no preparation.
const unit = `[Unit]
Description=Command server for tests outside the VM
DefaultDependencies=no
After=local-fs.target

[Service]
ExecStart=/run/guest
WorkingDirectory=/root
`

// switchRoot starts the init system on the disk. It returns only if that fails.
func switchRoot(disk string) error {
	const root = "/disk"
	if err := os.Mkdir(root, 0o755); err != nil {
		return fmt.Errorf("create the mount point for the disk: %w", err)
	}
	if err := unix.Mount(disk, root, "ext4", 0, ""); err != nil {
		return fmt.Errorf("mount %s: %w", disk, err)
	}
	run := root + "/run"
	if err := unix.Mount("tmpfs", run, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=0755"); err != nil {
		return fmt.Errorf("mount the disk's /run: %w", err)
	}
	self, err := os.ReadFile("/proc/self/exe")
	units := run + "/systemd/system"
	wants := units + "/sysinit.target.wants"
	if err := errors.Join(err,
		os.WriteFile(run+"/guest", self, 0o755),
		os.MkdirAll(wants, 0o755),
		os.WriteFile(units+"/guest.service", []byte(unit), 0o644),
		os.Symlink(filepath.Join("..", "guest.service"), wants+"/guest.service"),
	); err != nil {
		return fmt.Errorf("install the server on the disk: %w", err)
	}
	err = unix.Exec("/bin/busybox", []string{"switch_root", root, "/sbin/init"}, os.Environ())
	return fmt.Errorf("execute the disk's init: %w", err)
}
