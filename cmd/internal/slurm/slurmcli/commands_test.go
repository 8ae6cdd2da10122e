package slurmcli

import (
	"context"
	"flag"
	"os"
	"testing"

	"rollcall/cmd/internal/cli/clitest"
)

func TestMain(m *testing.M) {
	// Parallel tests spend most of their time waiting for a command's timeout.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

func invoke(ctx context.Context, socket string, args ...string) clitest.Result {
	return clitest.Invoke(ctx, Commands, socket, args...)
}
