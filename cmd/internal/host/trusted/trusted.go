// Package trusted checks that no unprivileged user can modify or replace a file.
package trusted

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// linksMax is the number of symbolic links that the kernel follows in one path.
const linksMax = 40

// Path returns an error if a user other than root or this process's user could change what path refers to. It checks
// the file or directory itself and every directory on the way to it, following symbolic links. The error includes a
// remedy.
func Path(path string) error {
	if !filepath.IsAbs(path) {
		cwd, err := os.Getwd()
		if err != nil {
			return err
		}
		// Do not clean the path, because ".." after a symbolic link is not the lexical parent.
		path = cwd + "/" + path
	}
	at, links := "/", 0 // at never contains a symbolic link.
	for rest := components(path); ; {
		info, err := os.Lstat(at)
		if err != nil {
			return err
		}
		shared, err := checkEntry(at, info, len(rest) > 0)
		if err != nil || len(rest) == 0 {
			return err
		}
		next := filepath.Join(at, rest[0])
		rest = rest[1:]
		if info, err = os.Lstat(next); err != nil {
			return err
		}
		if info.Mode().Type() != fs.ModeSymlink {
			at = next
			continue
		}
		if err := checkOwner(next, info); err != nil && shared {
			return err
		}
		if links++; links > linksMax {
			return fmt.Errorf("%s: %w", path, syscall.ELOOP)
		}
		to, err := os.Readlink(next)
		if err != nil {
			return err
		}
		if filepath.IsAbs(to) {
			at = "/"
		}
		rest = append(components(to), rest...)
	}
}

// components splits a path into its names.
func components(path string) []string {
	return slices.DeleteFunc(strings.Split(path, "/"), func(name string) bool { return name == "" || name == "." })
}

// checkEntry checks one file or directory. passing is true for a directory on the way to the target. Such a directory
// may be writable by others if it has the sticky bit, as /tmp does, and shared is then true.
func checkEntry(path string, info fs.FileInfo, passing bool) (shared bool, err error) {
	if err := checkOwner(path, info); err != nil {
		return false, err
	}
	others := info.Mode().Perm() & 0o022
	if info.Sys().(*syscall.Stat_t).Gid == 0 && passing { // Root's group is assumed to contain only root.
		others &= 0o002
	}
	if others == 0 || passing && info.Mode()&fs.ModeSticky != 0 {
		return others != 0, nil
	}
	return false, fmt.Errorf("%s can be changed by others (mode %04o); run: chmod go-w %s", path, info.Mode().Perm(), path)
}

func checkOwner(path string, info fs.FileInfo) error {
	owner := info.Sys().(*syscall.Stat_t).Uid
	if owner != 0 && int(owner) != os.Geteuid() {
		return fmt.Errorf("%s belongs to user %d, who could change it; run: chown -h root %s", path, owner, path)
	}
	return nil
}
