package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/cluster"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/private"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view/publish"
)

const (
	// daemonVariable names the daemon's socket for the commands, the Python module and the examples in C.
	daemonVariable = "ROLLCALL_SOCKET"
	// privateGrace is the grace period of a private cluster without --grace. It equals the daemon's default.
	privateGrace = 10 * time.Second
	// peersMax is the number of hosts whose names may select the network of a private cluster.
	peersMax = 3
)

// findDaemons connects to the site's daemon. If the user has asked for a private cluster, it starts one unless the
// site's cluster covers the job. After an error, the result has no cluster to watch.
func findDaemons(ctx context.Context, r request, log *journal.Logger) (connections, error) {
	if r.isBatchScript() && r.slurm.IsCanceledWithStep(ctx) {
		return connections{}, errors.New("from Slurm 25.11 on, ending a step cancels a heterogeneous job, which then could not be requeued")
	}
	site, err := cluster.Open(ctx, r.Socket)
	switch {
	case err == nil && r.Private && lacksMembers(ctx, r, site):
		return preferPrivateCluster(ctx, r, site, log), nil
	case err == nil || ctx.Err() != nil:
	case r.Private:
		own, err := startPrivateCluster(ctx, r)
		if err != nil {
			return own, fmt.Errorf("start a private cluster: %w", err)
		}
		return own, nil
	case errors.Is(err, publish.ErrUnreachable) && !r.isOneOfSeveral():
		return connections{}, fmt.Errorf("%w; with --private, the job starts its own daemons", err)
	}
	return connections{cluster: site}, err
}

// adaptToDaemons returns the request with the options that suit the daemons that the wrapper has found.
func adaptToDaemons(r request, open connections, log *journal.Logger) request {
	if open.private != nil {
		r.Socket = open.private.Socket()
	}
	// A starved daemon answers no probes, so its healthy node would count as degraded.
	if open.cluster.Private != nil && r.AvoidDegraded {
		r.AvoidDegraded = false
		log.Printf("warning: the job will not avoid degraded nodes, because a private cluster can mistake a busy node for one")
	}
	return r
}

// readMembership asks the daemon about the job's nodes.
func readMembership(ctx context.Context, r request, open connections) membership {
	facts := daemonFacts{hasStartedCluster: open.private != nil}
	c := open.cluster
	if c == nil {
		return membership{daemonFacts: facts}
	}
	facts.isWatched = true
	facts.port = c.Port
	if c.Private != nil {
		facts.privateKeyFile = c.Private.JobKeyFile()
	}
	members, hostNames := c.Identify(ctx, slices.Concat(r.hosts.Hosts, r.slurmNodes()), r.slurm)
	return membership{daemonFacts: facts, self: c.Self, timing: c.Timing, members: members, hostNames: hostNames}
}

// lacksMembers reports whether c is the site's cluster, and has never had one of the job's nodes as a member.
func lacksMembers(ctx context.Context, r request, c *cluster.Cluster) bool {
	if c.Private != nil || r.isOneOfSeveral() {
		return false
	}
	members, _ := c.Identify(ctx, r.hosts.Hosts, r.slurm)
	return slices.ContainsFunc(r.hosts.Hosts, func(host string) bool { return members[host] == "" })
}

// preferPrivateCluster starts a private cluster. If that fails, it returns the site's cluster, which watches some
// nodes.
func preferPrivateCluster(ctx context.Context, r request, site *cluster.Cluster, log *journal.Logger) connections {
	own, err := startPrivateCluster(ctx, r)
	if err == nil {
		site.Close()
		return own
	}
	if ctx.Err() == nil {
		log.Printf("warning: the job uses the site's daemons, although they do not cover all its nodes: start a private cluster: %v", err)
	}
	return connections{cluster: site}
}

// privateParents returns the directories that may contain a private cluster's files, in order of preference. TMPDIR is
// the last, because many scripts copy or remove everything in it.
func privateParents(getenv func(string) string) (parents []string) {
	for _, dir := range []string{getenv("ROLLCALL_TMPDIR"), "/tmp", "/dev/shm", getenv("TMPDIR")} {
		if dir != "" && !slices.Contains(parents, dir) {
			parents = append(parents, dir)
		}
	}
	return parents
}

