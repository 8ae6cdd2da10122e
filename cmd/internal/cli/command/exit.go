package command

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"rollcall/view/publish"
)

// The exit codes.
const (
	ExitOK          = 0
	ExitError       = 1
	ExitNoView      = 2
	ExitUnreachable = 3
	ExitTimeout     = 4
	ExitGuestLost   = 5 // Only the commands that migrate VMs use this code.
)

// CodedError is an error that selects the exit code, even if another error wraps it.
type CodedError struct {
	Code int
	Text string
}

func (e *CodedError) Error() string { return e.Text }

// SilentExit is an exit code that a command returns as its error, such as that of a job. No message is printed for it.
type SilentExit int

func (s SilentExit) Error() string { return fmt.Sprintf("exit code %d", int(s)) }

// HandleExit lets exit report the result of c and choose the exit code. It also receives the errors of flags and
// arguments.
func (a *App) HandleExit(c *cobra.Command, exit func(error) int) {
	if a.exitHandlers == nil {
		a.exitHandlers = map[*cobra.Command]func(error) int{}
	}
	a.exitHandlers[c] = exit
}

// ErrNoView means that the view cannot be trusted, because none was installed or its lease has expired.
var ErrNoView = &CodedError{Code: ExitNoView, Text: "no valid view"}

// ErrInterrupted means that a signal ended the command before it was complete.
var ErrInterrupted = errors.New("interrupted")

// exitCode maps an error to one of the documented exit codes.
func exitCode(err error) int {
	coded, isCoded := errors.AsType[*CodedError](err)
	switch {
	case err == nil, errors.Is(err, context.Canceled): // Ctrl-C is the normal way to end a watch.
		return ExitOK
	case isCoded:
		return coded.Code
	case errors.Is(err, publish.ErrTimeout), errors.Is(err, context.DeadlineExceeded):
		return ExitTimeout
	case errors.Is(err, publish.ErrUnreachable):
		return ExitUnreachable
	}
	return ExitError
}
