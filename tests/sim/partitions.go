package sim

import (
	"math/rand/v2"
	"time"
)

// drawPartitions returns the options of a run in which the partition changes several times during one change of the
// voters. No host loses its register, so each side can campaign with the value that it accepted last. The sides are
// either one leader against the rest, which forces an election, or two halves, which might both count as a quorum.
func drawPartitions(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x706172746974696f))
	o := drawSmallCluster(r, seed, 1)
	o.Hosts = pick(r, 4, 4, 5, 5, 6)
	o.Founders, o.Contacts = pick(r, 1, 2, 3, 3), o.Hosts
	o.FoundWait = 10 * time.Second // A restart would hide what the elections did.
	at := time.Duration(0)
	for range 4 {
		// The view shrinks. The faults come either during that change, or while the view grows again.
		o.Plan = append(o.Plan, Injection{At: at, Fault: faultSplit, Which: o.drawHosts(r, o.Hosts/2)})
		if r.IntN(4) > 0 {
			at += 15 * o.Interval
			o.Plan = append(o.Plan, Injection{At: at, Fault: faultRepair})
		}
		for range pick(r, 2, 2, 3) {
			o.Plan = append(o.Plan, Injection{
				At: at, Fault: pick(r, faultOust, faultSplit), Which: o.drawHalf(r), Lag: o.drawLag(r),
				On: pick(r, momentElect, momentPropose, momentDecide, momentAnchor),
			})
		}
		at += 40 * o.Interval
		o.Plan = append(o.Plan, Injection{At: at, Fault: faultRepair})
		at += 20 * o.Interval
	}
	o.Safety = int(at / o.Interval)
	return o
}

// drawHalf draws a bit mask of half of the hosts, rounded down.
func (o *Options) drawHalf(r *rand.Rand) (mask uint64) {
	for _, id := range r.Perm(o.Hosts)[:o.Hosts/2] {
		mask |= 1 << id
	}
	return mask
}
