package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/protocol"
)

// This file checks that a leader is replaced if its daemon or its link keeps it from deciding views (G8), and that a
// leader which is only busy keeps its role.

// TestDeafLeaderStopsHeartbeats cuts all traffic to the leader. It must stop its heartbeats, because the members refuse
// to elect another leader while they receive them. No node except the old leader may be removed.
func TestDeafLeaderStopsHeartbeats(t *testing.T) {
	s := startGroup(t, 5, 3)
	inbound, removals := s.leader(), s.removals()
	for _, h := range s.except(inbound) {
		s.cut(h.id, inbound.id, true)
	}
	s.expect("leadership moves", func() bool { l := s.leader(); return l != nil && l != inbound })
	s.Run(100 * s.Interval)
	s.net.heal()
	s.expectAgreement("all agree again", s.hosts)
	for _, r := range removals() {
		if gone := r.gone.Minus(slotsOf(inbound)); !gone.Empty() {
			t.Errorf("%s were removed", slots(gone))
		}
	}
}

// TestRefusedLeaderStopsHeartbeats partitions the group and pauses the leader's heartbeats until the majority has
// promised a candidate. It then stops all daemons but one. The leader's kernel resumes its heartbeats and gets
// refusals. It must not count them as a quorum, and must stop. Otherwise the one running daemon could never be elected,
// because members refuse a prepare while they receive heartbeats.
func TestRefusedLeaderStopsHeartbeats(t *testing.T) {
	s := startGroupWith(t, kernelPaced(defaults(1)))
	old, removals := s.leader(), s.removals()
	awake := s.followers(4)[3]
	majority := s.except(old, awake)
	old.stopDaemon()
	s.cutBetween(majority, []*host{old, awake})
	old.heartbeatToken++ // Cancel the scheduled heartbeat.
	s.runAfterLastHeartbeat(awake, 3)
	old.scheduleHeartbeat()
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

// TestStaleLeaderIsReplaced stops the leader's daemon for longer than agent_grace. It must be replaced with either
// pacer, but not removed, because its kernel answers.
func TestStaleLeaderIsReplaced(t *testing.T) {
	for _, kernel := range []bool{false, true} {
		s := startGroup(t, 5, 3)
		s.Kernel = kernel
		stale, removals := s.leader(), s.removals()
		stale.stopDaemon()
		s.Run(s.DaemonGrace)
		s.expect("leadership moves", func() bool { l := s.leader(); return l != nil && l != stale })
		stale.contDaemon()
		s.expectAgreement("all agree again", s.hosts)
		if len(removals()) != 0 {
			t.Errorf("removals %+v", removals())
		}
	}
}

// TestAbsentLeaderIsReplacedOnFailure stops or kills the leader's daemon while its kernel keeps sending heartbeats. The
// leader must be replaced when a member fails, and not earlier. The removal must take a few rounds, not agent_grace.
func TestAbsentLeaderIsReplacedOnFailure(t *testing.T) {
	for name, away := range map[string]func(*host){"stopped": (*host).stopDaemon, "killed": (*host).killDaemon} {
		s := startGroup(t, 8, 3)
		s.Kernel = true
		lead, victim, removals := s.leader(), s.followers(1)[0], s.removals()
		gone := slotsOf(victim)
		elections := s.Elections
		away(lead)
		s.expectNoDecision(100)
		if s.Elections != elections {
			t.Errorf("%s: leadership moved although no member had failed", name)
		}
		victim.powerOff()
		bound := s.Now + time.Duration(s.Rounds+3)*s.Interval
		s.expect("the crashed node is removed", func() bool { return len(removals()) > 0 })
		if s.Now > bound {
			t.Errorf("%s: the removal came %v later than %d intervals after the crash", name, s.Now-bound, s.Rounds+3)
		}
		if r := removals(); r[0].gone != gone {
			t.Errorf("%s: removals %+v, want %s", name, r, slots(gone))
		}
		lead.contDaemon()
		lead.startDaemon()
		s.expectAgreement("the other nodes agree", s.except(victim))
		if len(removals()) != 1 {
			t.Errorf("%s: removals %+v", name, removals())
		}
	}
}

// TestLeaderResignsDespiteUnevenRounds stops the leader's daemon at the shortest interval, while the heartbeat timer is
// late by varying amounts. The kernel must still resign soon after a member has crashed.
func TestLeaderResignsDespiteUnevenRounds(t *testing.T) {
	for _, late := range []time.Duration{0, 200 * time.Microsecond, 250 * time.Microsecond, 300 * time.Microsecond} {
		o := defaults(1)
		o.Kernel, o.FoundWait, o.Rounds = true, 200*time.Millisecond, 10
		o.setTiming(200*time.Microsecond, 100*time.Microsecond)
		s := startGroupWith(t, o)
		s.Run(300 * time.Millisecond)
		s.HeartbeatDelay = late
		lead, victim := s.leader(), s.followers(1)[0]
		lead.stopDaemon()
		victim.powerOff()
		if !s.Until(30*time.Millisecond, func() bool { return lead.tally.Away != 0 }) {
			t.Errorf("with timers up to %v late, the kernel does not resign within 30 ms", late)
		}
	}
}

// TestResignedBallotStaysSilent resumes a daemon after its kernel has given up the leadership. It must send no more
// heartbeats under that ballot, even though no other node has taken over. The group must then elect a leader in the
// usual way.
func TestResignedBallotStaysSilent(t *testing.T) {
	s := startGroup(t, 8, 3)
	s.Kernel = true
	lead, victim, removals := s.leader(), s.followers(1)[0], s.removals()
	others := s.except(lead, victim)
	gone := slotsOf(victim)
	each(s.except(victim), (*host).stopDaemon)
	victim.powerOff()
	s.expect("the leader's kernel resigns", func() bool { return lead.tally.Away != 0 })
	given, round := lead.tally.Ballot, lead.tally.Round
	lead.contDaemon()
	s.expectNoDecision(2)
	for _, h := range others {
		if h.reg.HeartbeatBallot != given || h.reg.HeartbeatRound != round || h.reg.Away == 0 || h.reg.Accused != gone {
			t.Errorf("%s accepted round %d of %v after round %d of %v, and has the failed slots %s",
				h.name, h.reg.HeartbeatRound, h.reg.HeartbeatBallot, round, given, slots(h.reg.Accused))
		}
	}
	each(others, (*host).contDaemon)
	s.expectAgreement("the other nodes agree", s.except(victim))
	if r := removals(); len(r) != 1 || r[0].gone != gone {
		t.Errorf("removals %+v", r)
	}
}

// TestBusyNewLeaderKeepsLeadership starves each newly elected leader, as the RPCs after an election do, for longer than
// a leader's daemon may usually be unresponsive. It must keep the leadership, because its successor would be just as
// busy.
func TestBusyNewLeaderKeepsLeadership(t *testing.T) {
	for _, interval := range []time.Duration{time.Millisecond, 5 * time.Millisecond} {
		o := defaults(8)
		o.Hosts, o.Founders, o.Contacts = 8, 3, 3
		o.Kernel = true
		o.setTiming(interval, interval/20)
		s := startGroupWith(t, o)
		s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
			if slices.ContainsFunc(out.Events, func(e protocol.Event) bool { return e.Kind == protocol.EventElected }) {
				h.starve(25 * time.Millisecond)
			}
		}
		lead, elections := s.leader(), s.Elections
		lead.powerOff()
		if !s.within(time.Second, func() bool { return s.agreed(s.except(lead)) }) || s.Elections != elections+1 {
			t.Errorf("%v: %d elections, and all agree: %v", interval, s.Elections-elections, s.agreed(s.except(lead)))
		}
	}
}

