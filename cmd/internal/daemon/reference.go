package daemon

import "github.com/spf13/cobra"

// Command returns the command line of rollcalld, from which docs/reference/cli.md is generated.
func Command() *cobra.Command { return command() }
