package job

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// readStart reads up to n bytes of the input of one start, and then ends that start.
func readStart(t *testing.T, in *input, n int64) string {
	t.Helper()
	fd, err := in.open()
	check(t, err)
	own, err := unix.Dup(int(fd))
	check(t, err)
	in.release()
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
	in := newInput(f)
	if first, second := readStart(t, in, 2), readStart(t, in, 100); first != "re" || second != "rest" {
		t.Errorf("the starts read %q and %q", first, second)
	}
}

// TestPipeIsReplayed restarts while the first start's replay still waits for more input.
func TestPipeIsReplayed(t *testing.T) {
	r, w, err := os.Pipe()
	check(t, err)
	defer r.Close()
	in := newInput(r)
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
	in := newInput(r)
	_, err = in.open()
	check(t, err)
	defer in.release()
	if n, err := io.Copy(io.Discard, in.current); n != size {
		t.Errorf("the first start read %d bytes of %d: %v", n, size, err)
	}
	if _, err := in.open(); !errors.Is(err, errInputLost) {
		t.Errorf("got %v for the second start", err)
	}
}