// startPrivateCluster starts the job's own daemons, and connects to the local one. If only the connection fails, it
// stops the daemons again, and returns them with the error.
func startPrivateCluster(ctx context.Context, r request) (connections, error) {
	ctx, cancel := context.WithTimeout(ctx, private.StartTimeout)
	defer cancel()
	o := private.Options{Parents: privateParents(r.Getenv), Job: handoff.BatchID(r.Getenv), Grace: *cmp.Or(r.Grace, new(privateGrace))}
	if err := chooseCarriers(ctx, r, &o); err != nil {
		return connections{}, err
	}
	daemons, err := private.Start(ctx, o)
	if err != nil {
		return connections{}, err
	}
	c, err := cluster.Open(ctx, daemons.Socket())
	for errors.Is(err, cluster.ErrNoValidView) && ctx.Err() == nil { // A lease is easily missed on a busy host.
		c, err = cluster.Open(ctx, daemons.Socket())
	}
	if err != nil {
		daemons.Stop()
		return connections{private: daemons}, err
	}
	exportSocket(daemons.Socket())
	return connections{cluster: c, private: daemons}, nil
}

// chooseCarriers finds the commands that start a keeper on each of the job's nodes, and on the local host.
func chooseCarriers(ctx context.Context, r request, o *private.Options) (err error) {
	if r.isOneOfSeveral() {
		return errors.New("that needs one wrapper for the whole job; put rollcall run in front of the launcher, or use --script")
	}
	hosts := r.hosts.Hosts
	if r.slurm != nil {
		hosts = r.slurm.Nodes()
		if status, err := r.slurm.Status(ctx); err == nil { // The environment also lists the nodes that the job has lost.
			hosts = status.Nodes
		}
	}
	if len(hosts) > private.NodesMax {
		return fmt.Errorf("the job has %d nodes, and the limit is %d", len(hosts), private.NodesMax)
	}
	self := hostfile.FindLocal(hosts, r.Getenv)
	others := slices.Clone(hosts)
	hostname, _ := os.Hostname()
	local := private.Carrier{Command: r.ownCommand(KeeperCommand, localMode), Hosts: []string{hostname}}
	if self >= 0 {
		others, local.Hosts = slices.Delete(others, self, self+1), hosts[self:self+1]
	}
	o.Peers = others[:min(len(others), peersMax)]
	if r.slurm == nil || len(others) == 0 {
		o.Carriers = append([]private.Carrier{local}, sshCarriers(r, others)...)
		return nil
	}
	if known, _ := r.slurm.Hosts(ctx, o.Peers[:1]); known[o.Peers[0]] != nil { // A name in Slurm need not resolve.
		o.Peers = slices.Concat(known[o.Peers[0]][1:], o.Peers)
	}
	o.Carriers, err = stepCarriers(ctx, r, hosts)
	if self < 0 {
		o.Carriers = append(o.Carriers, local)
	}
	return err
}

// sshCarriers returns one ssh for each host. It cannot ask for a password, because it has no terminal.
func sshCarriers(r request, hosts []string) (carriers []private.Carrier) {
	remote := "exec " + launch.Quote(r.ownCommand(KeeperCommand, remoteMode))
	for _, host := range hosts {
		command := []string{"ssh", "-T", "-x", "-oBatchMode=yes", host, remote}
		carriers = append(carriers, private.Carrier{Command: command, Hosts: []string{host}, IsExpendable: true})
	}
	return carriers
}

// stepCarriers returns steps like those of the guards. These steps precede the command's, so they are external whenever
// that is possible. Otherwise the command could wait for them (see chooseGuardStep).
func stepCarriers(ctx context.Context, r request, nodes []string) (carriers []private.Carrier, _ error) {
	version := slurm.ReadVersion(ctx)
	if step, cause := helperStep(ctx, r, version, false); step == omittedStep {
		return nil, errors.New(cause)
	}
	srun, err := proctree.LookPath("srun")
	if err != nil {
		return nil, err
	}
	for _, h := range r.slurm.HelperSteps(nodes, version >= slurm.ExternalVersion && !r.InPlace) {
		command := slices.Concat([]string{srun}, h.Options, r.ownCommand(KeeperCommand, stepMode))
		carriers = append(carriers, private.Carrier{Command: command, Env: h.Env, Hosts: h.Nodes, IsExpendable: true})
	}
	return carriers, nil
}
