package private

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/host/names"
	"rollcall/view/hostlist"
)

const (
	// StartTimeout limits the start of a private cluster.
	StartTimeout = 20 * time.Second
	// stopTimeout limits the wait for the keepers to clean up. A slower keeper still does so later.
	stopTimeout = 2 * time.Second
	// The daemons use an even port from portsBegin to portsEnd. That range lies above Linux's ephemeral ports, and above
	// the ports that jobs and srun usually choose.
	portsBegin, portsEnd = 63100, 65500
	// portsOffered is the number of ports from which the keepers choose.
	portsOffered = 24
	// probesMax limits the simultaneous probes of witness ports.
	probesMax = 256
	// The wrapper has two pipes and a process handle for each carrier. Its spare descriptors serve probes and files.
	descriptorsPerCarrier = 3
	descriptorsSpare      = probesMax + 128
)

// Carrier is a command that starts keepers, and connects its standard streams to theirs.
type Carrier struct {
	Command []string
	Env     []string // Env is nil if the command inherits the environment.
	Hosts   []string // Hosts lists the job's names for the nodes on which the command starts a keeper.
	// IsExpendable is true if the keepers outlive the command, as with ssh and srun. A command that is itself the keeper
	// is never killed, because it must clean up.
	IsExpendable bool
}

// Options describes a private cluster.
type Options struct {
	// Carriers must start a keeper on the local host too. If two keepers meet on a host, the earlier carrier's stays.
	Carriers []Carrier
	// Peers lists names of the job's other hosts. The route to the first name that resolves selects the network.
	Peers   []string
	Parents []string // Parents lists the directories that may contain the cluster's directory, in order of preference.
	Job     string   // Job is Directory.Job.
	Grace   time.Duration
}

// Cluster is a running private cluster.
type Cluster struct {
	Directory
	links    []*link
	events   chan event
	presence *net.TCPListener
}

// link is a running carrier. Only the goroutine that calls Start and Stop uses its fields.
type link struct {
	Carrier
	process   *os.Process
	input     *os.File
	reports   map[string]report // reports maps each of Hosts to the last report of its keeper.
	hasEnded  bool
	complaint string // complaint is the last line that was not a report.
}

// event is a line of a carrier's output. The line is nil if the output has ended.
type event struct {
	link *link
	line []byte
}

// Start starts a private cluster, and waits until all nodes are members. If it fails, it ends what it has started.
func Start(ctx context.Context, o Options) (*Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	c := &Cluster{events: make(chan event)}
	if err := c.start(ctx, &o); err != nil {
		c.Stop()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context, o *Options) error {
	if _, err := findDaemon(); err != nil {
		return err
	}
	if err := checkDescriptors(o.Carriers); err != nil {
		return err
	}
	anchor, err := findAnchor(ctx, o.Peers)
	if err != nil {
		return err
	}
	in := &invitation{Anchor: anchor, Parents: o.Parents}
	for _, i := range rand.Perm((portsEnd - portsBegin) / 2)[:portsOffered] {
		in.Ports = append(in.Ports, uint16(portsBegin+2*i))
	}
	for _, carrier := range o.Carriers {
		if err := cmp.Or(ctx.Err(), c.connect(carrier)); err != nil {
			return fmt.Errorf("start %s: %w", carrier.Command[0], err)
		}
	}
	if err := c.ask(ctx, in, offering); err != nil {
		return err
	}
	p, err := newPlan(in, c.offers())
	if err != nil {
		return err
	}
	if c.presence, err = openPresence(anchor); err != nil {
		return err
	}
	p.Job, p.Grace, p.Presence = o.Job, o.Grace, c.presence.Addr().(*net.TCPAddr).AddrPort()
	c.Directory = p.Directory
	if err := c.checkWitnesses(ctx); err != nil { // After a slow join, the deadline would look like a firewall.
		return err
	}
	return c.ask(ctx, p, joining)
}

// checkDescriptors fails if the wrapper could not keep the carriers and also connect to a guard on each node. The job's
// own start would then fail.
func checkDescriptors(carriers []Carrier) error {
	needed := uint64(descriptorsSpare)
	for _, carrier := range carriers {
		needed += descriptorsPerCarrier + uint64(len(carrier.Hosts))
	}
	var limit syscall.Rlimit // Go has raised the soft limit to the hard one.
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) == nil && limit.Cur < needed {
		return fmt.Errorf("the wrapper needs %d open files, and may have only %d; raise ulimit -Hn, or use fewer nodes", needed, limit.Cur)
	}
	return nil
}

// findAnchor returns the local address on the network over which the job reaches its other hosts.
func findAnchor(ctx context.Context, peers []string) (netip.Addr, error) {
	var failure error
	for _, peer := range peers {
		addresses, err := names.System(ctx, peer)
		for _, address := range addresses {
			var source netip.Addr
			if source, err = sourceTowards(address.Unmap()); err == nil && source.IsGlobalUnicast() {
				return source, nil
			}
		}
		failure = cmp.Or(failure, err)
	}
	if failure != nil {
		return netip.Addr{}, fmt.Errorf("find the network of the job's nodes: %w", failure)
	}
	return netip.MustParseAddr("127.0.0.1"), nil // The job has no other host.
}

// connect starts a carrier in a session of its own, because the terminal's signals are for the job.
func (c *Cluster) connect(carrier Carrier) error {
	stdin, input, err := os.Pipe()
	if err != nil {
		return err
	}
	defer stdin.Close()
	output, stdout, err := os.Pipe()
	if err != nil {
		return errors.Join(err, input.Close())
	}
	defer stdout.Close()
	cmd := exec.Command(carrier.Command[0], carrier.Command[1:]...)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = carrier.Env, stdin, stdout, stdout
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return errors.Join(err, input.Close(), output.Close())
	}
	l := &link{Carrier: carrier, process: cmd.Process, input: input, reports: map[string]report{}}
	c.links = append(c.links, l)
	go c.read(l, output)
	return nil
}

