package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/cluster"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/loss"
	"rollcall/cmd/internal/job/private"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view/publish"
)

// KeeperCommand is the subcommand of rollcall that calls Keep.
const KeeperCommand = "keeper"

// These are the modes of Keep.
const (
	stepMode   = "step"   // The wrapper has started the keeper as a Slurm step.
	localMode  = "local"  // The keeper is a child of the wrapper.
	remoteMode = "remote" // The wrapper has started the keeper through ssh.
)

const (
	// daemonVariable names the daemon's socket for the commands, the Python module and the examples in C.
	daemonVariable = "ROLLCALL_SOCKET"
	// privateGrace is the grace period of a private cluster without --grace. It equals the daemon's default.
	privateGrace = 10 * time.Second
	// peersMax is the number of hosts whose names may select the network of a private cluster.
	peersMax = 3
)

// chooseSocket makes a nested wrapper use the private cluster of the outer one, because a launcher may not have passed
// the variable on. A job also inherits the variable from the job that submitted it, whose cluster it must not use.
func (s *setup) chooseSocket() {
	switch {
	case s.outer != nil && s.outer.Socket != "":
		s.useSocket(s.outer.Socket)
	case s.outer == nil && private.IsSocket(s.Socket):
		if d, err := private.Read(s.Socket); err != nil || d.Job != handoff.BatchID(s.Getenv) {
			s.useSocket(publish.DefaultSocket)
		}
	}
}

// useSocket sets the socket of the wrapper and of its command.
func (s *setup) useSocket(socket string) {
	s.Socket = socket
	_ = os.Setenv(daemonVariable, socket) // The name and the value are valid.
}

// findCluster connects to the site's daemon. If the user has asked for a private cluster, it starts one unless the
// site's cluster covers the job.
func (s *setup) findCluster(ctx context.Context) (*cluster.Cluster, error) {
	if s.isBatchScript() && s.slurm.IsCanceledWithStep(ctx) {
		return nil, errors.New("from Slurm 25.11 on, ending a step cancels a heterogeneous job, which then could not be requeued")
	}
	c, err := cluster.Open(ctx, s.Socket)
	switch {
	case err == nil && s.Private && s.lacksMembers(ctx, c):
		c = s.preferPrivateCluster(ctx, c)
	case err == nil || ctx.Err() != nil:
	case s.Private:
		if c, err = s.startPrivateCluster(ctx); err != nil {
			return nil, fmt.Errorf("start a private cluster: %w", err)
		}
	case errors.Is(err, publish.ErrUnreachable) && !s.isOneOfSeveral():
		return nil, fmt.Errorf("%w; with --private, the job starts its own daemons", err)
	}
	// A starved daemon answers no probes, so its healthy node would count as degraded.
	if err == nil && c.Private != nil && s.AvoidDegraded {
		s.AvoidDegraded = false
		s.log.Printf("warning: the job will not avoid degraded nodes, because a private cluster can mistake a busy node for one")
	}
	return c, err
}

// lacksMembers reports whether c is the site's cluster, and has never had one of the job's nodes as a member.
func (s *setup) lacksMembers(ctx context.Context, c *cluster.Cluster) bool {
	if c.Private != nil || s.isOneOfSeveral() {
		return false
	}
	members, _ := c.Identify(ctx, s.hosts.Hosts, s.slurm)
	return slices.ContainsFunc(s.hosts.Hosts, func(host string) bool { return members[host] == "" })
}

// preferPrivateCluster starts a private cluster. If that fails, it returns the site's cluster, which watches some nodes.
func (s *setup) preferPrivateCluster(ctx context.Context, site *cluster.Cluster) *cluster.Cluster {
	c, err := s.startPrivateCluster(ctx)
	if err == nil {
		site.Close()
		return c
	}
	s.private = nil
	if ctx.Err() == nil {
		s.log.Printf("warning: the job uses the site's daemons, although they do not cover all its nodes: start a private cluster: %v", err)
	}
	return site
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

func (s *setup) startPrivateCluster(ctx context.Context) (*cluster.Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, private.StartTimeout)
	defer cancel()
	o := private.Options{Parents: privateParents(s.Getenv), Job: handoff.BatchID(s.Getenv), Grace: *cmp.Or(s.Grace, new(privateGrace))}
	err := s.chooseCarriers(ctx, &o)
	if err != nil {
		return nil, err
	}
	if s.private, err = private.Start(ctx, o); err != nil {
		return nil, err
	}
	c, err := cluster.Open(ctx, s.private.Socket())
	for errors.Is(err, cluster.ErrNoValidView) && ctx.Err() == nil { // A lease is easily missed on a busy host.
		c, err = cluster.Open(ctx, s.private.Socket())
	}
	if err != nil {
		s.stopPrivateCluster()
		return nil, err
	}
	s.useSocket(s.private.Socket())
	return c, nil
}

