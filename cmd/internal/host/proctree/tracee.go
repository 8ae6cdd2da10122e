package proctree

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// This file reads and changes a process that its tracer has stopped. It uses /proc, which needs no knowledge of the
// architecture's registers.

// Name returns the first 15 bytes of the name of the file that p has executed. That file may be a script.
func (p Process) Name() string { return strings.TrimSuffix(string(readProc(int(p), "comm")), "\n") }

// Arguments returns the command line of p.
func (p Process) Arguments() []string { return splitStrings(readProc(int(p), "cmdline")) }

func splitStrings(area []byte) []string {
	return strings.Split(strings.TrimSuffix(string(area), "\x00"), "\x00")
}

// Rewrite replaces the arguments and the environment of a program that has not executed an instruction yet. The strings
// stay at their addresses, so each function must return as many as it gets, and must make none of them longer.
func (p Process) Rewrite(arguments, environment func([]string) []string) error {
	const argumentsField, environmentField = 45, 47
	memory, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", p), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer memory.Close()
	fields := statFields(int(p))
	if len(fields) <= environmentField {
		return os.ErrProcessDone
	}
	rewrite := func(file string, field int, change func([]string) []string) error {
		address, _ := strconv.ParseInt(string(fields[field]), 10, 64) // A write to the address 0 fails.
		area := readProc(int(p), file)
		before, after := splitStrings(area), change(splitStrings(area))
		if len(after) != len(before) {
			return errors.New("the number of strings has changed")
		}
		var padded []byte
		for i, text := range after {
			if len(text) > len(before[i]) {
				return fmt.Errorf("%q does not fit in place of %q", text, before[i])
			}
			padded = append(append(padded, text...), make([]byte, len(before[i])-len(text)+1)...)
		}
		_, err := memory.WriteAt(padded[:len(area)], address)
		return err
	}
	return errors.Join(rewrite("cmdline", argumentsField, arguments), rewrite("environ", environmentField, environment))
}

// signalInfo is the kernel's siginfo_t for a signal that a process has sent, on a 64-bit architecture.
type signalInfo struct {
	Signal, _, Code, _, Sender int32
	_                          [108]byte
}

// readSignalInfo returns the siginfo_t at an address of a thread. The result is zero if the address is not readable.
func readSignalInfo(thread int, address uint64) *signalInfo {
	var info signalInfo
	_, _ = binary.Decode(readMemory(thread, address, binary.Size(info)), binary.NativeEndian, &info)
	return &info
}

// readPath returns a path under which the caller finds the file whose name is at an address of a thread.
func readPath(thread int, address uint64) string {
	path, _, _ := bytes.Cut(readMemory(thread, address, unix.PathMax), []byte{0})
	if bytes.HasPrefix(path, []byte("/")) {
		return fmt.Sprintf("/proc/%d/root%s", thread, path)
	}
	return fmt.Sprintf("/proc/%d/cwd/%s", thread, path)
}

// readMemory returns fewer bytes than size if the rest is not readable.
func readMemory(thread int, address uint64, size int) []byte {
	memory, err := os.Open(fmt.Sprintf("/proc/%d/mem", thread))
	if err != nil {
		return nil
	}
	defer memory.Close()
	data := make([]byte, size)
	n, _ := memory.ReadAt(data, int64(address))
	return data[:n]
}

// currentCall returns the number and the first two arguments of the system call in which a thread has stopped. The
// number is -1 if it is not known.
func currentCall(thread int) (number int, first, second uint64) {
	if _, err := fmt.Sscan(string(readProc(thread, "syscall")), &number, &first, &second); err != nil {
		return -1, 0, 0
	}
	return number, first, second
}

// isPrivileged reports whether executing a file would give the caller another user, another group or capabilities. It
// returns false if the file system does not answer.
func isPrivileged(path string) bool {
	return unlessHung(func() bool { return grantsPrivileges(path) })
}

// unlessHung returns the result of a check, or false if the check waits for a file system that does not answer.
func unlessHung(check func() bool) bool {
	const timeout = 5 * time.Second
	answer := make(chan bool, 1)
	go func() { answer <- check() }()
	select {
	case result := <-answer:
		return result
	case <-time.After(timeout):
		return false
	}
}

// namesPrivileged reports whether one of the first words of the arguments is the name of a privileged system program.
func namesPrivileged(arguments []string) bool {
	const wordsMax = 16
	words := strings.Fields(strings.Join(arguments, " "))
	return slices.ContainsFunc(words[:min(len(words), wordsMax)], func(word string) bool {
		return grantsPrivileges("/usr/bin/" + filepath.Base(word))
	})
}

func grantsPrivileges(path string) bool {
	const setsGroup = unix.S_ISGID | unix.S_IXGRP
	var file unix.Stat_t
	if unix.Stat(path, &file) != nil || file.Mode&unix.S_IFMT != unix.S_IFREG {
		return false
	}
	changesUser := file.Mode&unix.S_ISUID != 0 && int(file.Uid) != os.Geteuid()
	changesGroup := file.Mode&setsGroup == setsGroup && int(file.Gid) != os.Getegid()
	_, lacksCapabilities := unix.Getxattr(path, "security.capability", nil)
	return changesUser || changesGroup || lacksCapabilities == nil
}

func threadsOf(pid int) (threads []int) {
	for _, entry := range listProc(pid, "task") {
		if thread, err := strconv.Atoi(entry.Name()); err == nil {
			threads = append(threads, thread)
		}
	}
	return threads
}

// processOf returns the process to which a thread belongs, or 0 if /proc does not show the thread.
func processOf(thread int) int { return statusField(thread, "Tgid") }

// tracerOf returns the thread that traces a process, or 0.
func tracerOf(pid int) int { return statusField(pid, "TracerPid") }

func statusField(thread int, name string) (value int) {
	_, rest, _ := strings.Cut(string(readProc(thread, "status")), "\n"+name+":")
	_, _ = fmt.Sscan(rest, &value)
	return value
}
