package vmd

import "github.com/spf13/cobra"

// Command returns the command line of rollcall-vmd, from which docs/reference/cli.md is generated.
func Command() *cobra.Command { return command() }
