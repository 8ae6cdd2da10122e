package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"time"

	"rollcall/view/publish"
)

// startupTimeout returns how long a new cluster may take to agree. The kernel verifies the BPF programs of each node
// separately, and the first daemons exchange RPCs while others are still loading. On two CPUs, 256 nodes have agreed
// after 34 s, using 0.20 s of CPU time each. The timeout is far longer, because other work may take most of the CPU
// time.
func startupTimeout(nodes int) time.Duration {
	const each = 5 * time.Second
	return 30*time.Second + time.Duration(nodes)*each/time.Duration(runtime.NumCPU())
}

// WithStartupTimeout returns a context that allows enough time for the given number of daemons to start.
func WithStartupTimeout(ctx context.Context, nodes int) (context.Context, context.CancelFunc) {
	within := startupTimeout(nodes)
	return context.WithTimeoutCause(ctx, within, fmt.Errorf("timed out after %v", within))
}

// Launch creates a cluster, starts it, and waits until all nodes agree. It returns their view and writes progress
// messages to out. If it fails, it removes everything that it created.
func Launch(ctx context.Context, out io.Writer, o Options) (*Cluster, *publish.Document, error) {
	began := time.Now()
	c, err := Build(o)
	if err != nil {
		return nil, nil, err
	}
	fmt.Fprintf(out, "Starting a cluster of %s.\n", c.describe())
	ctx, cancel := WithStartupTimeout(ctx, len(c.Names()))
	defer cancel()
	d, err := c.StartAndAgree(ctx)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("the cluster did not form: %w", err), c.Down())
	}
	fmt.Fprintf(out, "All nodes agreed on the membership after %v.\n\n", time.Since(began).Round(time.Millisecond))
	return c, d, nil
}

// describe returns the size and the heartbeat interval of the cluster as a phrase.
func (c *Cluster) describe() string {
	o := c.Options()
	s := fmt.Sprintf("%d nodes", o.Nodes)
	if o.Groups > 1 {
		s += fmt.Sprintf(" in %d groups", o.Groups)
	}
	return s + fmt.Sprintf(" with a heartbeat every %v", o.Interval)
}

// StartAndAgree starts all daemons and waits until they share one view.
func (c *Cluster) StartAndAgree(ctx context.Context) (*publish.Document, error) {
	if err := c.Start(c.Names()...); err != nil {
		return nil, err
	}
	if err := c.WaitForAPI(ctx, c.Names()...); err != nil {
		return nil, err
	}
	w, err := c.Watch(c.Names()...)
	if err != nil {
		return nil, err
	}
	defer w.Stop()
	return w.AllAlive(ctx, c.Names()...)
}

// StartVMHosts starts rollcall-vmd on those of the named nodes that host VMs, or on all VM hosts if no names are given.
// If the directory images exists, it first copies the boot images from there.
func (c *Cluster) StartVMHosts(images string, names ...string) error {
	hosts := slices.Clone(c.Options().VMHosts)
	if len(names) > 0 {
		hosts = slices.DeleteFunc(hosts, func(host string) bool { return !slices.Contains(names, host) })
	}
	if len(hosts) == 0 {
		return nil
	}
	err := os.MkdirAll(c.Images(), 0o755)
	if _, statErr := os.Stat(images); err == nil && statErr == nil {
		// If the files exist, an earlier call has copied them.
		if err = os.CopyFS(c.Images(), os.DirFS(images)); errors.Is(err, fs.ErrExist) {
			err = nil
		}
	}
	if err != nil {
		return fmt.Errorf("copy the VM boot images: %w", err)
	}
	return c.StartVMD(hosts...)
}

// Incarnation returns a node's incarnation in a view, or "" if the node is not a member.
func Incarnation(d *publish.Document, name string) string {
	for _, m := range d.Members {
		if m.Name == name {
			return m.Incarnation
		}
	}
	return ""
}

// Without returns a copy of names that lacks the excluded names.
func Without(names []string, excluded ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(n string) bool { return slices.Contains(excluded, n) })
}