func (s *setup) stopPrivateCluster() { s.private.Stop() }

// chooseCarriers finds the commands that start a keeper on each of the job's nodes, and on the local host.
func (s *setup) chooseCarriers(ctx context.Context, o *private.Options) (err error) {
	if s.isOneOfSeveral() {
		return errors.New("that needs one wrapper for the whole job; put rollcall run in front of the launcher, or use --script")
	}
	hosts := s.hosts.Hosts
	if s.slurm != nil {
		hosts = s.slurm.Nodes()
		if status, err := s.slurm.Status(ctx); err == nil { // The environment also lists the nodes that the job has lost.
			hosts = status.Nodes
		}
	}
	if len(hosts) > private.NodesMax {
		return fmt.Errorf("the job has %d nodes, and the limit is %d", len(hosts), private.NodesMax)
	}
	self := hostfile.FindLocal(hosts, s.Getenv)
	others := slices.Clone(hosts)
	hostname, _ := os.Hostname()
	local := private.Carrier{Command: s.ownCommand(KeeperCommand, localMode), Hosts: []string{hostname}}
	if self >= 0 {
		others, local.Hosts = slices.Delete(others, self, self+1), hosts[self:self+1]
	}
	o.Peers = others[:min(len(others), peersMax)]
	if s.slurm == nil || len(others) == 0 {
		o.Carriers = append([]private.Carrier{local}, s.sshCarriers(others)...)
		return nil
	}
	if known, _ := s.slurm.Hosts(ctx, o.Peers[:1]); known[o.Peers[0]] != nil { // A name in Slurm need not resolve.
		o.Peers = slices.Concat(known[o.Peers[0]][1:], o.Peers)
	}
	if o.Carriers, err = s.stepCarriers(ctx, hosts); self < 0 {
		o.Carriers = append(o.Carriers, local)
	}
	return err
}

// sshCarriers returns one ssh for each host. It cannot ask for a password, because it has no terminal.
func (s *setup) sshCarriers(hosts []string) (carriers []private.Carrier) {
	remote := "exec " + launch.Quote(s.ownCommand(KeeperCommand, remoteMode))
	for _, host := range hosts {
		command := []string{"ssh", "-T", "-x", "-oBatchMode=yes", host, remote}
		carriers = append(carriers, private.Carrier{Command: command, Hosts: []string{host}, IsExpendable: true})
	}
	return carriers
}

// stepCarriers returns steps like those of the guards. These steps precede the command's, so they are external whenever
// that is possible. Otherwise the command could wait for them (see chooseGuardStep).
func (s *setup) stepCarriers(ctx context.Context, nodes []string) (carriers []private.Carrier, _ error) {
	version := slurm.ReadVersion(ctx)
	if step, cause := s.helperStep(ctx, version); step == omittedStep {
		return nil, errors.New(cause)
	}
	srun, err := proctree.LookPath("srun")
	if err != nil {
		return nil, err
	}
	for _, h := range s.slurm.HelperSteps(nodes, version >= slurm.ExternalVersion && !s.InPlace) {
		command := slices.Concat([]string{srun}, h.Options, s.ownCommand(KeeperCommand, stepMode))
		carriers = append(carriers, private.Carrier{Command: command, Env: h.Env, Hosts: h.Nodes, IsExpendable: true})
	}
	return carriers, nil
}

// Keep runs the daemon of a private cluster on this node until the input ends. It uses only the options Getenv and
// Stdout.
func Keep(mode string, input io.Reader, o Options) {
	k := &private.Keeper{Input: input, Output: o.Stdout, Signals: proctree.Signals()}
	switch mode {
	case stepMode:
		k.Node = o.Getenv("SLURMD_NODENAME")
	case remoteMode:
		k.AwaitDesertion = awaitDesertion
	}
	k.Run()
}

// awaitDesertion returns when the wrapper's node is lost, and has not come back in the time in which a wrapper that was
// only cut off could restart its job. It also returns when ctx is done.
func awaitDesertion(ctx context.Context, socket, node string, grace time.Duration) {
	const linger, lingerPerGrace = 10 * time.Second, 8
	const retryTime = 2 * time.Second
	for isBack := true; isBack && ctx.Err() == nil; {
		w, err := loss.NewWatch(ctx, socket, []string{node})
		if err != nil {
			interruptible.Sleep(ctx, retryTime)
			continue
		}
		_, _ = w.Wait(ctx, false) // It fails only if ctx is done.
		interruptible.Sleep(ctx, linger+lingerPerGrace*grace)
		isBack = w.IsReachable(ctx, node)
	}
}
