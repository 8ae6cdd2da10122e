// Package setup implements the commands that configure a node: init, config, keygen and key.
//
// Each command is in the file of the same name, except that key.go also has keygen. Package inventory turns a site's
// list of nodes into groups.
package setup

import (
	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
)

// app is one invocation of a command of this package.
type app struct {
	*command.App
	host localHost
}

// Commands returns the commands that configure a node.
func Commands(shared *command.App) []*cobra.Command {
	a := &app{App: shared, host: realHost{}}
	return command.InGroup(command.GroupSetUp, a.initCommand(), a.configCommand(), a.keygenCommand(), a.keyCommand())
}
