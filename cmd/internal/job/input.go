package job

import (
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// inputMax is the amount of piped input, in bytes, that a wrapper keeps for a restart.
const inputMax = 64 << 20

var errInputLost = fmt.Errorf("it has read more than %d MiB from a pipe, which cannot be repeated; redirect its input from a file", inputMax>>20)

// input gives each start of the command the same standard input. A file is rewound, and a pipe is recorded and
// replayed. The zero value passes standard input on as it is, which is also right for a terminal.
type input struct {
	file   *os.File // file is nil unless the input can be rewound.
	offset int64

	pipe    *os.File // pipe is nil unless the input is recorded.
	current *os.File // current is the command's end of its own pipe, between open and release.
	// mutex guards the fields below. reading is held while pipe is read, so that a replay need not wait for new input.
	mutex, reading sync.Mutex
	recorded       []byte
	dropped        int  // dropped counts the bytes before recorded that were given up because of inputMax.
	ended          bool // ended is true once pipe has no more data.
}

func newInput(f *os.File) *input {
	info, err := f.Stat()
	if err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0 {
		return &input{pipe: f}
	}
	if offset, err := f.Seek(0, io.SeekCurrent); err == nil {
		return &input{file: f, offset: offset}
	}
	return &input{}
}

// open returns the descriptor for the next start. The caller must call release after the start.
func (in *input) open() (uintptr, error) {
	switch {
	case in.file != nil:
		_, err := in.file.Seek(in.offset, io.SeekStart)
		return in.file.Fd(), err
	case in.pipe == nil:
		return 0, nil
	}
	in.mutex.Lock()
	defer in.mutex.Unlock()
	if in.dropped > 0 {
		return 0, errInputLost
	}
	var ends [2]int // os.Pipe would make the command's end nonblocking.
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
		return 0, fmt.Errorf("create a pipe for standard input: %w", err)
	}
	in.current = os.NewFile(uintptr(ends[0]), "input")
	go in.replay(os.NewFile(uintptr(ends[1]), "input"))
	return uintptr(ends[0]), nil
}

func (in *input) release() {
	if in.current != nil {
		in.current.Close()
	}
}

// replay writes the input from its beginning, until it ends or the command no longer reads it.
func (in *input) replay(w *os.File) {
	defer w.Close()
	for position := 0; ; {
		data, ended := in.after(position)
		if len(data) == 0 && ended {
			return
		}
		if len(data) == 0 {
			in.readMore(position)
		} else if _, err := w.Write(data); err != nil {
			return
		}
		position += len(data)
	}
}

// after returns the recorded data from a position, and whether no more will follow.
func (in *input) after(position int) (data []byte, ended bool) {
	in.mutex.Lock()
	defer in.mutex.Unlock()
	if position < in.dropped { // The replay belongs to a start that has ended.
		return nil, true
	}
	return in.recorded[position-in.dropped:], in.ended
}

// readMore records the data after a position, unless the replay of an earlier start has done so meanwhile.
func (in *input) readMore(position int) {
	in.reading.Lock()
	defer in.reading.Unlock()
	if data, ended := in.after(position); len(data) > 0 || ended {
		return
	}
	chunk := make([]byte, 64<<10)
	n, err := in.pipe.Read(chunk)
	in.mutex.Lock()
	defer in.mutex.Unlock()
	if in.ended = err != nil; position+n > inputMax {
		in.recorded, in.dropped = nil, position
	}
	in.recorded = append(in.recorded, chunk[:n]...)
}
