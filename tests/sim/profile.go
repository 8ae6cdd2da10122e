package sim

import (
	"math/rand/v2"
	"time"

	"rollcall/control/protocol"
)

// Profile is the timing in a daemon's configuration file.
type Profile struct {
	Interval time.Duration
	Rounds   int
}

// drawProfiles returns the options of a run in which an operator changes the profile of some or all daemons, several
// times. In a third of the runs nothing else happens, so no node may be removed. In the others, hosts are also cut off
// or crash, mostly just after an election. The daemons keep their different profiles in the liveness phase.
func drawProfiles(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x70726f66696c6573))
	o := drawSmallCluster(r, seed, pick(r, 1, 1, 2, 3))
	const shortest = 10 * time.Millisecond
	longest := o.Interval
	o.setTiming(shortest, time.Duration(1+r.IntN(int(shortest/2)))) // The network must be fast enough for every profile.
	o.Interval, o.Jitter, o.HeartbeatDelay = longest, o.Latency, o.Latency
	o.Drift, o.Steady = pick[uint64](r, 0, 50_000), 3*time.Second
	if r.IntN(3) == 0 {
		o.Class = Starve
	}
	at := time.Duration(0)
	for range 1 + r.IntN(4) {
		p := &Profile{pick(r, shortest, shortest, 3*shortest, longest, longest), pick(r, 4, 5, 5, 5, 9)}
		for _, id := range r.Perm(o.Hosts)[:1+r.IntN(o.Hosts)] {
			at += logUniform(r, shortest, 10*longest)
			o.Plan = append(o.Plan, Injection{At: at, Fault: faultProfile, A: id, Profile: p, For: pick(r, 0, r.Float64())})
			if o.Class == Chaos && r.IntN(2) == 0 {
				o.Plan = append(o.Plan, o.drawFaultAfterRestart(r, at))
			}
		}
		at += 15 * longest
		o.Plan = append(o.Plan, Injection{At: at, Fault: faultRepair})
	}
	o.Safety = int(at/longest) + 1
	return o
}

// drawFaultAfterRestart draws a fault that comes soon after a daemon's restart at the given time, or after the next
// election.
func (o *Options) drawFaultAfterRestart(r *rand.Rand, at time.Duration) Injection {
	m := Injection{At: at, Fault: pick(r, faultIsolate, faultSplit, faultSplit, faultCrash, faultHeal), A: r.IntN(o.Hosts), Which: o.drawSide(r)}
	if soon := logUniform(r, o.Latency, 3*o.Interval); r.IntN(2) == 0 {
		m.At += soon
	} else {
		m.On, m.Lag = momentElect, soon
	}
	return m
}

// changeProfile restarts the daemon with another profile. The kernel keeps the registers. If stopping is not 0, the
// daemon gets that long to transfer its leadership, as it does when it is stopped gracefully.
func (h *host) changeProfile(p *Profile, stopping time.Duration) {
	restart := func() {
		h.profile = p
		h.killDaemon()
		h.startDaemon()
	}
	if stopping == 0 {
		restart()
		return
	}
	h.command(protocol.CommandResign, 0)
	h.w.After(stopping, restart)
}
