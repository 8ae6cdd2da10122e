package job

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/policy"
	"rollcall/view/hostlist"
)

// validityPollTime is the time between two attempts to begin a watch while the view is not valid.
const validityPollTime = 100 * time.Millisecond

// LossWatch applies the wrapper's rule for a lost node on behalf of another program.
type LossWatch struct {
	*setup
	members memberNames
}

// unknownNodesError lists the names that belong to no node.
type unknownNodesError []string

func (e unknownNodesError) Error() string {
	return fmt.Sprintf("the cluster has never had a member named %.300s; rollcall view lists the names", hostlist.Fold(e))
}

// WatchLosses waits for a valid view, and finds the members that the option Nodes names. It fails if a name belongs to
// none. It uses only the options Nodes and Socket.
func WatchLosses(ctx context.Context, o Options) (_ *LossWatch, err error) {
	w := &LossWatch{setup: &setup{Options: o}}
	for w.cluster, err = openCluster(ctx, o.Socket); errors.Is(err, errNoValidView); w.cluster, err = openCluster(ctx, o.Socket) {
		if !interruptible.Sleep(ctx, validityPollTime) {
			return nil, ctx.Err()
		}
	}
	if err != nil {
		return nil, err
	}
	w.members = w.identify(ctx, o.Nodes)
	var unknown unknownNodesError
	var names []string
	for _, written := range o.Nodes {
		if names = append(names, w.members[written]); w.members[written] == "" {
			unknown = append(unknown, written)
		}
	}
	if unknown != nil {
		return nil, unknown
	}
	c := &w.config
	for _, name := range append(slices.Compact(slices.Sorted(slices.Values(names))), w.cluster.self) {
		c.Nodes = append(c.Nodes, policy.Node{Name: name, Watched: true})
	}
	c.Self = len(c.Nodes) - 1
	c.Timing, c.Candidates, c.MaxNodes = w.cluster.timing, c.Self, c.Self
	w.cluster.watch(c)
	return w, nil
}

// Wait blocks until one of the nodes is lost, or all of them if all is true. It returns the lost nodes under the names
// that the caller gave, also if ctx is done first. It must be called only once.
func (w *LossWatch) Wait(ctx context.Context, all bool) (lost []string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l := newLoop(nil)
	l.watch(ctx, w.cluster)
	machine := policy.New(w.config, 0)
	for in := (policy.Input{}); err == nil; {
		in.Now = time.Since(l.began)
		in.View = w.cluster.observe(in.Now)
		out, names := machine.Watch(in)
		slices.Sort(names)
		lost = slices.DeleteFunc(slices.Clone(w.Nodes), func(written string) bool {
			_, isLost := slices.BinarySearch(names, w.members[written])
			return !isLost
		})
		if len(lost) == len(w.Nodes) || len(lost) > 0 && !all {
			return lost, nil
		}
		l.request(ctx, in.Now, &out)
		in, err = l.await(ctx, out.Wake)
	}
	return lost, err
}

// ReportLosses is the process behind publish.WaitLost and rollcall_watch_loss, which programs of every release can
// start. It ends when input does. It prints "watching", and later "lost" with the nodes, separated by commas. In place
// of either line, it can print "unknown" or "error" with a message.
func ReportLosses(nodeset string, input io.Reader, o Options) {
	proctree.Signals() // Nothing reads the channel, because the signals for a job are meant for the program.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		defer cancel()
		_, _ = io.Copy(io.Discard, input)
	}()
	var w *LossWatch
	var lost []string
	var err error
	if o.Nodes, err = hostlist.Expand(nodeset); err == nil && len(o.Nodes) == 0 {
		err = errors.New("the list of nodes is empty")
	}
	if err == nil {
		w, err = WatchLosses(ctx, o)
	}
	if err == nil {
		fmt.Fprintln(o.Stdout, "watching")
		lost, err = w.Wait(ctx, false)
	}
	switch {
	case err == nil:
		fmt.Fprintln(o.Stdout, "lost", strings.Join(lost, ","))
	case errors.As(err, new(unknownNodesError)):
		fmt.Fprintln(o.Stdout, "unknown", err)
	default:
		fmt.Fprintln(o.Stdout, "error", strings.ReplaceAll(err.Error(), "\n", " "))
	}
}
