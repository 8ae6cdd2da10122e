// Command rollcall-lab runs a cluster of real daemons in network namespaces on one host, injects faults, and shows or
// measures how the cluster responds. It requires root, and does not change the host's own network interfaces.
//
// This package only defines the commands and their flags. The logic is in the other packages of tests/lab.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"rollcall/cmd/testbridge"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	root := command(os.Stdout)
	root.SetArgs(arguments(os.Args))
	err := root.ExecuteContext(ctx)
	stop()
	if status, ok := errors.AsType[exitStatus](err); ok {
		os.Exit(int(status))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "rollcall-lab:", err)
		os.Exit(1)
	}
}

// command returns the root command. All subcommands write to out.
func command(out io.Writer) *cobra.Command {
	root := &cobra.Command{
		Use:           "rollcall-lab",
		Short:         "Run a Rollcall cluster on one host, inject faults, and measure the results",
		Version:       testbridge.Version(),
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(c *cobra.Command, _ []string) error {
			c.SetOut(out)
			if os.Geteuid() != 0 {
				return errors.New("must run as root to create network namespaces and load BPF programs")
			}
			return nil
		},
	}
	root.SetOut(out)
	root.AddCommand(upCommand(), downCommand(), statusCommand(), switchesCommand(), runCommand(), machinesCommand(),
		mpiCommand(), benchCommand(), hogCommand(), floodCommand(), tortureCommand(), ladderCommand(), largeCommand())
	root.AddCommand(loadCommand(), simulateCommand(), execCommand(), sshCommand(), reportCommand(), noiseCommand(), degradedCommand(), rapidCommand())
	root.AddCommand(faultCommands()...)
	root.AddCommand(diskCommands()...)
	return root
}
