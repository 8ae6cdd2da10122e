package sim

import (
	"testing"
	"time"
)

// restartWithInterval restarts one daemon with another heartbeat interval. Its kernel keeps the registers.
func (s scenario) restartWithInterval(h *host, interval time.Duration) {
	others := s.Interval
	s.Interval = interval
	h.killDaemon()
	h.startDaemon()
	s.Interval = others
}

// TestFasterLeaderWaitsForOldLeases changes the leader from the profile safe to fast, and cuts a member off just after
// that. The checker for G4 fails the test if the member is removed while its lease runs.
func TestFasterLeaderWaitsForOldLeases(t *testing.T) {
	o := defaults(1)
	o.Kernel = true
	o.setTiming(100*time.Millisecond, time.Millisecond)
	s := startGroupWith(t, o)
	member := s.followers(4)[3]
	s.restartWithInterval(s.leader(), 10*time.Millisecond)
	s.Run(30 * time.Millisecond)
	s.isolate(member.id, true)
	s.Run(2 * time.Second)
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

// TestFasterLeaderAnnouncesOldHoldOff crashes a leader just after it has changed from the profile safe to fast, and
// cuts off a member with a long lease. The checker for G4 fails the test if the next leader is elected too early.
func TestFasterLeaderAnnouncesOldHoldOff(t *testing.T) {
	o := defaults(1)
	o.Kernel = true
	o.setTiming(100*time.Millisecond, time.Millisecond)
	s := startGroupWith(t, o)
	leader, member := s.leader(), s.followers(4)[3]
	for _, h := range s.except(leader) {
		s.restartWithInterval(h, 10*time.Millisecond)
	}
	s.isolate(member.id, true)
	s.restartWithInterval(leader, 10*time.Millisecond)
	s.Run(15 * time.Millisecond)
	leader.powerOff()
	s.agree(s.except(leader, member), 2*time.Second)
}

// TestSlowerGroupSurvivesItsLeader crashes the leader of a group whose daemons have more rounds than the root (G11).
func TestSlowerGroupSurvivesItsLeader(t *testing.T) {
	for _, rootRounds := range []int{32, 5} {
		o := multiGroup(3, 5)
		o.Kernel = true
		o.setTiming(500*time.Millisecond, time.Millisecond)
		s := newScenario(t, o)
		for _, h := range s.hosts {
			h.profile = &Profile{o.Interval, rootRounds}
			if h.group == s.Groups[2] {
				h.profile.Rounds = 32
			}
		}
		each(s.hosts, (*host).powerOn)
		s.agree(s.hosts, time.Minute)
		s.Run(time.Minute)
		s.crash(2*time.Minute, s.leaderOf(0, s.Groups[2]))
		s.expectNoLiveRemoved("the root has %d rounds: ", rootRounds)
	}
}
