package vmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/view/publish"
)

// sharedDisks is the directory of VM disks on storage that all hosts share, so that a VM finds its disk on any host.
// QEMU locks the disk of a running VM. A disk therefore has only one writer, even if the hosts disagree about the view.
// The directory contains:
//
//	NAME.ID.qcow2          the disk of a VM
//	NAME.ID.qcow2.claimed  another host's request for the disk (see claims.go)
//	created/NAME.ID.qcow2  an empty file that records that the VM has had a disk (see disk.go)
//	hosts/HOST             the proof that a host sees this storage (see storage_identity.go)
//
// Every method except path blocks if the storage hangs, so it must run in callStorage.
type sharedDisks struct {
	dir    string   // dir is this cluster's directory on the storage, which several clusters may use.
	images string   // images is the directory of the images that the disks are based on.
	local  string   // local contains the directories of this host's VMs.
	node   string   // node is the name of this host.
	others []string // others lists the other configured VM hosts.

	verifyMu sync.Mutex // verifyMu serializes the calls of verify.
}

// These names are in sharedDisks.dir.
const (
	diskSuffix = ".qcow2"
	createdDir = "created"
	hostsDir   = "hosts"
)

// sharedDisksOf returns the configured shared storage, or nil if there is none. local contains the VMs' directories.
func sharedDisksOf(c *config.Config, local string) *sharedDisks {
	if c.Virtual.Disks == "" {
		return nil
	}
	return &sharedDisks{
		dir: filepath.Join(c.Virtual.Disks, c.Cluster), images: c.Virtual.Images, local: local, node: c.Node,
		others: slices.DeleteFunc(slices.Clone(c.Virtual.Hosts), func(host string) bool { return host == c.Node }),
	}
}

// path returns the path of a VM's shared disk, which is named after the VM's directory.
func (d *sharedDisks) path(vmDir string) string {
	return filepath.Join(d.dir, filepath.Base(vmDir)+diskSuffix)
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

// sweep removes the files of deleted VMs. It keeps those of VMs that this host has not heard of yet. It also records
// the creation of each disk that has no such record, because release 06af87a creates disks without one.
func (d *sharedDisks) sweep(all *publish.VirtualIDs) error {
	created := filepath.Join(d.dir, createdDir)
	files, listErr := listCurrent(d.dir)
	records, err := listCurrent(created)
	if err := errors.Join(listErr, err); err != nil {
		return err
	}
	for _, name := range files {
		id, named := idInName(name)
		if _, recorded := slices.BinarySearch(records, name); named && all.Deleted(id) {
			err = errors.Join(err, removeIfExists(filepath.Join(d.dir, name)))
		} else if named && !recorded && strings.HasSuffix(name, diskSuffix) && diskExists(filepath.Join(d.dir, name)) {
			err = errors.Join(err, d.recordCreation(name))
		}
	}
	for _, name := range records {
		if id, named := idInName(name); named && all.Deleted(id) {
			err = errors.Join(err, removeIfExists(filepath.Join(created, name)))
		}
	}
	if err != nil {
		return fmt.Errorf("remove the disks of deleted VMs, and record the others: %w", err)
	}
	return nil
}

// idInName returns the ID in a file name of the form NAME.ID or NAME.ID.SUFFIX.
func idInName(name string) (id uint64, found bool) {
	_, rest, _ := strings.Cut(name, ".")
	digits, _, _ := strings.Cut(rest, ".")
	id, err := strconv.ParseUint(digits, 10, 64)
	return id, err == nil
}

// removeIfExists removes a file that another host may have removed first.
func removeIfExists(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
