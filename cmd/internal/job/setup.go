package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"

	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/names"
	"rollcall/view/hostlist"
)

// setup is everything that a wrapper works out before it starts the command.
type setup struct {
	Options
	config  policy.Config
	hosts   *hostfile.File // hosts has the job's nodes as the user wrote them, in the order of config.Nodes.
	cluster *cluster       // cluster is nil if no node is watched.
	ledger  *ledger        // ledger is nil unless the wrapper is a peer.
	outer   *handoff       // outer is nil unless the wrapper is a follower.
	// awaitsDaemon is true if the wrapper is a follower that found no daemon at its start.
	awaitsDaemon bool
}

func prepare(ctx context.Context, o Options, log *logger) (*setup, error) {
	s := &setup{Options: o}
	var err error
	if s.outer, err = readHandoff(o.Getenv); err != nil {
		return nil, err
	}
	if s.outer != nil {
		return s, s.prepareFollower(ctx, log)
	}
	if s.hosts, err = s.readHosts(); err != nil {
		return nil, err
	}
	if s.cluster, err = openCluster(ctx, o.Socket); ctx.Err() != nil {
		return nil, ctx.Err()
	} else if err != nil {
		log.printf("warning: the job's nodes are not watched: %v", err)
		s.watchNothing(s.hosts.Hosts)
	} else {
		s.watchKnownNodes(log)
	}
	if err := s.applyLimits(); err != nil {
		return nil, err
	}
	return s, s.chooseRole()
}

// isSlurmTask reports whether srun has started this wrapper as one of several tasks.
func (o *Options) isSlurmTask() bool {
	tasks, _ := strconv.Atoi(o.Getenv("SLURM_STEP_NUM_TASKS"))
	return tasks > 1
}

// readHosts returns the job's nodes from the command line or from the scheduler's environment.
func (o *Options) readHosts() (*hostfile.File, error) {
	variable := "SLURM_JOB_NODELIST"
	if o.isSlurmTask() && o.Getenv("SLURM_STEP_NODELIST") != "" { // A step can use a part of the allocation.
		variable = "SLURM_STEP_NODELIST"
	}
	switch {
	case o.Nodes != nil:
		return hostfile.FromNames(o.Nodes)
	case o.Hostfile != "":
		return hostfile.Read(o.Hostfile)
	case o.Getenv(variable) != "":
		list, err := hostlist.Expand(o.Getenv(variable))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", variable, err)
		}
		return hostfile.FromNames(list)
	case o.Getenv("PBS_NODEFILE") != "":
		return hostfile.Read(o.Getenv("PBS_NODEFILE"))
	}
	return nil, errors.New("the job's nodes are not known; use --nodes or --hostfile, or run inside a Slurm or PBS job")
}

// watchNothing describes the nodes of a job that runs without Rollcall.
func (s *setup) watchNothing(hosts []string) {
	known := names.Hosts{}
	for _, name := range hosts {
		s.config.Nodes = append(s.config.Nodes, policy.Node{Name: name})
		known.Add(name)
	}
	hostname, _ := os.Hostname()
	s.config.Candidates = len(hosts)
	s.config.Self = slices.Index(hosts, known.Find(cmp.Or(s.Getenv("SLURMD_NODENAME"), hostname)))
}

// watchKnownNodes matches the job's nodes with the cluster's, and adds the local node if the job does not list it.
func (s *setup) watchKnownNodes(log *logger) {
	c := &s.config
	var keys, unknown []string
	listed := map[string]bool{}
	for _, written := range s.hosts.Hosts {
		n := s.cluster.identify(written)
		if keys = append(keys, n.Name); listed[n.Name] {
			continue
		}
		if c.Nodes, listed[n.Name] = append(c.Nodes, n), true; !n.Watched {
			unknown = append(unknown, written)
		}
	}
	s.hosts.Merge(keys)
	if len(unknown) > 0 {
		log.printf("warning: %s not watched, because Rollcall has never had a member of that name; rollcall view lists the names",
			hostlist.Fold(unknown))
	}
	c.Candidates, c.Timing = len(c.Nodes), s.cluster.timing
	if !listed[s.cluster.self] {
		c.Nodes = append(c.Nodes, policy.Node{Name: s.cluster.self, Watched: true})
	}
	c.Self = slices.IndexFunc(c.Nodes, func(n policy.Node) bool { return n.Name == s.cluster.self })
	if s.Grace != nil {
		c.Grace = *s.Grace
	}
	s.cluster.watch(c)
}

func (s *setup) applyLimits() error {
	c := &s.config
	c.Restarts, c.MaxNodes = s.Restarts, cmp.Or(s.MaxNodes, c.Candidates)
	c.MinNodes = cmp.Or(s.MinNodes, min(s.MaxNodes, c.Candidates), 1)
	if c.MinNodes > c.Candidates {
		return fmt.Errorf("--min-nodes is %d, but the job has only %d nodes", c.MinNodes, c.Candidates)
	}
	return nil
}

// chooseRole makes the wrapper a peer or a launcher. Two launchers of one job could choose different lists, so it
// refuses that role on a node where the wrapper is likely to be one of several.
func (s *setup) chooseRole() (err error) {
	c := &s.config
	choosesNodes := s.Restarts > 0 || s.MaxNodes > 0
	if s.Dir == "" && choosesNodes && !s.Launcher && s.isSlurmTask() {
		s.Dir = fmt.Sprintf(".rollcall-job-%s.%s.%s", s.Getenv("SLURM_JOB_ID"), cmp.Or(s.Getenv("SLURM_RESTART_COUNT"), "0"), s.Getenv("SLURM_STEP_ID"))
	}
	isListed := c.Self >= 0 && c.Self < c.Candidates
	isBatchScript := s.Getenv("SLURM_JOB_ID") != "" && s.Getenv("SLURM_STEP_ID") == ""
	switch {
	case s.Dir != "" && !isListed:
		return errors.New("this node is not one of the job's nodes; with --job-dir, run one wrapper on each of them")
	case s.Dir != "":
		c.Role = policy.Peer
		s.ledger, err = joinLedger(s.Dir, s.description(), c.Self, c.Candidates)
		if err == nil && s.cluster == nil {
			err = s.ledger.markUnfenced()
		}
		return err
	case choosesNodes && isListed && c.Self > 0 && !s.Launcher && !isBatchScript:
		return fmt.Errorf("%s is not the job's first node, so other wrappers may restart the job as well; if each node runs one, "+
			"add --job-dir with a new directory on a shared file system; if this is the only one, add --launcher", c.Nodes[c.Self].Name)
	}
	return nil
}

// description returns the settings that all peers of a job must have in common.
func (s *setup) description() string {
	grace := "default"
	if s.Grace != nil {
		grace = s.Grace.String()
	}
	c := &s.config
	return fmt.Sprintf("--nodes %s --grace %s --restart %d --min-nodes %d --max-nodes %d\n",
		foldInOrder(s.hosts.Hosts), grace, c.Restarts, c.MinNodes, c.MaxNodes)
}