// TestStarvedDaemonsCauseNoElection starves all daemons for many rounds at a time, at an interval of 1 ms. The
// leadership must not move while no member fails.
func TestStarvedDaemonsCauseNoElection(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Interval, o.Kernel = 8, time.Millisecond, true
	s := boot(t, o)
	s.expectAgreement("all agree", s.hosts)
	elections := s.Elections
	for range 100 {
		for _, h := range s.hosts {
			h.starve(10 * s.Interval)
		}
		s.expectNoDecision(12)
	}
	if s.Elections != elections {
		t.Errorf("%d elections", s.Elections-elections)
	}
}

// TestContestedElectionIsRepeated replays a run in which a slow and a fast clock make two successors campaign at once.
func TestContestedElectionIsRepeated(t *testing.T) {
	contested, repeated := false, false
	playSeed(t, drawShortIntervals, 205279720948402, func(line string) {
		contested = contested || strings.Contains(line, "other members promised ballot")
		repeated = repeated || contested && strings.Contains(line, "elected")
	})
	if !repeated {
		t.Error("invalid test setup: the run repeats no contested election")
	}
}

// TestStoppedRootIsReplacedOnDemand stops the root's daemon while its kernel keeps sending heartbeats. The root must be
// replaced as soon as a group has a change to report, and not earlier. The cluster must not wait until agent_grace ends
// the heartbeats. Members of the root's own group expect the view from it, and ask another node after a second.
func TestStoppedRootIsReplacedOnDemand(t *testing.T) {
	for _, name := range []string{"member", "leader"} {
		t.Run(name, func(t *testing.T) {
			s := startCluster(t, kernelPaced(multiGroup(5, 4)))
			root := s.leaderOf(1, 0)
			victim := s.leaderOf(0, (root.group+3)%5)
			within := 14.0 // The limit in intervals is the same as after a crash of the root.
			if name == "member" {
				victim = s.hostsIn(victim.group)[len(s.hostsIn(victim.group))-1]
			}
			epochs := s.Epochs
			root.stopDaemon()
			if s.Run(50 * s.Interval); s.Epochs != epochs {
				t.Errorf("%d epochs were decided although no group had a change to report", s.Epochs-epochs)
			}
			clear(s.ledger.epochs.liveRemoved)
			at := s.Now
			victim.powerOff()
			elsewhere := slices.DeleteFunc(s.except(victim), func(h *host) bool { return h.group == root.group })
			if took := s.awaitRemoval(at, elsewhere); took > within {
				t.Errorf("the view arrived after %.1f intervals, want at most %v", took, within)
			}
			all := without(s.except(victim), root)
			if took := s.awaitRemoval(at, all); took > within+18 {
				t.Errorf("the view reached the root's group after %.1f intervals, want at most %v", took, within+18)
			}
			s.expectNoLiveRemoved("")
			root.contDaemon()
			s.agree(s.except(victim), 20*time.Second)
		})
	}
}

