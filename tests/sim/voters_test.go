package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// voters returns the hosts that have seats in the root's committed view.
func (s scenario) voters() (l []*host) {
	seats := s.voterSlots()
	for _, h := range s.hosts {
		if r := h.kernel.Registers[control.SeatAt(s.Top)]; r.State == control.RegisterMember && seats.Has(r.Slot) {
			l = append(l, h)
		}
	}
	return l
}

// awaitBalancedSeats waits until there are seven seats, or one per running host, and no group has two seats more than a
// group that could take another.
func (s scenario) awaitBalancedSeats() {
	s.t.Helper()
	ok := func() bool {
		seats, up := map[uint16]int{}, 0
		for _, h := range s.voters() {
			seats[h.group]++
		}
		fewest, most := 7, 0
		for _, g := range s.Groups {
			running := 0
			for _, h := range s.hostsIn(g) {
				if h.up {
					running++
				}
			}
			if up += running; seats[g] < running {
				fewest = min(fewest, seats[g])
			}
			most = max(most, seats[g])
		}
		return len(s.voters()) == min(up, 7) && most < fewest+2
	}
	if !ok() && !s.within(30*time.Second, ok) {
		s.t.Errorf("the seats are not balanced:\n%s", s.Describe())
	}
}

// TestReturningFounderRegainsSeat checks that a founder regains its seat when it returns, and that the voter which
// gives up a seat for it stays in every view.
func TestReturningFounderRegainsSeat(t *testing.T) {
	w := startCluster(t, multiGroup(5, 3))
	w.awaitBalancedSeats()
	root := w.leaderOf(w.Top, 0)
	founder := w.ranked[:w.Founders][0]
	if founder == root {
		founder = w.ranked[:w.Founders][1]
	}
	founder.powerOff()
	w.agree(w.except(founder), 20*time.Second)
	w.awaitBalancedSeats()
	clear(w.ledger.epochs.liveRemoved)
	founder.powerOn()
	w.agree(w.hosts, 20*time.Second)
	w.Until(10*time.Second, func() bool { return slices.Contains(w.voters(), founder) && len(w.voters()) == 7 })
	w.awaitBalancedSeats()
	if !slices.Contains(w.voters(), founder) {
		t.Errorf("%s has no seat", founder.name)
	}
	w.expectNoLiveRemoved("")
}

// TestClusterSurvivesAnyThreeCrashes crashes three random voters, or a whole group, simultaneously. The other nodes
// must decide the next view. The cluster runs for a second first, because the voters do not know the addresses of all
// nodes until then.
func TestClusterSurvivesAnyThreeCrashes(t *testing.T) {
	for seed := range uint64(12) {
		o := multiGroup(2+int(seed)%4, 5)
		o.Seed = seed
		w := startCluster(t, o)
		w.awaitBalancedSeats()
		w.Run(time.Second)
		var gone []*host
		if seed%3 == 2 && len(o.Groups) > 2 {
			gone = w.hostsIn(o.Groups[w.rng.IntN(len(o.Groups))])
		} else {
			for _, i := range w.rng.Perm(len(w.voters()))[:3] {
				gone = append(gone, w.voters()[i])
			}
		}
		each(gone, (*host).powerOff)
		w.agree(w.except(gone...), 20*time.Second) // Some groups must be re-formed.
	}
}

// TestSuccessorFindsRootWithoutContacts crashes all contacts and the leader of a group that has no seat. That group's
// next leader must still learn which node is the root.
func TestSuccessorFindsRootWithoutContacts(t *testing.T) {
	w := startCluster(t, multiGroup(9, 3))
	gone := slices.Clone(w.ranked[:w.Founders])
	voters := w.voters()
	for _, h := range w.hosts {
		if w.leaderOf(0, h.group) == h && !slices.ContainsFunc(w.hostsIn(h.group), func(m *host) bool { return slices.Contains(voters, m) }) {
			gone = append(gone, h)
			break
		}
	}
	if len(gone) != 4 {
		t.Fatalf("invalid test setup: there are %d seats, and every group has one", w.seats())
	}
	each(gone, (*host).powerOff)
	w.agree(w.except(gone...), 10*time.Second)
}

