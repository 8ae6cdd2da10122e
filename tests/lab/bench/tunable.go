package bench

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/peers"
)

// tunable is a service whose detection time depends on one timer.
type tunable struct {
	service string
	timers  []time.Duration                     // timers lists the values to try.
	with    func(timer time.Duration) contender // with selects all default settings of a peer if timer is 0.
	stable  time.Duration                       // stable is the lowest stable value, or 0 if it is not known.
}

// tunableRollcall returns Rollcall with those of Plan.Shorter that its configuration allows, if there are any. The
// search also tries Plan.Intervals, and ends with the longest of them.
func (p *Plan) tunableRollcall() []*tunable {
	timers := slices.DeleteFunc(slices.Clone(p.Shorter), func(i time.Duration) bool {
		return i > slices.Max(p.Intervals) || slices.Contains(p.Intervals, i) || p.Size > testbridge.GroupNodesMaxAt(i)
	})
	if len(timers) == 0 {
		return nil
	}
	with := func(interval time.Duration) contender { return rollcall(p.Options, interval) }
	return []*tunable{{service: report.Rollcall, timers: append(timers, p.Intervals...), with: with}}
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
		with := func(time.Duration) contender { return contender{name, p.Options, peers.Command(words)} }
		list = append(list, &tunable{service: name.Service, timers: []time.Duration{0}, with: with})
	}
	if p.Corosync != "" {
		if _, err := exec.LookPath(p.Corosync); err != nil {
			return nil, fmt.Errorf("find corosync: %w; install it with: make install-tools TOOLS=bench", err)
		}
		list = append(list, p.corosync())
	}
	return list, nil
}

func (p *Plan) memberlist(path string) *tunable {
	return p.tunablePeer("memberlist", "probe", p.Probes, func(d time.Duration) peers.Service { return peers.Command{path, "--probe", d.String()} })
}

func (p *Plan) corosync() *tunable {
	return p.tunablePeer("corosync", "token", p.Tokens, func(d time.Duration) peers.Service { return peers.Corosync{Path: p.Corosync, Token: d} })
}

func (p *Plan) tunablePeer(service, timerName string, timers []time.Duration, agent func(time.Duration) peers.Service) *tunable {
	return &tunable{service: service, timers: timers, with: func(timer time.Duration) contender {
		name := report.Name{Service: service, Setting: defaultSetting}
		if timer != 0 {
			name.Setting = timerName + " " + report.Duration(timer)
		}
		return contender{name, p.Options, agent(timer)}
	}}
}

// defaultSetting is the name of a service's default settings.
const defaultSetting = "defaults"

// defaults returns every service with its default settings.
func (b *benchmark) defaults() []contender {
	c := contender{Name: report.Name{Service: report.Rollcall, Setting: defaultSetting}, options: b.withoutXDP()}
	c.options.Interval, c.options.Rounds = 100*time.Millisecond, 5 // The lab's own default interval is shorter.
	list := b.withOtherDaemon(c)
	for _, t := range b.tuned {
		if t.service != report.Rollcall {
			list = append(list, t.with(0))
		}
	}
	return list
}

// withoutXDP returns the lab's options with TC in place of XDP. TC is the default on real devices, and a trace cannot
// attribute an XDP program to its node.
func (p *Plan) withoutXDP() cluster.Options {
	o := p.Options
	if o.Attach != "socket" {
		o.Attach = "tc"
	}
	return o
}

// withOtherDaemon returns a setting of Rollcall, followed by the same with Plan.OtherDaemon if there is one.
func (b *benchmark) withOtherDaemon(c contender) []contender {
	if b.OtherDaemon == "" {
		return []contender{c}
	}
	other := c
	other.Setting, other.options.Daemon = c.Setting+report.OfOtherDaemon, b.OtherDaemon
	return []contender{c, other}
}
