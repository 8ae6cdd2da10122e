package qemu

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// writeLockByte is the byte of a disk file that QEMU locks while it may write to the file. It is RAW_LOCK_PERM_BASE
// plus the bit number of BLK_PERM_WRITE (block/file-posix.c).
const writeLockByte = 101

// hasWriter reports whether any process holds the write lock on the disk at path. It returns false if that is unknown.
func hasWriter(ctx context.Context, path string) bool {
	answer := make(chan bool, 1)
	go func() { // The storage may hang.
		f, err := os.Open(path)
		if err != nil {
			answer <- false
			return
		}
		defer f.Close()
		lock := unix.Flock_t{Type: unix.F_WRLCK, Start: writeLockByte, Len: 1}
		answer <- unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
	}()
	select {
	case locked := <-answer:
		return locked
	case <-ctx.Done():
		return false
	}
}

// lockLine matches a lock in /proc/PID/fdinfo/FD, and captures the inode number and the first and last byte.
var lockLine = regexp.MustCompile(`(?m)^lock:.* [0-9a-f]+:[0-9a-f]+:([0-9]+) ([0-9]+) ([0-9]+)$`)

// holdsWriteLock reports whether this VM's process holds the write lock on the disk at path.
func (m *Machine) holdsWriteLock(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	inode := strconv.FormatUint(info.Sys().(*syscall.Stat_t).Ino, 10)
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fdinfo/*", m.process.PID))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		for _, lock := range lockLine.FindAllStringSubmatch(string(text), -1) {
			first, _ := strconv.Atoi(lock[2])
			last, _ := strconv.Atoi(lock[3])
			if lock[1] == inode && first <= writeLockByte && writeLockByte <= last {
				return true
			}
		}
	}
	return false
}

// checkNoOtherWriter returns an error if another process may write to a disk of this VM. QEMU 7.2 does not report that
// when it exports the disk (blk_exp_add in block/export/export.c).
func (m *Machine) checkNoOtherWriter(ctx context.Context, path string) error {
	if !filepath.IsAbs(path) {
		path = filepath.Join(m.dir, path)
	}
	if hasWriter(ctx, path) && !m.holdsWriteLock(path) {
		return &rejection{"lock the disk", `Failed to get "write" lock: another process uses ` + path}
	}
	return nil
}
