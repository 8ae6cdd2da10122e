package job

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// readStart reads up to n bytes of the input of a new start.
func readStart(t *testing.T, in *input, n int64) string {
	t.Helper()
	fd, err := in.open()
	check(t, err)
	own, err := unix.Dup(int(fd))
	check(t, err)
	f := os.NewFile(uintptr(own), "input")
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, n))
	check(t, err)
	return string(text)
}

func TestFileIsRewoundToItsFirstPosition(t *testing.T) {
	path := filepath.Join(t.TempDir(), "input")
	check(t, os.WriteFile(path, []byte("skipped rest"), 0o600))
	f, err := os.Open(path)
	check(t, err)
	defer f.Close()
	_, err = f.Seek(8, io.SeekStart)
	check(t, err)
	in := newInput(int(f.Fd()))
	if first, second := readStart(t, in, 2), readStart(t, in, 100); first != "re" || second != "rest" {
		t.Errorf("the starts read %q and %q", first, second)
	}
}

// TestPipeIsReplayed restarts while the first start's replay still waits for more input.
func TestPipeIsReplayed(t *testing.T) {
	r, w, err := os.Pipe()
	check(t, err)
	defer r.Close()
	in := newInput(int(r.Fd()))
	defer in.close()
	w.WriteString("one ")
	first, second := readStart(t, in, 4), readStart(t, in, 4)
	w.WriteString("two")
	w.Close()
	if third := readStart(t, in, 100); first != "one " || second != "one " || third != "one two" {
		t.Errorf("the starts read %q, %q and %q", first, second, third)
	}
}

func TestLongPipePassesThroughButPreventsRestart(t *testing.T) {
	r, w, err := os.Pipe()
	check(t, err)
	defer r.Close()
	const size = inputMax + 1<<20
	go func() {
		defer w.Close()
		w.Write(make([]byte, size))
	}()
	in := newInput(int(r.Fd()))
	defer in.close()
	if n := len(readStart(t, in, 2*size)); n != size {
		t.Errorf("the first start read %d bytes of %d", n, size)
	}
	if _, err := in.open(); !errors.Is(err, errInputLost) {
		t.Errorf("got %v for the second start", err)
	}
}

// TestUnreadInputIsLeftForTheNextCommand covers a wrapper in a loop such as "while read", and in a script that a shell
// reads from its own input.
func TestUnreadInputIsLeftForTheNextCommand(t *testing.T) {
	var pipe [2]int
	check(t, unix.Pipe2(pipe[:], unix.O_CLOEXEC))
	socket, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	check(t, err)
	for name, ends := range map[string][2]int{"pipe": pipe, "socket": socket} {
		_, err := unix.Write(ends[1], []byte("one two three"))
		check(t, errors.Join(err, unix.Close(ends[1])))
		source, in := os.NewFile(uintptr(ends[0]), name), newInput(ends[0])
		defer source.Close()
		starts := readStart(t, in, 0) + readStart(t, in, 4) + readStart(t, in, 2) + readStart(t, in, 8)
		in.close()
		if rest, _ := io.ReadAll(source); starts != "one onone two " || string(rest) != "three" {
			t.Errorf("%s: the starts read %q and left %q", name, starts, rest)
		}
	}
}
