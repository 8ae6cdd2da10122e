package sim

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/record"
	"rollcall/control/rules"
)

// This file draws the runs that need a long history: several restarts of the top level, and counters that a cluster
// reaches only after months.

// drawRestarts returns the options of a run in which power failures make the cluster, or one of its groups, start one
// generation after another. Meanwhile some hosts miss whole generations, because they are off, cut off or without a
// daemon.
func drawRestarts(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x7265737461727473))
	o := drawSmallCluster(r, seed, pick(r, 1, 1, 1, 2, 3))
	o.planRestarts(r, 10)
	return o
}

// planRestarts appends power failures to the plan. Before most of them, the hosts that were absent return, and another
// host is cut off or loses its daemon.
func (o *Options) planRestarts(r *rand.Rand, failures int) {
	o.FoundWait = time.Second
	at := time.Duration(0)
	add := func(m Injection) {
		m.At, o.Safety = at, int(at/o.Interval)+50
		o.Plan = append(o.Plan, m)
	}
	// If no register survives, the cluster starts a new instance and forgets its generations. Most failures therefore
	// spare the two hosts that were absent last.
	var absent [2]int
	for range failures {
		if r.IntN(4) > 0 {
			absent = [2]int{pick(r, r.IntN(o.Founders), r.IntN(o.Hosts)), absent[0]}
			add(Injection{Fault: faultHeal})
			add(Injection{Fault: faultStart})
			add(Injection{Fault: pick(r, faultIsolate, faultIsolate, faultKill), A: absent[0]})
		}
		if r.IntN(4) == 0 {
			add(Injection{Fault: pick(r, faultRepair, faultSplit, faultSplit, faultCrash), A: r.IntN(o.Hosts), Which: o.drawSide(r)})
		}
		at += time.Duration(r.IntN(2)*r.IntN(30)) * o.Interval
		victims := pick(r, r.Uint64()|r.Uint64(), math.MaxUint64) &^ pick[uint64](r, 0, 1<<absent[0], 1<<absent[0]|1<<absent[1], 1<<absent[1])
		if o.Top > 0 && r.IntN(3) == 0 {
			victims &= o.hostsOfGroups(1 << r.IntN(len(o.Groups)))
		}
		add(Injection{Fault: faultBlackout, Which: victims, For: r.Float64() / 10})
		if r.IntN(2) == 0 {
			// A vote must reach the disk before it has an effect.
			lag := o.Disk + time.Duration(r.Float64()*float64(2*o.MessageDelay))
			add(Injection{Fault: pick(r, faultCrash, faultCrash, faultIsolate), On: pick(r, momentVote, momentVote, momentBootstrap), Lag: lag})
		}
		at += time.Duration(20+r.IntN(60)) * o.Interval
	}
}

// Age describes the past of a cluster that has run for a long time.
type Age struct {
	Uptime time.Duration `json:",omitempty"` // Uptime is added to every host's clock.
	// Instance is the closed instance that the founders' disks record at the start. Zero means that they are empty.
	Instance uint32 `json:",omitempty"`
	// Outages is how often the uplink of the last group fails before the safety phase. With VMs, each outage uses up
	// one of the group's generations.
	Outages int `json:",omitempty"`
	// Generation is the generation to which that group skips during its first outage. Zero means that it skips none.
	Generation uint16 `json:",omitempty"`
}

// drawCounters returns the options of a run whose clocks, instances, generations and terms are high, often just below a
// power of two.
func drawCounters(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x636f756e74657273))
	o := drawSmallCluster(r, seed, pick(r, 1, 1, 3))
	o.Age.Uptime = pick(r, 0, 1<<32*time.Millisecond-time.Hour, 10*365*24*time.Hour)
	o.Age.Instance = pick[uint32](r, 0, 1<<16-2, 1<<31-2)
	o.planRestarts(r, 4)
	if o.Top > 0 && r.IntN(3) > 0 {
		o.Virtual, o.Age.Outages = true, 63+r.IntN(8)
	} else {
		o.Plan = append(o.Plan, Injection{Fault: faultGenerations, Number: 2 + r.Uint32N(500)})
	}
	for range 3 {
		o.Plan = append(o.Plan, Injection{
			At: time.Duration(r.IntN(o.Safety)) * o.Interval, Fault: faultTerms,
			A: r.IntN(o.Hosts), Number: pick[uint32](r, 1<<16-2, 1<<31-2, 1<<32-1<<20),
		})
	}
	return o
}

// recordInstance stores the closed instance of Age on the founders' disks.
func (w *World) recordInstance() {
	if w.Age.Instance == 0 {
		return
	}
	r := record.InstanceRecord{Instance: w.Age.Instance, Epoch: 1, Closed: true}
	for _, h := range w.ranked[:w.Founders] {
		r.Voters = append(r.Voters, record.Voter{Name: h.name, RPC: h.peer.RPC})
	}
	for _, h := range w.ranked[:w.Founders] {
		h.disk, _ = json.Marshal(r) // A struct of plain fields always encodes.
	}
}

// playOutages plays the outages of Age, and reports whether the cluster recovered from each.
func (w *World) playOutages() bool {
	if w.Age.Outages == 0 {
		return true
	}
	w.vmChecker.Create(w.hosts[0].machines, "first", 1, "")
	first := slices.IndexFunc(w.hosts, func(h *host) bool { return h.group == w.Groups[len(w.Groups)-1] })
	w.Run(20 * w.Interval) // The root spreads the seats over the groups.
	for range w.Age.Outages {
		w.partition(w.hosts[first:]...)
		if !w.Until(w.recoveryTime(), func() bool { return w.agreed(w.hosts[:first]) }) {
			return false
		}
		w.partition()
		stop := w.overstateGeneration(w.hosts[first].group)
		returned := w.Until(w.recoveryTime(), func() bool { return w.agreed(w.hosts) })
		if stop(); !returned {
			return false
		}
	}
	return true
}

// skipGenerations reboots a founder, whose record then shows failed attempts to start all generations up to last.
func (h *host) skipGenerations(last uint16) {
	h.powerOff()
	if r := h.record(); r.Instance != 0 && r.Tried <= r.Instance {
		r.Tried, r.TriedGeneration = r.Instance, max(r.TriedGeneration, last)
		h.write(&r)
	}
	h.powerOn()
}

// skipTerms raises the promises of a host's followers to a term, as a long series of failed campaigns would.
func (h *host) skipTerms(term uint32) {
	for level := range h.w.Top + 1 {
		if r := h.kernel.Registers[rules.SeatAt(level)]; r.State == rules.RegisterMember && r.Promised.Slot() != r.Slot {
			r.Promised = max(r.Promised, rules.NewBallot(r.Promised.Generation(), term, r.Slot))
		}
	}
}
