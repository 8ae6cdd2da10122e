package vmd

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/vm/vmhost"
)

// If an operator changes dir, processes and disks stay behind in the former directory. rollcall-vmd therefore remembers
// its directories, and manages each VM where it is. Only VMs that are new to the host get a directory in dir.

// dirsFile lists the latest dirsMax values of dir, the newest first. The copy in the daemon's state_dir leads from one
// dir to the next. The copy in dir outlasts a state_dir that is emptied or is in memory.
const (
	dirsFile = "vm-dirs.json"
	dirsMax  = 8
)

// readDirs returns the content of the dirsFile in dir. A damaged list counts as empty.
func readDirs(dir string) (dirs []string) {
	const sizeMax = 64 << 10
	if text, err := disk.ReadAtMost(filepath.Join(dir, dirsFile), sizeMax); err != nil || json.Unmarshal(text, &dirs) != nil {
		return nil
	}
	return dirs
}

// knownDirs returns dir, followed by the directories in which VMs run, and those that this host has used before.
func knownDirs(stateDir, dir string) []string {
	all, inUse := []string{dir}, []string(nil)
	for _, vmDir := range dirsOfProcesses() {
		inUse = append(inUse, filepath.Dir(vmDir))
	}
	for _, d := range slices.Concat(slices.Sorted(slices.Values(inUse)), readDirs(stateDir), readDirs(dir)) {
		if !slices.Contains(all, d) && len(all) < dirsMax {
			all = append(all, d)
		}
	}
	return all
}

// hasVMsLeft reports whether the directory or the process of any VM is left on this host.
func hasVMsLeft(stateDir, dir string) bool {
	return len(findStrays(nil)) > 0 ||
		slices.ContainsFunc(knownDirs(stateDir, dir), func(d string) bool { left, _ := listVMDirs(d); return len(left) > 0 })
}

// lockFormerDirs records dir, and locks and returns the directories that this host has used before.
func lockFormerDirs(stateDir, dir string, log zerolog.Logger) (former []string, unlock func()) {
	all := knownDirs(stateDir, dir)
	text, _ := json.Marshal(all) // Strings can always be encoded.
	for _, in := range []string{stateDir, dir} {
		if slices.Equal(all, readDirs(in)) || in == dir && len(all) == 1 {
			continue
		}
		if err := disk.ReplaceDurably(filepath.Join(in, dirsFile), text, 0o600); err != nil {
			log.Warn().Err(err).Msg("failed to record dir; if you change that key, move the directory's contents yourself")
		}
	}
	var unlocks []func()
	for _, d := range all[1:] {
		if _, err := os.Stat(d); err != nil || !filepath.IsAbs(d) || vmhost.CheckDir(d) != nil {
			continue
		}
		// This fails if d is another name of a directory that is already locked, or if another service uses it now.
		if unlock, err := vmhost.LockDir(d, ""); err == nil {
			former, unlocks = append(former, d), append(unlocks, unlock)
		}
	}
	return former, func() {
		for _, unlock := range unlocks {
			unlock()
		}
	}
}

// listAllVMDirs is like listVMDirs, for the present and the former directories.
func (rec *reconciler) listAllVMDirs() (map[uint64]string, error) {
	all, running := map[uint64]string{}, dirsOfProcesses()
	for _, dir := range append([]string{rec.dir}, rec.retention.former...) {
		dirs, err := listVMDirs(dir)
		if err != nil {
			return nil, fmt.Errorf("list the VM directories: %w", err)
		}
		for id, path := range dirs {
			if other := all[id]; other != "" {
				if !outranks(path, other, running[id]) {
					path, other = other, path
				}
				if err := retireDuplicate(other); err != nil {
					rec.log.Warn().Err(err).Str("folder", other).Msg("failed to retire the second directory of a VM; move it elsewhere")
				}
			}
			if all[id] = path; filepath.Dir(path) != filepath.Clean(rec.dir) {
				rec.log.Warn().Str("folder", path).
					Msg("a VM stays in the former dir; to move it, stop the VM and this service, and move its directory")
			}
		}
	}
	return all, nil
}

// retireDuplicate retains the disk in a VM's directory that another one outranks. The VM must never return to that disk
// by itself, for example while the file system of the other directory is not mounted.
func retireDuplicate(vmDir string) error {
	path := filepath.Join(vmDir, diskFile)
	l, err := readLabel(path)
	if l != nil {
		l.Recorded = false
		err = l.save(path)
	}
	if err != nil {
		return err
	}
	return discardVMDir(vmDir)
}

// outranks reports whether a VM's directory in a former dir must be preferred to the one in a later dir. runsIn is the
// directory of the VM's process, or "". Without a process, the newer label decides, and between copies with equal
// labels the original wins if it has been written to since, or if the copy is incomplete.
func outranks(original, duplicate, runsIn string) bool {
	if running, err := os.Stat(runsIn); err == nil {
		info, err := os.Stat(original)
		return err == nil && os.SameFile(info, running)
	}
	a, _ := readLabel(filepath.Join(original, diskFile))
	b, _ := readLabel(filepath.Join(duplicate, diskFile))
	if a != nil && b != nil && a.Identity == b.Identity && (a.Serial != b.Serial || a.Revision != b.Revision) {
		return b.isOlderThan(a.Serial, a.Revision)
	}
	own, err := os.Stat(filepath.Join(original, diskFile))
	copied, copyErr := os.Stat(filepath.Join(duplicate, diskFile))
	if err != nil || copyErr != nil {
		return err == nil
	}
	return own.Size() > copied.Size() || own.ModTime().Unix() > copied.ModTime().Unix() // Some tools copy whole seconds.
}
