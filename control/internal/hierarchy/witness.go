package hierarchy

import (
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// In a group of two, the lower slot is a quorum by itself, so missed rounds do not show which of the two nodes is cut
// off. A leader whose own link has stalled could remove its healthy partner, and that removal would reach the cluster's
// view once the network is back. If the cluster has other groups, the leader therefore removes its partner only while
// it can reach a witness, which is a host of another group. It sends TCP probes to the witnesses as soon as it suspects
// the partner, so the check delays the removal only if the root has failed too.

// witnessCheck tracks whether the leader of a group of two can reach other hosts while its partner is silent. The zero
// value means that no check is running.
type witnessCheck struct {
	asked     []string // the witnesses of the current round
	roundEnds rules.Time
	lease     rules.Time // the end of the group's lease from above when the round began
	answered  bool       // whether a witness was heard in the current round
	missing   int        // the number of consecutive rounds that must still be answered
}

// passed reports whether the leader may blame its partner for the silence.
func (c *witnessCheck) passed() bool { return c.answered && c.missing == 0 }

// run starts, continues or ends the check. If a round fails, the network has stalled. The partner then gets k new
// rounds, because its port may return later than the leader's.
func (c *witnessCheck) run(h *hostState) {
	n := h.leads(0)
	if n == nil || n.Leader().OtherVoters().Len() != 1 || n.Leader().Suspects().Empty() {
		*c = witnessCheck{}
		return
	}
	if c.roundEnds == 0 {
		c.missing = firstRounds(h)
	} else if !c.answered && c.heardWitness(h) {
		c.answered, c.missing = true, max(c.missing-1, 0)
		h.wakeAt(h.now)
	}
	if !h.now.Before(c.roundEnds) {
		if c.roundEnds != 0 && !c.answered {
			c.missing = h.cfg.Rounds
		}
		c.startRound(h)
	}
	h.wakeAt(c.roundEnds)
}

// firstRounds returns how many rounds a new check needs. One is enough if the lease from above was extended while the
// partner was silent. Otherwise a stall that has just ended may explain the rounds that the partner has missed so far.
func firstRounds(h *hostState) int {
	above := &h.in.Registers[rules.LeaderAt(1)]
	// A lease counts from the reply before the last heartbeat, which is normally at most two intervals old.
	if h.now.Add(time.Duration(above.LeaseUS)*time.Microsecond - above.Interval()*9/4).Before(above.LeaseUntil) {
		return 1
	}
	return rules.SuspectAfter(h.cfg.Rounds)
}

// heardWitness reports whether a probe was answered or the lease from above was extended in the current round. The
// lease covers the case in which this host decides for the whole cluster and no other host is left.
func (c *witnessCheck) heardWitness(h *hostState) bool {
	return h.in.Registers[rules.LeaderAt(1)].LeaseUntil > c.lease ||
		slices.ContainsFunc(h.in.Answered, func(rpc string) bool { return slices.Contains(c.asked, rpc) })
}

// startRound probes the witnesses. A round lasts a little longer than an interval, so that it spans a heartbeat from
// above.
func (c *witnessCheck) startRound(h *hostState) {
	c.asked, c.answered, c.lease = witnessesOutside(h), false, h.in.Registers[rules.LeaderAt(1)].LeaseUntil
	c.roundEnds = h.now.Add(h.nodes[0].Config().Interval * 5 / 4)
	h.out.TCPProbes = append(h.out.TCPProbes, c.asked...)
}

// witnessesOutside returns the addresses of a few hosts in other groups: members of the level above if this host knows
// them, otherwise daemons that it has heard of. Only an address that a daemon has announced identifies its host. A
// contact's configured address may lead to this host itself, which answers without a network.
func witnessesOutside(h *hostState) (addresses []string) {
	own := h.nodes[0]
	add := func(rpc string) {
		inGroup := slices.ContainsFunc(own.Leader().Roster().Entries, func(e rules.Entry) bool { return e.RPC == rpc })
		if !inGroup && len(addresses) < protocol.Witnesses {
			addresses = own.Config().AppendPeer(addresses, rpc)
		}
	}
	for _, p := range []rules.Place{rules.LeaderAt(1), rules.SeatAt(1)} {
		if n := h.nodes[p]; n != nil {
			members := h.in.Registers[p].Committed.Members
			for s := range members.All() {
				add(n.AddressAt(s))
			}
		}
	}
	for _, n := range h.nodes {
		if n != nil {
			for _, rpc := range n.Hints() {
				add(rpc)
			}
		}
	}
	return addresses
}