// TestFounderCrashesWhileAnotherIsStopped crashes one founder while the daemon of another is stopped. Both are voters
// and group leaders, and one of them may be the root. The view must arrive in time and keep all live nodes.
func TestFounderCrashesWhileAnotherIsStopped(t *testing.T) {
	for groups := 3; groups <= 5; groups++ {
		for pair := range 9 {
			if pair/3 == pair%3 {
				continue
			}
			s := startCluster(t, kernelPaced(multiGroup(groups, 4)))
			away, victim := s.leaderOf(0, uint16(pair/3)), s.leaderOf(0, uint16(pair%3))
			away.stopDaemon()
			s.Run(5 * s.Interval)
			clear(s.ledger.epochs.liveRemoved)
			at := s.Now
			victim.powerOff()
			all := without(s.except(victim), away)
			if took := s.awaitRemoval(at, all); took > 28 {
				t.Errorf("%d groups, leader of group %d stopped, leader of group %d crashed: the view arrived after %.1f intervals",
					groups, away.group, victim.group, took)
			}
			s.expectNoLiveRemoved("%d groups, leader of group %d stopped, leader of group %d crashed: ", groups, away.group, victim.group)
		}
	}
}

// TestGroupOfStoppedRootMakesProgress checks that a member of the root's group is removed and can rejoin while the
// root's daemon is stopped.
func TestGroupOfStoppedRootMakesProgress(t *testing.T) {
	for groups := 2; groups <= 4; groups++ {
		for size := 3; size <= 5; size++ {
			t.Run(fmt.Sprintf("%d groups of %d", groups, size), func(t *testing.T) {
				s := startCluster(t, kernelPaced(multiGroup(groups, size)))
				root := s.root()
				group := without(s.hostsIn(root.group), root)
				victim := group[len(group)-1]
				root.stopDaemon()
				s.Run(5 * s.Interval)
				at := s.Now
				victim.powerOff()
				if took := s.awaitRemoval(at, s.except(root, victim)); took > 30 {
					t.Errorf("the view arrived after %.1f intervals", took)
				}
				at = s.Now
				victim.powerOn()
				if !s.within(5*time.Second, func() bool { return allShowSize(s.except(root), len(s.hosts)) }) {
					t.Errorf("the member has not rejoined after %v: %s", s.Now-at, s.Describe())
				}
			})
		}
	}
}

// TestLeaderWithoutRostersIsReplaced restarts the daemon of a leader whose rosters.json was lost. No member would take
// over if its kernel kept sending heartbeats.
func TestLeaderWithoutRostersIsReplaced(t *testing.T) {
	s, _ := startSeven(t)
	leader, before := s.leader(), incarnations(s.hosts)
	leader.killDaemon()
	clear(leader.held[:])
	leader.startDaemon()
	s.Run(time.Second)
	s.require("a node leads", s.leader() != nil)
	s.agree(s.hosts, time.Second)
	s.require("no node was removed", slices.Equal(before, incarnations(s.hosts)))
}

// TestRecoveryIfNoDaemonHasTheRoster restarts all daemons of a group without their rosters. The registers survive, but
// no node can lead them. A rebooted host of another group then needs a new epoch.
func TestRecoveryIfNoDaemonHasTheRoster(t *testing.T) {
	for name, c := range map[string]struct {
		options Options
		groups  []uint16
	}{
		"only group":      {groupWithDisks(5), []uint16{0}},
		"group of one":    {multiGroup(3, 1), []uint16{2}},
		"group of three":  {multiGroup(3, 3), []uint16{2}},
		"root's group":    {multiGroup(3, 3), []uint16{0}},
		"all groups":      {multiGroup(3, 3), []uint16{0, 1, 2}},
		"default timings": {defaultTiming(multiGroup(3, 3)), []uint16{2}},
	} {
		t.Run(name, func(t *testing.T) {
			s := startCluster(t, c.options)
			for _, group := range c.groups {
				each(s.hostsIn(group), func(h *host) {
					h.killDaemon()
					clear(h.held[:])
					h.startDaemon()
				})
			}
			s.Run(time.Second)
			s.agree(s.hosts, 30*time.Second)
			powerCycle(s.hosts[len(s.hosts)/2])
			s.agree(s.hosts, 30*time.Second)
		})
	}
}
