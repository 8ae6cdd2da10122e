package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control"
)

// TestLeaverStaysWhileOnlyItKnowsTheView crashes a leader when the only other node that knows the latest views is
// leaving, and the remaining member has never heard of that node. The leaving node must be kept until the remaining
// member answers. Otherwise the node that knows the next view would not be in it, and the node that is in it could not
// ask for it.
func TestLeaverStaysWhileOnlyItKnowsTheView(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Founders, o.Contacts = 4, 3, 3
	o.Rounds = 32 // The remaining member must stay in the view while it is cut off.
	s := startGroupWith(t, o)
	first := s.leader()
	first.command(control.OrderLeave, 0)
	s.expect("another node leads", func() bool { return s.agreed(s.except(first)) })
	first.command(control.OrderJoin, 0)
	// Its slot is lower than the leader's, so it breaks the tie in a group of these two.
	s.expect("the node has rejoined", func() bool { return s.agreed(s.hosts) })

	leader, stays, knows := s.leader(), first, s.hosts[3]
	knows.powerOff()
	s.expect("the crashed node is removed", func() bool { return s.agreed(s.except(knows)) })
	knows.powerOn()
	s.Run(2 * s.Interval) // The node has asked to join, but no roster lists it yet.
	s.afterStep = func(_ *host, _ *control.HostInput, out *control.HostOutput) {
		out.Messages = slices.DeleteFunc(out.Messages, func(e control.Envelope) bool { return strings.HasPrefix(e.To, stays.name) })
	}
	s.expect("the node has joined", func() bool { return leader.reg.Committed.Members.Len() == 4 })
	leaver := s.except(leader, stays, knows)[0]
	slot := leaver.reg.Slot
	leaver.command(control.OrderLeave, 0)
	s.until(s.Now+s.timeout(), func() bool { return !leader.reg.Committed.Members.Has(slot) })
	knows.command(control.OrderLeave, 0)
	s.Run(20 * s.Interval)
	s.isolate(stays.id, true)
	s.Run(25 * s.Interval) // The leaving node's lease ends meanwhile.
	if !leader.reg.Accepted.New.Has(stays.reg.Slot) {
		t.Fatal("invalid test setup: the remaining member was removed")
	}
	if !leader.reg.Accepted.New.Has(knows.reg.Slot) {
		t.Fatal("the leaving node was released before the remaining member answered")
	}
	leader.powerOff()
	s.afterStep = nil
	s.isolate(stays.id, false)
	s.Run(20 * s.Interval)
	leader.powerOn() // One founder out of three cannot continue alone.
	s.expect("the two remaining nodes agree", func() bool { return s.agreed([]*host{leader, stays}) })
}

// TestLeaderWithLossyLinkRemovesNoMember makes the leader's link drop most frames in one direction. The leader must not
// blame its members, so it is the only node that may be removed.
func TestLeaderWithLossyLinkRemovesNoMember(t *testing.T) {
	for _, loss := range []float64{0.5, 0.65, 0.8, 0.95} {
		for _, inbound := range []bool{false, true} {
			for seed := uint64(43); seed < 54; seed++ { // These seeds fail most often if the rule is disabled.
				o := defaults(seed)
				o.Hosts, o.Founders, o.Contacts = []int{5, 9, 16}[seed%3], 3, 3
				s := startGroupWith(t, o)
				s.Run(2 * time.Second)
				lead, removals := s.leader(), s.removals()
				for _, h := range s.except(lead) {
					from, to := lead, h
					if inbound {
						from, to = h, lead
					}
					s.net.link(0, from.id, to.id).loss = loss
				}
				s.Run(5 * time.Second)
				for _, r := range removals() {
					if gone := r.gone.Minus(control.Of(lead.reg.Slot)); !gone.Empty() {
						t.Errorf("loss %g, inbound %v, seed %d: removed %s, although the faulty link belongs to slot %d",
							loss, inbound, seed, slots(gone), lead.reg.Slot)
					}
				}
			}
		}
	}
}

