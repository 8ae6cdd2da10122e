package sim

import (
	"math/rand/v2"
	"time"
)

// drawVotes returns the options of a run in which restarts of the top level compete. In each episode a partition and a
// power failure destroy the quorum. The partition then changes whenever a restart takes a step, and messages overtake
// each other.
func drawVotes(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x766f746573))
	o := drawSmallCluster(r, seed, pick(r, 1, 1, 1, 1, 1, 1, 1, 5))
	if o.Top == 0 {
		o.Hosts = pick(r, 4, 5, 5, 5, 6)
		o.Contacts = o.Hosts
	}
	o.FoundWait = time.Second
	o.Held, o.HeldMax = pick(r, 0, 0.05, 0.2, 0.4), pick(r, o.Interval, 10*o.Interval, 20*o.Interval)
	at := time.Duration(0)
	for range 8 {
		o.Plan = append(o.Plan, Injection{At: at, Fault: faultRepair})
		at += 30 * o.Interval
		o.Plan = append(o.Plan,
			Injection{At: at, Fault: faultSplit, Which: o.drawHosts(r, 2)},
			Injection{At: at, Fault: faultBlackout, Which: o.drawHosts(r, 4)})
		if r.IntN(4) > 0 { // The first restart has begun, but only its proposer knows that.
			o.Plan = append(o.Plan, Injection{At: at, Fault: faultOust, On: momentBootstrap})
		}
		for range 1 + r.IntN(3) {
			o.Plan = append(o.Plan, o.drawFaultDuringVote(r, at))
		}
		at += 60 * o.Interval
	}
	o.Safety = int(at / o.Interval)
	return o
}

// drawHosts draws a bit mask of at least one and at most n hosts.
func (o *Options) drawHosts(r *rand.Rand, n int) (mask uint64) {
	for range n {
		mask |= 1 << r.IntN(o.Hosts)
	}
	return mask
}

// drawFaultDuringVote draws a fault that waits for a step of a restart.
func (o *Options) drawFaultDuringVote(r *rand.Rand, at time.Duration) Injection {
	return Injection{
		At: at, Fault: pick(r, faultDefect, faultDefect, faultDefect, faultDefect, faultOust, faultSplit, faultRestart),
		On: pick(r, momentVote, momentVote, momentJoin, momentJoin, momentBootstrap), Which: o.drawHosts(r, 2),
		Lag: time.Duration(r.Float64() * float64(pick(r, 0, 0, o.Disk+2*(o.Latency+o.MessageDelay), o.FoundWait))),
	}
}
