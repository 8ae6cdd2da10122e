package vmd

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/vm/vmhost"
)

// vmProcesses returns the processes that run in this network namespace as the user of a VM, whatever the configuration
// says.
func vmProcesses() []vmhost.Process {
	if len(idsOfTaps()) == 0 {
		return nil
	}
	own, _ := os.Readlink("/proc/self/ns/net")
	all, _ := vmhost.Processes() // If a process is missed, its tap device still keeps rollcalld from releasing the VM.
	return slices.DeleteFunc(all, func(p vmhost.Process) bool {
		namespace, _ := os.Readlink(vmhost.ProcDir(p.PID) + "/ns/net")
		return p.User < firstUser || namespace != own
	})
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
		for _, dir := range dirsUsedBy(p.PID) {
			if id := idOfDir(dir); userOf(id) == p.User && isVMDir(dir) {
				dirs[id] = dir
			}
		}
	}
	return dirs
}

// dirsUsedBy returns the working directory of a process, and the directories of its open files.
func dirsUsedBy(pid int) []string {
	proc := vmhost.ProcDir(pid)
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
