package explore

import (
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/tests/world/vms"
)

// Opening is an initial state for searches and walks.
type Opening struct {
	Name   string
	build  func() *World
	skewed bool // skewed is set if a host's clock was held back to reach this state, so leases cannot be checked.
	world  *World
}

// World returns the opening's state. The caller must clone it before changing it.
func (o *Opening) World() *World {
	if o.world == nil {
		o.world = o.build()
		o.world.eager = false
	}
	return o.world
}

// Openings returns the openings with a single group. They must be used by only one goroutine.
func Openings() []*Opening {
	return []*Opening{
		{Name: "2 nodes, idle", build: func() *World { return idleGroup(2, 1) }},
		{Name: "3 nodes, idle", build: func() *World { return idleGroup(3, 1) }},
		{Name: "4 nodes, idle", build: func() *World { return idleGroup(4, 1) }},
		{Name: "5 nodes, idle", build: func() *World { return idleGroup(5, 3) }},
		{Name: "3 nodes, removal", build: func() *World { return removing(3) }},
		{Name: "4 nodes, removal", build: func() *World { return removing(4) }},
		{Name: "3 nodes, join", build: joining},
		{Name: "3 nodes, one candidate", build: oneCandidate},
		{Name: "3 nodes, two candidates during a removal", build: candidatesDuringRemoval},
		{Name: "3 nodes, stale leader after a rejoin", build: staleLeader},
		{Name: "3 nodes, leadership transfer during an election", build: transferDuringElection},
		{Name: "3 nodes, bootstrap with a late founder", build: lateFounder},
		{Name: "4 nodes, bootstrap without waiting", build: fastBootstrap},
		{Name: "4 nodes, two candidates", build: func() *World { return twoCandidates(4) }},
		{Name: "5 nodes, two candidates", build: func() *World { return twoCandidates(5) }},
		{Name: "4 nodes, join during a removal", build: joinDuringRemoval},
		{Name: "5 nodes, rebooted founders", build: rebootedFounders},
		{Name: "3 nodes with VMs", build: func() *World { return groupWithVMs(3, 1) }},
		{Name: "3 founders with VMs", build: func() *World { return groupWithVMs(3, 3) }},
		{Name: "3 nodes with VMs, removal during a command", build: removalDuringCommand},
		{Name: "3 nodes with VMs, late duplicate command", build: lateCommand},
		{Name: "3 nodes with VMs, duplicate command with the next command", build: lateAndNewCommand},
	}
}

// OpeningsOfGroups returns the openings with several groups.
func OpeningsOfGroups() []*Opening {
	return []*Opening{
		{Name: "2 groups of 1, idle", build: func() *World { return idleCluster(2, 1) }},
		{Name: "3 groups of 1, idle", build: func() *World { return idleCluster(3, 1) }},
		{Name: "2 groups of 2, idle", build: func() *World { return idleCluster(2, 2) }},
		{Name: "2 groups of 3, idle", build: func() *World { return idleCluster(2, 3) }},
		{Name: "3 groups of 2, idle", build: func() *World { return idleCluster(3, 2) }},
		{Name: "3 groups of 1, new root after a crash", build: func() *World { return newRoot(Crash) }},
		{Name: "3 groups of 1, new root while the old root sleeps", build: func() *World { return newRoot(Sleep) }, skewed: true},
		{Name: "2 groups of 2, leader returns while its group is re-formed", build: reformingGroup},
		{Name: "2 groups of 3, crashed group leader", build: crashedGroupLeader},
		{Name: "2 groups of 3, leaderless member", build: leaderlessMember},
		{Name: "3 groups of 2, removed group returns", build: returningGroup},
		{Name: "4 groups of 1, rebooted founder", build: rebootedRoot, skewed: true},
		{Name: "3 groups of 1 with VMs", build: func() *World { return clusterWithVMs(3, 1) }},
		{Name: "3 groups of 2 with VMs", build: func() *World { return clusterWithVMs(3, 2) }},
		{Name: "2 groups of 3 with VMs", build: func() *World { return clusterWithVMs(2, 3) }},
		{Name: "3 groups of 1 with VMs, isolated host", build: isolatedVMHost},
		{Name: "3 groups of 1 with VMs, migration", build: migrating},
		{Name: "3 groups of 1 with VMs, late report of an earlier migration", build: lateMigrationReport},
		{Name: "3 groups of 1 with VMs, transferred guest", build: transferred},
		{Name: "3 groups of 1 with VMs, guest handed over", build: handedOver},
		{Name: "3 groups of 1 with VMs, isolated destination runs the guest", build: takenByIsolatedHost},
	}
}

