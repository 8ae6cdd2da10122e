package vmd

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rollcall/cmd/internal/vm/vmhost"
)

// dirsOfProcesses returns, by ID, the directories of the VMs that run on this host, whatever the configuration says. A
// VM's process is in this network namespace, runs as the VM's user, and works in the directory or uses a file in it.
func dirsOfProcesses() map[uint64]string {
	dirs := map[uint64]string{}
	devices, _ := net.Interfaces()
	if !slices.ContainsFunc(devices, func(d net.Interface) bool { return strings.HasPrefix(d.Name, "vm") }) {
		return dirs
	}
	own, _ := os.Readlink("/proc/self/ns/net")
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, p := range processes {
		if namespace, _ := os.Readlink(p + "/ns/net"); namespace != own {
			continue
		}
		if user, _ := vmhost.UserOfProcess(p); user >= firstUser {
			for _, dir := range dirsUsedBy(p) {
				if id := idOfDir(dir); userOf(id) == user && isVMDir(dir) {
					dirs[id] = dir
				}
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
