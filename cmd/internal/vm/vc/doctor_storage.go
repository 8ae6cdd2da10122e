package vc

import (
	"fmt"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/cli/doctor"
	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/vm/vmhost"
)

// storageTimeout is how long doctor waits for the shared storage or the image directory to answer.
const storageTimeout = 10 * time.Second

// checkInTime returns the result of a check that accesses dir, or a finding that dir hangs.
func checkInTime(dir string, check func() doctor.Result) doctor.Result {
	result := make(chan doctor.Result, 1)
	go func() { result <- check() }()
	select {
	case f := <-result:
		return f
	case <-time.After(storageTimeout):
		return doctor.Note(
			"machines", fmt.Sprintf("%s did not answer within %v", dir, storageTimeout),
			"check the storage server and the network to it",
		)
	}
}

// checkImages checks that the image directory does not hang. It need not exist yet.
func checkImages(images string) doctor.Result {
	return checkInTime(images, func() (none doctor.Result) {
		_ = unix.Statfs(images, new(unix.Statfs_t)) // This call reaches the server even if everything else is cached.
		return none
	})
}

// checkSharedDisks checks that the directory for shared disks is accessible, and that its mount options allow locks.
func checkSharedDisks(disks string) (none doctor.Result) {
	if disks == "" {
		return none
	}
	return checkInTime(disks, func() doctor.Result {
		resolved, err := filepath.EvalSymlinks(disks)
		if err != nil {
			return doctor.Note(
				"machines", "cannot access the directory for shared disks: "+err.Error(),
				"mount it, or correct disks in the [virtual] table",
			)
		}
		mount, err := disk.MountOf(resolved)
		if err != nil {
			return doctor.Note("machines", "cannot check the mount options of the shared disks: "+err.Error(), "")
		}
		return judgeLocks(mount)
	})
}

// checkLockTest reports the result of the test that rollcall-vmd runs between the hosts. dir is the directory for VMs.
func checkLockTest(dir, disks string) (none doctor.Result) {
	if err := vmhost.CheckLocks(dir, disks); err != nil && disks != "" {
		return doctor.Note("machines", err.Error(), vmhost.LocalLocksRemedy)
	}
	return none
}

// judgeLocks reports the most serious way in which the mount of the shared disks endangers VMs. QEMU protects each disk
// with a POSIX lock. The options are described in nfs(5) and mount.lustre(8).
func judgeLocks(m *disk.Mount) (none doctor.Result) {
	note := func(problem, remedy string) doctor.Result {
		return doctor.Note("machines", m.Point+problem, remedy)
	}
	const twoWriters = ", so two hosts could write to the same VM disk"
	if o := m.Option("nolock", "local_lock=all", "local_lock=posix"); o != "" {
		return note(" is mounted with "+o+twoWriters, "mount it without that option")
	}
	switch m.Type {
	case "lustre":
		if m.Option("localflock") != "" {
			return note(" is mounted with localflock"+twoWriters, "mount it with flock instead")
		}
		if m.Option("flock") == "" { // Older clients list no option if locks are off.
			return note(" is mounted without flock, so QEMU cannot lock VM disks", "mount it with flock")
		}
	case "nfs", "nfs4":
		if o := m.Option("soft", "softerr"); o != "" {
			return note(" is mounted with "+o+", so an outage of the server can corrupt VM disks", "mount it with hard")
		}
		if m.Option("vers=2", "vers=3") != "" {
			return note(" uses NFS 3 or older, which keeps the locks of a crashed host until that host boots, so its VMs start nowhere else",
				"mount it with vers=4.2")
		}
	}
	return none
}