// Named returns the opening with the given name, and panics if there is none.
func Named(name string) *Opening {
	for _, o := range append(Openings(), OpeningsOfGroups()...) {
		if o.Name == name {
			return o
		}
	}
	panic("unknown opening " + name)
}

// bootstrap boots all hosts and runs until they share a view in which all of them vote.
func (w *World) bootstrap() *World {
	n, majority := len(w.hosts), len(w.founders)/2+1
	for i := range w.hosts {
		if i == majority && w.top == 0 {
			w.runUntil(func() bool { return w.agreed(majority) })
		}
		w.apply(Boot, i)
	}
	w.runUntil(func() bool { return w.agreed(n) && w.anchored() })
	w.packets = nil
	return w
}

// anchored reports whether all hosts vote, and know that a majority of the founders has the view on disk.
func (w *World) anchored() bool {
	return !slices.ContainsFunc(w.hosts, func(h *host) bool {
		r := h.reg(rules.SeatAt(w.top))
		return r.State != rules.RegisterMember || r.Accepted.Old != r.Accepted.New || slices.Contains(w.founders, h.peer.Name) && !h.record.Settled
	})
}

// agreed reports whether the first n hosts publish the latest view, and that view has n members.
func (w *World) agreed(n int) bool {
	latest := w.ledger.latest
	return latest != nil && latest.Top.Len() == n &&
		!slices.ContainsFunc(w.hosts[:n], func(h *host) bool { return h.publishedEpoch != epochOf(latest) })
}

// leads reports whether a host leads its group.
func (w *World) leads(i int) bool {
	h, regs := w.hosts[i], [rules.Places]rules.Register{}
	for p := range h.numRegisters() {
		regs[p] = *h.reg(p)
	}
	return h.daemon != nil && h.daemon.Status(h.clock, &regs).Group.Role == "leader"
}

// takeMessages removes all messages from the network and returns them.
func (w *World) takeMessages() (taken []packet) {
	w.packets = slices.DeleteFunc(slices.Clone(w.packets), func(p packet) bool {
		if p.message != nil {
			taken = append(taken, p)
		}
		return p.message != nil
	})
	return taken
}

// runUntil runs the world without faults until the condition holds. The hosts in away take no part, and their clocks do
// not advance.
func (w *World) runUntil(holds func() bool, away ...int) {
	for range 100000 {
		if holds() || w.Violation() != nil { // The search or walk from this opening reports the violation.
			return
		}
		if len(w.packets) == 0 {
			w.idle(away)
			continue
		}
		// Deliver messages before frames.
		i := max(slices.IndexFunc(w.packets, func(p packet) bool { return p.message != nil }), 0)
		p := w.packets[i]
		if w.hosts[p.to].cut || slices.Contains(away, p.to) || p.frame != nil && slices.Contains(away, p.from) {
			w.packets = slices.Delete(w.packets, i, i+1)
		} else {
			w.Do(Event{Kind: p.Kind(), At: i}, false)
		}
	}
	panic("explore: the opening's condition never became true")
}

