package loss

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/view/hostlist"
)

// Report is the process behind publish.WaitLost and rollcall_watch_loss, which programs of every release can
// start. It ends when input does. It prints "watching", and later "lost" with the nodes, separated by commas. In place
// of either line, it can print "unknown" or "error" with a message.
func Report(socket, nodeset string, input io.Reader, output io.Writer) {
	proctree.Signals() // Nothing reads the channel, because the signals for a job are meant for the program.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		defer cancel()
		_, _ = io.Copy(io.Discard, input)
	}()
	var w *Watch
	var lost []string
	nodes, err := hostlist.Expand(nodeset)
	if err == nil && len(nodes) == 0 {
		err = errors.New("the list of nodes is empty")
	}
	if err == nil {
		w, err = NewWatch(ctx, socket, nodes)
	}
	if err == nil {
		fmt.Fprintln(output, "watching")
		lost, err = w.Wait(ctx, false)
	}
	switch {
	case err == nil:
		fmt.Fprintln(output, "lost", strings.Join(lost, ","))
	case errors.As(err, new(unknownNodesError)):
		fmt.Fprintln(output, "unknown", err)
	default:
		fmt.Fprintln(output, "error", strings.ReplaceAll(err.Error(), "\n", " "))
	}
}
