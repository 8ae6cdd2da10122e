package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/record"
	"rollcall/tests/world"
)

// This file plays the layout that the manual recommends, in which head nodes hold all seats. Their administrator
// reboots, reinstalls, replaces and rolls back head nodes. The liveness phase keeps only the head nodes that the
// guarantee for this layout needs, and no wait is excused or counted.

// drawHeads returns a function that draws runs with the given number of head nodes. With three, one run in eight has
// four or five instead.
func drawHeads(count int) func(seed uint64) Options {
	return func(seed uint64) Options {
		r := rand.New(rand.NewPCG(seed, 0x6865616473))
		heads := count
		if count == 3 && r.IntN(8) == 0 {
			heads = pick(r, 4, 5, 5)
		}
		sizes := []int{heads + pick(r, 0, 0, 0, 2)}
		for range 1 + r.IntN(2) {
			sizes = append(sizes, 1+r.IntN(3))
		}
		o := withServiceNodes(heads, sizes...)
		o.Seed = seed
		o.LosesHeads = true
		o.Kernel = r.IntN(2) == 0
		o.Relays = r.IntN(2) == 0
		o.Aliases = NameAliases
		o.setTiming(100*time.Millisecond, logUniform(r, 100*time.Microsecond, 10*time.Millisecond))
		o.planHeadWork(r, o.Hosts, []Fault{
			faultReboot, faultReboot, faultReboot, faultReboot, faultCrash, faultCrash, faultBlackout, faultBlackout, faultPowerOff,
			faultBoot, faultBoot, faultRepair, faultSplit, faultOust, faultLeave, faultRestart, faultShutdown,
			faultReplaceHead, faultReinstallHead, faultRollBack,
		})
		return o
	}
}

// planHeadWork plans faults and an administrator's work, most of it on head nodes. A head node loses its disk only in a
// healthy cluster, which then gets time to recover. The guarantees do not cover a loss that no running node can notice.
// Only the first hosts, whose number is given by exposed, lose power or become head nodes.
func (o *Options) planHeadWork(r *rand.Rand, exposed int, faults []Fault) {
	at := 3 * time.Second
	o.Plan = []Injection{{At: at, Fault: faultSnapshot}}
	for range 2 + r.IntN(8) {
		m := o.drawSiteFault(r, pick(r, faults...), at)
		m.A = r.IntN(o.Founders)
		m.B = r.IntN(exposed)
		m.Which &= 1<<exposed - 1
		pause := logUniform(r, o.Interval/10, 15*time.Second)
		if m.Fault == faultReplaceHead || m.Fault == faultReinstallHead || m.Fault == faultRollBack {
			o.Plan = append(o.Plan, Injection{At: at, Fault: faultRepair})
			m.At += 15 * time.Second
		}
		if m.Fault == faultRollBack || (m.Fault == faultReinstallHead && o.Founders == 1) {
			pause = RecoveryTime
		}
		o.Plan = append(o.Plan, m)
		at = m.At + pause
	}
	o.Safety = int(at/o.Interval) + 1
}

// workOnHead applies the injections of this file. The host A counts among the present head nodes.
func (w *World) workOnHead(m Injection) {
	head := w.ranked[m.A%w.Founders]
	switch {
	case m.Fault == faultReboot:
		head.reboot(m.For < 0.7)
	case m.Fault == faultSnapshot:
		for _, h := range w.ranked[:w.Founders] {
			h.savedFiles = new(h.stateDir)
		}
	case !w.isAtRest() || !w.hasNewestFounders():
	case m.Fault == faultReplaceHead:
		w.replaceHead(head, w.hosts[m.B])
	case m.Fault == faultReinstallHead:
		head.bootFrom(stateDir{})
	case m.Fault == faultRollBack:
		head.rollBack()
	}
}

// reboot lets the host leave as its unit does, and switches it off a little later. It may then boot again.
func (h *host) reboot(returns bool) {
	w := h.w
	h.tryLeave(true)
	off := w.upto(4 * time.Second)
	w.After(off, func() { w.inSafetyPhase(h.powerOff) })
	if returns {
		w.After(off+w.upto(10*time.Second), func() { w.inSafetyPhase(h.powerOn) })
	}
}

// replaceHead gives all hosts a file that names next instead of old, unless next has no disk or is a head node.
func (w *World) replaceHead(old, next *host) {
	heads := slices.Clone(w.ranked[:w.Founders])
	if next.isInMemory || slices.Contains(heads, next) {
		return
	}
	heads[slices.Index(heads, old)] = next
	w.nameFounders(heads...)
	for _, h := range w.hosts {
		h.savedFiles = nil
		h.updateFile()
	}
}