// idle steps the daemons that were woken. If there are none, it advances all clocks to the next deadline or heartbeat.
func (w *World) idle(away []int) {
	woken := false
	least := time.Hour
	for i := range w.hosts {
		h := w.own(i)
		if h.daemon == nil || slices.Contains(away, i) {
			continue
		}
		if h.wakes.Any() {
			w.apply(Step, i)
			woken = true
		}
		least = min(least, h.daemon.Deadline().Since(h.clock))
		if at := h.nextHeartbeat(); at != rules.MaxTime {
			least = min(least, at.Since(h.clock))
		}
	}
	if woken {
		return
	}
	for i := range w.hosts {
		if slices.Contains(away, i) {
			continue
		}
		h := w.own(i)
		h.clock = h.clock.Add(max(least, time.Microsecond))
		if h.daemon != nil && !h.clock.Before(h.daemon.Deadline()) {
			w.apply(Step, i)
		}
		if !h.clock.Before(h.nextHeartbeat()) {
			w.sendHeartbeats(h)
		}
	}
}

// idleGroup returns an idle group of n hosts that the first host leads.
func idleGroup(n, founders int) *World { return New(n, founders).bootstrap() }

// groupWithVMs returns an idle group whose hosts have capacity for two VMs each, and that runs a virtual cluster of two
// VMs. The last host's user may create another virtual cluster, which takes the remaining capacity.
func groupWithVMs(n, founders int) *World {
	w := New(n, founders)
	for _, h := range w.hosts {
		w.offers = append(w.offers, vms.Offer(h.peer.Name, 2))
	}
	w.bootstrap()
	w.own(1).user = vms.User{Orders: 3, Count: 2}
	w.own(n - 1).user = vms.User{Orders: 2, Count: uint8(2*n - 2)}
	w.apply(VMCommand, 1)
	w.runUntil(func() bool { return w.hosts[1].user.CanSubmit() && w.agreed(n) })
	w.packets = nil
	return w
}

// removalDuringCommand returns a world in which the leader proposes to remove a host that runs a VM, while a table that
// allocates all remaining capacity is in transit.
func removalDuringCommand() *World {
	w := groupWithVMs(3, 1)
	w.apply(VMCommand, 2)
	w.runUntil(func() bool { return w.hosts[0].held[0][0].Version() != w.hosts[0].reg(0).Accepted.Roster })
	late := w.takeMessages()
	w.apply(Crash, 1)
	w.runUntil(func() bool {
		w.takeMessages()
		return w.hosts[0].reg(0).Accepted.Seq > w.hosts[0].reg(0).Committed.Seq
	})
	w.packets = append(w.packets, late...)
	return w
}

// lateCommand returns a world in which the first host leads again, and a copy of a command to it is still in transit.
// Another leader has meanwhile executed that command, and then one that undoes it.
func lateCommand() *World {
	w := groupWithVMs(3, 3)
	w.own(2).user = vms.User{Orders: 3, Count: 2}
	w.apply(VMCommand, 2)
	copies := w.takeMessages()
	w.runUntil(func() bool { return w.hosts[2].user.CanSubmit() }, 0)
	w.apply(VMCommand, 2)
	w.runUntil(func() bool { return w.hosts[2].user.CanSubmit() && w.agreed(3) && w.anchored() })
	w.eager = true
	w.apply(Sleep, 0)
	// This is long enough for n1 to grant a promise, but too short for it to campaign.
	w.own(1).clock = w.hosts[1].clock.Add(7 * interval / 2)
	w.runUntil(func() bool { return w.leads(0) }, 2)
	w.eager = false
	w.runUntil(func() bool { return !w.leads(2) && w.agreed(3) })
	w.packets = copies
	return w
}

