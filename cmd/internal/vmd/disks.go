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

// sharedDisks is a folder of disks on storage that all hosts have: a machine finds its own wherever it is started.
// QEMU locks the disk of each machine that runs, so that it has one writer, whatever hosts believe of each other.
//
// A host that is cut off goes on with its machines, and has the locks. Whoever is to run one of these instead claims
// the disk, by a file beside it. The other one looks for that as long as it has no lease, and ends the machine. So
// nothing ends that nobody else is to run.
type sharedDisks string // empty: there is none

// of is the path of a machine's disk, which is named like the machine's own folder; empty: there is none.
func (d sharedDisks) of(folder string) string {
	if d == "" {
		return ""
	}
	return filepath.Join(string(d), filepath.Base(folder)+".qcow2")
}

const claimed = ".claimed"

// claim asks for the disk of a machine that another host still runs.
func (d sharedDisks) claim(folder string) error {
	if err := os.WriteFile(d.of(folder)+claimed, nil, 0o600); err != nil {
		return fmt.Errorf("claim a disk: %w", err)
	}
	return nil
}

// isClaimed reports whether somebody else is to run a machine.
func (d sharedDisks) isClaimed(folder string) bool {
	if d == "" {
		return false
	}
	_, err := os.Stat(d.of(folder) + claimed)
	return err == nil
}

// take notes that nobody else is: this host runs it.
func (d sharedDisks) take(folder string) error {
	if !d.isClaimed(folder) {
		return nil
	}
	if err := os.Remove(d.of(folder) + claimed); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("claim a disk no more: %w", err)
	}
	return nil
}

// clear removes the disks of machines that were deleted. Of those that this host does not know yet, all stay.
func (d sharedDisks) clear(all *publish.VirtualIDs) error {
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
		if id, no := strconv.ParseUint(digits, 10, 64); no == nil && f.Type().IsRegular() && all.Deleted(id) {
			gone := os.Remove(filepath.Join(string(d), f.Name()))
			if !errors.Is(gone, fs.ErrNotExist) { // another host may be quicker
				err = errors.Join(err, gone)
			}
		}
	}
	if err != nil {
		return fmt.Errorf("remove the disks of deleted machines: %w", err)
	}
	return nil
}