// TestStoppedLeaderResigns checks that a leader transfers the leadership immediately when its daemon stops gracefully.
// No node may be removed, every view must stay valid, and a joining node must not wait for the stopped daemon.
func TestStoppedLeaderResigns(t *testing.T) {
	for seed := range uint64(20) {
		o := defaults(seed)
		o.Hosts, o.Kernel = 6, true
		s := newScenario(t, o)
		late := s.hosts[5]
		each(s.except(late), (*host).powerOn)
		s.expect("all nodes but one agree", func() bool { return s.agreed(s.except(late)) })
		s.Run(2 * s.Interval)
		lead, removals := s.leader(), s.removals()
		lead.command(control.OrderResign, 0)
		s.expectValidFor(s.Interval/2, s.except(late))
		lead.killDaemon()
		s.expectValidFor(20*s.Interval, s.except(late))
		if next := s.leader(); next == nil || next == lead {
			t.Fatalf("no other node leads after 20 intervals\n%s", s.Describe())
		}
		late.powerOn()
		began := s.Now
		s.expect("the last node has joined", func() bool { return late.reg.State == control.RegisterMember })
		if took := s.Now - began; took > 2*time.Second || len(removals()) > 0 {
			t.Errorf("the joining node waited %v; removals: %v", took, removals())
		}
	}
}

// TestGroupKeepsLeaderWhenAllDaemonsStop stops all daemons gracefully at about the same time, as an upgrade does. Views
// must stay valid, because one kernel keeps sending heartbeats.
func TestGroupKeepsLeaderWhenAllDaemonsStop(t *testing.T) {
	for seed := range uint64(20) {
		o := defaults(seed)
		o.Kernel = true
		s := startGroupWith(t, o)
		s.Run(2 * s.Interval)
		for _, h := range s.hosts {
			h.command(control.OrderResign, 0)
			s.expectValidFor(time.Duration(seed)*s.Interval/20, s.hosts)
			h.killDaemon()
		}
		s.expectValidFor(time.Second, s.hosts)
		each(s.hosts, (*host).startDaemon)
		s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	}
}

// expectValidFor advances time by d and requires the views of the hosts to stay valid.
func (s scenario) expectValidFor(d time.Duration, hosts []*host) {
	s.t.Helper()
	s.Until(d, func() bool {
		i := slices.IndexFunc(hosts, func(h *host) bool { return !h.reg.Valid(h.Clock()) })
		if i >= 0 {
			s.t.Fatalf("at %v the view of %s is not valid\n%s", s.Now, hosts[i].name, s.Describe())
		}
		return false
	})
}

// The following scenarios test, heartbeat by heartbeat, how followers react to a silent leader.

// runAfterLastBeat advances time to the given number of intervals after the last heartbeat that h accepted.
func (s scenario) runAfterLastBeat(h *host, intervals float64) {
	s.t.Helper()
	s.until(h.clock.When(h.reg.BeatAt)+time.Duration(intervals*float64(s.Interval)), nil)
	if s.failure != nil {
		s.t.Fatalf("%v\n%s", s.failure, s.Describe())
	}
}

// successor returns the follower that is first in line to replace the leader.
func (s scenario) successor() *host {
	old := s.leader()
	next := s.followers(1)[0]
	for _, h := range s.except(old) {
		// The order is by slot, starting after the leader's and wrapping around.
		if h.reg.Slot-old.reg.Slot < next.reg.Slot-old.reg.Slot {
			next = h
		}
	}
	return next
}

// TestProbesOfEarlierSilenceAreNoEvidence lets a member miss the successor's probes, answer the heartbeat that ends the
// leader's silence, and become unreachable again in a second silence. The successor's daemon is stopped in between. The
// probes from before the answer must not count against the member, so it has several rounds of the new leader to
// return.
func TestProbesOfEarlierSilenceAreNoEvidence(t *testing.T) {
	s := startGroup(t, 6, 3)
	old, successor, removals := s.leader(), s.successor(), s.removals()
	member := s.except(old, successor)[0]
	member.stopDaemon()
	s.isolate(member.id, true)
	old.stopDaemon()
	s.runAfterLastBeat(successor, 5.5) // The successor sends three rounds of probes.

	successor.stopDaemon()
	s.isolate(member.id, false)
	before, last := member.reg.BeatAt, successor.reg.BeatAt
	old.contDaemon()
	s.until(s.Now+2*s.Interval, func() bool {
		return old.tally.Heard[member.reg.Slot].EchoAt.Since(before) > 0 && member.reg.BeatAt > before && successor.reg.BeatAt > last
	})
	old.stopDaemon()
	s.isolate(member.id, true)
	s.runAfterLastBeat(successor, 6.2)

	successor.contDaemon()
	s.expect("the successor leads", func() bool { return s.leader() == successor })
	s.Run(3 * s.Interval)
	s.isolate(member.id, false)
	s.Run(50 * s.Interval)
	if s.failure != nil || len(removals()) != 0 {
		t.Errorf("%v; removals %+v, although %s answered the last heartbeat", s.failure, removals(), member.name)
	}
}

