package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// Some states of the protocol last only one round trip, so a fault at a random time almost never hits them, and two
// faults never hit two of them in a row. An injection can therefore wait for a moment of the protocol instead.

// Moment is a kind of step that a daemon takes in the protocol, at any level.
type Moment string

// These are the moments for which an injection can wait.
const (
	momentCampaign  Moment = "campaign" // A candidate asks for promises.
	momentElect     Moment = "elect"    // A candidate becomes the leader.
	momentPropose   Moment = "propose"  // A leader proposes other members.
	momentDecide    Moment = "decide"   // A leader announces a decision.
	momentAnchor    Moment = "anchor"   // A leader moves the anchor of its view.
	momentJoin      Moment = "join"     // A node takes a slot.
	momentVacate    Moment = "vacate"   // A node discards its register.
	momentVote      Moment = "vote"     // A founder records its vote for another's proposal of a generation or instance.
	momentBootstrap Moment = "found"    // A node starts a generation or an instance.
	momentAppoint   Moment = "appoint"  // A node takes the slot of its group, in order to re-form that group.
)

// isIn reports whether an output that the host has not executed yet contains the moment.
func (m Moment) isIn(h *host, out *protocol.HostOutput) bool {
	switch m {
	case momentElect:
		return slices.ContainsFunc(out.Events, func(e protocol.Event) bool { return e.Kind == protocol.EventElected })
	case momentBootstrap:
		return slices.ContainsFunc(out.Events, func(e protocol.Event) bool { return e.Kind == protocol.EventBootstrapped })
	case momentAppoint:
		return h.w.leaderOf(0, h.group) != h && slices.ContainsFunc(out.Operations, func(c rules.Operation) bool {
			return c.Kind == rules.OperationJoin && c.Place() == rules.LeaderAt(1)
		})
	case momentVote:
		return out.Record != nil && len(out.Record.Votes) > len(h.record().Votes) && out.Record.Votes[len(out.Record.Votes)-1].Proposer != h.name
	}
	return slices.ContainsFunc(out.Operations, func(c rules.Operation) bool { return m.isOperation(&c, h.kernel.Tallies[c.Level]) })
}

// isOperation reports whether a command is the moment, given the tally that it is about to change.
func (m Moment) isOperation(c *rules.Operation, t *rules.Tally) bool {
	heartbeats := c.Kind == rules.OperationHeartbeat
	switch m {
	case momentCampaign:
		return c.Kind == rules.OperationAsk && c.Preparing != 0
	case momentPropose:
		return heartbeats && c.New != t.New
	case momentDecide:
		return heartbeats && c.Ballot == t.Ballot && c.Heartbeats.Committed > t.Committed
	case momentAnchor:
		return heartbeats && c.Ballot == t.Ballot && c.Seq == t.Seq && c.Old != t.Old
	case momentJoin:
		return c.Kind == rules.OperationJoin
	case momentVacate:
		return c.Kind == rules.OperationVacate
	}
	return false
}

// trigger schedules the first waiting injection if the daemon's output contains its moment. It reports whether the
// fault comes before the output, which the caller must then not execute.
func (h *host) trigger(out *protocol.HostOutput) (interrupted bool) {
	w := h.w
	if len(w.waiting) == 0 || w.safetyOver || !w.waiting[0].On.isIn(h, out) {
		return false
	}
	m := w.waiting[0]
	w.waiting, m.A = w.waiting[1:], h.id
	w.After(m.Lag, func() { w.inSafetyPhase(func() { w.inject(m) }) })
	if m.Lag == 0 {
		h.daemon.suspended = true
		h.schedule(w.Now, eventResume, h.daemon.id)
	}
	return m.Lag == 0
}

// pick returns one of the choices. A choice that is listed twice is twice as likely.
func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// drawSide draws a bit mask of some, but not all, of the hosts.
func (o *Options) drawSide(r *rand.Rand) uint64 { return 1 + r.Uint64N(1<<o.Hosts-2) }

// drawLag draws the time between a moment and its fault: none, about one round trip, or up to an interval.
func (o *Options) drawLag(r *rand.Rand) time.Duration {
	most := pick(r, 0, 0, 0, 0, 3*o.Latency, o.Interval)
	return time.Duration(r.Float64() * float64(most))
}

// drawMoments returns the options of a run in which a small cluster is repaired again and again, and then suffers up to
// three faults in a row, each at a moment of the protocol.
func drawMoments(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x6d6f6d656e7473))
	o := drawSmallCluster(r, seed, pick(r, 1, 1, 1, 1, 1, 3))
	if o.Top == 0 {
		o.Hosts = pick(r, 3, 4, 4, 4, 5, 6)
		o.Founders, o.Contacts = pick(r, 1, 2, 3, 3), o.Hosts
	}
	o.FoundWait = 10 * time.Second // A restart would hide what the elections did.
	at := time.Duration(0)
	for range 16 {
		o.Plan = append(o.Plan, Injection{At: at, Fault: faultRepair})
		if r.IntN(3) == 0 { // Otherwise the moments are those in which the last episode's victims return.
			at += 20 * o.Interval
			o.Plan = append(o.Plan, Injection{At: at, Fault: pick(r, faultCrash, faultIsolate, faultLeave), A: r.IntN(o.Hosts)})
		}
		for range pick(r, 1, 2, 2, 3) {
			o.Plan = append(o.Plan, Injection{
				At: at, Which: o.drawSide(r), Lag: o.drawLag(r),
				Fault: pick(r, faultIsolate, faultIsolate, faultIsolate, faultSplit, faultSplit, faultSplit, faultSplit, faultCrash, faultKill),
				On: pick(r, momentCampaign, momentElect, momentElect, momentPropose, momentPropose, momentDecide,
					momentAnchor, momentAnchor, momentJoin, momentVacate),
			})
		}
		at += time.Duration(25+r.IntN(25)) * o.Interval
	}
	o.Safety = int(at / o.Interval)
	return o
}

// drawSmallCluster returns the options of a cluster with the default interval and a fault-free network. It has one
// group of three to seven hosts, or the given number of groups of one to three. Its plan is empty.
func drawSmallCluster(r *rand.Rand, seed uint64, groups int) Options {
	o := defaults(seed)
	if groups > 1 {
		o = multiGroup(groups, 1+r.IntN(3))
		o.Seed, o.Virtual = seed, r.IntN(2) == 0
	} else {
		o.Hosts = 3 + r.IntN(5)
		o.Contacts = o.Hosts
	}
	i := 100 * time.Millisecond
	o.setTiming(i, time.Duration(1+r.IntN(int(i/10))))
	o.Jitter, o.HeartbeatDelay = time.Duration(r.IntN(int(i/50))), time.Duration(r.IntN(int(i/20)))
	o.Kernel, o.Multicast, o.Plan = r.IntN(2) == 0, r.IntN(2) == 0, []Injection{}
	return o
}
