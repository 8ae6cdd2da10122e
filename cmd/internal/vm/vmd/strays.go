package vmd

import (
	"errors"
	"os"
	"slices"

	"rollcall/cmd/internal/vm/vmhost"
)

// A stray is a VM that runs although its directory was deleted, so that no driver can adopt it. It keeps running for as
// long as it is assigned to this host or waits for it, because its process holds the only copy of a local disk.
// Otherwise it must end, because another host may run the VM (V1).

// findStrays returns, by ID, the processes of the VMs that have a tap device, and use no VM directory other than
// their own in dirs. The caller must drop those that a driver adopts.
func findStrays(dirs map[uint64]string) map[uint64][]*os.Process {
	strays, processes := map[uint64][]*os.Process{}, vmProcesses()
	for _, id := range idsOfTaps() {
		for _, p := range processes {
			if p.User != userOf(id) || usesOtherVMDir(p, dirs[id]) {
				continue
			}
			if handle, err := os.FindProcess(p.PID); err == nil {
				strays[id] = append(strays[id], handle)
			}
		}
	}
	return strays
}

// usesOtherVMDir reports whether a process uses an existing VM directory other than own. It then belongs to another VM
// with the same user, or to another service.
func usesOtherVMDir(p vmhost.Process, own string) bool {
	return slices.ContainsFunc(dirsUsedBy(p.PID), func(dir string) bool { return dir != own && isVMDir(dir) })
}

// endStrays kills the strays that a valid view neither assigns to this host nor lets wait for it.
func (rec *reconciler) endStrays(p *pass) {
	for id := range rec.strays {
		if p.desired.Valid && p.assigned[id] == nil && !slices.Contains(p.desired.Wait, id) {
			rec.endStray(id)
		}
	}
}

func (rec *reconciler) endStray(id uint64) {
	for _, process := range rec.strays[id] {
		// Before Linux 5.3, the handle is only a PID, which another process may have by now.
		if user, _ := vmhost.UserOfProcess(process.Pid); user != userOf(id) {
			continue
		}
		if err := process.Kill(); !errors.Is(err, os.ErrProcessDone) {
			rec.log.Warn().Err(err).Uint64("id", id).Int("pid", process.Pid).Msg("ending a VM whose directory was deleted")
		}
	}
	delete(rec.strays, id)
}