// TestLeaderCrashesWhileSeatsAreAssigned crashes group leaders one after another, each just after the previous one has
// returned and asked for its seat. The rate limit on epochs must not delay the removals.
func TestLeaderCrashesWhileSeatsAreAssigned(t *testing.T) {
	o := multiGroup(4, 8)
	o.setTiming(50*time.Millisecond, 2500*time.Microsecond)
	w := startCluster(t, o)
	for _, group := range []uint16{3, 3, 2, 1, 3, 2} {
		victim := w.leaderOf(0, group)
		at := w.Now
		victim.powerOff()
		if took := w.awaitRemoval(at, w.except(victim)); took > 20 {
			t.Errorf("crash of %s: the view arrived after %.1f intervals", victim.name, took)
		}
		victim.powerOn()
		w.within(time.Minute, func() bool { return allShowSize(w.hosts, len(w.hosts)) })
	}
}

// TestRebootedGroupRegainsSeats checks that a group which rebooted as a whole gets its share of seats again, although
// rosters still list the old seats of its nodes.
func TestRebootedGroupRegainsSeats(t *testing.T) {
	for _, group := range []uint16{0, 1, 2} {
		w := startCluster(t, multiGroup(3, 3))
		w.awaitBalancedSeats()
		gone := w.hostsIn(group)
		each(gone, (*host).powerOff)
		w.agree(w.except(gone...), 30*time.Second)
		each(gone, (*host).powerOn)
		w.agree(w.hosts, 30*time.Second)
		w.awaitBalancedSeats()
	}
}

// TestAvoidedLeadersStepDown configures the founders, which lead at first, as nodes to avoid. Other nodes must soon
// lead the groups and the cluster, and all nodes must agree.
func TestAvoidedLeadersStepDown(t *testing.T) {
	o := multiGroup(5, 3)
	o.Avoid = []string{"g0n0", "g1n0", "g2n0"}
	w := newScenario(t, o)
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	avoided := func(h *host) bool { return h == nil || slices.Contains(o.Avoid, h.name) }
	if !avoided(w.leaderOf(1, 0)) {
		t.Fatal("invalid test setup: the first root is not a founder")
	}
	yielded := w.within(60*time.Second, func() bool {
		for g := range o.Groups {
			if avoided(w.leaderOf(0, uint16(g))) {
				return false
			}
		}
		return !avoided(w.leaderOf(1, 0))
	})
	if !yielded {
		t.Errorf("avoided nodes still lead:\n%s", w.Describe())
	}
	w.agree(w.hosts, 10*time.Second)
}

// TestDegradedLeaderStepsDown marks a preferred root as degraded. Other nodes must soon lead its group and the cluster,
// and it must stay a member. It must lead again after it has recovered.
func TestDegradedLeaderStepsDown(t *testing.T) {
	o := multiGroup(3, 3)
	o.Prefer = []string{"g0n0"}
	w := newScenario(t, o)
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	sick := w.hosts[0]
	incarnation := sick.reg.Incarnation
	await := func(leads bool, degraded ...string) {
		t.Helper()
		for _, h := range w.hosts {
			h.daemon.Demote(degraded)
			h.daemon.stepRequested = true
			h.scheduleStep()
		}
		if !w.within(90*time.Second, func() bool {
			group, root := w.leaderOf(0, 0), w.leaderOf(1, 0)
			return group != nil && root != nil && (group == sick) == leads && (root == sick) == leads
		}) {
			t.Fatalf("degraded nodes %v: want %s to lead: %v\n%s", degraded, sick.name, leads, w.Describe())
		}
		w.agree(w.hosts, 10*time.Second)
	}
	await(true)
	await(false, sick.name)
	await(true)
	if sick.reg.Incarnation != incarnation {
		t.Errorf("%s was removed while it was degraded", sick.name)
	}
}

