package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// TestRailFailureRemovesNoNode cuts the first rail at one host and then at all hosts. No node may be removed, a crash
// meanwhile must take one round, and the leader must report the lost rails.
func TestRailFailureRemovesNoNode(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Contacts, o.Rails = 6, 6, 2
	s := newScenario(t, o)
	each(s.hosts, (*host).powerOn)
	s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	removals, leader := s.removals(), s.leader()
	reports := func(hosts ...*host) func() bool {
		return func() bool { return leader.lostRails()[0] == slotsOf(hosts...) }
	}
	one := s.followers(1)[0]
	s.cutRail(0, one, true)
	s.expect("the leader reports the lost rail", reports(one))
	s.cutRail(0, one, false)
	s.expect("the leader reports that the rail is back", reports())
	for _, h := range s.hosts {
		s.cutRail(0, h, true)
	}
	s.expect("the leader reports the lost rail for all members", reports(s.except(leader)...))
	s.expectNoDecision(300)
	gone := slotsOf(one)
	one.powerOff()
	s.expect("the other nodes agree", func() bool { return s.agreed(s.except(one)) })
	s.expectOneRemoval(removals(), 1, gone)
	s.net.heal()
	s.expect("the rail is back", reports())
}

// TestLossOnTwoRails drops so many frames on both rails that a single rail would cause false removals. A member must
// stay as long as it answers on either rail.
func TestLossOnTwoRails(t *testing.T) {
	o := defaults(2)
	o.Rails, o.Loss, o.NoRetries = 2, 0.1, true
	s := newScenario(t, o)
	each(s.hosts, (*host).powerOn)
	s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	s.expectNoDecision(3000)
}

// cutRail cuts or restores all links of a host on one rail.
func (s scenario) cutRail(rail int, h *host, cut bool) {
	for _, other := range s.hosts {
		if other != h {
			s.net.link(rail, h.id, other.id).cut = cut
			s.net.link(rail, other.id, h.id).cut = cut
		}
	}
}

// lostRails returns, for each rail, the slots that the host's daemon reports as unreachable on it.
func (h *host) lostRails() [control.RailsMax]control.Bitmap {
	return h.status().LostRails
}

// These are the key files at the three stages of a key rotation.
var oldKey, bothKeys, nextKey = control.KeyIDs{0x10}, control.KeyIDs{0x10, 0x21}, control.KeyIDs{0, 0x21}

// readKeys simulates reading a key file. The host advertises the given keys, and accepts frames signed with key i if
// accepts[i] is true.
func (h *host) readKeys(advertised control.KeyIDs, accepts ...bool) {
	h.acceptsKey = accepts
	c := control.Command{Kind: control.CommandKeys, Keys: advertised}
	if advertised[1] != 0 {
		c.Newest = 1
	}
	if advertised[0] == 0 {
		c.Key = 1
	}
	h.applyCommand(c)
	h.daemon.stepRequested = true // The daemon steps after it has read the file.
	h.scheduleStep()
}

// atRandomTimes calls do for every host, each at a random time within the given number of intervals.
func (s scenario) atRandomTimes(intervals int, do func(*host)) {
	for _, h := range s.hosts {
		s.After(s.upto(time.Duration(intervals)*s.Interval), func() { do(h) })
	}
}

// startWithOldKey starts a group that uses the old key. It enables background faults that interrupt daemons and drop
// some frames, but too few to cause a removal.
func startWithOldKey(t *testing.T, seed uint64) scenario {
	o := defaults(seed)
	o.Hosts, o.Drift = 3+int(seed%5), 50_000
	s := newScenario(t, o)
	for _, h := range s.hosts {
		h.powerOn()
		h.readKeys(oldKey, true, false)
	}
	s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	s.Noise = Noise{Loss: 0.01, Duplicate: 0.05, Preempt: 0.1, PreemptMax: 5 * o.Interval}
	return s
}

