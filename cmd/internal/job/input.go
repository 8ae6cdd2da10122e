package job

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// inputMax is the amount of piped input, in bytes, that a wrapper keeps for a restart.
	inputMax = 64 << 20
	// chunkBytes is the amount of input that a command is offered at a time. It fits into the smallest pipe.
	chunkBytes = 4096
)

var errInputLost = fmt.Errorf("it has read more than %d MiB from a pipe, which cannot be repeated; redirect its input from a file", inputMax>>20)

// input gives each start of the command the same standard input. A file is rewound. A pipe or socket is recorded and
// replayed, and loses only the bytes that the command has read, because the rest may be meant for the caller's next
// command. The zero value passes standard input on as it is, which is also right for a terminal.
type input struct {
	source   int  // source is the descriptor of the wrapper's own input.
	isFile   bool // isFile is true if source can be rewound to offset.
	offset   int64
	isStream bool // isStream is true if source is a pipe or a socket.

	// While a feeder exists, only its goroutine may use recorded.
	feeder   *feeder
	recorded []byte
	isLost   atomic.Bool // isLost is true once the command has read more than inputMax.
}

// feeder copies a stream to one start of the command.
type feeder struct {
	command [2]int // command is the pipe that the command reads. It has room for one chunk.
	scratch [2]int // scratch is the pipe through which the feeder looks at a pipe without consuming it.
	stop    [2]int // stop is a pipe whose write end is closed to end the feeder.
	done    chan struct{}
}

func newInput(source int) *input {
	var info unix.Stat_t
	if unix.Fstat(source, &info) == nil && (info.Mode&unix.S_IFMT == unix.S_IFIFO || info.Mode&unix.S_IFMT == unix.S_IFSOCK) {
		return &input{source: source, isStream: true}
	}
	offset, err := unix.Seek(source, 0, io.SeekCurrent)
	return &input{source: source, isFile: err == nil, offset: offset}
}

// open ends the input of the previous start, and returns the descriptor for the next one. The descriptor stays valid
// until the next call of open or close.
func (in *input) open() (uintptr, error) {
	in.close()
	switch {
	case in.isLost.Load():
		return 0, errInputLost
	case in.isFile:
		if _, err := unix.Seek(in.source, in.offset, io.SeekStart); err != nil {
			return 0, os.NewSyscallError("rewind standard input", err)
		}
	case in.isStream:
		f, err := newFeeder()
		if err != nil {
			return 0, fmt.Errorf("create a pipe for standard input: %w", err)
		}
		in.feeder = f
		go in.feed(f)
		return uintptr(f.command[0]), nil
	}
	return uintptr(in.source), nil
}

// close ends the feeder, which then consumes what the command has read of its last chunk.
func (in *input) close() {
	if f := in.feeder; f != nil {
		unix.Close(f.stop[1])
		<-f.done
		closeAll(f.command[0], f.scratch[0], f.scratch[1], f.stop[0])
		in.feeder = nil
	}
}

func closeAll(descriptors ...int) {
	for _, fd := range descriptors {
		unix.Close(fd)
	}
}

// newFeeder creates the pipes of a feeder. After an error the wrapper exits, so no descriptor needs to be closed.
func newFeeder() (*feeder, error) {
	f := &feeder{done: make(chan struct{})}
	for _, ends := range [][]int{f.command[:], f.scratch[:], f.stop[:]} {
		if err := unix.Pipe2(ends, unix.O_CLOEXEC); err != nil {
			return nil, err
		}
	}
	// A pipe with one buffer becomes writable only when it is empty.
	_, err := unix.FcntlInt(uintptr(f.command[1]), unix.F_SETPIPE_SZ, chunkBytes)
	return f, err
}

// feed offers the recorded input and then the source, until the source ends or the feeder is stopped.
func (in *input) feed(f *feeder) {
	defer close(f.done)
	defer unix.Close(f.command[1])
	for rest := in.recorded; len(rest) > 0; {
		chunk := rest[:min(len(rest), chunkBytes)]
		rest = rest[len(chunk):]
		if f.offer(chunk) < len(chunk) {
			return
		}
	}
	for buffer := make([]byte, chunkBytes); f.await(in.source, unix.POLLIN); {
		n, err := f.peek(in.source, buffer)
		if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) {
			continue
		}
		if n <= 0 {
			return
		}
		taken := f.offer(buffer[:n])
		in.consume(buffer[:taken])
		if taken < n {
			return
		}
	}
}

// consume records a chunk that the command has read, and removes it from the source.
func (in *input) consume(chunk []byte) {
	if in.isLost.Load() || len(in.recorded)+len(chunk) > inputMax {
		in.isLost.Store(true)
		in.recorded = nil
	} else {
		in.recorded = append(in.recorded, chunk...)
	}
	if n := min(len(chunk), unread(in.source)); n > 0 { // Another reader may have taken the bytes.
		_, _ = unix.Read(in.source, chunk[:n])
	}
}

// peek copies the next bytes of a pipe or socket without consuming them.
func (f *feeder) peek(source int, buffer []byte) (int, error) {
	n, err := unix.Tee(source, f.scratch[1], len(buffer), unix.SPLICE_F_NONBLOCK)
	if errors.Is(err, unix.EINVAL) {
		n, _, err := unix.Recvfrom(source, buffer, unix.MSG_PEEK|unix.MSG_DONTWAIT)
		return n, err
	}
	if n <= 0 {
		return 0, err
	}
	return unix.Read(f.scratch[0], buffer[:n])
}

// offer waits until the command has read a chunk or the feeder is stopped. It returns the number of bytes read.
func (f *feeder) offer(chunk []byte) int {
	n, _ := unix.Write(f.command[1], chunk)
	if n <= 0 || f.await(f.command[1], unix.POLLOUT) {
		return max(n, 0)
	}
	return max(n-unread(f.command[1]), 0)
}

// await waits for an event of a descriptor. It returns false if the feeder is stopped.
func (f *feeder) await(fd int, event int16) bool {
	polled := []unix.PollFd{{Fd: int32(f.stop[0]), Events: unix.POLLIN}, {Fd: int32(fd), Events: event}}
	for {
		if _, err := unix.Poll(polled, -1); !errors.Is(err, unix.EINTR) {
			return err == nil && polled[0].Revents == 0
		}
	}
}

// unread returns the number of bytes that wait in a pipe or socket.
func unread(fd int) int {
	n, _ := unix.IoctlGetUint32(fd, unix.TIOCINQ)
	return int(n)
}
