package member

import (
	"time"

	"rollcall/control/protocol"
)

// crowdAbove is the number of nodes above which retries back off with jitter. A smaller cluster cannot overload a
// daemon with retries, so it keeps the short pauses with which it recovers fastest.
const crowdAbove = 64

// IsCrowded reports whether so many nodes may retry simultaneously that they must back off. In a cluster of one group
// the roster decides if there is one, because the configuration may list many nodes that do not exist. That is the
// case in every virtual cluster.
func (n *State) IsCrowded() bool {
	switch {
	case n.Cfg.UsesRelays:
		return true
	case len(n.Cfg.Inventory) <= 1 && len(n.Rosters) > 0:
		return len(n.Rosters[0].Entries) > crowdAbove
	}
	return max(n.Cfg.NodeCount(), len(n.Cfg.Allowed)) > crowdAbove
}

// RetryPause returns the pause that follows an attempt, counted from 0. In a crowded cluster the pause doubles with
// each attempt up to limit, with jitter. Otherwise it is always first.
func (n *State) RetryPause(first, limit time.Duration, attempt int) time.Duration {
	if !n.IsCrowded() {
		return first
	}
	return n.Jitter(protocol.Backoff(first, limit, attempt))
}

// Jitter shortens a pause by up to a quarter, so that nodes that began together drift apart. The package has no random
// source, so the amount is a hash of the node's incarnation and the time.
func (n *State) Jitter(pause time.Duration) time.Duration {
	const golden = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio: multiplying by it mixes the high bits
	hash := (n.Reg.Incarnation*golden ^ uint64(n.Now)) * golden
	return pause - pause/1024*time.Duration(hash>>56)
}
