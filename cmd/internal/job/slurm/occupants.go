package slurm

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/job/shell"
	"rollcall/cmd/internal/slurm/client"
	"rollcall/view/hostlist"
)

// Occupant is a job that still has a lost node.
type Occupant struct {
	job *trackedJob
	// Nodes lists the lost nodes that the job has.
	Nodes []string
	// Needed lists those of Nodes that must not be set DOWN without proof of their crash, because the job could still
	// outlast an outage there.
	Needed []string

	status       *Status
	isCompleting bool // isCompleting is true if the job has ended or was requeued, and Slurm waits for its nodes.
}

// trackedJob is the part of an Occupant that lasts from one list to the next.
type trackedJob struct {
	*Job
	isFollowed atomic.Bool // isFollowed is true once Follow has started a goroutine.
}

// ID returns the job's ID as squeue shows it.
func (o *Occupant) ID() string { return o.job.id() }

// Occupants lists the jobs on lost nodes. It keeps the batch scripts from one call to the next, because a failed switch
// can leave thousands of jobs to be listed every few seconds. The zero value is ready for use.
type Occupants struct {
	known map[string]*trackedJob // known holds the jobs of the last list, by their runs and their lost nodes.
}

// List returns the jobs on the given nodes, with one entry for each component.
func (all *Occupants) List(ctx context.Context, nodes []string) ([]*Occupant, error) {
	// A filter for states would omit a running job that has a flag such as CONFIGURING.
	text, err := client.Run(ctx, "squeue", "--noheader", "--all", "--nodelist="+hostlist.Fold(nodes), "--Format=JobArrayID:32,"+statusFormat)
	var list []*Occupant
	if err == nil {
		list, err = parseOccupants(text, nodes)
	}
	if err != nil {
		return nil, fmt.Errorf("list the jobs on %.300s: %w", hostlist.Fold(nodes), err)
	}
	ctx, cancel := context.WithTimeout(ctx, client.RunTimeout) // A job whose script is not known by then needs its nodes.
	defer cancel()
	known := map[string]*trackedJob{}
	var requests errgroup.Group
	requests.SetLimit(jobsMax)
	for _, o := range list {
		key := o.job.Run() + " " + hostlist.Fold(o.Nodes)
		o.job = cmp.Or(all.known[key], o.job)
		known[key] = o.job
		requests.Go(func() error {
			o.Needed = o.findNeeded(ctx)
			return nil
		})
	}
	_ = requests.Wait()
	all.known = known
	return list, nil
}

// parseOccupants fails if it cannot read a line, because that line's job could need any of the nodes.
func parseOccupants(text string, nodes []string) (list []*Occupant, _ error) {
	nodes = slices.Sorted(slices.Values(nodes))
	isOther := func(node string) bool { _, found := slices.BinarySearch(nodes, node); return !found }
	for line := range strings.Lines(text) {
		id, rest, _ := strings.Cut(line, " ")
		id, _, _ = strings.Cut(id, "+") // Only the first component of a heterogeneous job has a script.
		s, err := parseStatus(rest, 0)
		if err != nil {
			return nil, err
		}
		list = append(list, &Occupant{
			job: &trackedJob{Job: listedJob(id, s.requeues)}, Nodes: slices.DeleteFunc(slices.Clone(s.Nodes), isOther), status: s,
			isCompleting: strings.HasPrefix(strings.TrimSpace(rest), "COMPLETING "),
		})
	}
	return list, nil
}

// findNeeded returns the value for Needed. A job loses its claim to a node only by a decision of its own wrapper. A
// wrapper that restarts its job takes the node out of that job, which is then no occupant any more.
func (o *Occupant) findNeeded(ctx context.Context) []string {
	if o.status.BatchHost == "" {
		return o.Nodes
	}
	script := o.job.script(ctx)
	switch {
	case !script.Has(IsWrapper):
		return o.Nodes
	case o.isCompleting: // A requeued job can start again only when its lost nodes are DOWN.
		return nil
	case script.hasNoKill && script.Has(survivesInPlace): // The job continues as long as its script does.
		return slices.DeleteFunc(slices.Clone(o.Nodes), func(node string) bool { return node != o.status.BatchHost })
	}
	return o.Nodes
}

func survivesInPlace(c shell.Command) bool { return IsWrapper(c) && c.Mentions("--in-place") }

// Follow makes sure that a job under `rollcall run` is requeued if Slurm sets its lost node DOWN, and no wrapper handles
// that. Slurm itself keeps such a job if it has --no-kill. Follow returns immediately, and does nothing if it already
// follows the job. The other arguments are those of BeforeDown.
func (o *Occupant) Follow(service context.Context, code int, logf func(format string, args ...any)) {
	script := o.job.knownScript.Load()
	if script == nil || !script.Has(asksForRestarts) || o.isCompleting || len(o.status.Nodes) == 1 {
		return
	}
	if !o.job.isFollowed.Swap(true) {
		go (&loss{service, o.Nodes, code, logf}).awaitVerdict(o.job.Job)
	}
}
