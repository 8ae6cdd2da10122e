// Package load measures real daemons while one process simulates thousands of other nodes. The simulated nodes use the
// daemon's join logic (package control) and its RPC code (package rpc). All traffic stays in the lab's namespaces.
package load

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"rollcall/tests/lab/cluster"
)

// SimulateCommand is the subcommand of Options.Program that calls Simulate.
const SimulateCommand = "load-nodes"

// rejoins is the number of measurements that Rejoin takes.
const rejoins = 3

// Options apply to both scenarios.
type Options struct {
	Lab       string        // Lab is the name of the lab.
	Daemon    string        // Daemon is the path of rollcalld, or empty for the lab's default.
	Program   string        // Program is the path of rollcall-lab.
	FoundWait time.Duration // FoundWait is the daemons' found_wait setting, or zero for the lab's default.
	Pause     time.Duration // Pause is how long the running daemons are under load before each further step.

	// Isolated keeps the simulated nodes from reaching each other, as if their names did not resolve. No node then has
	// a relay, so each one asks the founders itself.
	Isolated bool
}

// Result is the outcome of a scenario.
type Result struct {
	Took    []time.Duration // Took lists the measured times.
	Traffic Traffic

	// These describe the founders at the end of the scenario. Each is the highest value of any founder.
	Files    int           // Files is the number of open file descriptors.
	CPU      time.Duration // CPU is the CPU time used since the daemon started.
	Requests uint64        // Requests counts the RPCs that were accepted or refused.
}

// ColdStart boots the simulated nodes, and then the three founders one after the other. It measures the time from the
// start of the last founder until all three are in one view.
func ColdStart(ctx context.Context, o Options, waiting int) (*Result, error) {
	return run(ctx, o, waiting, func(l *lab) ([]time.Duration, error) {
		if err := l.startSimulator(ctx, false); err != nil {
			return nil, err
		}
		var began time.Time
		for i, name := range l.founders {
			if i > 0 {
				cluster.Sleep(ctx, o.Pause)
			}
			began = time.Now()
			if err := l.Start(name); err != nil {
				return nil, err
			}
		}
		err := l.agree(ctx, l.founders)
		return []time.Duration{time.Since(began)}, err
	})
}

// Rejoin forms a cluster of the real nodes, and boots simulated nodes that drop all incoming connections. Then it
// reboots a real node several times, and measures the time from the start of its daemon until all real nodes are in one
// view again.
func Rejoin(ctx context.Context, o Options, unreachable int) (*Result, error) {
	return run(ctx, o, unreachable, func(l *lab) (took []time.Duration, err error) {
		if err := l.Start(l.Names()...); err != nil {
			return nil, err
		}
		if err := l.agree(ctx, l.Names()); err != nil {
			return nil, err
		}
		if err := l.startSimulator(ctx, true); err != nil {
			return nil, err
		}
		for i := range rejoins {
			cluster.Sleep(ctx, o.Pause)
			group := l.Groups()[i%len(l.founders)]
			d, err := l.reboot(ctx, group[len(group)-1])
			if err != nil {
				return nil, err
			}
			took = append(took, d)
		}
		return took, nil
	})
}

// reboot takes a node out gracefully, boots it again, and returns how long it needed to rejoin.
func (l *lab) reboot(ctx context.Context, name string) (time.Duration, error) {
	leaving, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	if err := l.Leave(leaving, name); err != nil {
		return 0, err
	}
	others := slices.DeleteFunc(slices.Clone(l.Names()), func(other string) bool { return other == name })
	if err := l.agree(ctx, others); err != nil {
		return 0, err
	}
	if err := l.Boot(name); err != nil {
		return 0, err
	}
	began := time.Now()
	err := l.agree(ctx, l.Names())
	return time.Since(began), err
}

// run builds a lab, runs a scenario in it, collects the counters and removes the lab.
func run(ctx context.Context, o Options, simulated int, scenario func(*lab) ([]time.Duration, error)) (r *Result, err error) {
	l, err := build(o, simulated)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, l.down()) }()
	r = &Result{}
	if r.Took, err = scenario(l); err != nil {
		return nil, err
	}
	if r.Traffic, err = l.askSimulator(nil); err != nil {
		return nil, err
	}
	for _, name := range l.founders {
		if err := l.measure(ctx, name, r); err != nil {
			return nil, fmt.Errorf("measure founder %s: %w", name, err)
		}
	}
	return r, nil
}

// measure includes one founder's counters in the result.
func (l *lab) measure(ctx context.Context, name string, r *Result) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	n, err := l.Node(name)
	if err != nil {
		return err
	}
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.PID()))
	if err != nil {
		return err
	}
	stats, err := n.Client().Stats(ctx)
	if err != nil {
		return err
	}
	r.Files = max(r.Files, len(files))
	r.CPU = max(r.CPU, time.Duration(stats.UserUS+stats.SystemUS)*time.Microsecond)
	r.Requests = max(r.Requests, stats.Taken+stats.Denied)
	return nil
}
