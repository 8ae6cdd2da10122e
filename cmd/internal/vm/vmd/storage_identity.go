package vmd

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/disk"
)

// A mount point without its file system looks like empty storage, so a host must prove that it sees the storage of the
// other hosts before it trusts the absence of a disk. The proof passes through the storage itself:
//
//  1. A host that has never confirmed the storage creates its own file in hostsDir.
//  2. It confirms the storage once it sees the file of another host. No other host can write to a bare mount point.
//  3. It then writes one random token to both its file in hostsDir and the local storageTokenFile.
//  4. From then on, it accepts only storage that contains the token, even if all other hosts agree on another one.
//
// The only host of a cluster has no such proof, and confirms whichever storage holds its first disk. A host whose
// directory does not survive a reboot loses its token, and confirms the storage again.

// storageTokenFile, next to the directories of the VMs, identifies the storage that this host has confirmed.
const storageTokenFile = "shared-storage"

// storageError means that this host cannot use the shared storage at all.
type storageError struct{ error }

func (e *storageError) Unwrap() error { return e.error }

// isStorageFault reports whether err is due to the state of this host's storage, and not to a particular VM.
func isStorageFault(err error) bool {
	var fault *storageError
	return errors.Is(err, errStorageHangs) || errors.As(err, &fault)
}

// verify returns a storageError unless this host may use the disks on the storage. It may create disks only if
// confirmed is set too. Storage that is not confirmed is usable if it already contains disks.
func (d *sharedDisks) verify() (confirmed bool, _ error) {
	d.verifyMu.Lock()
	defer d.verifyMu.Unlock()
	token, err := os.ReadFile(filepath.Join(d.local, storageTokenFile))
	switch {
	case err == nil:
		confirmed, err = true, d.checkToken(token)
	case errors.Is(err, fs.ErrNotExist):
		confirmed, err = d.confirm()
	}
	if err == nil {
		err = d.testLocks()
	}
	if err != nil {
		return false, &storageError{err}
	}
	return confirmed, nil
}

// ownFile returns the path of this host's file in hostsDir.
func (d *sharedDisks) ownFile() string { return filepath.Join(d.dir, hostsDir, d.node) }

// checkToken returns an error unless the storage contains this host's token.
func (d *sharedDisks) checkToken(token []byte) error {
	revalidate(d.dir)
	revalidate(filepath.Dir(d.ownFile()))
	found, err := disk.ReadAtMost(d.ownFile(), 1024)
	if err == nil && bytes.Equal(found, token) {
		d.indexToken(token)
	} else if err == nil || errors.Is(err, fs.ErrNotExist) {
		if d.hasTokenElsewhere(token) {
			return disk.ReplaceDurably(d.ownFile(), token, 0o600)
		}
		return fmt.Errorf("%s is not the storage that this host used before: mount that storage, or delete %s if it was replaced",
			filepath.Dir(d.dir), filepath.Join(d.local, storageTokenFile))
	}
	return err
}

// tokenPath returns the path of the file that shows a token to belong to this storage, whatever its host is called.
func (d *sharedDisks) tokenPath(token []byte) string {
	return filepath.Join(d.dir, tokensDir, fmt.Sprintf("%.16x", sha256.Sum256(token)))
}

// indexToken creates the file at tokenPath. If that fails, the next probe tries again.
func (d *sharedDisks) indexToken(token []byte) {
	path := d.tokenPath(token)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) && os.MkdirAll(filepath.Dir(path), 0o700) == nil {
		_ = os.WriteFile(path, nil, 0o600)
	}
}

// hasTokenElsewhere reports whether this host has stored its token on the storage under another name.
func (d *sharedDisks) hasTokenElsewhere(token []byte) bool {
	info, _ := statCurrent(d.tokenPath(token))
	return info != nil
}

// confirm looks for proof that other hosts see the storage, and stores a token if it finds any.
func (d *sharedDisks) confirm() (confirmed bool, _ error) {
	hosts, err := d.announce()
	if err != nil {
		return false, fmt.Errorf("failed to write to the shared storage: %w", err)
	}
	if slices.ContainsFunc(d.others, func(host string) bool { _, found := slices.BinarySearch(hosts, host); return found }) {
		return true, d.storeToken()
	}
	disks, err := d.listDisks()
	switch alone := len(d.others) == 0; {
	case err != nil:
		return false, err
	case alone && len(disks) == 0: // The only host has nothing to lose yet, and the storage may still be mounted.
		return true, nil
	case alone:
		return true, d.storeToken()
	case len(disks) == 0:
		return false, d.unconfirmedError()
	}
	return false, nil
}

// listDisks returns the file names of the disks on the storage.
func (d *sharedDisks) listDisks() ([]string, error) {
	names, err := listCurrent(d.dir)
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, diskSuffix) }), err
}

func (d *sharedDisks) unconfirmedError() error {
	return fmt.Errorf("no other host is known to see %s: mount the shared storage there, and start rollcall-vmd on a second host",
		filepath.Dir(d.dir))
}

// announce creates this host's file in hostsDir, and returns the names of all files there.
func (d *sharedDisks) announce() ([]string, error) {
	dir := filepath.Dir(d.ownFile())
	hosts, err := listCurrent(dir)
	if err != nil || slices.Contains(hosts, d.node) {
		return hosts, err
	}
	if err := errors.Join(makeDir(d.dir), os.MkdirAll(dir, 0o700)); err != nil {
		return nil, err
	}
	if err := os.WriteFile(d.ownFile(), nil, 0o600); err != nil {
		return nil, err
	}
	return listCurrent(dir) // Of two hosts that start simultaneously, at least one now sees the other.
}

// storeToken writes a new token to the storage and then to this host.
func (d *sharedDisks) storeToken() error {
	token := []byte(rand.Text() + "\n")
	for _, path := range []string{d.ownFile(), filepath.Join(d.local, storageTokenFile)} {
		if err := disk.ReplaceDurably(path, token, 0o600); err != nil {
			// The original message names a temporary file, so each attempt would be logged as a new problem.
			if errno, ok := errors.AsType[unix.Errno](err); ok {
				err = errno
			}
			return fmt.Errorf("failed to write %s: %w", path, err)
		}
	}
	d.indexToken(token)
	return nil
}
