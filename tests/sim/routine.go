package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file plays routine work on a cluster with head nodes. Each task begins at rest, so the manual promises more than
// a recovery within 30 s: a replacement removes no node, and the status explains an outage.

const (
	// replacementTime is how soon all views must be valid again after the daemons have restarted with new head nodes.
	replacementTime = 5 * time.Second
	// explanationTime is how soon the status of each node must name the head nodes after all of them have gone.
	explanationTime = 5 * time.Second
)

// drawRoutine returns the options of a run with one to three head nodes, a spare host in their group, and racks.
func drawRoutine(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x726f7574696e65))
	heads := 1 + r.IntN(3)
	sizes := []int{heads + 1}
	for range 1 + r.IntN(2) {
		sizes = append(sizes, 1+r.IntN(3))
	}
	o := withServiceNodes(heads, sizes...)
	o.Seed = seed
	o.Routine = true
	o.Kernel = r.IntN(2) == 0
	o.Relays = r.IntN(2) == 0
	o.Aliases = NameAliases
	o.setTiming(100*time.Millisecond, logUniform(r, 100*time.Microsecond, 10*time.Millisecond))
	return o
}

// playRoutine boots the cluster, and then performs a few tasks. Each reports what has failed.
func (w *World) playRoutine() Outcome {
	tasks := []func() (failure string){w.loseFirstProposer}
	for range 3 {
		tasks = append(tasks, pick(w.rng, w.replaceHeadGracefully, w.switchHeadsOff, w.savePowerDuringRepair))
	}
	for _, task := range tasks {
		if failure := task(); failure != "" {
			return w.failToAgree(failure)
		}
		w.repair()
		if w.changedAt = w.Now; !w.Until(w.recoveryTime(), func() bool { return w.isAtRest() && w.hasNewestFounders() }) {
			return w.failToAgree("the cluster did not come to rest")
		}
	}
	return Passed
}

// runningHostsAgree waits until all hosts that have power agree, and reports whether they did so in time.
func (w *World) runningHostsAgree() bool {
	w.changedAt = w.Now
	return w.Until(w.recoveryTime(), func() bool {
		return w.agreed(slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return !h.up }))
	})
}

// loseFirstProposer boots the head nodes and some other hosts, most of them together. One of three head nodes loses
// power just after it has begun the first instance, at the latest when another one has stored that.
func (w *World) loseFirstProposer() (failure string) {
	heads := w.ranked[:w.Founders]
	for _, h := range w.hosts {
		if slices.Contains(heads, h) || w.chance(0.5) {
			w.After(w.upto(pick(w.rng, 10*w.MessageDelay, 10*w.MessageDelay, w.FoundWait)), h.powerOn)
		}
	}
	hasBegun := func(h *host) bool { return h.record().Instance != 0 }
	w.until(w.Now+w.FoundWait+w.recoveryTime(), func() bool { return slices.ContainsFunc(heads, hasBegun) })
	proposer := slices.IndexFunc(heads, hasBegun)
	if proposer < 0 {
		return "the cluster did not bootstrap"
	}
	if len(heads) < 3 {
		return ""
	}
	others := slices.Delete(slices.Clone(heads), proposer, proposer+1)
	w.until(w.Now+w.upto(3*w.Interval), func() bool { return slices.ContainsFunc(others, hasBegun) })
	heads[proposer].powerOff()
	if !w.runningHostsAgree() {
		return "the other head nodes did not continue the first instance"
	}
	return ""
}

// replaceHeadGracefully names a spare host instead of a head node, and restarts all daemons at about the same time.
func (w *World) replaceHeadGracefully() (failure string) {
	heads := slices.Clone(w.ranked[:w.Founders])
	spare := slices.IndexFunc(w.hosts, func(h *host) bool { return h.group == heads[0].group && !slices.Contains(heads, h) })
	w.hosts[spare].isInMemory = false
	heads[w.rng.IntN(len(heads))] = w.hosts[spare]
	before := incarnations(w.hosts)
	w.nameFounders(heads...)
	spread := pick(w.rng, time.Millisecond, 10*time.Millisecond, 100*time.Millisecond)
	for _, h := range w.hosts {
		stop := w.upto(spread)
		w.After(stop, func() {
			h.try(protocol.CommandResign)
			w.After(w.Latency, h.killDaemon)
		})
		w.After(stop+200*time.Millisecond+w.upto(200*time.Millisecond), h.updateFile)
	}
	w.Run(time.Second)
	if !w.Until(replacementTime, func() bool { return w.agreed(w.hosts) }) || !slices.Equal(incarnations(w.hosts), before) {
		w.fail("liveness", "the replacement of a head node has removed a node, or has kept views invalid for %v", replacementTime)
		return "the views did not outlast the replacement"
	}
	return ""
}

// switchHeadsOff takes all head nodes away, and perhaps reboots other hosts. Every node must then name a head node.
func (w *World) switchHeadsOff() (failure string) {
	heads, others := w.ranked[:w.Founders], w.ranked[w.Founders:]
	for _, h := range heads {
		h.reboot(false)
	}
	w.Run(4 * time.Second)
	for _, h := range others {
		if w.chance(0.2) {
			h.powerOff()
			h.powerOn()
		}
	}
	w.Run(explanationTime + w.upto(10*time.Second))
	for _, h := range others {
		if !h.statusNamesAny(heads) {
			w.fail("liveness", "no head node runs, but %s awaits %q", h.name, h.status().Awaiting)
			return "the status did not name the head nodes"
		}
	}
	return ""
}

// savePowerDuringRepair switches a rack off and on, sometimes until it needs a new range of generations. One of several
// head nodes is away meanwhile.
func (w *World) savePowerDuringRepair() (failure string) {
	if w.Founders > 1 {
		head := w.ranked[w.rng.IntN(w.Founders)]
		head.tryLeave(true)
		if !w.Until(5*time.Second, func() bool { return head.status().Role == "left" }) {
			return "a head node did not leave"
		}
		head.powerOff()
	}
	rack := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h.group != 1 })
	cycles := 1 + w.rng.IntN(3)
	if w.chance(0.1) {
		cycles += rules.GenerationsPerParent
	}
	for range cycles {
		for _, h := range rack {
			h.powerOff()
		}
		w.Run(3 * time.Second)
		for _, h := range rack {
			h.powerOn()
		}
		if !w.runningHostsAgree() {
			return "a rack did not return"
		}
	}
	return ""
}

// incarnations returns the current incarnations of the hosts.
func incarnations(hosts []*host) (l []uint64) {
	for _, h := range hosts {
		l = append(l, h.reg.Incarnation)
	}
	return l
}
