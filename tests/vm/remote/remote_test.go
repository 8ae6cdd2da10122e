package remote

import (
	"context"
	"errors"
	"net"
	"testing"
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

	// A slow command does not block others, and can be canceled.
	ctx, giveUp := context.WithCancel(t.Context())
	givenUp := make(chan error)
	go func() {
		_, err := c.Run(ctx, Command{Args: []string{"sleep", "1"}})
		givenUp <- err
	}()
	if _, err := run(Command{Args: []string{"true"}}); err != nil {
		t.Error(err)
	}
	giveUp()
	if err := <-givenUp; !errors.Is(err, context.Canceled) {
		t.Errorf("a canceled command returned %v", err)
	}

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
