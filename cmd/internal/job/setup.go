package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"sync/atomic"

	"rollcall/cmd/internal/job/cluster"
	"rollcall/cmd/internal/job/guard"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/ledger"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/private"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view/hostlist"
)

// setup is everything that a wrapper works out before it starts the command.
type setup struct {
	Options
	log    *journal.Logger
	config policy.Config
	hosts  *hostfile.File // hosts has the job's nodes as the user wrote them, in the order of config.Nodes.

	outer   *handoff.Handoff // outer is nil unless the wrapper runs below another one.
	guard   *guard.Admission // guard is nil unless an inner wrapper stays around a rank that has a guard.
	slurm   *slurm.Job       // slurm is nil outside a Slurm job.
	line    *launch.Line     // line is nil unless the command is a launcher that the wrapper can adjust.
	unclear error            // unclear says why the line of a known launcher cannot be adjusted, or is nil.
	cluster *cluster.Cluster // cluster is nil if no node is watched.
	// private is nil unless the wrapper has started a cluster for the job.
	private *private.Cluster
	// slurmNames maps the index of each node that belongs to the Slurm job to its name there.
	slurmNames map[int]string
	// hostNames maps Slurm's name for a node to its NodeHostName, if Rollcall does not know the former.
	hostNames map[string]string
	guardStep guardStep
	released  releasedNodes

	hasDefaultDir bool // hasDefaultDir is true if the wrapper has chosen Dir itself.
	hasBatchHost  bool // hasBatchHost is true if Slurm has named the host of a batch script at a launcher's start.
	// wantsNodeFailure is true if a launcher's job cannot be requeued, and if Slurm would give it the state NODE_FAIL.
	wantsNodeFailure bool

	// doubt says what has happened during the last start that makes a restart unsafe. It is nil if nothing has.
	doubt atomic.Pointer[string]
	// earlierRestarts is the number of times that a whole script was restarted before Slurm last requeued its job.
	earlierRestarts int

	// hasFailedBeforeLoss is true if the last command had failed by itself when the wrapper began to end it.
	hasFailedBeforeLoss bool
	isSpeaker           bool             // isSpeaker is the result of speaksForJob for the current plan.
	journal             *journal.Journal // journal is nil if no node is watched.

	directory *ledger.Directory // directory is nil unless the wrapper is a peer.
	server    *ledger.Server    // server is nil unless the wrapper is a launcher that watches its nodes.
	// sessions is nil unless the wrapper is a launcher whose guards take ssh sessions for ranks.
	sessions *sessionWatch
}

// newSetup reads the environment.
func newSetup(o Options, log *journal.Logger) (s *setup, err error) {
	s = &setup{Options: o, log: log}
	s.outer, err = handoff.Read(o.Getenv)
	if s.chooseSocket(); s.ignoresOuter() {
		s.outer = nil
	}
	if err != nil || s.outer != nil {
		return s, err
	}
	if s.slurm, err = slurm.FromEnvironment(o.Getenv); s.namesNodes() { // The options do not depend on Slurm's lists.
		return s, nil
	}
	return s, err
}

// ignoresOuter reports whether a wrapper below one with --in-place knows of nodes to watch. It must then see the losses
// that the outer wrapper ignores. Any other wrapper can only be meant to put a rank under a guard.
func (s *setup) ignoresOuter() bool {
	if s.outer == nil || !s.outer.InPlace || s.outer.Replace {
		return false
	}
	if s.namesNodes() || handoff.BatchID(s.Getenv) != "" || len(s.Command) == 0 {
		return true
	}
	line, _ := launch.Parse(s.Command, s.Getenv)
	return line != nil && (line.Hosts != nil || line.Hostfile != "")
}

// namesNodes reports whether the wrapper's own options name the job's nodes.
func (o *Options) namesNodes() bool { return o.Nodes != nil || o.Hostfile != "" }

