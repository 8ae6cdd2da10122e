package control

import "time"

// crowdAbove is the number of nodes above which retries back off with jitter. A smaller cluster cannot overload a
// daemon with retries, so it keeps the short pauses with which it recovers fastest.
const crowdAbove = 64

// isCrowded reports whether so many nodes may retry simultaneously that they must back off. In a cluster of one group
// the roster decides if there is one, because the configuration may list many nodes that do not exist. That is the
// case in every virtual cluster.
func (n *member) isCrowded() bool {
	switch {
	case n.cfg.relayed:
		return true
	case len(n.cfg.Inventory) <= 1 && len(n.rosters) > 0:
		return len(n.rosters[0].Seats) > crowdAbove
	}
	return max(n.cfg.nodes(), len(n.cfg.Allowed)) > crowdAbove
}

// retryPause returns the pause that follows an attempt, counted from 0. In a crowded cluster the pause doubles with
// each attempt up to limit, with jitter. Otherwise it is always first.
func (n *member) retryPause(first, limit time.Duration, attempt int) time.Duration {
	if !n.isCrowded() {
		return first
	}
	return n.jitter(doubled(first, limit, attempt))
}

// doubled returns first, doubled once for each attempt, but at most limit.
func doubled(first, limit time.Duration, attempt int) time.Duration {
	return min(first<<min(attempt, 8), max(first, limit))
}

// jitter shortens a pause by up to a quarter, so that nodes that began together drift apart. The package has no random
// source, so the amount is a hash of the node's incarnation and the time.
func (n *member) jitter(pause time.Duration) time.Duration {
	const golden = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio: multiplying by it mixes the high bits
	hash := (n.reg.Incarnation*golden ^ uint64(n.now)) * golden
	return pause - pause/1024*time.Duration(hash>>56)
}
