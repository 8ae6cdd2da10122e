// Package vc implements rollcall vc, and adds VMs to the other commands.
//
// vc.go lists the subcommands. membership.go serves leave, expect and why, and the files doctor*.go serve doctor.
package vc

import (
	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/doctor"
)

// app is one invocation of a command of this package.
type app struct{ *command.App }

// Commands returns rollcall vc with its subcommands.
func Commands(shared *command.App) []*cobra.Command {
	a := &app{App: shared}
	return command.InGroup(command.GroupChange, a.vcCommand())
}

// Checks returns the checks of a VM host for rollcall doctor.
func Checks() doctor.Part { return doctor.Part{DataPlane: checkFence, Host: checkVMHost} }