// prepare finds the job's nodes and the wrapper's role. It changes nothing outside the process, except that it may
// Start a private cluster.
func (s *setup) prepare(ctx context.Context) (err error) {
	if s.outer != nil {
		return s.prepareNested(ctx)
	}
	s.readLine()
	if s.hosts, err = s.readHosts(); err != nil {
		return err
	}
	if err := s.checkNodes(); err != nil {
		s.rejectLine(err)
		if s.hosts, err = s.readHosts(); err != nil {
			return err
		}
	}
	if s.cluster, err = s.findCluster(ctx); ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		s.log.Printf("warning: the job's nodes are not watched: %v", err)
		s.watchNothing(s.hosts.Hosts)
	} else {
		s.watchKnownNodes(ctx)
	}
	if err := cmp.Or(s.applyLimits(), s.chooseRole()); err != nil {
		return err
	}
	if s.cluster != nil {
		s.cluster.Watch(&s.config)
	}
	s.findRemovedNodes(ctx)
	s.chooseGuardStep(ctx)
	return ctx.Err()
}

// readLine recognizes the launcher. A line that it does not understand runs unchanged, as it would without a wrapper.
func (s *setup) readLine() {
	isOneOfSeveral := s.Dir != "" || s.isSlurmTask() && !s.Launcher
	if s.Script || isOneOfSeveral && !launch.RunsOnEachNode(s.Command) { // Such a node launches only local ranks.
		return
	}
	s.line, s.unclear = launch.Parse(s.Command, s.Getenv)
	switch {
	case s.unclear != nil || s.line == nil:
	case s.namesNodes() && (s.line.Hosts != nil || s.line.Hostfile != "" && s.line.Hostfile != s.Hostfile):
		s.unclear = errors.New("both it and the wrapper's options name the job's nodes; omit --nodes and --hostfile")
	case launch.RunsOnEachNode(s.Command) && !isOneOfSeveral:
		s.unclear = errors.New("each node needs its own wrapper; start them with srun, or give them --job-dir")
	case s.line.Hostfile != "" && !s.namesNodes():
		s.line.Hosts, s.unclear = hostfile.Read(s.line.Hostfile)
	}
	if s.unclear != nil {
		s.rejectLine(s.unclear)
	}
}

func (s *setup) rejectLine(cause error) {
	s.line, s.unclear = nil, fmt.Errorf("cannot adjust the %s command for a restart: %w", s.Command[0], cause)
}

// checkNodes returns an error if the first start would leave the choice of its nodes to Slurm. It does not if the
// wrapper keeps spares, because it then names the nodes.
func (s *setup) checkNodes() error {
	all := make([]int, len(s.hosts.Hosts))
	for i := range all {
		all[i] = i
	}
	if s.line == nil || s.slurm == nil || s.namesNodes() || s.MaxNodes > 0 && s.MaxNodes < len(all) {
		return nil
	}
	size := launch.Size{Nodes: len(all), Slots: s.hosts.Slots(all)}
	if len(all) == len(s.slurm.Nodes()) { // No further node exists.
		size.Slots = math.MaxInt
	}
	return s.line.CheckNodes(size)
}

// isSlurmTask reports whether srun has started this wrapper as one of several tasks.
func (s *setup) isSlurmTask() bool { return s.slurm != nil && s.slurm.StepTasks > 1 }

// isTaskItself reports whether the wrapper's exit code goes to srun, and not to a script that the task runs.
func (s *setup) isTaskItself() bool {
	return s.isSlurmTask() && s.Getenv("SLURM_TASK_PID") == strconv.Itoa(os.Getpid())
}

// isBatchScript reports whether the wrapper runs in a Slurm job, but not in one of its steps.
func (s *setup) isBatchScript() bool { return s.slurm != nil && s.slurm.StepNodes == nil }

// readHosts returns the job's nodes from the options, from the launcher's line, or from the scheduler.
func (s *setup) readHosts() (*hostfile.File, error) {
	isSlurmLine := s.slurm != nil && s.line != nil
	switch {
	case isSlurmLine && s.Nodes != nil && len(slices.Compact(slices.Sorted(slices.Values(s.Nodes)))) == len(s.Nodes):
		return hostfile.WithSlots(s.Nodes, s.slurm.Slots) // Only a list that repeats a name has slots of its own.
	case s.Nodes != nil:
		return hostfile.FromNames(s.Nodes)
	case s.Hostfile != "":
		return hostfile.Read(s.Hostfile)
	case isSlurmLine && s.line.Hosts != nil && !s.line.IsMpirun:
		return hostfile.WithSlots(s.line.Hosts.Hosts, s.slurm.Slots)
	case s.line != nil && s.line.Hosts != nil:
		return s.line.Hosts, nil
	case s.isSlurmTask(): // A step can use a part of the allocation.
		return hostfile.FromNames(s.slurm.StepNodes)
	case s.slurm != nil:
		isExcluded := func(node string) bool { return s.line != nil && slices.Contains(s.line.Excluded, node) }
		return hostfile.WithSlots(slices.DeleteFunc(s.slurm.Nodes(), isExcluded), s.slurm.Slots)
	case s.Getenv("PBS_NODEFILE") != "":
		return hostfile.Read(s.Getenv("PBS_NODEFILE"))
	}
	return nil, errors.Join(s.unclear, errors.New("the job's nodes are not known; use --nodes or --hostfile, or run inside a Slurm or PBS job"))
}

