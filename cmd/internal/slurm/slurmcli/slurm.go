package slurmcli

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

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/cpuset"
	"rollcall/cmd/internal/host/service"
	"rollcall/cmd/internal/slurm/nodesync"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

func (a *app) slurmCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "slurm",
		Short: "Set lost nodes DOWN in Slurm, and resume them when they are back",
		Long: `Slurm takes minutes to notice that a node is gone. rollcall slurm sync, a service on the host of
slurmctld, keeps new jobs off the node as soon as its grace period ends (10 s by default). It sets
the node DOWN unless a job there could outlast an outage, and resumes it when its slurmd answers
again. On request, it also drains degraded nodes.`,
		Example: "  rollcall slurm status\n  rollcall slurm sync --dry-run",
		Args:    command.Exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.PersistentFlags().String("config", nodesync.LimitsPath, "`FILE` that sets the rate limit, the grace period and the draining of degraded nodes")
	command.CompleteFlag(c, "config", command.Files)
	c.AddCommand(a.slurmSyncCommand(), a.slurmStatusCommand(), a.slurmConfirmCommand())
	return c
}

// withSlurm reads the configuration and calls do with a deadline. Only the default file may be missing.
func (a *app) withSlurm(c *cobra.Command, do func(context.Context, *nodesync.Sync) error) error {
	config := c.Flag("config")
	if _, err := os.Stat(config.Value.String()); err != nil && config.Changed {
		return fmt.Errorf("read limits: %w; check the path given with --config", err)
	}
	limits, err := nodesync.ReadLimits(config.Value.String())
	if err != nil {
		return err
	}
	ctx, cancel := a.WithOptionalTimeout(c.Context())
	defer cancel()
	return do(ctx, &nodesync.Sync{Assessor: nodesync.Assessor{Client: a.Client(), Limits: limits}, Log: a.Note})
}

func (a *app) slurmSyncCommand() *cobra.Command {
	var dry bool
	c := &cobra.Command{
		Use:   "sync",
		Short: "Set lost nodes DOWN in Slurm until interrupted",
		Long: `Follow this node's view. A node whose slurmd does not answer is lost if it has been out of the view
for the grace period, or if it has rebooted. Slurm then starts no new job there.

A lost node is set DOWN if it has rebooted, if it is idle, or if its jobs run under rollcall run
and have given it up. Other jobs get Slurm's own timeout, unless slurm.toml sets grace_period. The
reason begins with "rollcall:". When the node is back and its slurmd answers, it is resumed, unless
you have edited the reason.

Nothing is done while this node's view is not valid, or to a node with an announced network outage.
A node that an administrator took out of use is not resumed.
If too many nodes would be set DOWN, the service waits for rollcall slurm confirm.

With drain_degraded = true in slurm.toml, a degraded node is drained under the same rate limit. It
is resumed after its findings have cleared, unless you have edited the reason.

It runs scontrol, as root or as Slurm's SlurmUser. rollcall-slurm.service is the unit for it.`,
		Example: "  rollcall slurm sync\n  rollcall slurm sync --dry-run -t 10s",
		Args:    command.Exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.withSlurm(c, func(ctx context.Context, s *nodesync.Sync) error {
				if dry {
					s.DryRun = a.Stdout
				} else {
					service.SurviveClosedLog()
				}
				a.confineService()
				a.Streaming = true
				err := s.Run(ctx)
				if errors.Is(err, context.DeadlineExceeded) {
					err = fmt.Errorf("follow the view: %w after %v", publish.ErrTimeout, a.Timeout)
				}
				return err
			})
		},
	}
	c.Flags().BoolVar(&dry, "dry-run", false, "print the scontrol commands instead of running them")
	return c
}

// confineService moves this process to the CPUs that the daemon's configuration names. The service does not otherwise
// need that file, so it uses the default CPUs if the file cannot be read.
func (a *app) confineService() {
	var configured cpuset.Set
	if c, err := config.Inventory(config.DefaultPath); err == nil {
		configured = c.CPUs
	}
	if err := cpuset.Apply(configured, cpuset.Affinity()); err != nil {
		a.Note("%v", err)
	}
}

func (a *app) slurmConfirmCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "confirm",
		Short: "Set DOWN or drain the nodes that the rate limit is holding",
		Long: `If too many nodes are lost at once, rollcall slurm sync holds them instead of setting them DOWN,
because the cause may be a network fault. Review the held nodes with rollcall slurm status. If they
have really failed, run this command to set them DOWN. Degraded nodes that are held are drained.`,
		Example: "  rollcall slurm status && rollcall slurm confirm",
		Args:    command.Exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.withSlurm(c, func(ctx context.Context, s *nodesync.Sync) error {
				nodes, err := s.Confirm(ctx)
				if err == nil && len(nodes) == 0 {
					a.Note("no nodes are held")
				}
				return err
			})
		},
	}
}

// slurmStatus is the JSON output of `rollcall slurm status`.
type slurmStatus struct {
	Schema    int                `json:"schema"`
	Cluster   string             `json:"cluster"`
	Instance  uint32             `json:"instance"`
	Epoch     uint64             `json:"epoch"`
	Valid     bool               `json:"valid"`
	RateLimit nodesync.RateLimit `json:"brake"`
	Unmatched []string           `json:"strangers"` // Unmatched lists the Slurm nodes that match no Rollcall node.
	Nodes     []slurmNode        `json:"nodes"`     // Nodes omits nodes whose verdict is "fine".
}