// lateAndNewCommand returns a world in which the leader proposes a view while two commands to it are in transit: a copy
// of a confirmed command, and a command that undoes it.
func lateAndNewCommand() *World {
	w := groupWithVMs(3, 3)
	w.own(2).user = vms.User{Orders: 3, Count: 2}
	made := w.hosts[2].publishedEpoch.number + 1
	w.apply(VMCommand, 2)
	w.runUntil(func() bool { // Drop the first confirmation, so that the command is sent again.
		w.packets = slices.DeleteFunc(w.packets, func(p packet) bool { return p.isMessage(protocol.MessageCommandResult) })
		return slices.ContainsFunc(w.packets, func(p packet) bool { return p.isMessage(protocol.MessageVirtual) && p.message.Epoch == made })
	})
	copies := w.takeMessages()
	w.runUntil(func() bool { return w.hosts[2].user.CanSubmit() && w.agreed(3) })
	w.apply(Crash, 1)
	w.runUntil(func() bool { return w.hosts[0].reg(0).Accepted.Seq > w.hosts[0].reg(0).Committed.Seq })
	w.takeMessages()
	w.apply(VMCommand, 2)
	w.packets = append(w.packets, copies...)
	return w
}

// removing returns a world in which the leader proposes to remove the last host, which is off.
func removing(n int) *World {
	w := idleGroup(n, 1)
	w.apply(Crash, n-1)
	w.runUntil(func() bool { return w.hosts[0].reg(0).Accepted.Seq > w.hosts[0].reg(0).Committed.Seq })
	return w
}

// joining returns a world in which the leader of two hosts proposes to add a third.
func joining() *World {
	w := New(3, 1)
	w.apply(Boot, 0)
	w.apply(Boot, 1)
	w.runUntil(func() bool { return w.agreed(2) })
	w.apply(Boot, 2)
	w.runUntil(func() bool { return w.hosts[0].reg(0).Accepted.New.Has(2) })
	return w
}

// oneCandidate returns a world in which the second host has timed out on the leader and campaigns.
func oneCandidate() *World {
	w := idleGroup(3, 1)
	w.eager = true
	w.apply(Sleep, 1)
	w.hosts[2].clock = w.hosts[2].clock.Add(w.longJump)
	return w
}

// candidatesDuringRemoval returns a world in which the leader proposes to remove the third host, while both followers
// have timed out on it and campaign.
func candidatesDuringRemoval() *World {
	w := idleGroup(3, 1)
	w.apply(Leave, 2)
	w.runUntil(w.proposesRemoval)
	w.eager = true
	w.apply(Sleep, 1)
	w.apply(Sleep, 2)
	w.takeMessages()
	return w
}

// staleLeader returns a world in which the founder leads alone and readmits another host with a new incarnation. The
// third host has missed all of this, and still considers itself the leader of all three.
func staleLeader() *World {
	w := idleGroup(3, 1)
	sleeper, back := 1, 2
	w.runUntil(func() bool { return w.leads(1) || w.leads(2) }, 0)
	if w.leads(2) {
		sleeper, back = 2, 1
	}
	w.runUntil(func() bool { return w.leads(sleeper) && w.agreed(3) })
	founder, other := w.hosts[0], w.hosts[back]
	only := func(members rules.Bitmap) func() bool {
		return func() bool {
			return founder.reg(0).Committed.Members == members && founder.publishedEpoch.number == founder.reg(0).Committed.Seq
		}
	}
	w.runUntil(only(rules.Of(founder.reg(0).Slot, other.reg(0).Slot)), sleeper)
	w.apply(Leave, back)
	w.runUntil(only(rules.Of(founder.reg(0).Slot)), sleeper)
	w.runUntil(func() bool { return other.reg(0).State == rules.RegisterVacant }, sleeper)
	w.apply(Rejoin, back)
	w.runUntil(func() bool { return other.reg(0).State == rules.RegisterJoining }, sleeper)
	return w
}

