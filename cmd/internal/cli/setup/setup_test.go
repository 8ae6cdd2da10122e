package setup

import (
	"context"

	"rollcall/cmd/internal/cli/clitest"
)

func invoke(ctx context.Context, socket string, args ...string) clitest.Result {
	return clitest.Invoke(ctx, Commands, socket, args...)
}
