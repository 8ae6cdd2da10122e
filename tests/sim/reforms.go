package sim

import (
	"math/rand/v2"
	"slices"
	"time"
)

// drawReforms returns the options of a run in which the hosts of one group lose each other while they still reach the
// root, which re-forms the group. The connections within the group then change at moments of the protocol, so that the
// old and the new generation run side by side.
func drawReforms(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x7265666f726d73))
	o := drawSmallCluster(r, seed, 3)
	o.Sizes, o.Virtual = []int{3, 2, 3 + r.IntN(5)}, o.Virtual && r.IntN(2) == 0
	o.Hosts = 5 + o.Sizes[2]
	at := 3 * time.Second
	inGroup := func(f Fault) Injection {
		return Injection{At: at, Fault: f, A: 5 + r.IntN(o.Sizes[2]), Which: r.Uint64(), For: r.Float64(), Lag: o.drawLag(r)}
	}
	for range 2 {
		o.Plan = append(o.Plan, inGroup(faultShatter))
		for i, on := range [][]Moment{{momentAppoint}, {momentDecide}, {momentPropose}, {momentBootstrap, momentPropose},
			{momentPropose, momentElect}} {
			m := inGroup(pick(r, faultRegroup, faultRegroup, faultRegroup, faultHeal, faultStall, faultStall, faultCrash))
			if i < 3 && r.IntN(4) > 0 { // The appointed host is slow, so the old generation has time to continue.
				m.Fault, m.Lag = []Fault{faultStop, faultRegroup, faultCont}[i], 3*o.Latency+m.Lag
			}
			m.On = pick(r, on...)
			o.Plan = append(o.Plan, m)
		}
		at += 20 * time.Second
		o.Plan = append(o.Plan, Injection{At: at, Fault: faultRepair})
		at += 3 * time.Second
	}
	o.Safety = int(at / o.Interval)
	return o
}

// regroup connects two hosts of a group if and only if the function says so. The links to other groups stay as they
// are.
func (w *World) regroup(group uint16, connected func(a, b *host) bool) {
	members := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h.group != group })
	for _, a := range members {
		for _, b := range members {
			w.cut(a.id, b.id, a != b && !connected(a, b))
		}
	}
}

// cutUplink cuts a group off from all other groups.
func (w *World) cutUplink(group uint16) {
	for _, a := range w.hosts {
		for _, b := range w.hosts {
			if (a.group == group) != (b.group == group) {
				w.cut(a.id, b.id, true)
			}
		}
	}
}