// slurmNode is one node in a slurmStatus.
type slurmNode struct {
	Name    string           `json:"name"` // Name is the node's name in Slurm.
	Node    string           `json:"node"` // Node is its name in Rollcall.
	State   view.State       `json:"state"`
	Slurm   string           `json:"slurm"` // Slurm is its state in Slurm.
	Verdict nodesync.Verdict `json:"verdict"`
	Reason  string           `json:"reason,omitempty"`

	GraceEnds time.Time `json:"grace_ends,omitzero"` // GraceEnds is set if the verdict is "grace".
	Jobs      []string  `json:"jobs,omitempty"`      // Jobs lists the jobs that keep the node if the verdict is "busy".
}

func (a *app) slurmStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the nodes that are, or will be, set DOWN, drained or resumed in Slurm",
		Long: `Show the nodes that are gone or degraded, or that Rollcall set DOWN or drained in Slurm, and what
happens to each next.

The command queries Slurm, this node's daemon and the slurmd of each such node, so it works without
rollcall slurm sync. If a node stays "to be set DOWN" or "to be resumed", check that service.`,
		Example: "  rollcall slurm status\n  rollcall slurm status -o json",
		Args:    command.Exactly(0),
		PreRunE: a.NoNodeset,
		RunE:    func(c *cobra.Command, _ []string) error { return a.withSlurm(c, a.showSlurm) },
	}
}

func (a *app) showSlurm(ctx context.Context, s *nodesync.Sync) error {
	assessment, err := s.Assess(ctx)
	if err != nil {
		return err
	}
	if assessment.Warning != nil {
		a.Note("%v", assessment.Warning)
	}
	if assessment.JobsErr != nil {
		a.Note("%v", assessment.JobsErr)
	}
	d := assessment.View
	doc := slurmStatus{
		Schema: publish.Schema, Cluster: d.Cluster, Instance: d.Instance, Epoch: d.Epoch, Valid: d.Valid, RateLimit: assessment.RateLimit,
		Unmatched: append([]string{}, assessment.Unmatched...), Nodes: []slurmNode{},
	}
	for _, j := range assessment.Nodes {
		if j.Verdict != nodesync.Fine {
			doc.Nodes = append(doc.Nodes, slurmNode{j.Name, j.Member, j.MemberState, j.Label(), j.Verdict, j.Reason, j.GraceEnds, j.Jobs})
		}
	}
	if err := a.addGroupStates(ctx, &doc); err != nil {
		return err
	}
	if a.Output == command.OutputJSON {
		err = a.JSON(doc)
	} else {
		err = a.slurmTable(&doc, len(assessment.Nodes))
	}
	if err == nil && !d.Valid {
		err = fmt.Errorf("%w: no changes are made in Slurm until it is valid again", command.ErrNoView)
	}
	return err
}

// addGroupStates gives the listed nodes the states that only their groups know. The verdicts stay as they are, because
// rollcall slurm sync does not ask the groups.
func (a *app) addGroupStates(ctx context.Context, doc *slurmStatus) error {
	if len(doc.Nodes) == 0 {
		return nil
	}
	d, err := a.Inquirer().View(ctx)
	if err != nil {
		return err
	}
	listed := map[string][]*slurmNode{} // Several Slurm nodes may share a host.
	for i := range doc.Nodes {
		n := &doc.Nodes[i]
		listed[n.Node] = append(listed[n.Node], n)
	}
	for _, m := range d.Members {
		for _, n := range listed[m.Name] {
			n.State = m.State
		}
	}
	a.NoteUnanswered(d, func(name string) bool { return listed[name] != nil })
	return nil
}

// slurmTable prints one row for each set of nodes with the same status.
func (a *app) slurmTable(doc *slurmStatus, known int) error {
	if !a.NoHeader {
		a.Note("%d Slurm nodes are known to Rollcall; rate limit: %v", known, doc.RateLimit)
		if len(doc.Unmatched) > 0 {
			a.Note("%.300s: no Rollcall node matches the NodeHostName or NodeName", hostlist.Fold(doc.Unmatched))
		}
	}
	type status struct {
		State         view.State
		Slurm, Reason string
		Verdict       nodesync.Verdict
	}
	var kinds []status
	names := map[status][]string{}
	for _, n := range doc.Nodes {
		kind := status{n.State, n.Slurm, n.Reason, n.Verdict}
		if names[kind] == nil {
			kinds = append(kinds, kind)
		}
		names[kind] = append(names[kind], n.Name)
	}
	slices.SortStableFunc(kinds, func(a, b status) int { return cmp.Compare(a.Verdict, b.Verdict) })
	var rows [][]string
	for _, k := range kinds {
		rows = append(rows, []string{
			strconv.Itoa(len(names[k])), hostlist.Fold(names[k]), k.State.String(),
			k.Slurm, k.Verdict.String(), command.Dash(strings.Join(strings.Fields(k.Reason), " ")),
		})
	}
	return a.Rows([]string{"NNODES", "NODELIST", "ROLLCALL", "SLURM", "WHAT", "REASON"}, rows)
}
