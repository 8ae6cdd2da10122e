// Package cli implements the rollcall command.
//
// Start with run.go, which builds the command tree and maps errors to exit codes. arguments.go, selection.go and
// output.go hold the code that all commands share. Each command is in the file of the same name, and its helpers are in
// files with that prefix. The exceptions are membership.go (leave, join, shutdown, found, readmit and recover),
// compare.go (diff and verify), view.go (watch), key.go (keygen), job.go (run, guard) and arguments.go (completion).
//
// The command reaches the daemon only through view/publish, so it must not import daemon or rpc. It may import all
// other parts of cmd/internal.
package cli
