package remote

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"rollcall/tests/must"
)

func TestRun(t *testing.T) {
	here, there := net.Pipe()
	served := make(chan error)
	go func() { served <- Serve(there) }()
	c := NewClient(here)
	run := func(o Command) (string, error) { return c.Run(t.Context(), o) }

	if out, err := run(Command{Args: []string{"cat"}, Input: []byte("input")}); out != "input" || err != nil {
		t.Errorf("cat printed %q, %v", out, err)
	}
	out, err := run(Command{Args: []string{"sh", "-c", "echo out; echo err >&2; exit 3"}})
	if f := (*Failure)(nil); !errors.As(err, &f) || f.Status != 3 || out != "out\nerr\n" {
		t.Errorf("a failing command returned %q, %v", out, err)
	}
	if _, err := run(Command{Args: []string{"/no/such"}}); err == nil {
		t.Error("a missing program returned no error")
	}
	if _, err := run(Command{}); err == nil {
		t.Error("an empty command returned no error")
	}

	// A slow command does not block others, and can be canceled. This one runs until the test closes the pipe.
	pipe := filepath.Join(t.TempDir(), "pipe")
	must.Do(t, syscall.Mkfifo(pipe, 0o600))
	ctx, giveUp := context.WithCancel(t.Context())
	givenUp := make(chan error)
	go func() {
		_, err := c.Run(ctx, Command{Args: []string{"cat", pipe}})
		givenUp <- err
	}()
	writer, err := os.OpenFile(pipe, os.O_WRONLY, 0) // This waits until the command has started.
	must.Do(t, err)
	if _, err := run(Command{Args: []string{"true"}}); err != nil {
		t.Error(err)
	}
	giveUp()
	if err := <-givenUp; !errors.Is(err, context.Canceled) {
		t.Errorf("a canceled command returned %v", err)
	}
	must.Do(t, writer.Close())

	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if _, err := run(Command{Args: []string{"true"}}); !errors.Is(err, ErrDisconnected) {
		t.Errorf("a command after Close returned %v, want ErrDisconnected", err)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
}