// read passes the lines with text to the events. While the job runs, nothing takes them, and they wait in the pipe.
func (c *Cluster) read(l *link, output *os.File) {
	defer output.Close()
	for lines := newScanner(output); lines.Scan(); {
		if line := strings.TrimSpace(lines.Text()); line != "" {
			c.events <- event{l, []byte(line)}
		}
	}
	c.events <- event{link: l}
}

// apply records an event, and returns the host whose keeper has sent it, or "".
func (e event) apply() (host string) {
	var r report
	switch l := e.link; {
	case e.line == nil:
		l.hasEnded = true
	case !decode(e.line, &r):
		if !strings.Contains(l.complaint, "error") { // The first error of srun names the cause.
			l.complaint = fmt.Sprintf("%.*s", complaintMax, e.line)
		}
	default:
		host = cmp.Or(r.Node, l.Hosts[0])
		l.reports[host] = r
	}
	return host
}

// stage is one exchange with all keepers.
type stage struct {
	states []string // states lists the reports that complete the stage.
	verb   string   // verb says what a node has done by then.
	advice string   // advice names the likely causes if the time runs out.
}

var (
	offering = &stage{[]string{stateOffered}, "answered", "check that those nodes are up and not overloaded"}
	joining  = &stage{[]string{stateReady, stateUnused}, "joined",
		"the nodes were too busy, or else a firewall blocks their daemons; check their load first"}
)

// ask sends a message to all keepers, and waits until each has completed the stage.
func (c *Cluster) ask(ctx context.Context, message any, s *stage) error {
	line := encode(message)
	missing := map[*link]map[string]bool{}
	for _, l := range c.links {
		missing[l] = map[string]bool{}
		for _, host := range l.Hosts {
			missing[l][host] = true
		}
		go l.input.Write(line) // A carrier that does not read is reported below, and Stop ends the call.
	}
	for len(missing) > 0 {
		select {
		case e := <-c.events:
			l, host := e.link, e.apply()
			switch r := l.reports[host]; {
			case r.State == stateFailed:
				return fmt.Errorf("on %s: %s", host, r.Error)
			case slices.Contains(s.states, r.State):
				if delete(missing[l], host); len(missing[l]) == 0 {
					delete(missing, l)
				}
			case l.hasEnded && missing[l] != nil:
				hosts := hostlist.Fold(slices.Collect(maps.Keys(missing[l])))
				return fmt.Errorf("%s has ended before %s %s: %q", filepath.Base(l.Command[0]), hosts, s.verb, l.complaint)
			}
		case <-ctx.Done():
			return s.describeTimeout(missing)
		}
	}
	return nil
}

func (s *stage) describeTimeout(missing map[*link]map[string]bool) error {
	var hosts []string
	var output string
	for l, names := range missing {
		hosts = slices.AppendSeq(hosts, maps.Keys(names))
		if l.complaint != "" {
			output = fmt.Sprintf("; %s has printed %q", filepath.Base(l.Command[0]), l.complaint)
		}
	}
	return fmt.Errorf("%.300s had not %s after %v; %s%s", hostlist.Fold(hosts), s.verb, StartTimeout, s.advice, output)
}

// offers returns the keepers' answers to the invitation, in the order of the carriers and their hosts.
func (c *Cluster) offers() (offers []offer) {
	for _, l := range c.links {
		for _, host := range l.Hosts {
			offers = append(offers, offer{l.reports[host], host})
		}
	}
	return offers
}

// checkWitnesses fails unless each node refuses a connection to its witness port. Behind a firewall that hides closed
// ports, a node whose daemon is killed or starved would look like a dead one.
func (c *Cluster) checkWitnesses(ctx context.Context) error {
	var probes errgroup.Group
	probes.SetLimit(probesMax)
	for _, m := range c.Members {
		probes.Go(func() error {
			err := probePort(ctx, netip.AddrPortFrom(m.Address, c.WitnessPort()))
			if err == nil || errors.Is(err, syscall.ECONNREFUSED) {
				return nil
			}
			return fmt.Errorf("%s has not refused a connection to a closed port, so a slow node would look like a dead one: %w; "+
				"unless the nodes were too busy to start in time, check their firewall", m.Name, err)
		})
	}
	return probes.Wait()
}

// Stop ends the cluster. It accepts a nil receiver.
func (c *Cluster) Stop() {
	if c == nil {
		return
	}
	if c.presence != nil {
		c.presence.Close()
	}
	for _, l := range c.links {
		l.input.Close()
	}
	deadline := time.After(stopTimeout)
	isLate := false
	for _, l := range c.links {
		for !l.hasEnded && !isLate {
			select {
			case e := <-c.events:
				e.apply()
			case <-deadline:
				isLate = true
			}
		}
		if !l.hasEnded && l.IsExpendable {
			l.kill()
		}
		go l.process.Wait() // The wrapper may have reaped the process already.
	}
	c.links = nil
}

// kill ends a carrier that waits for a dead host. The keepers on live hosts have seen the end of their input, and finish
// their cleanup. The signal goes to the whole process group, because srun has a child that would otherwise make Slurm
// kill those keepers.
func (l *link) kill() {
	if l.process.Signal(syscall.Signal(0)) == nil { // The ID of a process that has been reaped may be in use again.
		_ = syscall.Kill(-l.process.Pid, syscall.SIGKILL)
	}
}