// TestPreferredLeaderGetsSeatFirst runs more groups than there are seats. A free seat must go to the preferred node,
// although its group has the highest number, because only a voter can become the root. That node must then lead its
// group and the cluster.
func TestPreferredLeaderGetsSeatFirst(t *testing.T) {
	o := multiGroup(control.SeatsWanted+2, 2)
	preferred := "g8n1"
	o.Prefer = []string{preferred}
	w := newScenario(t, o)
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	if !w.Until(60*time.Second, func() bool { return len(w.voters()) == control.SeatsWanted }) {
		t.Fatalf("some seats are not filled:\n%s", w.Describe())
	}
	leads := func(level uint8, group uint16) bool {
		h := w.leaderOf(level, group)
		return h != nil && h.name == preferred
	}
	if !slices.ContainsFunc(w.voters(), func(h *host) bool { return h.name == preferred }) {
		t.Errorf("%s has no seat:\n%s", preferred, w.Describe())
	}
	if !w.within(60*time.Second, func() bool { return leads(0, 8) && leads(1, 0) }) {
		t.Errorf("%s does not lead its group and the cluster:\n%s", preferred, w.Describe())
	}
	w.agree(w.hosts, 10*time.Second)
}

// TestReassignedSlotIgnoresOldHolder reassigns a slot on a segment where every host receives every heartbeat. The old
// holder answers in that slot for as long as its daemon is stopped. It must not regain a lease, and must vacate the
// slot once its daemon sees the new holder. Its votes must not count: in a partition of three against three, only the
// side with the new holder may decide.
func TestReassignedSlotIgnoresOldHolder(t *testing.T) {
	for name, only := range map[string]string{"all guarantees": "", "agreement only": "G1"} {
		t.Run(name, func(t *testing.T) {
			s, old, newHolder := reassignSlot(t, only)
			old.contDaemon()
			s.expect("the old holder vacates the slot", func() bool {
				return old.reg.State == control.RegisterVacant || old.reg.Holds(newHolder.reg.Accepted.Roster)
			})
			old.stopDaemon()
			lead := s.leader()
			side := []*host{lead, old}
			for _, h := range s.hosts[:4] {
				if h != lead && len(side) < 3 {
					side = append(side, h)
				}
			}
			rest := s.except(append(side, s.hosts[6:]...)...)
			for _, a := range side {
				for _, b := range rest {
					s.cut(a.id, b.id, true)
					s.cut(b.id, a.id, true)
				}
			}
			s.expect("the side with the new holder agrees", func() bool { return s.agreed(rest) })
			s.net.heal()
			old.contDaemon()
			s.expect("all nodes agree, with the old holder in its own slot", func() bool { return s.agreed(s.hosts[:6]) })
		})
	}
}

// TestOldSlotHolderDoesNotMaskCrash checks that the replies of a slot's previous holder do not prevent the removal of
// its crashed current holder.
func TestOldSlotHolderDoesNotMaskCrash(t *testing.T) {
	s, _, newHolder := reassignSlot(t, "")
	newHolder.powerOff()
	s.expect("the new holder is removed", func() bool { return s.agreed(s.hosts[:4]) })
}

// reassignSlot uses up all slots of a group with temporary members, which then leave. It isolates the fifth member,
// stops its daemon, and lets a sixth host take its slot. Finally it reconnects the fifth member, so that it receives
// heartbeats again.
func reassignSlot(t *testing.T, only string) (s scenario, old, newHolder *host) {
	t.Helper()
	o := defaults(1)
	o.Hosts, o.Founders, o.Contacts, o.Multicast, o.Only = 10, 3, 5, true, only
	s = newScenario(t, o)
	old, newHolder = s.hosts[4], s.hosts[5]
	temporary := s.hosts[5:]
	// Start the first five hosts first, so that no slot below the old holder's becomes free.
	for _, n := range []int{5, len(s.hosts)} {
		each(s.hosts[:n], (*host).powerOn)
		s.expect("the started hosts agree", func() bool { return s.agreed(s.hosts[:n]) })
	}
	for names := len(s.hosts); names < control.Slots; names += len(temporary) {
		s.replace(temporary, names)
	}
	for _, h := range temporary {
		h.command(control.OrderLeave, 0)
	}
	s.expect("the temporary members have left", func() bool { return s.agreed(s.hosts[:5]) })

	slot := old.reg.Slot
	old.stopDaemon()
	s.isolate(old.id, true)
	s.expect("the old holder is removed", func() bool { return s.agreed(s.hosts[:4]) })
	s.rename(newHolder, control.Slots+len(temporary))
	s.expect("the new holder has joined", func() bool { return s.agreed(append(s.hosts[:4:4], newHolder)) })
	if newHolder.reg.Slot != slot {
		t.Fatalf("the new holder has slot %d, want %d", newHolder.reg.Slot, slot)
	}
	before := old.reg.BeatAt
	s.isolate(old.id, false)
	s.expect("the old holder receives heartbeats again", func() bool { return old.reg.BeatAt > before })
	s.expectNoDecision(float64(2 * o.Rounds))
	return s, old, newHolder
}

