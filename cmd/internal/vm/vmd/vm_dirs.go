package vmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/vm/vmhost"
)

// The directory for VMs may also contain files of operators and users. rollcall-vmd therefore changes the mode of a
// directory only when it creates it, manages only the directories that isVMDir accepts, and deletes only the files that
// isVMFile names. Nothing is removed recursively.

// dirMode lets all users traverse a directory but not list it, because each VM runs as a different user.
const dirMode = 0o711

// makeDir creates a directory and any missing parents with dirMode. It leaves existing directories unchanged.
func makeDir(path string) error {
	err := os.Mkdir(path, dirMode)
	if parent := filepath.Dir(path); errors.Is(err, fs.ErrNotExist) && parent != path {
		if err = makeDir(parent); err == nil {
			err = os.Mkdir(path, dirMode)
		}
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return os.Chmod(path, dirMode) // Chmod overrides the umask.
}

// trialID is the ID of a trial VM, which only tests whether a kernel boots. No real VM has this ID.
const trialID = 0

// trialName is the name of every trial VM.
const trialName = "try"

// vmDirPath returns the path of a VM's directory. The name is there for operators, and adoption uses the ID.
func vmDirPath(dir, name string, id uint64) string {
	return filepath.Join(dir, fmt.Sprintf("%s.%d", name, id))
}

// idOfDir returns the ID in the path of a VM's directory. The result means nothing for any other path.
func idOfDir(path string) uint64 {
	id, _ := strconv.ParseUint(strings.TrimPrefix(filepath.Ext(path), "."), 10, 64)
	return id
}

// vmNamePattern matches NAME.ID for a real VM, and captures the ID. The name of a VM ends with its number.
const vmNamePattern = `[a-z][a-z0-9-]*[0-9]\.([1-9][0-9]{0,18})`

var vmDirName = regexp.MustCompile(`^(?:` + vmNamePattern + `|` + trialName + `\.0)$`)

// markerFile, in a VM's directory, holds the name of that directory. A copy of the directory therefore does not pass
// for the original.
const markerFile = "rollcall-vm"

// vmFiles matches the files that any release of rollcall-vmd, QEMU or libvirt creates in a VM's directory. Those
// in the last line are rotated or temporary.
var vmFiles = regexp.MustCompile(`^(?:` +
	`rollcall-vm|right|ahead|anew|used|migration|identity|description|initrd|disk\.qcow2|disk\.qcow2\.json|seed\.iso|monitor|qmp|said|process|device|console|` +
	`console\.[0-9]+|disk\.qcow2\.new[0-9]*|\.(?:process|migration|description|disk\.qcow2\.json)\.[0-9]+)$`)

func isVMFile(e fs.DirEntry) bool { return !e.IsDir() && vmFiles.MatchString(e.Name()) }

// ownDirMode returns the permissions of the directory at path. own is false if there is no directory, or if it belongs
// to another user. A symbolic link does not count as a directory.
func ownDirMode(path string) (mode fs.FileMode, own bool) {
	info, err := os.Lstat(path)
	if err != nil || !info.IsDir() || !vmhost.IsOwn(info) {
		return 0, false
	}
	return info.Mode().Perm(), true
}

// isVMDir reports whether rollcall-vmd has created the directory of a VM at path. Releases up to 0.4 write no
// marker, so a directory without one is recognized by the VM that its seed names, or else by its mode and its files.
func isVMDir(path string) bool {
	mode, own := ownDirMode(path)
	if !own || !vmDirName.MatchString(filepath.Base(path)) {
		return false
	}
	if name, _ := disk.ReadAtMost(filepath.Join(path, markerFile), unix.NAME_MAX); len(name) > 0 {
		return string(name) == filepath.Base(path)
	}
	if name := vmNamedInSeed(filepath.Join(path, seedFile)); name != "" {
		return name == filepath.Base(path)
	}
	files, err := os.ReadDir(path)
	if err != nil || mode != dirMode {
		return false // Leave a directory that cannot be examined, or that has a mode which no release sets.
	}
	isTrial := path == vmDirPath(filepath.Dir(path), trialName, trialID)
	leftovers := []string{descriptionFile, aheadFile} // Release 0.7 leaves these behind when it removes a VM.
	return isTrial || slices.ContainsFunc(files, func(e fs.DirEntry) bool { return isVMFile(e) && !slices.Contains(leftovers, e.Name()) })
}

// makeVMDir creates the directory of a VM if necessary, and marks it.
func makeVMDir(path string) error {
	if err := makeDir(path); err != nil {
		return err
	}
	if _, own := ownDirMode(path); !own {
		return fmt.Errorf("%s is in the way, and rollcall-vmd did not create it: move it elsewhere", path)
	}
	markVMDir(path)
	return nil
}

// markVMDir writes the marker of a VM's directory. If the file system is full, isVMDir recognizes the directory without
// its marker.
func markVMDir(path string) {
	_ = os.WriteFile(filepath.Join(path, markerFile), []byte(filepath.Base(path)), 0o600)
}

// removeVMDir deletes the files of a VM, including its disk. It removes the directory too, unless other files are left.
func removeVMDir(path string) error {
	if _, own := ownDirMode(path); !own {
		return nil
	}
	if err := removeDisk(filepath.Join(path, diskFile)); err != nil { // A disk must never outlive its label.
		return fmt.Errorf("remove the directory %s: %w", path, err)
	}
	files, err := os.ReadDir(path)
	for _, f := range files {
		if isVMFile(f) && f.Name() != markerFile {
			err = errors.Join(err, removeIfExists(filepath.Join(path, f.Name())))
		}
	}
	if err == nil { // The marker goes last, so that the next process finishes an interrupted removal.
		err = removeIfExists(filepath.Join(path, markerFile))
	}
	if err == nil {
		err = syscall.Rmdir(path)
	}
	if err != nil && !errors.Is(err, syscall.ENOTEMPTY) && !errors.Is(err, syscall.ENOENT) {
		return fmt.Errorf("remove the directory %s: %w", path, err)
	}
	return nil
}

// listVMDirs returns the paths of the VM directories in dir, keyed by the VM's ID. It ignores all other entries.
func listVMDirs(dir string) (map[uint64]string, error) {
	entries, err := os.ReadDir(dir)
	dirs := map[uint64]string{}
	for _, f := range entries {
		if path := filepath.Join(dir, f.Name()); isVMDir(path) {
			dirs[idOfDir(path)] = path
		}
	}
	return dirs, err
}
