package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"rollcall/cmd/internal/job/cluster"
	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/policy"
	"rollcall/view/hostlist"
)

// jobPlan is everything that a wrapper decides before it runs anything. It holds no connection, and never changes: each
// step of planJob returns a new value, and the methods only answer questions. A policy.Plan, in contrast, describes one
// start of the command.
//
// The options of the request are those in effect. Socket, Dir, Restarts and AvoidDegraded can differ from the flags.
type jobPlan struct {
	request
	daemonFacts
	config policy.Config // config describes the job's nodes and the wrapper's role to the machine.

	// slurmNames maps the index of each node that belongs to the Slurm job to its name there.
	slurmNames map[int]string
	// hostNames maps Slurm's name for a node to its NodeHostName, if Rollcall does not know the former.
	hostNames map[string]string
	// released lists the nodes that the job had given back before a launcher started.
	released  []int
	guardStep guardStep

	hasDefaultDir bool // hasDefaultDir is true if the wrapper has chosen Dir itself.
	hasBatchHost  bool // hasBatchHost is true if Slurm has named the host of a batch script at a launcher's start.
	// wantsNodeFailure is true if a launcher's job cannot be requeued, and if Slurm would give it the state NODE_FAIL.
	wantsNodeFailure bool
}

// daemonFacts describes the daemons that watch a job. The zero value means that there are none.
type daemonFacts struct {
	isWatched         bool   // isWatched is true if the wrapper has a connection to a daemon.
	hasStartedCluster bool   // hasStartedCluster is true if the wrapper has started a private cluster.
	port              string // port is the daemons' RPC port.
	// privateKeyFile is the path of the key for the job's secret if the daemons form a private cluster, and else empty.
	privateKeyFile string
}

// membership is what the daemons know about a job's nodes.
type membership struct {
	daemonFacts
	self      string // self is the name of the local node.
	timing    policy.Timing
	members   cluster.Names
	hostNames map[string]string // hostNames becomes jobPlan.hostNames.
}

// planJob plans the job of a wrapper that runs below no other one. It asks only Slurm, and changes nothing there.
func planJob(ctx context.Context, r request, m membership, log *journal.Logger) (jobPlan, error) {
	var j jobPlan
	if m.isWatched {
		j = matchNodes(r, m, log)
	} else {
		j = jobPlan{request: r, daemonFacts: m.daemonFacts, config: unwatchedNodes(r.hosts.Hosts, r.Getenv)}
	}
	j, err := applyLimits(j)
	if err != nil {
		return jobPlan{}, err
	}
	j, err = chooseDir(j)
	if err != nil {
		return jobPlan{}, err
	}
	role, err := chooseRole(j)
	if err != nil {
		return jobPlan{}, err
	}
	j = withRole(j, role)
	switch role {
	case policy.Launcher:
		j = excludeRemovedNodes(ctx, j, log)
		j.guardStep = chooseGuardStep(ctx, j, log)
	case policy.Rank:
		j.config.TrustsSuccess = true
	}
	return j, nil
}

// unwatchedNodes describes the nodes of a job that runs without Rollcall.
func unwatchedNodes(hosts []string, getenv func(string) string) policy.Config {
	c := policy.Config{Candidates: len(hosts), Self: hostfile.FindLocal(hosts, getenv)}
	for _, name := range hosts {
		c.Nodes = append(c.Nodes, policy.Node{Name: name})
	}
	return c
}

// matchNodes matches the job's nodes with the cluster's, and adds the local node if the job does not list it. It merges
// the hosts that name the same member, so that they are in the order of config.Nodes.
func matchNodes(r request, m membership, log *journal.Logger) jobPlan {
	j := jobPlan{request: r, daemonFacts: m.daemonFacts, hostNames: m.hostNames}
	c := &j.config
	var keys, unknown []string
	positions := map[string]int{}
	for _, written := range j.hosts.Hosts {
		n := m.members.Node(written)
		keys = append(keys, n.Name)
		if _, listed := positions[n.Name]; listed {
			continue
		}
		positions[n.Name] = len(c.Nodes)
		c.Nodes = append(c.Nodes, n)
		if !n.Watched {
			unknown = append(unknown, written)
		}
	}
	j.hosts.Merge(keys)
	if len(unknown) > 0 {
		log.Printf("warning: %s not watched, because Rollcall has never had a member of that name or address; rollcall view lists the names",
			hostlist.Fold(unknown))
	}
	c.Candidates = len(c.Nodes)
	c.Timing = m.timing
	if _, listed := positions[m.self]; !listed {
		positions[m.self] = len(c.Nodes)
		c.Nodes = append(c.Nodes, policy.Node{Name: m.self, Watched: true})
	}
	c.Self = positions[m.self]
	if j.Grace != nil {
		c.Grace = *j.Grace
	}
	slurmNodes := j.slurmNodes()
	if slurmNodes != nil {
		j.slurmNames = map[int]string{}
	}
	for _, name := range slurmNodes {
		if i, listed := positions[m.members.Node(name).Name]; listed {
			j.slurmNames[i] = name
		}
	}
	return j
}

