package daemon

import (
	"slices"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// warmInterval is how often the successors of a leader probe their group. It is far below the 60 s after which IPoIB
// closes an idle connection, and it bounds how long paths stay unresolved after a subnet manager failover.
const warmInterval = 5 * time.Second

// warmCheck is the longest time that the loop may sleep between two calls of pathWarmer.warm.
const warmCheck = time.Second

// pathWarmer keeps the InfiniBand paths resolved that the next election will use.
//
// IPoIB needs a path record before it can send to a peer, and a kernel thread processes the subnet manager's answer.
// Heartbeats use only the paths between the leader and its members. If the leader crashed while jobs kept those threads
// from running, the members could not reach each other to elect a new one. Each member's kernel answers the probes, so
// they also resolve the path back.
//
// Two kinds of traffic can still wait for a path: a heartbeat that a member forwards to another member for the first
// time, and the root's TCP probes to the members of another group.
type pathWarmer struct {
	probes func() []rules.Outgoing // returns control.Host.ElectionProbes
	send   func([]rules.Outgoing) error

	sent   []rules.Outgoing // the last probes
	sentAt rules.Time
	roster [rules.Places]uint64 // the roster versions when they were sent
}

// needsWarmPaths reports whether a rail depends on a subnet manager.
func needsWarmPaths(rails []plane.OnRail) bool {
	return slices.ContainsFunc(rails, func(r plane.OnRail) bool { return r.Layer.SubnetManager })
}

// warm sends the probes if warmInterval may end before the next call, or if the leader, the members or their addresses
// have changed.
func (w *pathWarmer) warm(now rules.Time, registers *[rules.Places]rules.Register) {
	var roster [rules.Places]uint64
	for p := range registers {
		roster[p] = registers[p].Rosters[0]
	}
	probes := w.probes()
	if now.Since(w.sentAt) < warmInterval-warmCheck && roster == w.roster && slices.Equal(probes, w.sent) {
		return
	}
	w.sent, w.sentAt, w.roster = probes, now, roster
	_ = w.send(slices.Clone(probes)) // A probe that cannot be sent is like a lost one, and the next one repeats it.
}