// watchNothing describes the nodes of a job that runs without Rollcall.
func (s *setup) watchNothing(hosts []string) {
	for _, name := range hosts {
		s.config.Nodes = append(s.config.Nodes, policy.Node{Name: name})
	}
	s.config.Candidates, s.config.Self = len(hosts), hostfile.FindLocal(hosts, s.Getenv)
}

func (s *setup) applyLimits() error {
	c := &s.config
	c.Restarts, c.MaxNodes = s.Restarts, cmp.Or(s.MaxNodes, c.Candidates)
	c.MinNodes = cmp.Or(s.MinNodes, min(c.MaxNodes, c.Candidates))
	if s.MinNodes == 0 && s.Restarts == 0 && s.MaxNodes == 0 { // Such a wrapper leaves the size to the command.
		c.MinNodes = 1
	}
	if c.MinNodes > c.Candidates {
		return fmt.Errorf("--min-nodes is %d, but the job has only %d nodes", c.MinNodes, c.Candidates)
	}
	if s.line != nil && s.line.IsFixed && (s.Restarts > 0 || s.MaxNodes > 0) {
		c.MinNodes = min(c.MaxNodes, c.Candidates)
	}
	// A user who names the nodes or uses the job's variables is responsible for the line, which then restarts unchanged.
	if s.unclear != nil && !s.usesJobVariables() && !s.namesNodes() {
		c.Restarts = 0
	}
	c.SurvivesLosses, c.HasOwnCluster = s.InPlace, s.private != nil && s.cluster != nil
	c.AvoidsDegraded = s.AvoidDegraded && (s.unclear == nil || s.usesJobVariables()) // An unchanged line keeps its nodes.
	c.TrustsSuccess = s.line != nil && s.line.TrustsSuccess
	return nil
}

// chooseRole makes the wrapper a peer, a launcher or the wrapper of one rank. Two launchers of one job could choose
// different lists, so it refuses that role on a node where the wrapper is likely to be one of several.
func (s *setup) chooseRole() error {
	c := &s.config
	choosesNodes := s.Restarts > 0 || s.MaxNodes > 0
	if s.Dir == "" && choosesNodes && !s.Launcher && s.isSlurmTask() {
		if s.slurm.StepTasks > len(s.slurm.StepNodes) {
			return errors.New("srun has started several wrappers on each node; put rollcall run in front of srun, or use --ntasks-per-node=1")
		}
		s.hasDefaultDir = true
		s.Dir = fmt.Sprintf(".rollcall-job-%s.%s.%s",
			s.Getenv("SLURM_JOB_ID"), cmp.Or(s.Getenv("SLURM_RESTART_COUNT"), "0"), s.Getenv("SLURM_STEP_ID"))
	}
	isListed := c.Self >= 0 && c.Self < c.Candidates
	switch {
	case s.Dir != "" && !isListed:
		return errors.New("this node is not one of the job's nodes; with --job-dir, run one wrapper on each of them")
	case s.Dir != "":
		c.Role = policy.Peer
	case choosesNodes && isListed && c.Self > 0 && !s.Launcher && !s.isBatchScript():
		return fmt.Errorf("%s is not the job's first node, so other wrappers may restart the job as well; if each node runs one, "+
			"add --job-dir with a new directory on a shared file system; if this is the only one, add --launcher", c.Nodes[c.Self].Name)
	case s.InPlace && s.isOneOfSeveral():
		return errors.New("--in-place needs one wrapper for the whole job; put rollcall run in front of the launcher, or use --script")
	case !choosesNodes && s.isOneOfSeveral():
		c.Role, c.TrustsSuccess = policy.Rank, true
	}
	c.Scheduled = s.slurmNames != nil && c.Role != policy.Rank
	c.UsesSubset = c.Scheduled && c.Role == policy.Launcher && c.Restarts == 0 && s.unclear != nil && launch.IsSrun(s.Command) && !s.InPlace
	return nil
}

