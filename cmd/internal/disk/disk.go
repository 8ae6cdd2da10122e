// Package disk writes whole files. Whoever reads a file while it is replaced finds the old text or the new
// one; what could not be written leaves the old one as it was, and nothing beside it.
package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Create writes a file that was not there before. It is on disk when Create returns. A file that is there
// already stays as it is, and the error is fs.ErrExist.
func Create(path string, text []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = errors.Join(fill(f, text, mode, true), syncFolder(path)); err != nil {
		os.Remove(path)
	}
	return err
}

// Replace writes a file that must outlive the process, not the power: after a power cut it may be the old
// one, the new one, or empty.
func Replace(path string, text []byte, mode fs.FileMode) error {
	return replace(path, text, mode, false, nobodyElse, nobodyElse)
}

// ReplaceDurably writes a file that is on disk when ReplaceDurably returns. A power cut before leaves the old
// one or the new one, whole.
func ReplaceDurably(path string, text []byte, mode fs.FileMode) error {
	err := replace(path, text, mode, true, nobodyElse, nobodyElse)
	if err == nil {
		err = syncFolder(path)
	}
	return err
}

// Remove takes a file away, if there is one. It is gone from the disk when Remove returns.
func Remove(path string) error {
	if err := os.Remove(path); err != nil {
		if _, gone := os.Lstat(path); gone != nil {
			return nil
		}
		return err
	}
	return syncFolder(path)
}

// Rewrite is ReplaceDurably for a file that people look after: it stays where links lead, with its mode and owner; one
// that is not there yet gets the mode. What has several names, or is no regular file, is written where it is.
func Rewrite(path string, text []byte, mode fs.FileMode) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		if to, err := os.Readlink(path); err == nil {
			return fmt.Errorf("%s leads to %s, which is not there", path, to)
		}
		return ReplaceDurably(path, text, mode)
	}
	if err != nil {
		return err
	}
	was := info.Sys().(*syscall.Stat_t)
	if !info.Mode().IsRegular() || was.Nlink > 1 {
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_TRUNC, 0)
		if err != nil {
			return err
		}
		_, err = f.Write(text)
		return errors.Join(err, f.Close())
	}
	at, err := filepath.EvalSymlinks(path)
	if err == nil {
		err = replace(at, text, info.Mode().Perm(), true, int(was.Uid), int(was.Gid))
	}
	if err == nil {
		err = syncFolder(at)
	}
	return err
}

const nobodyElse = -1 // as owner: who writes the file

// replace writes the new file under a name that nobody else has, since two may replace one at a time.
func replace(path string, text []byte, mode fs.FileMode, sync bool, owner, group int) error {
	f, err := os.CreateTemp(filepath.Dir(path), unfinished(path)+"*")
	if err != nil {
		return err
	}
	err = errors.Join(f.Chown(owner, group), fill(f, text, mode, sync))
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
	}
	return err
}

// unfinished is what a file's next text is called until it is whole; a number follows.
func unfinished(path string) string { return "." + filepath.Base(path) + "." }

// abandonedAfter is how long nobody has written to such a file that nobody will finish.
const abandonedAfter = time.Minute

// RemoveAbandoned takes away what lies beside a file because its writer was killed, or lost its power. What it can not
// take away harms nobody.
func RemoveAbandoned(path string) {
	dir := filepath.Dir(path)
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		number, ours := strings.CutPrefix(e.Name(), unfinished(path))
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
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// syncFolder has the name of a file on disk.
func syncFolder(path string) error {
	d, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
