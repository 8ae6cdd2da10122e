// Package jobcli implements rollcall run and its hidden helper commands.
//
// run.go declares the flags and their help, checks the values, and passes them to package job. loss.go serves
// rollcall wait and the libraries for Go and C.
package jobcli

import (
	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
)

// app is one invocation of a command of this package.
type app struct{ *command.App }

// Commands returns rollcall run, and the hidden commands that it and the libraries start.
func Commands(shared *command.App) []*cobra.Command {
	a := &app{App: shared}
	return append(command.InGroup(command.GroupJobs, a.jobCommand()), a.guardCommand(), a.keeperCommand(), a.reportLossCommand())
}
