package cli

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
	"rollcall/control/rules"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/view"
	"rollcall/view/publish"
)

// The values of --source.
const (
	sourceDaemon = "daemon"
	sourceKernel = "kernel"
)

func (a *app) viewCommand() *cobra.Command {
	var (
		of     command.Selection
		pins   pins
		source string
		watch  bool
	)
	c := &cobra.Command{
		Use:        "view",
		SuggestFor: []string{"members", "nodes", "list", "ls"},
		Short:      "Show the members of the cluster",
		Long: `Show the current view, with one line for each state or, with -o wide, one line for each node.
-o nodeset lists the nodes in the view, or the nodes in the states given with -s. It prints nothing
if there are none. Findings, such as degraded nodes, follow the table unless --no-header is given.

The exit code is 2 if the view is not valid. Either this node has not received a view yet, or its
lease has expired and the cluster may have continued without it.

With --source kernel, the view is read from the pinned BPF maps, which works without the daemon.`,
		Example: `  rollcall view
  rollcall view -o wide -s stale,suspect
  rollcall view -o json -w 'cn[001-064]'
  pdsh -w $(rollcall view -o nodeset -s alive) uptime
  rollcall view --source kernel --pin-dir /sys/fs/bpf/rollcall`,
		Args: command.Exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := of.Parse(c); err != nil {
				return err
			}
			switch {
			case source == sourceKernel && watch:
				return errors.New("--watch cannot be combined with --source kernel, because BPF maps do not report changes")
			case source == sourceKernel:
				return a.kernelView(&pins, &of)
			case source != sourceDaemon:
				return fmt.Errorf("unknown source %q; use %s or %s", source, sourceDaemon, sourceKernel)
			case watch:
				return a.watch(c.Context(), &of)
			}
			ctx, cancel := a.WithTimeout(c.Context())
			defer cancel()
			d, err := a.Inquirer().View(ctx)
			if err != nil {
				return err
			}
			return a.showView(d, &of)
		},
	}
	of.Flags(a.App, c)
	pins.flags(c)
	c.Flags().StringVar(&source, "source", sourceDaemon, "`SOURCE` of the view: "+sourceDaemon+" or "+sourceKernel)
	command.CompleteFlag(c, "source", command.OneOf(sourceDaemon, sourceKernel))
	command.WatchFlag(c, &watch, "print the view again whenever it changes")
	return c
}

func (a *app) watchCommand() *cobra.Command {
	var of command.Selection
	c := &cobra.Command{
		Use:   "watch",
		Short: "Print the view whenever it changes",
		Long: `Print the current view, and print it again after each change until interrupted. With -o json, each
view is one line. If views change faster than the output is read, only the newest one is printed.`,
		Example: "  rollcall watch\n  rollcall watch -o json | jq --unbuffered -c '[.epoch, .counts.alive]'",
		Args:    command.Exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := of.Parse(c); err != nil {
				return err
			}
			return a.watch(c.Context(), &of)
		},
	}
	of.Flags(a.App, c)
	return c
}

// watch prints each new view. It continues if a view is not valid.
func (a *app) watch(ctx context.Context, of *command.Selection) error {
	ctx, cancel := a.WithOptionalTimeout(ctx)
	defer cancel()
	a.Streaming = true
	first := true
	for v := range keepNewest(a.Inquirer().Watch(ctx)) {
		if v.err != nil {
			return v.err
		}
		if !first && a.Output != command.OutputJSON && a.Output != command.OutputNodeset {
			fmt.Fprintln(a.Stdout)
		}
		first = false
		if err := a.printView(v.view, of); err != nil {
			return err
		}
		a.waitUntilRead(ctx)
	}
	return nil
}

// showView prints a view, and returns ErrNoView if the view cannot be trusted.
func (a *app) showView(d *publish.Document, of *command.Selection) error {
	if err := a.printView(d, of); err != nil {
		return err
	}
	switch {
	case d.Instance == 0:
		return fmt.Errorf("%w: none was installed yet; rollcall status shows what this node is waiting for", command.ErrNoView)
	case !d.Valid:
		return fmt.Errorf("%w: this node's lease has expired, and the cluster may have continued without it; rollcall status shows why",
			command.ErrNoView)
	}
	return nil
}

func (a *app) printView(d *publish.Document, of *command.Selection) error {
	if err := of.ResolveIn(a.App, d); err != nil {
		return err
	}
	a.NoteUnanswered(d, of.HasName)
	switch a.Output {
	case command.OutputNodeset:
		return a.Nodeset(of.Names(d))
	case command.OutputJSON:
		return a.JSON(of.Filter(*d))
	}
	shown := of.Filter(*d)
	return publish.Text{Wide: a.Output == command.OutputWide, NoHeader: a.NoHeader}.Write(a.Stdout, &shown)
}