// rollBack boots the host from its snapshot, which the daemon cannot tell from the original files. One of several
// head nodes would need an operator if its snapshot were from a former cluster.
func (h *host) rollBack() {
	if h.savedFiles == nil {
		return
	}
	if old := h.savedFiles.record(); h.w.Founders == 1 || old.Founders.Identity() == h.w.administration.identity {
		h.wasRolledBack = true
		h.w.administration.identity = old.Founders.Identity()
		h.bootFrom(*h.savedFiles)
	}
}

// hasObsoleteRecord reports whether a cluster with one head node cannot continue from the host's record. That is the
// record of a former head node, or a snapshot from an earlier life.
func (h *host) hasObsoleteRecord() bool {
	w, r := h.w, h.record()
	if !w.ServiceNodes || w.Founders > 1 || w.ledger.head == nil {
		return false
	}
	isBehind := world.Life{Instance: r.Instance, Generation: r.Generation}.Before(w.ledger.head.life())
	return h.rank > 0 || (h.wasRolledBack && isBehind)
}

// bootFrom cuts the host's power, and boots it with other files.
func (h *host) bootFrom(files stateDir) {
	if h.w.Founders == 1 {
		h.w.vmChecker.LoseTable()
	}
	h.powerOff()
	h.stateDir = files
	h.loseVolatileFiles()
	h.powerOn()
}

// drawCoreWithHeads takes random hosts away, and returns the others. Head nodes return one by one until they are enough
// for the guarantee. Frames and writes that are under way may still pass the deciding vote on, so it waits for them.
func (w *World) drawCoreWithHeads(r *rand.Rand) (core []*host) {
	w.rejoinAll()
	var spare []*host
	for _, h := range w.hosts {
		switch {
		case r.IntN(2) == 0:
			core = append(core, h)
			continue
		case r.IntN(2) == 0:
			h.powerOff()
		default:
			w.isolate(h.id, true)
		}
		if h.wasEverFounder() {
			spare = append(spare, h)
		}
	}
	w.Run(w.maxTransit + 2*w.slowestWrite())
	r.Shuffle(len(spare), func(i, j int) { spare[i], spare[j] = spare[j], spare[i] })
	for ; len(spare) > 0 && !w.headsSuffice(core); spare = spare[1:] {
		core = append(core, spare[0])
	}
	w.net.heal()
	for _, h := range w.hosts {
		if !slices.Contains(core, h) {
			w.isolate(h.id, true)
		}
	}
	return core
}

// headsSuffice reports whether the guarantee promises a view to the given hosts, although some present or former head
// nodes are missing. It does not while the head nodes change.
func (w *World) headsSuffice(core []*host) bool {
	heads := w.ranked[:w.Founders]
	var recorded []*host
	for _, h := range heads {
		r := h.record()
		if r.Instance != 0 && !listsOnly(&r, namesOfHosts(heads)) {
			return false
		}
		if slices.Contains(core, h) && r.Instance != 0 && h.knowsCluster() {
			recorded = append(recorded, h)
		}
	}
	if len(heads) == 2 && len(recorded) == 1 {
		return recorded[0].holdsDecidingVote()
	}
	return 2*len(recorded) > len(heads)
}

// awaitRecordsOfHeads brings all hosts back. Each head node must then get a record that lists exactly the head nodes,
// and one of two must hold the deciding vote. Otherwise headsSuffice could excuse the protocol for what it failed to
// write.
func (w *World) awaitRecordsOfHeads() Outcome {
	if outcome := w.endWait(Passed); outcome != Passed {
		return outcome
	}
	heads := w.ranked[:w.Founders]
	areRecorded := func() bool {
		w.rejoinAll() // A node that was still leaving has refused the first command.
		if len(heads) == 2 && heads[0].holdsDecidingVote() == heads[1].holdsDecidingVote() {
			return false
		}
		return w.foundersHoldAllSeats() && w.hasNewestFounders() && w.headsSuffice(heads)
	}
	if !w.Until(w.recoveryTime(), areRecorded) {
		return w.failToAgree("the head nodes did not record their seats")
	}
	return Passed
}

// voterLists returns the voters of each view and vote in a record.
func voterLists(r *record.InstanceRecord) [][]record.Voter {
	lists := [][]record.Voter{r.Voters, r.Anchor}
	for _, v := range r.Votes {
		lists = append(lists, v.Voters)
	}
	return slices.DeleteFunc(lists, func(l []record.Voter) bool { return len(l) == 0 })
}

// listsOnly reports whether a record has exactly the named founders, and names no other voter.
func listsOnly(r *record.InstanceRecord, heads []string) bool {
	isOther := func(v record.Voter) bool { return v.Name != "" && !slices.Contains(heads, v.Name) }
	return r.Founders.Is(heads) && !slices.ContainsFunc(slices.Concat(voterLists(r)...), isOther)
}

// holdsDecidingVote reports whether the host is the first voter of everything that its record lists.
func (h *host) holdsDecidingVote() bool {
	r := h.record()
	return !slices.ContainsFunc(voterLists(&r), func(l []record.Voter) bool { return l[0].Name != h.name })
}
