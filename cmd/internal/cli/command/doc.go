// Package command holds what all commands of rollcall share: the global flags, the output formats, the exit codes, the
// selection of nodes and shell completion.
//
// [Run] builds the command tree and executes one command line. Each package with commands embeds [App] in a type of its
// own, and cmd/rollcall joins their commands in one [CommandSet].
package command
