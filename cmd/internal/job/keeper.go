package job

import (
	"context"
	"io"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/loss"
	"rollcall/cmd/internal/job/private"
)

// KeeperCommand is the subcommand of rollcall that calls Keep.
const KeeperCommand = "keeper"

// These are the modes of Keep.
const (
	stepMode   = "step"   // The wrapper has started the keeper as a Slurm step.
	localMode  = "local"  // The keeper is a child of the wrapper.
	remoteMode = "remote" // The wrapper has started the keeper through ssh.
)

// Keep runs the daemon of a private cluster on this node until the input ends. It uses only the options Getenv and
// Stdout.
func Keep(mode string, input io.Reader, o Options) {
	k := &private.Keeper{Input: input, Output: o.Stdout, Signals: proctree.Signals()}
	switch mode {
	case stepMode:
		k.Node = o.Getenv("SLURMD_NODENAME")
	case remoteMode:
		k.AwaitDesertion = awaitDesertion
	}
	k.Run()
}

// awaitDesertion returns when the wrapper's node is lost, and has not come back in the time in which a wrapper that was
// only cut off could restart its job. It also returns when ctx is done.
func awaitDesertion(ctx context.Context, socket, node string, grace time.Duration) {
	const linger, lingerPerGrace = 10 * time.Second, 8
	const retryTime = 2 * time.Second
	for isBack := true; isBack && ctx.Err() == nil; {
		w, err := loss.NewWatch(ctx, socket, []string{node})
		if err != nil {
			interruptible.Sleep(ctx, retryTime)
			continue
		}
		_, _ = w.Wait(ctx, false) // It fails only if ctx is done.
		interruptible.Sleep(ctx, linger+lingerPerGrace*grace)
		isBack = w.IsReachable(ctx, node)
	}
}
