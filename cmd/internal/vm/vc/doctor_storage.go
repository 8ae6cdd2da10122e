package vc

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/cli/doctor"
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
		mounts, _ := os.ReadFile("/proc/self/mounts")
		return judgeLocks(resolved, string(mounts))
	})
}

// checkLockTest reports the result of the test that rollcall-vmd runs between the hosts. dir is the directory for VMs.
func checkLockTest(dir, disks string) (none doctor.Result) {
	if err := vmhost.CheckLocks(dir, disks); err != nil && disks != "" {
		return doctor.Note("machines", err.Error(), vmhost.LocalLocksRemedy)
	}
	return none
}

// mount is one line of /proc/self/mounts.
type mount struct {
	point, fsType string
	options       []string
}

// mountEscapes decodes the characters that the kernel escapes in /proc/self/mounts.
var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// mountOf returns the mount that contains path. mounts has the format of /proc/self/mounts.
func mountOf(path, mounts string) (found mount) {
	for line := range strings.Lines(mounts) {
		if f := strings.Fields(line); len(f) > 3 {
			point := mountEscapes.Replace(f[1])
			if within, err := filepath.Rel(point, path); err == nil && filepath.IsLocal(within) && len(point) >= len(found.point) {
				found = mount{point, f[2], strings.Split(f[3], ",")}
			}
		}
	}
	return found
}

// option returns the first of the named options that the mount has, or "".
func (m *mount) option(names ...string) string {
	if i := slices.IndexFunc(names, func(name string) bool { return slices.Contains(m.options, name) }); i >= 0 {
		return names[i]
	}
	return ""
}

// judgeLocks reports the most serious way in which the mount that contains disks endangers VMs. QEMU protects each disk
// with a POSIX lock. The options are described in nfs(5) and mount.lustre(8).
func judgeLocks(disks, mounts string) (none doctor.Result) {
	m := mountOf(disks, mounts)
	note := func(problem, remedy string) doctor.Result {
		return doctor.Note("machines", m.point+problem, remedy)
	}
	const twoWriters = ", so two hosts could write to the same VM disk"
	if o := m.option("nolock", "local_lock=all", "local_lock=posix"); o != "" {
		return note(" is mounted with "+o+twoWriters, "mount it without that option")
	}
	switch m.fsType {
	case "lustre":
		if m.option("localflock") != "" {
			return note(" is mounted with localflock"+twoWriters, "mount it with flock instead")
		}
		if m.option("flock") == "" { // Older clients list no option if locks are off.
			return note(" is mounted without flock, so QEMU cannot lock VM disks", "mount it with flock")
		}
	case "nfs", "nfs4":
		if o := m.option("soft", "softerr"); o != "" {
			return note(" is mounted with "+o+", so an outage of the server can corrupt VM disks", "mount it with hard")
		}
		if m.option("vers=2", "vers=3") != "" {
			return note(" uses NFS 3 or older, which keeps the locks of a crashed host until that host boots, so its VMs start nowhere else",
				"mount it with vers=4.2")
		}
	}
	return none
}
