package bench

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/control"
	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/peers"
)

// tunable is a service whose detection time depends on one timer.
type tunable struct {
	service string
	timers  []time.Duration // timers lists the values to try.
	with    func(timer time.Duration) contender
	// usual is a peer's default value of the timer, with which the cost is measured too.
	usual time.Duration
	// nodesMax is the size of the largest cluster whose cost is measured. A larger one would overload the lab.
	nodesMax int
	stable   time.Duration // stable is the lowest stable value, or 0 if it is not known.
}

// tunableRollcall returns Rollcall with those of Plan.Shorter that its configuration allows, if there are any. The
// shortest of Plan.Intervals ends the search.
func (p *Plan) tunableRollcall() []*tunable {
	last := slices.Min(p.Intervals)
	timers := slices.DeleteFunc(slices.Clone(p.Shorter), func(i time.Duration) bool { return i >= last || p.Size > testbridge.GroupNodesMaxAt(i) })
	if len(timers) == 0 {
		return nil
	}
	with := func(interval time.Duration) contender { return rollcall(p.Options, interval) }
	return []*tunable{{service: report.Rollcall, timers: append(timers, last), with: with}}
}

// findPeers returns the other services that the plan names.
func (p *Plan) findPeers() (list []*tunable, err error) {
	words, err := peers.Program(p.Peer)
	switch {
	case err != nil:
		return nil, err
	case len(words) == 1 && filepath.Base(words[0]) == "lab-memberlist":
		list = append(list, p.memberlist(words[0]))
	case len(words) > 0: // The user has chosen the program's settings.
		name := report.Name{Service: filepath.Base(words[0]), Setting: strings.Join(words[1:], " ")}
		with := func(time.Duration) contender { return peer(name, p.Options, peers.Command(words)) }
		list = append(list, &tunable{service: name.Service, timers: []time.Duration{0}, with: with, nodesMax: control.Slots})
	}
	if p.Corosync != "" {
		if _, err := exec.LookPath(p.Corosync); err != nil {
			return nil, fmt.Errorf("find corosync: %w; install it with: make bench-tools", err)
		}
		list = append(list, p.corosync())
	}
	return list, nil
}

func (p *Plan) memberlist(path string) *tunable {
	t := &tunable{service: "memberlist", timers: p.Probes, usual: time.Second, nodesMax: 64}
	t.with = func(probe time.Duration) contender {
		name := report.Name{Service: t.service, Setting: "probe " + report.Duration(probe)}
		return peer(name, p.Options, peers.Command{path, "--probe", probe.String()})
	}
	return t
}

func (p *Plan) corosync() *tunable {
	t := &tunable{service: "corosync", timers: p.Tokens, usual: 3 * time.Second, nodesMax: 16}
	t.with = func(token time.Duration) contender {
		name := report.Name{Service: t.service, Setting: "token " + report.Duration(token)}
		return peer(name, p.Options, peers.Corosync{Path: p.Corosync, Token: token})
	}
	return t
}
