package vmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"rollcall/view/publish"
)

// sharedDisks is the directory of VM disks on storage that all hosts share, so that a VM finds its disk on any host.
// QEMU locks the disk of a running VM. A disk therefore has only one writer, even if the hosts disagree about the view.
//
// A host that is cut off from the cluster keeps running its VMs, and so keeps their locks. A host that is assigned such
// a VM claims the disk by creating a marker file next to it. A host without a lease polls for these markers and stops
// the claimed VMs. As a result, it stops only those VMs that another host is waiting to run.
type sharedDisks string // The empty string means that the hosts share no storage.

// path returns the path of a VM's shared disk, which is named after the VM's directory. It returns "" if there is no
// shared storage.
func (d sharedDisks) path(vmDir string) string {
	if d == "" {
		return ""
	}
	return filepath.Join(string(d), filepath.Base(vmDir)+".qcow2")
}

const claimSuffix = ".claimed"

// claim asks the host that still runs a VM to release the VM's disk.
func (d sharedDisks) claim(vmDir string) error {
	if err := os.WriteFile(d.path(vmDir)+claimSuffix, nil, 0o600); err != nil {
		return fmt.Errorf("claim a shared disk: %w", err)
	}
	return nil
}

// isClaimed reports whether a host is waiting for the VM's disk.
func (d sharedDisks) isClaimed(vmDir string) bool {
	if d == "" {
		return false
	}
	_, err := os.Stat(d.path(vmDir) + claimSuffix)
	return err == nil
}

// clearClaim removes any claim on the VM's disk. It is called once the VM runs on this host.
func (d sharedDisks) clearClaim(vmDir string) error {
	if !d.isClaimed(vmDir) {
		return nil
	}
	if err := os.Remove(d.path(vmDir) + claimSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the claim on a shared disk: %w", err)
	}
	return nil
}

// removeDeleted removes the disks of deleted VMs. It keeps the disks of VMs that this host has not heard of yet.
func (d sharedDisks) removeDeleted(all *publish.VirtualIDs) error {
	if d == "" || all == nil {
		return nil
	}
	files, err := os.ReadDir(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range files {
		_, rest, _ := strings.Cut(f.Name(), ".")
		digits, _, _ := strings.Cut(rest, ".")
		if id, parseErr := strconv.ParseUint(digits, 10, 64); parseErr == nil && f.Type().IsRegular() && all.Deleted(id) {
			removeErr := os.Remove(filepath.Join(string(d), f.Name()))
			if !errors.Is(removeErr, fs.ErrNotExist) { // Another host may have removed the file first.
				err = errors.Join(err, removeErr)
			}
		}
	}
	if err != nil {
		return fmt.Errorf("remove the disks of deleted VMs: %w", err)
	}
	return nil
}
