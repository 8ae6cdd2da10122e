package client

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/proctree"
)

const (
	// pipeTimeout is how long a descendant of a command may keep a pipe open after the command has exited.
	pipeTimeout = time.Second
	// pipeBytes is the largest capacity that a user can give a pipe by default.
	pipeBytes = 1 << 20
)

// capture runs a command, and returns all that the command itself has written. exec.Cmd would drop the unread part
// after its WaitDelay, which can pass on a busy host.
func capture(cmd *exec.Cmd) (stdout, stderr string, err error) {
	output, err := openPipe()
	if err != nil {
		return "", "", err
	}
	messages, err := openPipe()
	if err != nil {
		_, _ = output.finish(time.Now())
		return "", "", err
	}
	cmd.Stdout, cmd.Stderr = output.writer, messages.writer
	err = proctree.RunAside(cmd)
	deadline := time.Now().Add(pipeTimeout)
	stdout, readErr := output.finish(deadline)
	stderr, _ = messages.finish(deadline) // The messages only explain a failure.
	if readErr != nil {
		return "", stderr, readErr
	}
	return stdout, stderr, err
}

// pipe collects one stream of a command.
type pipe struct {
	reader, writer *os.File
	reading        sync.WaitGroup // reading waits for the goroutine that sets text and err.
	text           bytes.Buffer
	err            error
}

func openPipe() (*pipe, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	p := &pipe{reader: reader, writer: writer}
	p.reading.Go(func() { _, p.err = p.text.ReadFrom(reader) })
	return p, nil
}

// finish closes the pipe, and returns its text. If it has not read to the end by the deadline, it adds the bytes that
// are still in the pipe.
func (p *pipe) finish(deadline time.Time) (string, error) {
	defer p.reader.Close()
	p.writer.Close()
	_ = p.reader.SetReadDeadline(deadline) // Every pipe supports deadlines.
	p.reading.Wait()
	if !errors.Is(p.err, os.ErrDeadlineExceeded) {
		return p.text.String(), p.err
	}
	raw, err := p.reader.SyscallConn()
	if err != nil {
		return "", err
	}
	err = raw.Control(func(fd uintptr) {
		rest := make([]byte, pipeBytes)
		n, _ := unix.Read(int(fd), rest) // The descriptor does not block, so the call fails only if the pipe is empty.
		p.text.Write(rest[:max(n, 0)])
	})
	return p.text.String(), err
}