// replace makes members leave and rejoin under new names.
func (s scenario) replace(members []*host, from int) {
	s.t.Helper()
	for _, h := range members {
		h.command(control.OrderLeave, 0)
	}
	s.expect("the members have left", func() bool { return s.agreed(s.except(members...)) })
	for i, h := range members {
		s.rename(h, from+i)
	}
	s.expect("the renamed members have joined", func() bool { return s.agreed(s.hosts) })
}

// rename reboots a host under another name.
func (s scenario) rename(h *host, number int) {
	h.powerOff()
	h.name = fmt.Sprintf("n%03d", number)
	h.peer.Name = h.name
	h.powerOn()
}

// TestLeavingLeaderKeepsGroupInView makes a group leader leave, so that it notifies the root before its successor asks
// for the group's slot. The leases of the other members depend on that slot, so none of them may be removed, either
// before or after the successor has the slot. The same applies to the leader of a branch.
func TestLeavingLeaderKeepsGroupInView(t *testing.T) {
	for level, o := range []Options{multiGroup(4, 3), branches(4)} {
		w := startCluster(t, o)
		leader := w.leaderOf(uint8(level), 1)
		if leader == w.leaderOf(w.Top, 0) {
			leader = w.leaderOf(uint8(level), 0)
		}
		clear(w.ledger.epochs.liveRemoved)
		leader.command(control.OrderLeave, 0)
		rest := w.except(leader)
		w.agree(rest, 30*time.Second)
		w.Run(15 * time.Second)
		w.agree(rest, 10*time.Second)
		w.expectNoLiveRemoved("level %d: ", level)
	}
}

// TestYoungGroupIsNotReformedAfterPartition cuts a group off shortly after it has formed, and repairs the network as
// soon as its slot is free. Its members asked the root for a leader before it formed. The root must not use these old
// requests to re-form the group, which must continue unchanged.
func TestYoungGroupIsNotReformedAfterPartition(t *testing.T) {
	for wait := range time.Duration(16) { // The number of intervals determines which requests are pending.
		w := newScenario(t, multiGroup(4, 3))
		group := w.hostsIn(3)
		others := w.except(group...)
		each(others, (*host).powerOn)
		w.agree(others, 60*time.Second)
		w.Run(10 * time.Second)
		each(group, (*host).powerOn)
		w.agree(w.hosts, 30*time.Second)
		before := incarnations(group)
		w.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
			for _, e := range out.Messages {
				if r := e.Message.Roster; e.Message.Level == 1 && r != nil && r.At(3) != nil && r.At(3).Below.Generation() > 1 {
					t.Fatalf("%s appoints %s to re-form the group", h.name, r.At(3).Name)
				}
			}
		}
		w.partition(group...)
		w.agree(others, 30*time.Second)
		w.Run(wait * w.Interval)
		w.net.heal()
		w.agree(w.hosts, 30*time.Second)
		for i, h := range group {
			if h.reg.Incarnation != before[i] || h.reg.Promised.Generation() != 1 {
				t.Errorf("%s has a new incarnation or generation: %v", h.name, h.reg.Promised)
			}
		}
	}
}

