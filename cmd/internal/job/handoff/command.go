package handoff

import (
	"cmp"
	"os"

	"rollcall/view/publish"
)

// OwnCommand returns the command that runs one of this program's subcommands on any node, with the given socket.
func OwnCommand(socket, subcommand string, args ...string) []string {
	path, _ := os.Executable() // Without /proc, the other nodes search their PATH.
	command := []string{cmp.Or(path, "rollcall"), subcommand}
	if socket != publish.DefaultSocket {
		command = append(command, "--socket="+socket)
	}
	return append(command, args...)
}