// isOneOfSeveral reports whether each node or each rank of the job has a wrapper like this one.
func (s *setup) isOneOfSeveral() bool {
	isMPIRank := s.Getenv("PMIX_RANK")+s.Getenv("PMI_RANK") != "" && !s.isBatchScript() && s.line == nil
	return s.Dir != "" || !s.Launcher && (s.isSlurmTask() || isMPIRank)
}

// hostsOf returns the nodes of a plan as the user wrote them.
func (s *setup) hostsOf(p *policy.Plan) []string {
	hosts := make([]string, len(p.Nodes))
	for k, i := range p.Nodes {
		hosts[k] = s.hosts.Hosts[i]
	}
	return hosts
}

// firstHost returns a name under which programs can connect to the first node of a plan.
func (s *setup) firstHost(p *policy.Plan) string {
	written := s.hosts.Hosts[p.Nodes[0]]
	return cmp.Or(s.hostNames[written], written)
}

// description returns the settings that all peers of a job must have in common.
func (s *setup) description() string {
	grace := "default"
	if s.Grace != nil {
		grace = s.Grace.String()
	}
	c := &s.config
	text := fmt.Sprintf("--nodes %s --grace %s --restart %d --min-nodes %d --max-nodes %d",
		hostfile.FoldInOrder(s.hosts.Hosts), grace, c.Restarts, c.MinNodes, c.MaxNodes)
	if s.AvoidDegraded {
		text += " --avoid-degraded"
	}
	return text + "\n"
}

// watchKnownNodes matches the job's nodes with the cluster's, and adds the local node if the job does not list it.
func (s *setup) watchKnownNodes(ctx context.Context) {
	var slurmNodes []string
	if s.slurm != nil && (!s.namesNodes() || s.line != nil) {
		slurmNodes = s.slurm.Nodes()
	}
	members, hostNames := s.cluster.Identify(ctx, slices.Concat(s.hosts.Hosts, slurmNodes), s.slurm)
	s.hostNames = hostNames
	s.matchNodes(members, slurmNodes)
}

func (s *setup) matchNodes(members cluster.Names, slurmNodes []string) {
	c := &s.config
	var keys, unknown []string
	positions := map[string]int{}
	for _, written := range s.hosts.Hosts {
		n := members.Node(written)
		keys = append(keys, n.Name)
		if _, listed := positions[n.Name]; listed {
			continue
		}
		if positions[n.Name], c.Nodes = len(c.Nodes), append(c.Nodes, n); !n.Watched {
			unknown = append(unknown, written)
		}
	}
	s.hosts.Merge(keys)
	if len(unknown) > 0 {
		s.log.Printf("warning: %s not watched, because Rollcall has never had a member of that name or address; rollcall view lists the names",
			hostlist.Fold(unknown))
	}
	c.Candidates, c.Timing = len(c.Nodes), s.cluster.Timing
	if _, listed := positions[s.cluster.Self]; !listed {
		positions[s.cluster.Self], c.Nodes = len(c.Nodes), append(c.Nodes, policy.Node{Name: s.cluster.Self, Watched: true})
	}
	if c.Self = positions[s.cluster.Self]; s.Grace != nil {
		c.Grace = *s.Grace
	}
	if slurmNodes != nil {
		s.slurmNames = map[int]string{}
	}
	for _, name := range slurmNodes {
		if i, listed := positions[members.Node(name).Name]; listed {
			s.slurmNames[i] = name
		}
	}
}

// reportsFindings reports whether this wrapper is the one that logs the findings about a plan.
func (s *setup) reportsFindings(p *policy.Plan) bool {
	if s.config.Role == policy.Rank {
		return s.outer == nil && cmp.Or(s.Getenv("PMIX_RANK"), s.Getenv("PMI_RANK"), s.Getenv("SLURM_PROCID"), "0") == "0"
	}
	return s.speaksForJob(p)
}
