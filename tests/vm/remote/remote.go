// Package remote runs commands at the other end of a connection. Several commands may run concurrently.
package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os/exec"
	"strings"
)

const service = "Commands"

// Command is a program with its arguments and its standard input.
type Command struct {
	Args  []string
	Input []byte
}

// Result is the output and the exit status of a command. Output includes standard error if the command failed. Status
// is -1 if a signal killed the command.
type Result struct {
	Output []byte
	Status int
}

// commands is the server's net/rpc service.
type commands struct{}

// Run runs a command and waits for it to exit.
func (commands) Run(o Command, a *Result) error {
	if len(o.Args) == 0 {
		return errors.New("no command")
	}
	c := exec.Command(o.Args[0], o.Args[1:]...)
	c.Stdin = bytes.NewReader(o.Input)
	output, err := c.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		output = append(output, exit.Stderr...)
	} else if err != nil {
		return err
	}
	*a = Result{output, c.ProcessState.ExitCode()}
	return nil
}

// Serve runs the commands that arrive on c until the client disconnects.
func Serve(c io.ReadWriteCloser) error {
	s := rpc.NewServer()
	if err := s.RegisterName(service, commands{}); err != nil {
		return fmt.Errorf("serve commands: %w", err)
	}
	s.ServeConn(c)
	return nil
}

// Client sends commands to a server.
type Client struct{ rpc *rpc.Client }

// NewClient returns a client that uses c. The server may start later, and commands wait for it.
func NewClient(c io.ReadWriteCloser) *Client { return &Client{rpc.NewClient(c)} }

// Close closes the connection. It does not stop running commands.
func (c *Client) Close() error { return c.rpc.Close() }

// ErrDisconnected is wrapped by the error of a command whose connection has ended.
var ErrDisconnected = errors.New("the connection to the server has ended")

// Failure is the error of a command that exited with a non-zero status.
type Failure struct {
	Args   []string
	Status int
	Output string
}

func (f *Failure) Error() string {
	return fmt.Sprintf("%s: exit status %d: %s", strings.Join(f.Args, " "), f.Status, strings.TrimSpace(f.Output))
}

// Run runs a command and returns its output. Canceling ctx ends the wait, but not the command.
func (c *Client) Run(ctx context.Context, o Command) (string, error) {
	var a Result
	call := c.rpc.Go(service+".Run", o, &a, make(chan *rpc.Call, 1))
	select {
	case <-ctx.Done():
		return "", fmt.Errorf("%s: %w", strings.Join(o.Args, " "), context.Cause(ctx))
	case <-call.Done:
	}
	if refused, ok := errors.AsType[rpc.ServerError](call.Error); ok {
		return "", fmt.Errorf("%s: %w", strings.Join(o.Args, " "), refused)
	}
	if call.Error != nil {
		return "", fmt.Errorf("%s: %w: %w", strings.Join(o.Args, " "), ErrDisconnected, call.Error)
	}
	if a.Status != 0 {
		return string(a.Output), &Failure{o.Args, a.Status, string(a.Output)}
	}
	return string(a.Output), nil
}
