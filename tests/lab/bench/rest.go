package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"rollcall/dataplane"
	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/cost"
	"rollcall/tests/lab/noise"
)

// A Rollcall cluster with more than fastNodesMax nodes uses an interval of at least slowInterval, because its nodes
// share one CPU and would not finish starting otherwise.
const (
	fastNodesMax = 64
	slowInterval = 100 * time.Millisecond
)

// settleTime lets a service finish the work that follows its start or a move to another CPU.
const settleTime = time.Second

// testbed separates one node from the rest of a lab. The node shares jobCPU with the job of package noise, and all
// other nodes and the bridge run on labCPU. Every packet that interrupts the job therefore belongs to that one node.
type testbed struct {
	*benchmark
	jobCPU, labCPU int
}

// cost measures the cost and the noise of each service at rest.
func (b *benchmark) cost(ctx context.Context) {
	t := testbed{benchmark: b}
	b.step(ctx, "the noise without a service", t.measureBaseline)
	if b.report.Baseline == nil {
		return
	}
	o := b.Options
	o.Extra = cpusSetting(t.labCPU)
	if o.Attach != "socket" {
		o.Attach = "tc" // Native XDP on veth always runs on the sender's CPU.
	}
	for _, nodes := range b.CostNodes {
		var ours []contender
		for _, interval := range b.intervalsAt(nodes) {
			ours = append(ours, rollcall(o, interval))
		}
		for _, c := range append(ours, b.peersAt(nodes)...) {
			b.step(ctx, fmt.Sprintf("%d nodes of %v at rest", nodes, c), func(ctx context.Context) error { return t.measureRoles(ctx, c, nodes) })
		}
	}
}

// intervalsAt returns Rollcall's intervals for a cluster size. Up to Plan.Size, those are all that were compared.
func (b *benchmark) intervalsAt(nodes int) []time.Duration {
	switch longest := slices.Max(b.Intervals); {
	case nodes > fastNodesMax:
		return []time.Duration{max(longest, slowInterval)}
	case nodes > b.Size:
		return []time.Duration{longest}
	}
	all := slices.Clone(b.Intervals)
	for _, t := range b.tuned {
		if t.service == report.Rollcall && t.stable != 0 && !slices.Contains(all, t.stable) {
			all = append(all, t.stable)
		}
	}
	return all
}

// peersAt returns the other services for a cluster size. Each runs with its usual timer. It also runs with its lowest
// stable timer, unless the cluster is larger than the one for which that was tuned.
func (b *benchmark) peersAt(nodes int) (list []contender) {
	for _, t := range b.tuned {
		if t.service == report.Rollcall || nodes > t.nodesMax {
			continue
		}
		if t.stable != 0 && t.stable != t.usual && nodes <= b.Size {
			list = append(list, t.with(t.stable))
		}
		list = append(list, t.with(t.usual))
	}
	return list
}

// measureBaseline chooses the CPUs, and runs the job while no lab exists.
func (t *testbed) measureBaseline(ctx context.Context) error {
	cpus, err := noise.AllowedCPUs()
	if err != nil {
		return err
	}
	if len(cpus) < 2 {
		return errors.New("this measurement requires two CPUs")
	}
	t.labCPU, t.jobCPU = cpus[0], cpus[len(cpus)-1]
	if err := sleep(ctx, settleTime); err != nil { // The kernel deletes the previous lab in the background.
		return err
	}
	t.report.Baseline, err = t.runJob(ctx, 0)
	return err
}

// runJob runs the job next to the service in process pid, or next to no service if pid is 0.
func (t *testbed) runJob(ctx context.Context, pid int) (*noise.Result, error) {
	out, err := runSelf(ctx, t.Span, "noise", "--cpu", strconv.Itoa(t.jobCPU), "--pid", strconv.Itoa(pid), "--json")
	if err != nil {
		return nil, err
	}
	r := new(noise.Result)
	if err := json.Unmarshal(out, r); err != nil {
		return nil, fmt.Errorf("read the result of the noise command: %w", err)
	}
	return r, nil
}

// place moves the service of the named nodes, and the processing of their packets, to a CPU.
func (t *testbed) place(ctx context.Context, s service, cpu int, names ...string) error {
	network := s.lab().Network()
	return network.Each(names, func(name string) error {
		return errors.Join(s.move(ctx, name, cpu), network.Steer(name, cpu, t.labCPU))
	})
}

// measureRoles measures a member and, if the service has one, the leader. In the first cluster it also measures the
// leader while that node keeps away from the job's CPU.
func (t *testbed) measureRoles(ctx context.Context, c contender, nodes int) (err error) {
	s, err := c.start(ctx, nodes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.stop()) }()
	if err := t.place(ctx, s, t.labCPU, s.lab().Names()...); err != nil {
		return err
	}
	roles := []string{report.Member}
	if s.leader() != "" {
		roles = append(roles, report.Leader)
		if nodes == t.CostNodes[0] {
			roles = slices.Insert(roles, 0, report.Confined) // Measure it before any node has been moved.
		}
	}
	for _, role := range roles {
		row := report.Rest{Name: c.Name, Nodes: nodes, Role: role}
		if err := t.measureRole(ctx, s, &row); err != nil {
			return fmt.Errorf("%s node: %w", role, err)
		}
		t.report.Rest = append(t.report.Rest, row)
	}
	return nil
}

// measureRole picks a node for the row's role, and measures it.
func (t *testbed) measureRole(ctx context.Context, s service, row *report.Rest) error {
	if err := s.converge(ctx); err != nil {
		return err
	}
	node, cpu := s.leader(), t.jobCPU
	switch row.Role {
	case report.Member:
		node = members(s)[0]
	case report.Confined:
		cpu = t.labCPU
	}
	if err := errors.Join(t.place(ctx, s, cpu, node), t.observe(ctx, s, node, row), s.converge(ctx)); err != nil {
		return err
	}
	if (node == s.leader()) == (row.Role == report.Member) {
		row.Disturbed = true // The leadership has moved.
	}
	return t.place(ctx, s, t.labCPU, node)
}

// observe runs the job, and fills in the row with its result and with the usage of the node's process.
func (t *testbed) observe(ctx context.Context, s service, node string, row *report.Rest) error {
	defer s.unobserved()()
	stats, err := cost.CountBPFTime()
	if err != nil {
		return err
	}
	defer stats.Close()
	if err := sleep(ctx, settleTime); err != nil {
		return err
	}
	before, err := readUsage(s.pid(node))
	if err != nil {
		return err
	}
	began := dataplane.Now()
	if row.Noise, err = t.runJob(ctx, s.pid(node)); err != nil {
		return err
	}
	after, err := readUsage(s.pid(node))
	if err != nil {
		return err
	}
	seconds := dataplane.Now().Since(began).Seconds()
	row.Process = time.Duration(float64(after.cpu-before.cpu) / seconds)
	row.BPF = time.Duration(float64(after.BPFTime-before.BPFTime) / seconds)
	row.Resident, row.Threads = after.Resident, after.Threads
	row.Disturbed = len(s.removals(began)) > 0
	return nil
}

// usage is what the kernel has accounted to a process.
type usage struct {
	cost.Footprint
	cpu time.Duration
}

func readUsage(pid int) (usage, error) {
	footprint, err := cost.ReadFootprint(pid)
	if err != nil {
		return usage{}, err
	}
	totals, err := cost.Totals([]int{pid})
	if err != nil {
		return usage{}, err
	}
	return usage{footprint, totals[0].CPU}, nil
}
