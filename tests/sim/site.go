package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/rules"
)

// This file has the faults that sites cause over months: disks that are replaced or slow, addresses and names that
// change, and networks that lose all frames while TCP works.

// drawSite returns the options of a small cluster with the default timing, whose hosts know the contacts by name.
func drawSite(r *rand.Rand, seed uint64) Options {
	o := drawSmallCluster(r, seed, pick(r, 1, 1, 3))
	if o.Top == 0 {
		o.Hosts = 3 + r.IntN(7)
		o.Founders = min(pick(r, 3, 3, 3, 3, 1, 2, 4, 5), o.Hosts)
	}
	o.Contacts, o.Relays, o.Aliases = o.Founders, o.Top > 0 && r.IntN(2) == 0, NameAliases
	o.FoundWait, o.JoinWindow, o.LacksFounder = 10*time.Second, 250*time.Millisecond, seed%3 == 0
	return o
}

// drawSites returns the options of a run that mixes a few kinds of the faults above with power failures, partitions
// and shutdowns. The time between two faults ranges from a fraction of an interval to a minute.
func drawSites(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x7369746573))
	o := drawSite(r, seed)
	if r.IntN(4) == 0 {
		o.planPowerFailures(r)
		return o
	}
	faults := []Fault{faultBlackout, faultBlackout, faultCrash, faultBoot, faultRepair}
	for range 1 + r.IntN(3) {
		f := pick(r, faultReinstall, faultReinstall, faultReaddress, faultRename, faultMute, faultSlowDisk, faultShutdown, faultSplit, faultOust)
		faults = append(faults, f, f)
	}
	at := 3 * time.Second // The root assigns the seats.
	for range 3 + r.IntN(10) {
		m := o.drawSiteFault(r, pick(r, faults...), at)
		o.Plan = append(o.Plan, m)
		at += pick(r, logUniform(r, o.Interval/10, 3*time.Second), logUniform(r, 3*time.Second, 30*time.Second))
		if m.Fault == faultMute && r.IntN(8) == 0 {
			at += 2 * retriesEndAfter
		}
	}
	o.Safety = int(at/o.Interval) + 1
	return o
}

// planPowerFailures plans a series of power failures of the whole site. One founder does not return from each of them,
// and another host may return with an empty disk or behind a partition.
func (o *Options) planPowerFailures(r *rand.Rand) {
	at := 3 * time.Second
	for range 2 + r.IntN(3) {
		away := o.founderID(r.IntN(o.Founders))
		o.Plan = append(o.Plan,
			Injection{At: at, Fault: faultRepair},
			Injection{At: at, Fault: faultCrash, A: away},
			Injection{At: at, Fault: faultBlackout, Which: (1<<o.Hosts - 1) &^ (1 << away), For: r.Float64() / 4},
			o.drawSiteFault(r, pick(r, faultReinstall, faultReinstall, faultReinstall, faultSplit), at))
		at += logUniform(r, 5*time.Second, 30*time.Second)
	}
	o.Safety = int(at / o.Interval)
}

// drawLongOutages returns the options of a run in which all frames, or those between two sides, are lost for minutes
// or, rarely, for hours. Hosts may lose power just before or during that time.
func drawLongOutages(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x6f757461676573))
	o := drawSite(r, seed)
	length := retriesEndAfter + 45*time.Second
	if r.IntN(500) == 0 {
		length = logUniform(r, time.Hour, 4*time.Hour)
	}
	last := 5 * time.Second
	o.Plan = append(o.Plan, o.drawSiteFault(r, faultMute, last))
	for range r.IntN(3) {
		at := logUniform(r, 3*time.Second, 15*time.Second)
		o.Plan, last = append(o.Plan, o.drawSiteFault(r, pick(r, faultBlackout, faultBlackout, faultCrash, faultRestart), at)), max(last, at)
	}
	o.Safety = int((last + length) / o.Interval)
	return o
}

// drawSiteFault draws the parameters of a fault.
func (o *Options) drawSiteFault(r *rand.Rand, f Fault, at time.Duration) Injection {
	m := Injection{At: at, Fault: f, A: r.IntN(o.Hosts), For: r.Float64(), Which: o.drawSide(r)}
	switch all := uint64(1)<<o.Hosts - 1; f {
	case faultBlackout, faultReaddress, faultMute, faultSlowDisk:
		m.Which = pick(r, m.Which, m.Which|o.drawSide(r), all, all&^(1<<m.A))
	case faultReinstall, faultCrash:
		m.A = pick(r, m.A, o.founderID(r.IntN(o.Founders)), o.founderID(r.IntN(o.Founders)))
	}
	return m
}