// TestSuccessorCrashesWhileJoining crashes a group's new leader while it joins level 1, for the group's slot or for a
// seat. The admission must time out, so that the leader after it can join and no live node is removed.
func TestSuccessorCrashesWhileJoining(t *testing.T) {
	for trigger, matches := range map[string]func(*control.Message) bool{
		"asks for the slot": func(m *control.Message) bool { return m.Kind == control.MessageJoin && !m.Seat },
		"holds the roster":  func(m *control.Message) bool { return m.Kind == control.MessageHeld },
		"asks for a seat":   func(m *control.Message) bool { return m.Kind == control.MessageJoin && m.Seat },
	} {
		o := multiGroup(4, 5)
		o.Kernel = true
		o.setTiming(10*time.Millisecond, time.Millisecond/2)
		w := startCluster(t, o)
		root := w.leaderOf(1, 0)
		first := w.leaderOf(0, (root.group+3)%4) // This leader is not a founder, whose seat would be kept free.
		var second *host
		w.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
			isTrigger := func(e control.Envelope) bool { return e.Message.Level == 1 && matches(&e.Message) }
			if second == nil && h.group == first.group && h.tally.Beating != 0 && slices.ContainsFunc(out.Messages, isTrigger) {
				second = h
				w.After(time.Microsecond, h.powerOff)
			}
		}
		clear(w.ledger.epochs.liveRemoved)
		first.powerOff()
		w.expect("the successor has crashed", func() bool { return second != nil && !second.up })
		w.agree(w.except(first, second), RecoveryTime)
		w.expectNoLiveRemoved("crashed when it %s: ", trigger)
	}
}

// TestSuccessorGetsFreshTimeout gives a group's new leader the slot just before the timeout for the old leader expires,
// and then drops two of its rounds. The root must not remove the group for that.
func TestSuccessorGetsFreshTimeout(t *testing.T) {
	w := startCluster(t, multiGroup(4, 3))
	root, last := w.leaderOf(1, 0), w.leaderOf(0, 3)
	var next *host
	for _, h := range w.hostsIn(3) {
		if h != last {
			h.stopDaemon()
			next = h
		}
	}
	slot := control.Place(2)
	last.powerOff()
	w.Run(13 * w.Interval) // The timeout is 14 intervals.
	clear(w.ledger.epochs.liveRemoved)
	lost := false
	w.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		for i := range out.Commands {
			c := &out.Commands[i]
			if h == root && c.Kind == control.CommandBeat && c.Level == 1 && c.Now != 0 &&
				next.kernel.Registers[slot].State == control.RegisterJoining && !lost {
				lost = true
				w.mute(next, true)
				w.After(2*w.Interval, func() { w.mute(next, false) })
			}
		}
	}
	next.contDaemon()
	w.Run(5 * w.Interval)
	if !lost {
		t.Fatal("invalid test setup: the successor was not given the slot")
	}
	each(w.hostsIn(3), (*host).contDaemon)
	w.agree(w.except(last), 20*time.Second)
	w.expectNoLiveRemoved("")
}

// TestFormerLeaderBecomesIdle checks that a former leader vacates its group's slot and stops sending messages. It
// cannot learn of the change from heartbeats, because these now go to the new leader.
func TestFormerLeaderBecomesIdle(t *testing.T) {
	w := startCluster(t, multiGroup(3, 6))
	group := (w.leaderOf(1, 0).group + 1) % 3
	var former *host
	// Find a former leader without a seat, because voters are sent the roster anyway.
	for former == nil || slices.Contains(w.voters(), former) {
		former = w.leaderOf(0, group)
		former.command(control.OrderResign, 0)
		w.Run(10 * time.Second)
		if w.leaderOf(0, group) == former {
			t.Fatalf("%s still leads", former.name)
		}
	}
	if state := former.kernel.Registers[control.LeaderAt(1)].State; state != control.RegisterVacant {
		t.Errorf("%s has not given up the slot of its group:\n%s", former.name, w.Describe())
	}
	w.expectNoMessages(10 * time.Second)
}

// TestRootProbesItsOwnGroup makes the root a follower in its own group, and crashes the rest of that group. The group
// must be removed as fast as any other.
func TestRootProbesItsOwnGroup(t *testing.T) {
	o := multiGroup(4, 4)
	o.setTiming(10*time.Millisecond, time.Millisecond/2)
	w := startCluster(t, o)
	root := w.leaderOf(1, 0)
	for root == w.leaderOf(0, root.group) {
		root.command(control.OrderResign, 0)
		w.Run(3 * time.Second)
		root = w.leaderOf(1, 0)
	}
	group, at := w.hostsIn(root.group), w.Now
	each(slices.DeleteFunc(slices.Clone(group), func(h *host) bool { return h == root }), (*host).powerOff)
	w.within(10*time.Second, func() bool { return allShowSize(w.except(group...), len(w.hosts)-len(group)) })
	if took := float64(w.Now-at) / float64(w.Interval); took > 10 {
		t.Errorf("the group was removed after %.1f intervals", took)
	}
}
