package vmd

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
)

// sharedDisks is the directory of VM disks on storage that all hosts share, so that a VM finds its disk on any host.
// QEMU locks the disk of a running VM. A disk therefore has only one writer, even if the hosts disagree about the view.
// The directory contains:
//
//	NAME.ID.qcow2          the disk of a VM
//	NAME.ID.qcow2.json     its label (see disk_label.go)
//	NAME.ID.qcow2.claimed  another host's request for the disk (see claims.go)
//	created/NAME.ID.qcow2  the record that the VM has had a disk (see disk.go), with the host that ran it last
//	hosts/HOST             the proof that a host sees this storage (see storage_identity.go)
//	tokens/TOKEN           the same proof, for a host that has been renamed
//	retained/              the disks that no VM uses (see shared_retention.go)
//	kept-images/           the images of the disks (see kept_images.go)
//	locks/HOST             a file that the host keeps locked (see storage_locks.go)
//
// Every method except the paths blocks if the storage hangs, so it must run in callStorage.
type sharedDisks struct {
	dir    string   // dir is this cluster's directory on the storage, which several clusters may use.
	local  string   // local contains the directories of this host's VMs.
	node   string   // node is the name of this host.
	others []string // others lists the other configured VM hosts.
	// period is the time after which an obsolete disk expires, or 0 for never.
	period time.Duration

	verifyMu sync.Mutex // verifyMu serializes the calls of verify.
	locks    lockTest
}

// These names are in sharedDisks.dir.
const (
	diskSuffix = ".qcow2"
	createdDir = "created"
	hostsDir   = "hosts"
	locksDir   = "locks"
	tokensDir  = "tokens"
)

// sharedDisksOf returns the configured shared storage, or nil if there is none. local contains the VMs' directories.
func sharedDisksOf(c *config.Config, local string) *sharedDisks {
	if c.Virtual.Disks == "" {
		return nil
	}
	return &sharedDisks{
		dir: filepath.Join(c.Virtual.Disks, c.Cluster), local: local, node: c.Node, period: c.Virtual.RetainDisks,
		others: slices.DeleteFunc(slices.Clone(c.Virtual.Hosts), func(host string) bool { return host == c.Node }),
	}
}

// path returns the path of a VM's shared disk, which is named after the VM's directory.
func (d *sharedDisks) path(vmDir string) string {
	return filepath.Join(d.dir, filepath.Base(vmDir)+diskSuffix)
}

// recordPath returns the path of the record of a VM's shared disk.
func (d *sharedDisks) recordPath(vmDir string) string {
	return filepath.Join(d.dir, createdDir, filepath.Base(vmDir)+diskSuffix)
}

// revalidate makes the next lookups in dir reflect the changes of other hosts. An NFS client caches the result of each
// lookup, including "no such file", until the directory's cached attributes change, which by default takes 30 to 60 s
// (see lookupcache and acdirmin in nfs(5)). AT_STATX_FORCE_SYNC fetches those attributes from the server.
func revalidate(dir string) {
	var stat unix.Statx_t
	// The lookup that follows reports any error.
	_ = unix.Statx(unix.AT_FDCWD, dir, unix.AT_STATX_FORCE_SYNC, unix.STATX_MTIME|unix.STATX_CTIME, &stat)
}

// statCurrent is like os.Stat, but bypasses the lookup cache. It returns nil and no error if the file does not exist.
func statCurrent(path string) (fs.FileInfo, error) {
	revalidate(filepath.Dir(path))
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return info, err
}

// listCurrent returns the names of the regular files in dir, in sorted order. It bypasses the lookup cache, and treats
// a missing directory as empty.
func listCurrent(dir string) (names []string, _ error) {
	revalidate(filepath.Dir(dir))
	revalidate(dir)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if e.Type().IsRegular() {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// sharedFile matches the names of a VM's files on the storage: the disk, its label, a claim, and a disk that is being
// created.
var sharedFile = regexp.MustCompile(`^` + vmNamePattern + `\.qcow2(?:\.json|\.claimed|\.new[0-9]+)?$`)

// idInName returns the ID of the VM that a file on the storage is named after. found is false for any other name.
func idInName(name string) (id uint64, found bool) {
	parts := sharedFile.FindStringSubmatch(name)
	if parts == nil {
		return 0, false
	}
	id, _ = strconv.ParseUint(parts[1], 10, 64) // The pattern admits no number that overflows.
	return id, true
}

// namesByID groups the names that idInName accepts by the VM's ID.
func namesByID(names []string) map[uint64][]string {
	byID := map[uint64][]string{}
	for _, name := range names {
		if id, found := idInName(name); found {
			byID[id] = append(byID[id], name)
		}
	}
	return byID
}

// belongsToVM reports whether a file belongs to the user of a VM, as every disk does that a host has created. An
// operator's file with a similar name, such as rocky9.4.qcow2, does not.
func (d *sharedDisks) belongsToVM(name string, id uint64) bool {
	info, err := os.Stat(filepath.Join(d.dir, name))
	return err == nil && info.Sys().(*syscall.Stat_t).Uid == userOf(id)
}

// removeIfExists removes a file that another host may have removed first.
func removeIfExists(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
