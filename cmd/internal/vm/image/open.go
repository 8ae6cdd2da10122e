package image

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Open opens a boot file that a user has named, without lending that user the rights of this process. The file must
// be in the directory images once all symbolic links are resolved, or else all users must be able to read it.
func Open(images, path string) (*os.File, error) {
	real, err := filepath.EvalSymlinks(filepath.Clean(path))
	if err != nil {
		return nil, err
	}
	if dir, err := filepath.EvalSymlinks(images); err == nil && filepath.IsAbs(dir) {
		if name, err := filepath.Rel(dir, real); err == nil && filepath.IsLocal(name) {
			return openIn(dir, name)
		}
	}
	f, err := openPublic(real)
	if err != nil {
		return nil, fmt.Errorf("%s leads out of the images directory %s: %w: copy the file into that directory", path, images, err)
	}
	return f, nil
}

// Stat returns the attributes of the file that Open would open.
func Stat(images, path string) (fs.FileInfo, error) {
	f, err := Open(images, path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Stat()
}

// openIn opens a regular file in dir. It fails if a link has appeared meanwhile that leads out of dir.
func openIn(dir, name string) (*os.File, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	if info, err := root.Stat(name); err == nil && !info.Mode().IsRegular() { // A named pipe would block the caller.
		return nil, fmt.Errorf("%s is not a regular file", filepath.Join(dir, name))
	}
	return root.Open(name)
}

// openPublic opens a regular file that all users can reach and read. The path must contain no symbolic link.
func openPublic(path string) (*os.File, error) {
	for dir := path; dir != filepath.Dir(dir); {
		dir = filepath.Dir(dir)
		if info, err := os.Lstat(dir); err != nil || !info.IsDir() || info.Mode()&0o001 == 0 {
			return nil, fmt.Errorf("not all users can enter %s", dir)
		}
	}
	if info, err := os.Lstat(path); err != nil || !isPublic(info) { // Even opening a device can have an effect.
		return nil, fmt.Errorf("%s is not a file that all users can read", path)
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	// The kernel names the file that was really opened, even if a part of the path has been replaced meanwhile.
	opened, _ := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
	if info, err := f.Stat(); err != nil || opened != path || !isPublic(info) {
		f.Close()
		return nil, fmt.Errorf("%s has changed while it was opened", path)
	}
	return f, nil
}

func isPublic(info fs.FileInfo) bool { return info.Mode().IsRegular() && info.Mode()&0o004 != 0 }
