package vmd

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
)

// A stray is a VM that runs although its directory was deleted, so that no driver can adopt it. It keeps running for as
// long as it is assigned to this host, because its process holds the only copy of a local disk. It must end once it is
// not, because another host may then run the VM (V1).

// findStrays returns, by ID, the processes of the VMs that have a tap device, but none of the given directories.
func findStrays(dirs map[uint64]string) map[uint64][]*os.Process {
	strays, processes := map[uint64][]*os.Process{}, vmProcesses()
	for _, id := range idsOfTaps() {
		for _, p := range processes {
			if p.user != userOf(id) || dirs[id] != "" || usesOtherVMDir(p, dirs) {
				continue
			}
			pid, _ := strconv.Atoi(filepath.Base(p.proc))
			if handle, err := os.FindProcess(pid); err == nil { // The handle never refers to a later process with that number.
				strays[id] = append(strays[id], handle)
			}
		}
	}
	return strays
}

// usesOtherVMDir reports whether a process works for one of the VMs in dirs. Two VMs can have the same user.
func usesOtherVMDir(p vmProcess, dirs map[uint64]string) bool {
	for _, dir := range dirsUsedBy(p.proc) {
		if dirs[idOfDir(dir)] != "" {
			return true
		}
	}
	return false
}

// endStrays kills the strays that a valid view does not assign to this host.
func (rec *reconciler) endStrays(p *pass) {
	for id, processes := range rec.strays {
		if !p.desired.Valid || p.assigned[id] != nil {
			continue
		}
		for _, process := range processes {
			if err := process.Kill(); !errors.Is(err, os.ErrProcessDone) {
				rec.log.Warn().Err(err).Uint64("id", id).Int("pid", process.Pid).Msg("ending a VM whose directory was deleted")
			}
		}
		delete(rec.strays, id)
	}
}