// transferDuringElection returns a world in which the leader leaves and asks the second host to take over, while the
// third host has timed out on it and campaigns.
func transferDuringElection() *World {
	w := idleGroup(3, 1)
	w.eager = true
	w.apply(Sleep, 2)
	w.apply(Leave, 0)
	w.apply(Tick, 0)
	w.runUntil(func() bool {
		return slices.ContainsFunc(w.packets, func(p packet) bool { return p.frame != nil && p.frame.Kind == rules.KindHandOver })
	}, 1, 2)
	return w
}

// lateFounder returns a world in which the third founder boots while the other two propose the first instance.
func lateFounder() *World {
	w := New(3, 3)
	w.apply(Boot, 0)
	w.apply(Boot, 1)
	w.runUntil(w.proposed)
	w.apply(Boot, 2)
	return w
}

// fastBootstrap returns a world in which three founders propose the first instance without waiting, because they and
// the fourth host have all answered.
func fastBootstrap() *World {
	w := New(4, 3)
	for i := range w.hosts {
		w.apply(Boot, i)
	}
	w.runUntil(w.proposed)
	return w
}

// twoCandidates returns a world in which the second and third hosts campaign. The clocks of the later hosts have
// advanced far enough for them to promise either candidate.
func twoCandidates(n int) *World {
	w := idleGroup(n, 1)
	w.eager = true
	w.apply(Sleep, 1)
	w.apply(Sleep, 2)
	for _, h := range w.hosts[3:] {
		h.clock = h.clock.Add(w.longJump)
	}
	return w
}

// joinDuringRemoval returns a world in which the leader of three hosts proposes to remove the third, while a fourth
// host is joining.
func joinDuringRemoval() *World {
	w := New(4, 1)
	for i := range 3 {
		w.apply(Boot, i)
		w.runUntil(func() bool { return w.agreed(i + 1) })
	}
	w.apply(Boot, 3)
	w.runUntil(func() bool { return w.hosts[3].reg(0).State == rules.RegisterJoining })
	w.apply(Leave, 2)
	w.runUntil(w.proposesRemoval)
	return w
}

// proposesRemoval reports whether the first host has put a view without the third to the vote.
func (w *World) proposesRemoval() bool {
	r := w.hosts[0].reg(0)
	return r.Accepted.Seq > r.Committed.Seq && !r.Accepted.New.Has(2)
}

// rebootedFounders returns a group of five whose three founders have rebooted. They have not heard from the other two
// members, and one of them proposes a new instance.
func rebootedFounders() *World {
	w := idleGroup(5, 3)
	for i := range 3 {
		w.apply(Crash, i)
	}
	for i := range 3 {
		w.apply(Boot, i)
	}
	w.runUntil(w.proposed, 3, 4)
	return w
}

// proposed reports whether a founder's bootstrap proposal is in transit.
func (w *World) proposed() bool {
	return slices.ContainsFunc(w.packets, func(p packet) bool { return p.isMessage(protocol.MessagePropose) })
}

// idleCluster returns an idle cluster of n groups with one founder in each.
func idleCluster(n, perGroup int) *World { return NewGroups(n, perGroup, n).bootstrap() }

// clusterWithVMs returns an idle cluster whose hosts have capacity for two VMs each, and that runs a virtual cluster.
// The first host's user may create another virtual cluster, which takes the remaining capacity.
func clusterWithVMs(groups, perGroup int) *World {
	w := NewGroups(groups, perGroup, groups)
	n := len(w.hosts)
	for _, h := range w.hosts {
		w.offers = append(w.offers, vms.Offer(h.peer.Name, 2))
	}
	w.bootstrap()
	w.own(0).user = vms.User{Orders: 2, Count: uint8(n)}
	w.own(n - 1).user = vms.User{Orders: 3, Count: uint8(n)}
	w.apply(VMCommand, n-1)
	w.runUntil(func() bool { return w.hosts[n-1].user.CanSubmit() && w.agreed(n) })
	w.packets = nil
	return w
}

