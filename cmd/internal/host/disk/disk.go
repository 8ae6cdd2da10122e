// Package disk reads and writes whole files. Replacing a file is atomic: a reader sees either the old or the new
// contents, and a failed write leaves the old file and no temporary file.
package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// skipsSyncs is true after SkipSyncs.
var skipsSyncs atomic.Bool

// SkipSyncs makes the process stop waiting for the disk when it creates, replaces or removes a file. It is for a process
// whose files are never read after a reboot. Those files still survive a crash of the process.
func SkipSyncs() { skipsSyncs.Store(true) }

// Create writes a new file and syncs it to disk. If the file exists, Create leaves it unchanged and returns
// fs.ErrExist.
func Create(path string, text []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = errors.Join(fill(f, text, mode, true), syncDir(path)); err != nil {
		os.Remove(path)
	}
	return err
}

// Replace atomically writes a file without syncing it. The file survives a crash of the process, but after a power
// failure it may be the old file, the new one, or empty.
func Replace(path string, text []byte, mode fs.FileMode) error {
	return replace(path, text, mode, false, keepOwner, keepOwner)
}

// ReplaceDurably atomically writes a file and syncs it to disk. A power failure during the call leaves either the
// complete old file or the complete new one.
func ReplaceDurably(path string, text []byte, mode fs.FileMode) error {
	err := replace(path, text, mode, true, keepOwner, keepOwner)
	if err == nil {
		err = syncDir(path)
	}
	return err
}

// Remove deletes a file, if it exists, and syncs the deletion to disk.
func Remove(path string) error {
	if err := os.Remove(path); err != nil {
		if _, gone := os.Lstat(path); gone != nil {
			return nil
		}
		return err
	}
	return syncDir(path)
}

// Rewrite is like ReplaceDurably for a file that operators maintain. It follows symbolic links and keeps the file's
// mode and owner, so mode applies only to a new file. A file that has several hard links or is not a regular file is
// overwritten in place, which is neither atomic nor synced.
func Rewrite(path string, text []byte, mode fs.FileMode) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		if to, err := os.Readlink(path); err == nil {
			return fmt.Errorf("%s is a symbolic link to %s, which does not exist", path, to)
		}
		return ReplaceDurably(path, text, mode)
	}
	if err != nil {
		return err
	}
	stat := info.Sys().(*syscall.Stat_t)
	if !info.Mode().IsRegular() || stat.Nlink > 1 {
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_TRUNC, 0)
		if err != nil {
			return err
		}
		_, err = f.Write(text)
		return errors.Join(err, f.Close())
	}
	at, err := filepath.EvalSymlinks(path)
	if err == nil {
		err = replace(at, text, info.Mode().Perm(), true, int(stat.Uid), int(stat.Gid))
	}
	if err == nil {
		err = syncDir(at)
	}
	return err
}

const keepOwner = -1 // keepOwner makes Chown leave the owner or group unchanged.

func replace(path string, text []byte, mode fs.FileMode, sync bool, owner, group int) error {
	return replaceWith(path, func(f *os.File) error { return errors.Join(f.Chown(owner, group), fill(f, text, mode, sync)) })
}

// replaceWith lets write fill and close a temporary file, and renames that. The temporary name is unique, because two
// writers may replace the same file concurrently.
func replaceWith(path string, write func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), tempPrefix(path)+"*")
	if err != nil {
		return err
	}
	if err = write(f); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
	}
	return err
}

// tempPrefix returns the prefix of the temporary files for path. A random number follows it.
func tempPrefix(path string) string { return "." + filepath.Base(path) + "." }

// abandonedAfter is the age at which a temporary file counts as abandoned.
const abandonedAfter = time.Minute

// RemoveAbandoned deletes the temporary files for path that a crashed writer left behind. It ignores errors, because
// such files are harmless.
func RemoveAbandoned(path string) {
	dir := filepath.Dir(path)
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		number, ours := strings.CutPrefix(e.Name(), tempPrefix(path))
		if _, err := strconv.ParseUint(number, 10, 32); !ours || err != nil {
			continue
		}
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > abandonedAfter {
			os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}

func fill(f *os.File, text []byte, mode fs.FileMode, sync bool) error {
	_, err := f.Write(text)
	err = errors.Join(err, f.Chmod(mode))
	if err == nil && sync {
		err = syncFile(f)
	}
	return errors.Join(err, f.Close())
}

// syncFile syncs an open file or directory, unless SkipSyncs was called.
func syncFile(f *os.File) error {
	if skipsSyncs.Load() {
		return nil
	}
	return f.Sync()
}

// syncDir syncs the directory that contains path, which makes the directory entry durable.
func syncDir(path string) error {
	d, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(syncFile(d), d.Close())
}
