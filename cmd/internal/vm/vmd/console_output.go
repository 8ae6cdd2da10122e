package vmd

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/vm/vmd/console"
)

// Every user can read a VM's status, and a console may show passwords. No console output therefore goes into a report.
// Instead, the console of a VM that has exited remains readable for the users who may use it.

// consoleTimeout limits how long reading one VM's console may delay other work.
const consoleTimeout = time.Second

// exitReason returns why a VM has exited, as far as its last console output shows that. It never quotes the output.
func exitReason(name, output string) string {
	why := "it exited"
	switch {
	case strings.TrimSpace(output) == "":
		return "it exited without any console output"
	case strings.Contains(console.Text(output), "Kernel panic - not syncing"):
		why = "it exited after a kernel panic"
	}
	return why + "; see rollcall vc console " + name + " --log"
}

// withoutConsoleOutput returns a stored reason without the console output that releases up to 0.8 have appended to it.
func withoutConsoleOutput(why string) string {
	why, _, _ = strings.Cut(why, "; last console output")
	return why
}

// exitOutput is the last console output of a VM that has exited.
type exitOutput struct {
	name string
	id   uint64
	text string
}

// exitOutputsMax limits the VMs whose exitOutput a host remembers.
const exitOutputsMax = 256

// recordExit remembers the last output of a VM that has exited, in place of any earlier one.
func (c *consoles) recordExit(output exitOutput) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.exits = append(slices.DeleteFunc(c.exits, func(e exitOutput) bool { return e.name == output.name }), output)
	c.exits = c.exits[max(0, len(c.exits)-exitOutputsMax):]
}

// takeExit forgets the output of the latest exit of a VM with the given name, and returns it if it was this VM's. The
// caller must hold c.mu.
func (c *consoles) takeExit(name string, id uint64) string {
	i := slices.IndexFunc(c.exits, func(e exitOutput) bool { return e.name == name })
	if i < 0 {
		return ""
	}
	exit := c.exits[i]
	c.exits = slices.Delete(c.exits, i, i+1)
	if exit.id != id {
		return ""
	}
	return exit.text
}

// Console implements console.Machine, with a connection that has already ended.
func (e exitOutput) Console(context.Context) (string, console.Conn, error) {
	return e.text, endedConn{}, nil
}

type endedConn struct{}

func (endedConn) Read([]byte) (int, error)  { return 0, io.EOF }
func (endedConn) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }
func (endedConn) HangUp()                   {}

// restartedConsole is the console of a VM that was restarted after an exit. Its output begins with that of the run before.
type restartedConsole struct {
	console.Machine
	before string
}

// Console implements console.Machine.
func (r restartedConsole) Console(ctx context.Context) (string, console.Conn, error) {
	output, conn, err := r.Machine.Console(ctx)
	return r.before + "\n[rollcall-vmd: the VM has exited, and was restarted]\n" + output, conn, err
}