// A slow reader of watch gets only the newest view, because queued views would wrongly claim to be valid.

// watchResult is a view, or the error that ended the stream.
type watchResult struct {
	view *publish.Document
	err  error
}

// keepNewest forwards views to a channel, and replaces a view that has not been received yet with the newer one.
func keepNewest(views iter.Seq2[*publish.Document, error]) <-chan watchResult {
	next := make(chan watchResult, 1)
	go func() {
		defer close(next)
		for d, err := range views {
			select {
			case <-next:
			default:
			}
			next <- watchResult{d, err}
		}
	}()
	return next
}

// waitUntilRead blocks until the reader of standard output has emptied the pipe. It returns immediately if the output
// is not a pipe.
func (a *app) waitUntilRead(ctx context.Context) {
	out, ok := a.Stdout.(*os.File)
	for pause := time.Millisecond; ok && ctx.Err() == nil; pause = min(2*pause, time.Second) {
		if n, err := unix.IoctlGetInt(int(out.Fd()), unix.TIOCINQ); err != nil || n == 0 {
			return
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// pins locates the pinned BPF maps of a cluster.
type pins struct {
	dir     string
	cluster string
}

func (p *pins) flags(c *cobra.Command) {
	c.Flags().StringVar(&p.dir, "pin-dir", "", "`DIRECTORY` of the pinned BPF maps (default: pin_dir in "+config.DefaultPath+")")
	c.Flags().StringVar(&p.cluster, "cluster", "", "`NAME` of the cluster, if several are pinned")
}

// find fills in the directory and the cluster if the user omitted them.
func (p *pins) find() error {
	if p.dir == "" {
		p.dir = configuredPinDir()
	}
	if p.cluster != "" {
		return nil
	}
	clusters, err := kernel.Clusters(p.dir)
	if err != nil {
		return err
	}
	switch len(clusters) {
	case 0:
		return fmt.Errorf("nothing is pinned under %s; no daemon has attached BPF programs on this host", p.dir)
	case 1:
		p.cluster = clusters[0]
		return nil
	}
	return fmt.Errorf("several clusters are pinned under %s; use --cluster with one of %s", p.dir, strings.Join(clusters, ", "))
}

// configuredPinDir returns pin_dir from this host's configuration, or the default if the configuration cannot be read.
func configuredPinDir() string {
	if _, err := os.Stat(config.DefaultPath); err == nil {
		if c, err := config.Load(config.DefaultPath, nil); err == nil {
			return c.PinDir
		}
	}
	return plane.DefaultPinDir
}

func (a *app) kernelView(p *pins, of *command.Selection) error {
	if err := p.find(); err != nil {
		return err
	}
	k, err := kernel.Inspect(p.dir, p.cluster)
	if err != nil {
		return err
	}
	d, warning := kernelDocument(k)
	a.Note("read from %s/%s; the daemon last wrote there %s", p.dir, p.cluster, daemonAge(k))
	if warning != "" {
		a.Note("%s", warning)
	}
	return a.showView(d, of)
}

// kernelDocument builds a view document from the pinned maps. The warning is not empty if the result may be wrong.
func kernelDocument(k *kernel.Pinned) (d *publish.Document, warning string) {
	r := &k.Register
	v := k.View()
	var others []publish.Member
	for slot := range k.Members {
		m := &k.Members[slot]
		if s := uint16(slot); m.Expected != 0 && !r.Committed.Members.Has(s) {
			others = append(others, publish.Member{Name: k.Name(s), Group: r.Group, Slot: s, State: view.State(m.State)})
		}
	}
	doc := publish.NewDocument(v, func(m view.Identity) view.State { return view.State(k.Members[m.Slot].State) }, others)
	doc.Cluster = k.Cluster
	if r.Valid(k.At) {
		doc.Valid = true
		doc.LeaseMS = min(r.LeaseUntil, r.UpperUntil).Since(k.At).Milliseconds()
	}
	// With virtual clusters, the digest covers more than the maps contain.
	if v != nil && r.Committed.Digest != 0 && v.Hash() != r.Committed.Digest && !r.Holds(r.Committed.Roster) {
		warning = "the names in the maps do not match this view yet; its digest is " + publish.Hex(r.Committed.Digest)
	}
	return &doc, warning
}

func daemonAge(k *kernel.Pinned) string {
	ms := k.Register.DaemonAgeMS(k.At)
	if ms == rules.NoDaemon {
		return "never"
	}
	return (time.Duration(ms) * time.Millisecond).String() + " ago"
}
