package vmd

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/vm/vmhost"
)

// If an operator changes dir, processes and disks stay behind in the former directory. rollcall-vmd therefore remembers
// its directories, and manages each VM where it is. Only VMs that are new to the host get a directory in dir.

// dirsFile, in the daemon's state_dir, lists the latest dirsMax values of dir, the newest first.
const (
	dirsFile = "vm-dirs.json"
	dirsMax  = 8
)

// lockFormerDirs records dir in stateDir, and locks and returns the directories that this host has used before.
func lockFormerDirs(stateDir, dir string, log zerolog.Logger) (former []string, unlock func()) {
	const sizeMax = 64 << 10
	path, known := filepath.Join(stateDir, dirsFile), []string(nil)
	if text, err := disk.ReadAtMost(path, sizeMax); err == nil {
		_ = json.Unmarshal(text, &known) // A damaged list is replaced.
	}
	all := append([]string{dir}, slices.DeleteFunc(slices.Clone(known), func(d string) bool { return d == dir })...)
	if all = all[:min(len(all), dirsMax)]; !slices.Equal(all, known) {
		text, _ := json.Marshal(all) // Strings can always be encoded.
		if err := disk.ReplaceDurably(path, text, 0o600); err != nil {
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
	all := map[uint64]string{}
	for _, dir := range append([]string{rec.dir}, rec.retention.former...) {
		dirs, err := listVMDirs(dir)
		if err != nil {
			return nil, fmt.Errorf("list the VM directories: %w", err)
		}
		for id, path := range dirs {
			if newer := all[id]; newer != "" && !isInUse(path, newer, id) {
				if err := retireOriginal(path); err != nil {
					rec.log.Warn().Err(err).Str("folder", path).Msg("failed to retire the directory of a VM that was copied; delete it")
				}
				continue
			}
			if all[id] = path; dir != rec.dir {
				rec.log.Warn().Str("folder", path).
					Msg("a VM stays in the former dir; to move it, stop the VM and this service, and move its directory")
			}
		}
	}
	return all, nil
}

// retireOriginal retains the disk in a VM's directory whose copy takes over. The VM must never return to that disk by
// itself, for example while the file system of the copy is not mounted.
func retireOriginal(vmDir string) error {
	path := filepath.Join(vmDir, diskFile)
	l, err := readLabel(path)
	if l != nil {
		l.Host = ""
		err = l.save(path)
	}
	if err != nil {
		return err
	}
	return discardVMDir(vmDir)
}

// isInUse reports whether the directory of a VM must be preferred to a copy of it, because the VM still runs there, has
// written to its disk since the copy was made, or because the copy is incomplete.
func isInUse(original, duplicate string, id uint64) bool {
	_, noTap := net.InterfaceByName(deviceOf(id))
	if _, stopped := os.Stat(filepath.Join(original, tokenFile)); noTap == nil && stopped == nil {
		return true
	}
	own, err := os.Stat(filepath.Join(original, diskFile))
	copied, copyErr := os.Stat(filepath.Join(duplicate, diskFile))
	if err != nil || copyErr != nil {
		return err == nil
	}
	return own.Size() > copied.Size() || own.ModTime().Unix() > copied.ModTime().Unix() // Some tools copy whole seconds.
}
