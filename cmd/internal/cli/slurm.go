package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/slurm"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

func (a *app) slurmCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "slurm",
		Short: "Set lost nodes DOWN in Slurm, and resume them when they are back",
		Long: `Slurm takes minutes to notice that a node is gone. rollcall slurm sync, a service on the host of
slurmctld, sets the node DOWN as soon as its grace period ends (10 s by default), and resumes it
when its slurmd answers again.`,
		Example: "  rollcall slurm status\n  rollcall slurm sync --dry-run",
		Args:    exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.PersistentFlags().String("config", slurm.LimitsPath, "`file` with the rate limit and the grace period")
	completes(c, "config", files)
	c.AddCommand(a.slurmSyncCommand(), a.slurmStatusCommand(), a.slurmConfirmCommand())
	return c
}

// withSlurm reads the configuration and calls do with a deadline. Only the default file may be missing.
func (a *app) withSlurm(c *cobra.Command, do func(context.Context, *slurm.Sync) error) error {
	config := c.Flag("config")
	if _, err := os.Stat(config.Value.String()); err != nil && config.Changed {
		return fmt.Errorf("read limits: %w; check the path given with --config", err)
	}
	limits, err := slurm.ReadLimits(config.Value.String())
	if err != nil {
		return err
	}
	ctx, cancel := a.late(c.Context())
	defer cancel()
	return do(ctx, &slurm.Sync{Looker: slurm.Looker{Client: a.client(), Limits: limits}, Log: a.note})
}

func (a *app) slurmSyncCommand() *cobra.Command {
	var dry bool
	c := &cobra.Command{
		Use:   "sync",
		Short: "Keep setting lost nodes DOWN in Slurm until interrupted",
		Long: `Follow this node's view. A node whose slurmd does not answer is set DOWN in Slurm if it has been
out of the view for the grace period, or if it has rebooted. The reason begins with "rollcall:".
When the node is back and its slurmd answers, it is resumed, unless you have edited the reason.

Nothing is done while this node's view is not valid, or to a node with an announced network outage.
Nodes that an administrator took out of use stay so, but the jobs of a dead one are requeued.
If too many nodes would be set DOWN, the service waits for rollcall slurm confirm.

It runs scontrol, as root or as Slurm's SlurmUser. rollcall-slurm.service is the unit for it.`,
		Example: "  rollcall slurm sync\n  rollcall slurm sync --dry-run -t 10s",
		Args:    exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.withSlurm(c, func(ctx context.Context, s *slurm.Sync) error {
				if dry {
					s.DryRun = a.stdout
				}
				a.goesOn = true
				err := s.Run(ctx)
				if errors.Is(err, context.DeadlineExceeded) {
					err = fmt.Errorf("follow the view: %w after %v", publish.ErrTimeout, a.timeout)
				}
				return err
			})
		},
	}
	c.Flags().BoolVar(&dry, "dry-run", false, "print the calls of scontrol instead of making them")
	return c
}

func (a *app) slurmConfirmCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "confirm",
		Short: "Set those DOWN in Slurm whom the brake holds",
		Long: `When more nodes are gone at once than may be set DOWN without a word from you, rollcall slurm sync
holds them: the fault may be another one. Look at rollcall slurm status; if they are dead, this
sets them DOWN.`,
		Example: "  rollcall slurm status && rollcall slurm confirm",
		Args:    exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.withSlurm(c, func(ctx context.Context, s *slurm.Sync) error {
				nodes, err := s.Confirm(ctx)
				if err == nil && len(nodes) == 0 {
					a.note("nobody is held")
				}
				return err
			})
		},
	}
}

// slurmStatus is what `rollcall slurm status` says.
type slurmStatus struct {
	Schema    int         `json:"schema"`
	Cluster   string      `json:"cluster"`
	Instance  uint32      `json:"instance"`
	Epoch     uint64      `json:"epoch"`
	Valid     bool        `json:"valid"`
	Brake     slurm.Brake `json:"brake"`
	Strangers []string    `json:"strangers"` // nodes of Slurm that are none of Rollcall
	Nodes     []slurmNode `json:"nodes"`     // those of which there is something to say
}

// slurmNode is one node in a slurmStatus.
type slurmNode struct {
	Name    string        `json:"name"` // in Slurm
	Node    string        `json:"node"` // in Rollcall
	State   view.State    `json:"state"`
	Slurm   string        `json:"slurm"` // its state there
	Verdict slurm.Verdict `json:"verdict"`
	Reason  string        `json:"reason,omitempty"`

	GraceEnds time.Time `json:"grace_ends,omitzero"` // with the verdict "grace"
}

func (a *app) slurmStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show what became of nodes in Slurm, and what is about to",
		Long: `Show the nodes that are gone, or that Rollcall set DOWN in Slurm, and what becomes of them. It asks
Slurm, this node's daemon and the slurmds of these nodes; rollcall slurm sync need not run. What
stays "to be set DOWN" or "to be resumed" tells that it does not.`,
		Example: "  rollcall slurm status\n  rollcall slurm status -o json",
		Args:    exactly(0),
		PreRunE: a.noNodeset,
		RunE:    func(c *cobra.Command, _ []string) error { return a.withSlurm(c, a.showSlurm) },
	}
}

func (a *app) showSlurm(ctx context.Context, s *slurm.Sync) error {
	look, err := s.Look(ctx)
	if err != nil {
		return err
	}
	if look.Warning != nil {
		a.note("%v", look.Warning)
	}
	d := look.View
	doc := slurmStatus{
		Schema: publish.Schema, Cluster: d.Cluster, Instance: d.Instance, Epoch: d.Epoch, Valid: d.Valid, Brake: look.Brake,
		Strangers: append([]string{}, look.Strangers...), Nodes: []slurmNode{},
	}
	for _, j := range look.Nodes {
		if j.Verdict != slurm.Fine {
			doc.Nodes = append(doc.Nodes, slurmNode{j.Name, j.Member, j.Is, j.Label(), j.Verdict, j.Reason, j.GraceEnds})
		}
	}
	if a.output == outputJSON {
		err = a.json(doc)
	} else {
		err = a.slurmTable(&doc, len(look.Nodes))
	}
	if err == nil && !d.Valid {
		err = fmt.Errorf("%w: nothing is done in Slurm meanwhile", errNoView)
	}
	return err
}

// slurmTable folds the nodes of which the same is to be said.
func (a *app) slurmTable(doc *slurmStatus, known int) error {
	if !a.noHeader {
		a.note("%d nodes of Slurm known to Rollcall; brake: %v", known, doc.Brake)
		if len(doc.Strangers) > 0 {
			a.note("%.300s: no nodes of Rollcall, by host name or name", hostlist.Fold(doc.Strangers))
		}
	}
	var kinds []slurmNode
	names := map[slurmNode][]string{}
	for _, n := range doc.Nodes {
		kind := n
		kind.Name, kind.Node, kind.GraceEnds = "", "", time.Time{}
		if names[kind] == nil {
			kinds = append(kinds, kind)
		}
		names[kind] = append(names[kind], n.Name)
	}
	slices.SortStableFunc(kinds, func(a, b slurmNode) int { return cmp.Compare(a.Verdict, b.Verdict) })
	var rows [][]string
	for _, k := range kinds {
		rows = append(rows, []string{
			strconv.Itoa(len(names[k])), hostlist.Fold(names[k]), k.State.String(), k.Slurm, k.Verdict.String(), dash(strings.Join(strings.Fields(k.Reason), " ")),
		})
	}
	return a.rows([]string{"NNODES", "NODELIST", "ROLLCALL", "SLURM", "WHAT", "REASON"}, rows)
}
