package clitest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"rollcall/cmd/internal/cli/command"
)

// Result is the outcome of a command line.
type Result struct {
	Code           int
	Stdout, Stderr string
}

// Invoke runs one command line, with the socket in ROLLCALL_SOCKET.
func Invoke(ctx context.Context, commands command.CommandSet, socket string, args ...string) Result {
	var out, errs bytes.Buffer
	env := command.Environment{Stdout: &out, Stderr: &errs, Getenv: func(name string) string {
		if name == "ROLLCALL_SOCKET" {
			return socket
		}
		return ""
	}}
	env.Lookup = func(_ context.Context, host string) ([]netip.Addr, error) {
		return nil, errors.New("tests resolve no names: " + host)
	}
	code := command.Run(ctx, env, commands, args)
	hide := func(s string) string { return strings.ReplaceAll(s, socket, "SOCKET") }
	return Result{code, hide(out.String()), hide(errs.String())}
}

func (r Result) String() string {
	s := r.Stdout
	for line := range strings.Lines(r.Stderr) {
		s += "stderr: " + line
	}
	return s + fmt.Sprintf("exit %d\n", r.Code)
}