// TestProbesCountFromSendTime interrupts the successor's daemon between deciding on a round of probes and sending it.
// The old leader has missed the two previous rounds. That it has not yet answered the delayed round when the successor
// is elected must not count against it.
func TestProbesCountFromSendTime(t *testing.T) {
	s := startGroup(t, 6, 3)
	old, successor, removals := s.leader(), s.successor(), s.removals()
	s.isolate(old.id, true)
	old.stopDaemon()
	s.runAfterLastBeat(successor, 4.5)
	s.isolate(old.id, false)
	for _, h := range s.except(old) { // The old leader answers, but slightly later than the other members.
		s.clog(old.id, h.id, 2*s.Interval)
	}
	s.Preempt, s.PreemptMax = 1, time.Nanosecond
	s.until(s.Now+s.Interval, func() bool { return successor.daemon.busy })
	s.Preempt = 0
	successor.starve(successor.clock.When(successor.reg.BeatAt) + s.Interval*61/10 - s.Now)
	s.expect("the successor leads", func() bool { return s.leader() == successor })
	s.Run(50 * s.Interval)
	if s.failure != nil || len(removals()) != 0 {
		t.Errorf("%v; removals %+v, although %s answers", s.failure, removals(), old.name)
	}
}

// TestRefusedLeaderStopsHeartbeats partitions the group and pauses the leader's heartbeats until the majority has
// promised a candidate. It then stops all daemons but one. The leader's kernel resumes its heartbeats and gets
// refusals. It must not count them as a quorum, and must stop. Otherwise the one running daemon could never be elected,
// because members refuse a prepare while they receive heartbeats.
func TestRefusedLeaderStopsHeartbeats(t *testing.T) {
	o := defaults(1)
	o.Kernel = true
	s := startGroupWith(t, o)
	old, removals := s.leader(), s.removals()
	awake := s.followers(4)[3]
	majority := s.except(old, awake)
	old.stopDaemon()
	for _, h := range majority {
		for _, other := range []*host{old, awake} {
			s.cut(h.id, other.id, true)
			s.cut(other.id, h.id, true)
		}
	}
	old.beatToken++ // Cancel the scheduled heartbeat.
	s.runAfterLastBeat(awake, 3)
	old.scheduleBeat()
	promisedCandidate := func() bool {
		for _, h := range majority {
			if h.reg.Promised == old.tally.Ballot {
				return false
			}
		}
		return true
	}
	if s.until(s.Now+5*s.Interval, promisedCandidate); !promisedCandidate() {
		t.Fatal("invalid test setup: the majority did not promise a candidate")
	}
	each(majority, (*host).stopDaemon)
	s.net.heal()
	s.until(s.Now+50*s.Interval, func() bool { return s.leader() == awake })
	if s.leader() != awake || len(removals()) != 0 {
		t.Errorf("%s was not elected: %v; removals %+v\n%s", awake.name, s.failure, removals(), s.Describe())
	}
}

