// Package slurmcli implements rollcall slurm. Package nodesync decides what happens to each node.
package slurmcli

import (
	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
)

// app is one invocation of a command of this package.
type app struct{ *command.App }

// Commands returns rollcall slurm with its subcommands.
func Commands(shared *command.App) []*cobra.Command {
	a := &app{App: shared}
	return command.InGroup(command.GroupChange, a.slurmCommand())
}
