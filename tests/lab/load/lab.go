package load

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
)

// waitTimeout limits each wait for the real daemons and for the simulator process.
const waitTimeout = 90 * time.Second

// lab is a cluster of three groups of three real nodes, whose configuration also lists the simulated nodes. The first
// node of each real group is a founder.
type lab struct {
	*cluster.Cluster
	options   Options
	simulated int
	founders  []string
	watch     *cluster.Watch

	simulator *exec.Cmd // simulator is nil until the simulated nodes have been started.
	errors    bytes.Buffer
	requests  *json.Encoder
	replies   *json.Decoder
}

// build creates the lab without starting any process.
func build(o Options, simulated int) (*lab, error) {
	if err := checkCount(simulated); err != nil {
		return nil, err
	}
	c, err := cluster.Build(cluster.Options{
		Lab: o.Lab, Daemon: o.Daemon, DieWithParent: true, Groups: 3, PerGroup: 3, Interval: 100 * time.Millisecond, FoundWait: o.FoundWait,
	})
	if err != nil {
		return nil, err
	}
	l := &lab{Cluster: c, options: o, simulated: simulated}
	for _, group := range c.Groups() {
		l.founders = append(l.founders, group[0])
	}
	if err = l.addSimulatedGroups(); err == nil {
		l.watch, err = c.Watch(c.Names()...)
	}
	if err != nil {
		return nil, errors.Join(err, c.Down())
	}
	return l, nil
}

// addSimulatedGroups appends the simulated nodes to the configuration of each real node.
func (l *lab) addSimulatedGroups() error {
	var groups []byte
	for g := range groupsOf(l.simulated) {
		first, last := g*rules.Slots, min((g+1)*rules.Slots, l.simulated)-1
		groups = fmt.Appendf(groups, "\n[[group]]\nid = %d\nnodes = \"p[%s-%s]\"\n",
			len(l.founders)+g, simulatedName(first)[1:], simulatedName(last)[1:])
	}
	for _, n := range l.Nodes() {
		text, err := os.ReadFile(n.Config())
		if err == nil {
			err = os.WriteFile(n.Config(), append(text, groups...), 0o644)
		}
		if err != nil {
			return fmt.Errorf("add the simulated nodes to the configuration of %s: %w", n.Name, err)
		}
	}
	return nil
}

// startSimulator starts the simulator process and waits until all its nodes have booted. The process is killed when ctx
// is done.
func (l *lab) startSimulator(ctx context.Context, unreachable bool) error {
	c := exec.CommandContext(ctx, l.options.Program, SimulateCommand)
	c.Stderr, c.SysProcAttr = &l.errors, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, inErr := c.StdinPipe()
	out, outErr := c.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return fmt.Errorf("connect to the simulator: %w", err)
	}
	if err := l.Network().StartSimulator(c); err != nil {
		return fmt.Errorf("start the simulator: %w", err)
	}
	l.simulator, l.requests, l.replies = c, json.NewEncoder(in), json.NewDecoder(out)
	_, err := l.askSimulator(SimulatorConfig{
		Config: l.Nodes()[0].Config(), Nodes: l.simulated, Isolated: l.options.Isolated, Unreachable: unreachable,
	})
	return err
}

// askSimulator sends a request to the simulator process and returns its reply.
func (l *lab) askSimulator(request any) (t Traffic, err error) {
	process := l.simulator.Process
	defer time.AfterFunc(waitTimeout+time.Duration(l.simulated)*bootEvery, func() { process.Kill() }).Stop()
	if err = l.requests.Encode(request); err == nil {
		err = l.replies.Decode(&t)
	}
	if err != nil {
		l.stopSimulator()
		return t, fmt.Errorf("the simulator does not answer: %w: %s", err, strings.TrimSpace(l.errors.String()))
	}
	return t, nil
}

func (l *lab) stopSimulator() {
	if l.simulator != nil {
		l.simulator.Process.Kill()
		l.simulator.Wait()
		l.simulator = nil
	}
}

// agree waits until the named nodes show the same valid view, of which they are the only members.
func (l *lab) agree(ctx context.Context, names []string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, waitTimeout, fmt.Errorf("timed out after %v", waitTimeout))
	defer cancel()
	_, err := l.watch.Agreed(ctx, names...)
	return err
}

// down kills all processes and removes the lab.
func (l *lab) down() error {
	l.stopSimulator()
	l.watch.Stop()
	return l.Down()
}