// TestCheckerSeparatesCampaignsWithOneBallot covers a daemon that is killed before any peer hears of its campaign. The
// next daemon follows another leader and then campaigns with the same ballot. The checker must start a new record,
// because members which that leader reported as failed may be removed.
func TestCheckerSeparatesCampaignsWithOneBallot(t *testing.T) {
	first, second := control.NewBallot(1, 43, 3), control.NewBallot(1, 44, 2)
	own := control.NewBallot(1, 45, 8)
	g := control.Register{BeatBallot: first, BeatAt: 100}
	var r ballotRecord
	r.campaign(own, &g)
	r.received(control.ReasonPromiseTaken, 5, 0, 110)
	if r.campaign(own, &g); !r.promised.Has(5) {
		t.Error("a repeated prepare started a new campaign")
	}
	g.BeatBallot, g.BeatAt = second, 200
	if r.campaign(own, &g); r.previous != second || r.lastBeatAt != 200 || !r.promised.Empty() {
		t.Errorf("previous leader %v, last heartbeat at %d, promises from %s; want %v, 200 and none",
			r.previous, r.lastBeatAt, slots(r.promised), second)
	}
}

// TestSlowDisk gives the founders disks that take twenty rounds per write. While they record a removal or a join, they
// must handle another crash as fast as usual and keep the leadership.
func TestSlowDisk(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Contacts, o.Kernel, o.Disk = 8, 3, true, 20*o.Interval
	s := startGroupWith(t, o)
	s.expect("all records are on disk", func() bool { return s.writing() == 0 })
	elections, victims := s.Elections, s.hosts[o.Founders:]
	crash := func(victim *host) {
		t.Helper()
		removals, bound := s.removals(), s.Now+time.Duration(s.Rounds+3)*s.Interval
		writing := s.leader().daemon.writing != nil
		victim.powerOff()
		s.expect("the crashed node is removed", func() bool { return len(removals()) > 0 })
		if s.Now > bound {
			t.Errorf("the removal came %v later than %d intervals after the crash of %s; the leader was writing: %v",
				s.Now-bound, s.Rounds+3, victim.name, writing)
		}
	}
	crash(victims[0])
	s.expect("the leader is recording the removal", func() bool { return s.leader().daemon.writing != nil })
	crash(victims[1])
	s.expect("all records are on disk", func() bool { return s.writing() == 0 })
	victims[0].powerOn()
	s.expect("the leader is recording the join", func() bool { return s.leader().daemon.writing != nil })
	crash(victims[2])
	s.expect("the other nodes agree", func() bool { return s.agreed(s.except(victims[1], victims[2])) })
	if s.Elections != elections {
		t.Errorf("leadership moved %d times", s.Elections-elections)
	}
}

// writing returns the number of hosts that are writing a record.
func (s scenario) writing() (n int) {
	for _, h := range s.hosts {
		if h.daemon.writing != nil {
			n++
		}
	}
	return n
}

// TestLeaderSleepsAfterRemovedNodeReturns cuts a member off until it has been removed and has campaigned.
func TestLeaderSleepsAfterRemovedNodeReturns(t *testing.T) {
	for _, multicast := range []bool{false, true} {
		o := defaults(1)
		o.Kernel, o.Multicast = true, multicast
		s := startGroupWith(t, o)
		leader, member := s.leader(), s.followers(4)[3]
		steps := func() int {
			before := leader.daemon.steps
			s.Run(time.Minute)
			return leader.daemon.steps - before
		}
		before := steps()
		s.isolate(member.id, true)
		s.Run(2 * time.Second)
		s.isolate(member.id, false)
		s.expect("the node has rejoined", func() bool { return s.agreed(s.hosts) })
		s.Run(time.Minute)
		if after := steps(); after > 10*before {
			t.Errorf("multicast %v: the idle leader took %d steps a minute before the outage, and %d a minute long after it",
				multicast, before, after)
		}
	}
}

// TestLeaderIgnoresItsOwnReply delivers a founder's report to its sender, which has become the root since. The root
// replies to itself. If it took that reply for another report, the simulator would find its daemon spinning.
func TestLeaderIgnoresItsOwnReply(t *testing.T) {
	s := startCluster(t, multiGroup(3, 3))
	s.Run(5 * time.Second)
	root := s.root()
	seat := root.kernel.Registers[control.SeatAt(1)]
	root.daemon.inbox = append(root.daemon.inbox, &control.Message{
		Kind: control.MessageHeld, Cluster: "sim", Level: 1, Seat: true, From: root.peer,
		Instance: seat.Instance, Version: 1, Epoch: seat.Committed.Seq,
	})
	root.scheduleStep()
	s.expectValidFor(time.Second, s.hosts)
}
