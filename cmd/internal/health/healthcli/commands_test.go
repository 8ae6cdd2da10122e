package healthcli

import (
	"context"
	"os"
	"slices"
	"testing"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/setup"
	"rollcall/cmd/internal/health/hostcheck"
)

// commands returns this package's commands, and those that create key files.
func commands(a *command.App) []*cobra.Command { return slices.Concat(Commands(a), setup.Commands(a)) }

func TestMain(m *testing.M) {
	hostcheck.BecomeWorker()
	os.Exit(m.Run())
}

func invoke(ctx context.Context, socket string, args ...string) clitest.Result {
	return clitest.Invoke(ctx, commands, socket, args...)
}