// founderID returns the ID of the host with the given rank.
func (o *Options) founderID(rank int) (id int) {
	for r, _, _ := o.identify(id); r != rank; r, _, _ = o.identify(id) {
		id++
	}
	return id
}

// hostsOf returns the hosts in a bit mask.
func (w *World) hostsOf(mask uint64) []*host {
	return slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return mask>>h.id&1 == 0 })
}

// reinstall empties the disk of a host, unless a majority of the founders would then have no record, which the
// guarantees exclude. If the host keeps its power, only its daemon restarts.
func (h *host) reinstall(keepsPower bool) {
	w := h.w
	blank := slices.DeleteFunc(slices.Clone(w.ranked[:w.Founders]), func(o *host) bool { return o != h && o.record().Instance != 0 })
	if 2*len(blank) > w.Founders {
		return
	}
	wasUp := h.up
	if !keepsPower {
		h.powerOff()
	}
	h.killDaemon()
	h.emptyStateDir()
	if h.startDaemon(); wasUp {
		h.powerOn()
	}
}

// readdress cuts the power of hosts, which return with other addresses. If they reuse addresses, each takes that of the
// next, as they may with DHCP.
func (w *World) readdress(hosts []*host, reuse bool) {
	first := hosts[0].peer
	for i, h := range hosts {
		h.powerOff()
		w.formerAddresses = append(w.formerAddresses, h.peer.RPC)
		switch at := railAddress(0, len(w.hosts)+len(w.formerAddresses)); {
		case !reuse:
			h.peer.RPC, h.peer.Rails = at.String(), []rules.Endpoint{{UDP: at, MAC: h.peer.Rails[0].MAC}}
		case i+1 < len(hosts):
			h.peer.RPC, h.peer.Rails = hosts[i+1].peer.RPC, hosts[i+1].peer.Rails
		default:
			h.peer.RPC, h.peer.Rails = first.RPC, first.Rails
		}
		w.After(w.upto(5*time.Second), func() { w.inSafetyPhase(h.powerOn) })
	}
	for _, h := range w.hosts { // Frames go to whichever host has an address now.
		for level := range w.Top + 1 {
			if held := h.held[rules.SeatAt(level)]; len(held) > 0 && h.kernel.Registers[rules.SeatAt(level)].State != rules.RegisterVacant {
				h.Route(level, held[0])
			}
		}
	}
}

// rename gives a host that is no founder another name, and restarts all daemons with the new configuration. Like an
// operator, it does so only in a healthy cluster. The VM checker knows hosts by name, so there must be no VMs.
func (h *host) rename() {
	w := h.w
	if h.rank < w.Contacts || w.Virtual || !w.isAtRest() {
		return
	}
	h.powerOff()
	h.takeName(h.name + "x")
	for _, other := range w.hosts {
		other.killDaemon()
		other.startDaemon()
	}
	h.powerOn()
}

// takeName changes the name of a host that is off.
func (h *host) takeName(name string) {
	h.w.formerAddresses = append(h.w.formerAddresses, h.aliases[:]...)
	h.formerNames, h.name = append(h.formerNames, h.name), name
	h.peer.Name, h.aliases[NoAliases], h.aliases[NameAliases] = h.name, h.name+":7746", h.name+":7746"
}

// dropFrames drops all frames that the hosts send or receive. Messages and TCP probes still pass, as they do if they
// use another network, or if a filter drops the frames. If the hosts are a side, they keep exchanging frames among each
// other.
func (w *World) dropFrames(hosts []*host, side bool) {
	side = side && len(hosts) < len(w.hosts)
	for _, h := range hosts {
		for _, other := range w.hosts {
			for rail := 0; rail < w.Rails && !(side && slices.Contains(hosts, other)); rail++ {
				w.net.link(rail, h.id, other.id).loss, w.net.link(rail, other.id, h.id).loss = 1, 1
			}
		}
	}
}

// slowestDisk is the longest time that a write takes on a slow disk. In the liveness phase the limit is FoundWait.
const slowestDisk = 25 * time.Second

// writeTime draws the time that the host's next write takes. In every third run, a slow disk always takes the same
// time, because varying times would end a cycle in which founders keep missing each other.
func (h *host) writeTime() time.Duration {
	switch {
	case h.slowDisk == 0:
		return h.w.Disk
	case h.w.Seed%3 == 0:
		return h.slowDisk * 99 / 100
	}
	return h.slowDisk/2 + h.w.upto(h.slowDisk/2)
}
