// Package cli implements the commands of rollcall that inspect and change the membership.
//
// commands.go lists them. Each command is in the file of the same name, and its helpers are in files with that prefix.
// The exceptions are membership.go (leave, join, shutdown, found, readmit and recover), compare.go (diff and verify)
// and view.go (watch).
//
// The directories below hold the rest of the command line's core:
//
//   - command has the global flags, the output formats, the exit codes and shell completion.
//   - describe has the phrases that several commands print.
//   - doctor and setup implement the commands that check and configure a node.
//   - clitest has a fake daemon for tests.
//
// The parts keep their commands in their own directories, and cmd/rollcall assembles them all. Commands reach the
// daemon only through view/publish, so they must not import daemon or rpc.
package cli