// TestKeyRotation rotates the key in many groups. Each host reads its key file at a random time, while leaders are
// stopped and replaced. No node may be removed, and every node, including the next leader, must end up using only the
// new key.
func TestKeyRotation(t *testing.T) {
	for seed := range uint64(60) {
		s := startWithOldKey(t, seed)
		removals := s.removals()
		s.atRandomTimes(150, func(h *host) { h.readKeys(bothKeys, true, true) })
		s.atRandomTimes(300, func(h *host) {
			if h == s.leader() {
				h.stopDaemon()
				s.After(60*s.Interval, h.contDaemon)
			}
		})
		s.expect("all nodes sign with the new key", func() bool {
			for _, h := range s.hosts {
				if h.reg.Key != 1 {
					return false
				}
			}
			return true
		})
		s.atRandomTimes(150, func(h *host) {
			h.readKeys(nextKey, true, true)
			s.After(100*s.Interval, func() { h.readKeys(nextKey, false, true) })
		})
		if !s.Run(300 * s.Interval) {
			t.Fatalf("seed %d: %v", seed, s.failure)
		}
		if got := removals(); len(got) != 0 {
			t.Fatalf("seed %d: removed %+v\n%s", seed, got, s.Describe())
		}
		s.Noise = Noise{}
		s.expect("all agree", func() bool { return s.agreed(s.hosts) })
		lead := s.leader()
		lead.powerOff()
		s.expect("the other nodes agree", func() bool { return s.agreed(s.except(lead)) })
	}
}

// TestKeyRotationRemovesMemberWithoutKey checks that a member which advertises the new key but does not accept it is
// removed when the leader switches keys. This proves that TestKeyRotation would detect a leader that switches too
// early.
func TestKeyRotationRemovesMemberWithoutKey(t *testing.T) {
	s := startWithOldKey(t, 4)
	keyless, removals := s.followers(1)[0], s.removals()
	slot := control.Of(keyless.reg.Slot)
	for _, h := range s.hosts {
		h.readKeys(bothKeys, true, h != keyless)
	}
	s.expect("the other nodes agree", func() bool { return s.agreed(s.except(keyless)) })
	if got := removals(); len(got) != 1 || got[0].gone != slot {
		t.Errorf("removals %+v, want only the member without the key", got)
	}
}

// TestDeadRailOfLeaderBlamesNoMember checks that no member names itself when the leader loses a rail.
func TestDeadRailOfLeaderBlamesNoMember(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Contacts, o.Rails = 4, 4, 2
	s := startGroupWith(t, o)
	leader := s.leader()
	s.cutRail(1, leader, true)
	s.expect("every member names the leader", func() bool {
		return !slices.ContainsFunc(s.except(leader), func(h *host) bool { return h.lostRails()[1] != slotsOf(leader) })
	})
}

// TestHeartbeatOfTwinExtendsNoLease cuts a member off from its own cluster. It then gets the heartbeats of another
// cluster with the same name, key and instance number, whose view has the same number but other nodes.
func TestHeartbeatOfTwinExtendsNoLease(t *testing.T) {
	s := startGroup(t, 5, 3)
	member := s.followers(4)[3]
	s.isolate(member.id, true)
	r := *member.reg
	for round := uint64(1); round <= 100; round++ {
		member.kernel.Serve(member.Clock(), &control.Frame{
			Kind: control.KindBeat, Cluster: r.Cluster, Instance: r.Instance, To: control.ToAll, Ballot: r.Promised + 1<<16, Round: round,
			Ask: control.Ask{
				Seq: r.Committed.Seq, Committed: r.Committed.Seq, Digest: 1, Roster: 1, Epoch: r.Committed.Seq, EpochDigest: 1,
				IntervalUS: r.IntervalUS, Rounds: 5, LeaseUS: r.LeaseUS, UpperUS: control.NoUpper,
				New: r.Committed.Members, Old: r.Committed.Members, Heard1: r.Committed.Members,
			},
		})
		s.Run(10 * time.Millisecond)
	}
	if s.agree(s.except(member), time.Second); member.reg.Valid(member.Clock()) {
		t.Error("the member was removed from its own cluster, but the twin keeps its lease running")
	}
}
