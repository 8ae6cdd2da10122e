// Package healthcli implements rollcall findings and rollcall ping, and runs the host checks for rollcall doctor.
package healthcli

import (
	"slices"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/doctor"
)

// app is one invocation of a command of this package.
type app struct{ *command.App }

// Commands returns rollcall findings and rollcall ping.
func Commands(shared *command.App) []*cobra.Command {
	a := &app{App: shared}
	return slices.Concat(
		command.InGroup(command.GroupInspect, a.findingsCommand()),
		command.InGroup(command.GroupSetUp, a.pingCommand()),
	)
}

// Checks returns the host checks for rollcall doctor.
func Checks() doctor.Part { return doctor.Part{Health: runHostChecks} }
