package vmd

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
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
		if user := userOfProcess(p); user >= firstUser {
			for _, dir := range dirsUsedBy(p) {
				id, _ := strconv.ParseUint(strings.TrimPrefix(filepath.Ext(dir), "."), 10, 64)
				if userOf(id) == user && isVMDir(dir) {
					dirs[id] = dir
				}
			}
		}
	}
	return dirs
}

// userOfProcess returns the real user of the process with the given directory in /proc, or 0 if that is unknown.
func userOfProcess(proc string) (user uint32) {
	status, _ := os.ReadFile(proc + "/status")
	_, line, _ := strings.Cut(string(status), "\nUid:")
	_, _ = fmt.Sscan(line, &user)
	return user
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
