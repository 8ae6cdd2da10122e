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

	"rollcall/cmd/internal/config"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/view"
	"rollcall/view/publish"
)

// The sources of a view.
const (
	sourceDaemon = "daemon"
	sourceKernel = "kernel"
)

func (a *app) viewCommand() *cobra.Command {
	var (
		of     selection
		pins   pins
		source string
		watch  bool
	)
	c := &cobra.Command{
		Use:        "view",
		SuggestFor: []string{"members", "nodes", "list", "ls"},
		Short:      "Show who is in the cluster",
		Long: `Show the current view: one line for each state with the nodes in it, or with -o wide one
line for each node. The exit code is 2 when the view is not valid: none was installed yet, or
this node's lease has ended, and others may go on without it.

With --source kernel the view is read from the pinned maps, also while the daemon is dead.
-o nodeset lists the nodes in the view, or all those in the states of -s; nothing where there is
none.`,
		Example: `  rollcall view
  rollcall view -o wide -s stale,suspect
  rollcall view -o json -w 'cn[001-064]'
  pdsh -w $(rollcall view -o nodeset -s alive) uptime
  rollcall view --source kernel --pin-dir /sys/fs/bpf/rollcall`,
		Args: exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := of.read(c); err != nil {
				return err
			}
			switch {
			case source == sourceKernel && watch:
				return errors.New("the kernel's maps do not tell of changes: leave out --watch or --source kernel")
			case source == sourceKernel:
				return a.kernelView(&pins, &of)
			case source != sourceDaemon:
				return fmt.Errorf("source %q: give %s or %s", source, sourceDaemon, sourceKernel)
			case watch:
				return a.watch(c.Context(), &of)
			}
			ctx, cancel := a.soon(c.Context())
			defer cancel()
			d, err := a.client().View(ctx)
			if err != nil {
				return err
			}
			return a.showView(d, &of)
		},
	}
	of.flags(a, c)
	pins.flags(c)
	c.Flags().StringVar(&source, "source", sourceDaemon, "`where` to read: "+sourceDaemon+" or "+sourceKernel)
	completes(c, "source", oneOf(sourceDaemon, sourceKernel))
	watchFlag(c, &watch, "show it again whenever it changes")
	return c
}

func (a *app) watchCommand() *cobra.Command {
	var of selection
	c := &cobra.Command{
		Use:   "watch",
		Short: "Show the view, and again whenever it changes",
		Long: `Show the current view, then the new one whenever something changed, until interrupted. With
-o json each is one line. What changes faster than it is read is left out but the newest.`,
		Example: "  rollcall watch\n  rollcall watch -o json | jq --unbuffered -c '[.epoch, .counts.alive]'",
		Args:    exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := of.read(c); err != nil {
				return err
			}
			return a.watch(c.Context(), &of)
		},
	}
	of.flags(a, c)
	return c
}

// watch shows views as they come. One that is not valid is no reason to stop.
func (a *app) watch(ctx context.Context, of *selection) error {
	ctx, cancel := a.late(ctx)
	defer cancel()
	a.goesOn = true
	first := true
	for v := range newest(a.client().Watch(ctx)) {
		if v.err != nil {
			return v.err
		}
		if !first && a.output != outputJSON && a.output != outputNodeset {
			fmt.Fprintln(a.stdout)
		}
		first = false
		if err := a.printView(v.view, of); err != nil {
			return err
		}
		a.taken(ctx)
	}
	return nil
}

// showView prints a view and says by its error when it cannot be trusted.
func (a *app) showView(d *publish.Document, of *selection) error {
	if err := a.printView(d, of); err != nil {
		return err
	}
	switch {
	case d.Instance == 0:
		return fmt.Errorf("%w: none was installed yet; rollcall status says what this node waits for", errNoView)
	case !d.Valid:
		return fmt.Errorf("%w: this node's lease has ended, and others may have gone on without it; rollcall status says why", errNoView)
	}
	return nil
}

func (a *app) printView(d *publish.Document, of *selection) error {
	if err := of.settle(a, d); err != nil {
		return err
	}
	switch a.output {
	case outputNodeset:
		return a.nodeset(of.names(d))
	case outputJSON:
		return a.json(of.of(*d))
	}
	shown := of.of(*d)
	return publish.Text{Wide: a.output == outputWide, NoHeader: a.noHeader}.Write(a.stdout, &shown)
}

// Who reads slowly what watch shows gets the newest view, not all that waited: they would say that they are valid.

// watched is a view, or why there are no more.
type watched struct {
	view *publish.Document
	err  error
}

// newest passes on what comes, and of what waits the newest.
func newest(views iter.Seq2[*publish.Document, error]) <-chan watched {
	next := make(chan watched, 1)
	go func() {
		defer close(next)
		for d, err := range views {
			select {
			case <-next:
			default:
			}
			next <- watched{d, err}
		}
	}()
	return next
}

// taken returns when all was read that was written to a pipe.
func (a *app) taken(ctx context.Context) {
	out, ok := a.stdout.(*os.File)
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

// pins says where pinned maps are.
type pins struct {
	dir     string
	cluster string
}

func (p *pins) flags(c *cobra.Command) {
	c.Flags().StringVar(&p.dir, "pin-dir", "", "the daemon's `pin_dir` (default: what "+config.DefaultPath+" says)")
	c.Flags().StringVar(&p.cluster, "cluster", "", "`name` of the cluster, where several are pinned")
}

// find fills in what the user left out.
func (p *pins) find() error {
	if p.dir == "" {
		p.dir = configuredPinDir()
	}
	if p.cluster != "" {
		return nil
	}
	clusters, err := dataplane.Clusters(p.dir)
	if err != nil {
		return err
	}
	switch len(clusters) {
	case 0:
		return fmt.Errorf("nothing is pinned under %s: no daemon served frames in the kernel here", p.dir)
	case 1:
		p.cluster = clusters[0]
		return nil
	}
	return fmt.Errorf("several clusters are pinned under %s: give --cluster, one of %s", p.dir, strings.Join(clusters, ", "))
}

// configuredPinDir is what this host's configuration says, or the default where there is
// none that can be read.
func configuredPinDir() string {
	if _, err := os.Stat(config.DefaultPath); err == nil {
		if c, err := config.Load(config.DefaultPath, nil); err == nil {
			return c.PinDir
		}
	}
	return dataplane.DefaultPinDir
}

func (a *app) kernelView(p *pins, of *selection) error {
	if err := p.find(); err != nil {
		return err
	}
	k, err := dataplane.Inspect(p.dir, p.cluster)
	if err != nil {
		return err
	}
	d, warning := kernelDocument(k)
	a.note("read from %s/%s; the daemon last wrote there %s", p.dir, p.cluster, daemonAge(k))
	if warning != "" {
		a.note("%s", warning)
	}
	return a.showView(d, of)
}

// kernelDocument describes what the pinned maps say. The warning says why it should not be
// believed as it stands.
func kernelDocument(k *dataplane.Pinned) (d *publish.Document, warning string) {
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
	// with virtual clusters the digest covers more than the maps have
	if v != nil && r.Committed.Digest != 0 && v.Hash() != r.Committed.Digest && !r.Holds(r.Committed.Roster) {
		warning = "the names in the maps are not those of this view yet: its digest is " + publish.Hex(r.Committed.Digest)
	}
	return &doc, warning
}

func daemonAge(k *dataplane.Pinned) string {
	ms := k.Register.AgentAgeMS(k.At)
	if ms == control.NoAgent {
		return "never"
	}
	return (time.Duration(ms) * time.Millisecond).String() + " ago"
}