// isolatedVMHost returns a world in which a host with VMs is cut off, and the root is about to decide the epoch without
// it.
func isolatedVMHost() *World {
	w := clusterWithVMs(3, 1)
	w.apply(cut, 2)
	w.runUntil(func() bool {
		a := &w.hosts[0].reg(rules.SeatAt(1)).Accepted
		return a.Seq > w.ledger.latest.Epoch() && !a.New.Has(2)
	})
	return w
}

// newRoot returns a world in which the root has crashed or slept. Another voter has been elected, but no peer has
// received its heartbeats yet.
func newRoot(what Kind) *World {
	w := idleCluster(3, 1)
	if what == Crash {
		w.apply(Crash, 0)
	}
	w.runUntil(func() bool {
		return w.hosts[1].levels[1].asking.Heartbeating != 0 || w.hosts[2].levels[1].asking.Heartbeating != 0
	}, 0)
	return w
}

// reformingGroup returns a world in which the root has appointed the follower of the second group to re-form it, while
// that group's leader was cut off. No node has been notified yet, and the old leader is reconnected.
func reformingGroup() *World {
	w := idleCluster(2, 2)
	w.apply(cut, 2)
	w.runUntil(func() bool {
		return slices.ContainsFunc(w.ledger.appointed, func(a appointment) bool { return a.group == 1 && a.generation == 2 })
	})
	w.apply(heal, 2)
	return w
}

// crashedGroupLeader returns a world in which the leader of the second group has crashed and a member campaigns.
func crashedGroupLeader() *World {
	w := idleCluster(2, 3)
	lead := w.leader(1)
	w.apply(Crash, lead)
	w.runUntil(func() bool {
		return slices.ContainsFunc(w.hostsIn(1), func(h *host) bool { return h.levels[0].asking.Preparing != 0 })
	})
	return w
}

// leaderlessMember returns a world in which a member of the second group was cut off until it was removed, and has just
// been reconnected. It has had no leader for long enough to ask the root for help.
func leaderlessMember() *World {
	w := idleCluster(2, 3)
	member := w.hostsIn(1)[2]
	if w.leader(1) == member.id {
		member = w.hostsIn(1)[1]
	}
	w.apply(cut, member.id)
	from := w.hosts[0].clock
	w.runUntil(func() bool {
		return w.hosts[0].clock.Since(from) > w.longJump && w.ledger.latest.Top.Len() == len(w.hosts)-1
	})
	w.apply(heal, member.id)
	return w
}

// returningGroup returns a world in which a group was cut off until an epoch removed it, and has just been reconnected.
func returningGroup() *World {
	w := idleCluster(3, 2)
	w.apply(cut, 4)
	w.apply(cut, 5)
	w.runUntil(func() bool { return w.ledger.latest.Top.Of(2) == nil })
	w.apply(heal, 4)
	w.apply(heal, 5)
	return w
}

// rebootedRoot returns a world in which the only founder has rebooted and has not heard from the other three hosts for
// a long time. These are about to decide an epoch without it.
func rebootedRoot() *World {
	w := NewGroups(4, 1, 1).bootstrap()
	w.apply(Crash, 0)
	seat := rules.SeatAt(1)
	w.runUntil(func() bool {
		return slices.ContainsFunc(w.hosts, func(h *host) bool {
			return h.reg(seat).Accepted.Seq != 0 && !h.reg(seat).Accepted.New.Has(rules.FirstSeat)
		})
	}, 0)
	w.apply(Boot, 0)
	from := w.hosts[0].clock
	w.runUntil(func() bool { return w.hosts[0].clock.Since(from) > w.longJump }, 1, 2, 3)
	return w
}

// leader returns the host that leads a group of level 0.
func (w *World) leader(group uint16) int {
	for _, h := range w.hostsIn(group) {
		if h.levels[0].asking.Heartbeating != 0 {
			return h.id
		}
	}
	panic("explore: the group has no leader")
}
