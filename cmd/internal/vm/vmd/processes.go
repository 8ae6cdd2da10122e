package vmd

import (
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"rollcall/cmd/internal/vm/vmhost"
)

// vmProcess is a process that runs in this network namespace as the user of a VM.
type vmProcess struct {
	proc string // proc is its directory in /proc.
	user uint32
}

// vmProcesses returns the processes of the VMs that run on this host, whatever the configuration says.
func vmProcesses() (all []vmProcess) {
	if len(idsOfTaps()) == 0 {
		return nil
	}
	own, _ := os.Readlink("/proc/self/ns/net")
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, p := range processes {
		if namespace, _ := os.Readlink(p + "/ns/net"); namespace != own {
			continue
		}
		if user, _ := vmhost.UserOfProcess(p); user >= firstUser {
			all = append(all, vmProcess{p, user})
		}
	}
	return all
}

// idsOfTaps returns the IDs of the VMs whose tap devices exist.
func idsOfTaps() (ids []uint64) {
	devices, _ := net.Interfaces()
	for _, d := range devices {
		if id, _ := strconv.ParseUint(strings.TrimPrefix(d.Name, "vm"), 10, 64); d.Name == deviceOf(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// dirsOfProcesses returns, by ID, the directories of the VMs that run on this host. A VM's process works in the
// directory or uses a file in it.
func dirsOfProcesses() map[uint64]string {
	dirs := map[uint64]string{}
	for _, p := range vmProcesses() {
		for _, dir := range dirsUsedBy(p.proc) {
			if id := idOfDir(dir); userOf(id) == p.user && isVMDir(dir) {
				dirs[id] = dir
			}
		}
	}
	return dirs
}

// dirsUsedBy returns the working directory of a process, and the directories of its open files.
func dirsUsedBy(proc string) []string {
	working, _ := os.Readlink(proc + "/cwd")
	dirs := []string{working}
	files, _ := filepath.Glob(proc + "/fd/*")
	for _, f := range files {
		if path, _ := os.Readlink(f); filepath.IsAbs(path) {
			dirs = append(dirs, filepath.Dir(path))
		}
	}
	return dirs
}
