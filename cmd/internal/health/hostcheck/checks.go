package hostcheck

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/proctree"
)

// trueProgram is a program on the root file system that does nothing.
const trueProgram = "/bin/true"

var lacksTrue = sync.OnceValue(func() bool {
	_, err := os.Stat(trueProgram)
	return errors.Is(err, fs.ErrNotExist)
})

// trivialCommand returns a command that exits with status 0. A minimal image may lack trueProgram. A worker without
// input then takes its place.
func trivialCommand() *exec.Cmd {
	if lacksTrue() {
		return workerCommand()
	}
	return &exec.Cmd{Path: trueProgram, Args: []string{trueProgram}, Env: []string{}}
}

// blockSize is the size and alignment of a read, in bytes. It satisfies O_DIRECT for sectors of up to 4 KiB.
const blockSize = 4096

// block returns the buffer for reads. It is mapped, so that it is aligned to a page.
var block = sync.OnceValues(func() ([]byte, error) {
	return unix.Mmap(-1, 0, blockSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
})

// readPath reads the start of a file without the cache. For a directory, or if the file system lacks O_DIRECT, it reads
// through the cache and also requests the file system's statistics, which a network file system gets from its server.
//
// The cache can therefore hide a hung disk below squashfs, compressed files on btrfs, ZFS before 2.3, or an overlay of
// these, because they lack or ignore O_DIRECT.
//
// It does not evict the file from the cache instead, because POSIX_FADV_DONTNEED can interrupt the jobs on every CPU.
func readPath(path string) error {
	err := readStart(path, unix.O_DIRECT)
	if !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.EISDIR) {
		return err
	}
	if err := readStart(path, 0); err != nil && !errors.Is(err, unix.EISDIR) {
		return err
	}
	for {
		if err := unix.Statfs(path, new(unix.Statfs_t)); err == nil {
			return nil
		} else if err != unix.EINTR {
			return &fs.PathError{Op: "statfs", Path: path, Err: err}
		}
	}
}

func readStart(path string, flags int) error {
	buffer, err := block()
	if err != nil {
		return fmt.Errorf("allocate a buffer: %w", err)
	}
	file, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOCTTY|flags, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err := file.Read(buffer); err != io.EOF {
		return err
	}
	return nil
}

// outputDelay is how long runProgram waits for the output of processes that outlive a program.
const outputDelay = 100 * time.Millisecond

// runProgram runs a site's program until it exits or ctx ends. It then kills all remaining descendants, and returns
// only when they are gone. The next run therefore cannot start while a process of this run hangs in the kernel.
func runProgram(ctx context.Context, path string, onKill func(output string)) error {
	var output suffixBuffer
	c := exec.CommandContext(ctx, path)
	c.Dir, c.Stdout, c.Stderr, c.WaitDelay = "/", &output, &output, outputDelay
	c.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // A script may signal its own process group.
	c.Cancel = func() error { onKill(output.lastLine()); return c.Process.Kill() }
	err := c.Run()
	killDescendants()
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return nil
	case errors.Is(err, syscall.ENOEXEC):
		return fmt.Errorf("%w; a script must start with a line such as #!/bin/sh", err)
	case errors.Is(err, syscall.ENOENT): // The program itself was found before.
		return fmt.Errorf("%w; check the interpreter in its first line, which must not end in CRLF", err)
	case output.lastLine() != "":
		return fmt.Errorf("%w: %s", err, output.lastLine())
	}
	return err
}

func killDescendants() {
	var tree proctree.Tree
	for pause := time.Millisecond; ; pause = min(2*pause, time.Second) {
		if tree.Reap(); tree.Empty {
			return
		}
		_, _ = tree.SignalAll(syscall.SIGKILL) // The loop repeats the signal.
		time.Sleep(pause)
	}
}

// outputMax is the number of bytes of a program's output that a worker keeps.
const outputMax = 4 << 10

// suffixBuffer keeps the last outputMax bytes that are written to it.
type suffixBuffer struct {
	mu   sync.Mutex
	kept []byte
}

func (b *suffixBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := append(b.kept, p...)
	b.kept = append(all[:0], all[max(0, len(all)-outputMax):]...)
	return len(p), nil
}

// lastLine returns the last line that is not blank.
func (b *suffixBuffer) lastLine() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	text := bytes.TrimSpace(b.kept)
	return string(text[bytes.LastIndexByte(text, '\n')+1:])
}
