package cli

import (
	"context"
	"flag"
	"os"
	"slices"
	"testing"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/setup"
	"rollcall/cmd/internal/job/jobcli"
	"rollcall/cmd/internal/vm/vc"
)

// commands adds key and vc, because the tests of restarts and throttling cover all commands that keep running.
func commands(a *command.App) []*cobra.Command {
	return slices.Concat(Commands(a, vc.NewVMs(a), jobcli.Jobs{App: a}), setup.Commands(a), vc.Commands(a))
}

func TestMain(m *testing.M) {
	// Parallel tests spend most of their time waiting for a command's timeout.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

func invoke(ctx context.Context, socket string, args ...string) clitest.Result {
	return clitest.Invoke(ctx, commands, socket, args...)
}