// applyLimits adds the options that limit the size and the restarts of the job.
func applyLimits(j jobPlan) (jobPlan, error) {
	c := &j.config
	c.Restarts = j.Restarts
	c.MaxNodes = cmp.Or(j.MaxNodes, c.Candidates)
	c.MinNodes = cmp.Or(j.MinNodes, min(c.MaxNodes, c.Candidates))
	if j.MinNodes == 0 && j.Restarts == 0 && j.MaxNodes == 0 { // Such a wrapper leaves the size to the command.
		c.MinNodes = 1
	}
	if c.MinNodes > c.Candidates {
		return jobPlan{}, fmt.Errorf("--min-nodes is %d, but the job has only %d nodes", c.MinNodes, c.Candidates)
	}
	if j.line != nil && j.line.IsFixed && j.choosesNodes() {
		c.MinNodes = min(c.MaxNodes, c.Candidates)
	}
	// A user who names the nodes or uses the job's variables is responsible for the line, which then restarts unchanged.
	if j.unclear != nil && !j.usesJobVariables() && !j.namesNodes() {
		c.Restarts = 0
	}
	c.SurvivesLosses = j.InPlace
	c.HasOwnCluster = j.hasStartedCluster && j.isWatched
	c.AvoidsDegraded = j.AvoidDegraded && (j.unclear == nil || j.usesJobVariables()) // An unchanged line keeps its nodes.
	c.TrustsSuccess = j.line != nil && j.line.TrustsSuccess
	return j, nil
}

// choosesNodes reports whether the wrapper may run the command on only some of the job's nodes.
func (j jobPlan) choosesNodes() bool { return j.Restarts > 0 || j.MaxNodes > 0 }

// chooseDir gives the wrappers that srun has started a shared directory, if they must agree on the job's nodes.
func chooseDir(j jobPlan) (jobPlan, error) {
	if j.Dir != "" || !j.choosesNodes() || j.Launcher || !j.isSlurmTask() {
		return j, nil
	}
	if j.slurm.StepTasks > len(j.slurm.StepNodes) {
		return jobPlan{}, errors.New("srun has started several wrappers on each node; put rollcall run in front of srun, or use --ntasks-per-node=1")
	}
	j.hasDefaultDir = true
	j.Dir = fmt.Sprintf(".rollcall-job-%s.%s.%s",
		j.Getenv("SLURM_JOB_ID"), cmp.Or(j.Getenv("SLURM_RESTART_COUNT"), "0"), j.Getenv("SLURM_STEP_ID"))
	return j, nil
}

// chooseRole makes the wrapper a peer, a launcher or the wrapper of one rank. Two launchers of one job could choose
// different lists, so it refuses that role on a node where the wrapper is likely to be one of several.
func chooseRole(j jobPlan) (policy.Role, error) {
	c := &j.config
	isListed := c.Self >= 0 && c.Self < c.Candidates
	switch {
	case j.Dir != "" && !isListed:
		return 0, errors.New("this node is not one of the job's nodes; with --job-dir, run one wrapper on each of them")
	case j.Dir != "":
		return policy.Peer, nil
	case j.choosesNodes() && isListed && c.Self > 0 && !j.Launcher && !j.isBatchScript():
		return 0, fmt.Errorf("%s is not the job's first node, so other wrappers may restart the job as well; if each node runs one, "+
			"add --job-dir with a new directory on a shared file system; if this is the only one, add --launcher", c.Nodes[c.Self].Name)
	case j.InPlace && j.isOneOfSeveral():
		return 0, errors.New("--in-place needs one wrapper for the whole job; put rollcall run in front of the launcher, or use --script")
	case !j.choosesNodes() && j.isOneOfSeveral():
		return policy.Rank, nil
	}
	return policy.Launcher, nil
}

// withRole returns the plan for a role.
func withRole(j jobPlan, role policy.Role) jobPlan {
	c := &j.config
	c.Role = role
	c.Scheduled = j.slurmNames != nil && role != policy.Rank
	c.UsesSubset = c.Scheduled && role == policy.Launcher && c.Restarts == 0 && j.unclear != nil && launch.IsSrun(j.Command) && !j.InPlace
	return j
}

// withoutRestarts returns the plan of the same job without --restart.
func withoutRestarts(j jobPlan) jobPlan {
	j.Restarts, j.config.Restarts = 0, 0
	return j
}

// hostsOf returns the nodes of a start as the user wrote them.
func (j jobPlan) hostsOf(p *policy.Plan) []string {
	hosts := make([]string, len(p.Nodes))
	for k, i := range p.Nodes {
		hosts[k] = j.hosts.Hosts[i]
	}
	return hosts
}

// firstHost returns a name under which programs can connect to the first node of a start.
func (j jobPlan) firstHost(p *policy.Plan) string {
	written := j.hosts.Hosts[p.Nodes[0]]
	return cmp.Or(j.hostNames[written], written)
}

// description returns the settings that all peers of a job must have in common.
func (j jobPlan) description() string {
	grace := "default"
	if j.Grace != nil {
		grace = j.Grace.String()
	}
	c := &j.config
	text := fmt.Sprintf("--nodes %s --grace %s --restart %d --min-nodes %d --max-nodes %d",
		hostfile.FoldInOrder(j.hosts.Hosts), grace, c.Restarts, c.MinNodes, c.MaxNodes)
	if j.AvoidDegraded {
		text += " --avoid-degraded"
	}
	return text + "\n"
}

// speaksForJob reports whether this wrapper prints the messages that would be alike on all peers.
func (j jobPlan) speaksForJob(p *policy.Plan) bool {
	return j.outer == nil && j.config.SpeaksFor(p)
}
