package sim

import (
	"math/rand/v2"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that stopping daemons, changing the profile and rotating the key remove no node (G5).

func TestDaemonStopped(t *testing.T) {
	s := startGroup(t, 5, 3)
	removals := s.removals()
	s.followers(1)[0].stopDaemon()
	s.expectNoDecision(1000)
	lead := s.leader()
	lead.stopDaemon()
	s.expect("leadership moves", func() bool { l := s.leader(); return l != nil && l != lead })
	s.Run(100 * s.Interval)
	lead.contDaemon()
	s.Run(1000 * s.Interval)
	if s.failure != nil || len(removals()) != 0 {
		t.Fatalf("%v, removals %+v", s.failure, removals())
	}
}

// TestStoppedDaemonsRemoveNoNode stops random daemons for less than agent_grace. Every node must stay in the cluster
// view because its kernel answers, even if leadership moves meanwhile.
func TestStoppedDaemonsRemoveNoNode(t *testing.T) {
	runs := uint64(12)
	if *flagSeconds > 0 {
		runs *= uint64(*flagSeconds)
	}
	for s := range runs {
		r := rand.New(rand.NewPCG(s, 0x7374616c6c))
		o := multiGroup(2+r.IntN(3), 3+r.IntN(3))
		o.Seed = s
		jitter, interval := r.Float64()*0.2, []time.Duration{10 * time.Millisecond, 100 * time.Millisecond}[r.IntN(2)]
		o.setTiming(interval, interval/20)
		o.Jitter = time.Duration(jitter * float64(interval))
		o.drawPreferences(r)
		w := startCluster(t, o)
		for range 12 {
			h := w.hosts[w.rng.IntN(len(w.hosts))]
			if root := w.leaderOf(1, 0); root != nil && w.rng.IntN(3) == 0 {
				h = root
			}
			h.stopDaemon()
			w.After(time.Duration(1+w.rng.IntN(60))*w.Interval, h.contDaemon)
			w.Run(time.Duration(w.rng.IntN(100)) * w.Interval)
		}
		w.agree(w.hosts, 60*time.Second)
		if w.failure != nil || len(w.ledger.epochs.liveRemoved) > 0 {
			t.Fatalf("seed %d: live nodes were removed (count by epoch): %v", s, w.ledger.epochs.liveRemoved)
		}
	}
}

// TestGroupWithStoppedDaemonsStays stops all daemons of one group. Their kernels answer, and on_stale is "report".
// The group is removed only when it has no quorum left.
func TestGroupWithStoppedDaemonsStays(t *testing.T) {
	for _, sizes := range [][]int{{3, 3, 1}, {3, 3, 3}} {
		o := layout(sizes...)
		o.Kernel = true
		o.setTiming(100*time.Millisecond, time.Millisecond)
		s := startCluster(t, o)
		each(s.hostsIn(2), (*host).stopDaemon)
		began := s.Now
		if s.Until(time.Minute, func() bool { return s.hosts[0].daemon.view.Group(2) == nil }) {
			t.Errorf("groups of %v: group 2 was removed %v after its daemons stopped", sizes, s.Now-began)
		}
		each(s.hostsIn(2)[min(1, sizes[2]-1):], (*host).powerOff)
		s.agree(s.except(s.hostsIn(2)...), 5*time.Second)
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
		s.expectAgreement("all nodes but one agree", s.except(late))
		s.Run(2 * s.Interval)
		lead, removals := s.leader(), s.removals()
		lead.command(protocol.CommandResign, 0)
		s.expectValidFor(s.Interval/2, s.except(late))
		lead.killDaemon()
		s.expectValidFor(20*s.Interval, s.except(late))
		if next := s.leader(); next == nil || next == lead {
			t.Fatalf("no other node leads after 20 intervals\n%s", s.Describe())
		}
		late.powerOn()
		began := s.Now
		s.expect("the last node has joined", func() bool { return late.reg.State == rules.RegisterMember })
		if took := s.Now - began; took > 2*time.Second || len(removals()) > 0 {
			t.Errorf("the joining node waited %v; removals: %v", took, removals())
		}
	}
}

// TestRootResigns gracefully stops the daemon of a root that also leads its group. Other nodes must take over both
// roles promptly, no node may be removed, and all views must be valid again.
func TestRootResigns(t *testing.T) {
	for groups := 2; groups <= 5; groups++ {
		s := startCluster(t, kernelPaced(multiGroup(groups, 4)))
		root := s.leaderOf(1, 0)
		clear(s.ledger.epochs.liveRemoved)
		root.command(protocol.CommandResign, 0)
		s.Run(s.Interval / 2)
		root.killDaemon()
		s.Run(50 * s.Interval)
		if above, below := s.leaderOf(1, 0), s.leaderOf(0, root.group); above == nil || below == nil || above == root || below == root {
			t.Errorf("%d groups: another node leads the cluster: %v, another node leads the group: %v",
				groups, above != nil && above != root, below != nil && below != root)
		}
		for _, h := range s.hosts {
			if !h.hasValidView() && h != root {
				t.Errorf("%d groups: the view of %s is not valid", groups, h.name)
			}
		}
		s.expectNoLiveRemoved("%d groups: ", groups)
	}
}

// TestGroupKeepsLeaderWhenAllDaemonsStop stops all daemons gracefully at about the same time, as an upgrade does. Views
// must stay valid, because one kernel keeps sending heartbeats.
func TestGroupKeepsLeaderWhenAllDaemonsStop(t *testing.T) {
	for seed := range uint64(20) {
		s := startGroupWith(t, kernelPaced(defaults(seed)))
		s.Run(2 * s.Interval)
		for _, h := range s.hosts {
			h.command(protocol.CommandResign, 0)
			s.expectValidFor(time.Duration(seed)*s.Interval/20, s.hosts)
			h.killDaemon()
		}
		s.expectValidFor(time.Second, s.hosts)
		each(s.hosts, (*host).startDaemon)
		s.expectAgreement("all agree", s.hosts)
	}
}

// TestMixedProfilesKeepViewsValid stops halfway through a rolling change between the profiles safe and fast. In both
// directions, the root is fast and the leader of another group is safe.
func TestMixedProfilesKeepViewsValid(t *testing.T) {
	const safe, fast = 100 * time.Millisecond, 10 * time.Millisecond
	for _, from := range []time.Duration{safe, fast} {
		o := multiGroup(3, 3)
		o.Kernel = true
		o.setTiming(from, time.Millisecond)
		s := startCluster(t, o)
		root := s.leaderOf(1, 0)
		other := (root.group + 1) % 3
		if from == safe {
			s.restartWithInterval(root, fast)
		} else {
			s.restartWithInterval(s.leaderOf(0, other), safe)
		}
		s.Run(5 * time.Second)
		const samples = 1000
		valid := 0
		for range samples {
			if s.Run(10*time.Millisecond + s.upto(time.Millisecond)); s.hostsIn(other)[2].hasValidView() {
				valid++
			}
		}
		if valid < samples {
			t.Errorf("starting from %v: a healthy member of group %d had a valid view in %d of %d samples", from, other, valid, samples)
		}
	}
}

// atRandomTimes calls do for every host, each at a random time within the given number of intervals.
func (s scenario) atRandomTimes(intervals int, do func(*host)) {
	for _, h := range s.hosts {
		s.After(s.upto(time.Duration(intervals)*s.Interval), func() { do(h) })
	}
}

// These are the key files at the three stages of a key rotation.
var oldKey, bothKeys, nextKey = rules.KeyIDs{0x10}, rules.KeyIDs{0x10, 0x21}, rules.KeyIDs{0, 0x21}

// readKeys simulates reading a key file. The host advertises the given keys, and accepts frames signed with key i if
// accepts[i] is true.
func (h *host) readKeys(advertised rules.KeyIDs, accepts ...bool) {
	h.acceptsKey = accepts
	c := rules.Operation{Kind: rules.OperationKeys, Keys: advertised}
	if advertised[1] != 0 {
		c.Newest = 1
	}
	if advertised[0] == 0 {
		c.Key = 1
	}
	h.applyOperation(c)
	h.daemon.stepRequested = true // The daemon steps after it has read the file.
	h.scheduleStep()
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
	s.expectAgreement("all agree", s.hosts)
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
		s.expectAgreement("all agree", s.hosts)
		lead := s.leader()
		lead.powerOff()
		s.expectAgreement("the other nodes agree", s.except(lead))
	}
}

// TestKeyRotationRemovesMemberWithoutKey checks that a member which advertises the new key but does not accept it is
// removed when the leader switches keys. This proves that TestKeyRotation would detect a leader that switches too
// early.
func TestKeyRotationRemovesMemberWithoutKey(t *testing.T) {
	s := startWithOldKey(t, 4)
	keyless, removals := s.followers(1)[0], s.removals()
	slot := rules.Of(keyless.reg.Slot)
	for _, h := range s.hosts {
		h.readKeys(bothKeys, true, h != keyless)
	}
	s.expectAgreement("the other nodes agree", s.except(keyless))
	if got := removals(); len(got) != 1 || got[0].gone != slot {
		t.Errorf("removals %+v, want only the member without the key", got)
	}
}
