package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file contains the helpers that run a scenario until a condition holds, and check the result.

// within advances time until the condition holds, by at most d, and reports whether it holds. It polls sixteen times
// per interval, because scenarios measure fractions of an interval.
func (s scenario) within(d time.Duration, holds func() bool) bool {
	for end := s.Now + d; s.Now < end && s.failure == nil; s.until(min(end, s.Now+max(s.Interval/16, 1)), nil) {
		if holds() {
			return true
		}
	}
	return s.failure == nil && holds()
}

// runTo stops after the first event that makes the condition hold, and fails the test if none does within a minute.
func (s scenario) runTo(what string, holds func() bool) {
	s.t.Helper()
	held := false
	s.until(s.Now+time.Minute, func() bool { held = holds(); return held })
	s.require(what, held)
}

// expect waits until the condition holds, and fails the test if that takes longer than a healthy group may need.
func (s scenario) expect(what string, holds func() bool) {
	s.t.Helper()
	if !s.Until(s.timeout(), holds) {
		s.t.Fatalf("timed out waiting until %s, at %v: %v\n%s", what, s.Now, s.failure, s.Describe())
	}
}

// require ends the test if the scenario has not reached the state that it is meant to test.
func (s scenario) require(what string, holds bool) {
	s.t.Helper()
	if !holds {
		s.t.Fatalf("the scenario needs %s\n%s", what, s.Describe())
	}
}

// expectAgreement is like expect, with the condition that the hosts share a valid view of exactly themselves.
func (s scenario) expectAgreement(what string, hosts []*host) {
	s.t.Helper()
	s.expect(what, func() bool { return s.agreed(hosts) })
}

// agree waits until the hosts share one valid view that contains exactly these hosts.
func (s scenario) agree(hosts []*host, within time.Duration) {
	s.t.Helper()
	if !s.within(within, func() bool { return s.agreed(hosts) }) && s.failure == nil {
		s.t.Fatalf("seed %d, at %v: %d hosts do not agree within %v\n%s", s.Seed, s.Now, len(hosts), within, s.Describe())
	}
}

// timeout returns a generous limit for a step of a scenario. It grows with the number of levels, because a failure at
// one level must be detected by the next before it can be repaired.
func (w *World) timeout() time.Duration {
	return time.Duration(1+2*w.Top) * (5*w.FoundWait + 20*w.JoinWindow + 300*w.Interval + 10*time.Second)
}

// takeViolation returns the violation that the checkers found, and clears it.
func (s scenario) takeViolation() *Violation {
	v := s.failure
	s.failure = nil
	return v
}

// awaitRemoval advances time until all the given hosts publish a view that lacks one host of the cluster. It returns
// the number of intervals that have passed after since.
func (s scenario) awaitRemoval(since time.Duration, all []*host) float64 {
	s.within(time.Minute, func() bool { return allShowSize(all, len(s.hosts)-1) })
	return float64(s.Now-since) / float64(s.Interval)
}

// expectNoDecision advances time by the given number of intervals, and fails the test if the top level decides a view.
func (s scenario) expectNoDecision(intervals float64) {
	s.t.Helper()
	head := s.ledger.head
	if !s.Run(time.Duration(intervals * float64(s.Interval))) {
		s.t.Fatalf("%v\n%s", s.failure, s.Describe())
	}
	if s.ledger.head != head {
		s.t.Fatalf("unexpectedly decided seq %d: %s\n%s", s.ledger.head.seq, slots(s.ledger.head.proposal.New), s.Describe())
	}
}

// expectOneRemoval checks that one view removed exactly the given slots, in the given number of rounds.
func (s scenario) expectOneRemoval(got []removal, rounds int, of ...rules.Bitmap) {
	s.t.Helper()
	if len(got) != 1 || got[0].rounds != rounds || got[0].gone != of[0] {
		s.t.Fatalf("removals %+v, want one of %s in %d rounds", got, slots(of[0]), rounds)
	}
}

// expectNoLiveRemoved fails the test if an epoch lacks a live node that an earlier epoch contained.
func (s scenario) expectNoLiveRemoved(format string, args ...any) {
	s.t.Helper()
	if all := s.ledger.epochs.liveRemoved; len(all) > 0 {
		s.t.Errorf(format+"live nodes were removed (count by epoch): %v", append(args, all)...)
	}
}

// expectOtherIncarnation fails the test if a host that has rejoined has the incarnation that was removed.
func (s scenario) expectOtherIncarnation(h *host, removed uint64) {
	s.t.Helper()
	if h.reg.Incarnation == removed {
		s.t.Errorf("G4: the removed incarnation of %s is a member again", h.name)
	}
}

// expectNoMessages advances time by d and fails the test if a daemon sends a message.
func (s scenario) expectNoMessages(d time.Duration) {
	s.t.Helper()
	sent := map[string]int{}
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		for i := range out.Messages {
			sent[h.name+": "+string(out.Messages[i].Message.Kind)]++
		}
	}
	s.Run(d)
	if s.afterStep = nil; len(sent) > 0 {
		s.t.Errorf("messages in an idle cluster: %v", sent)
	}
}

func (s scenario) expectOneValidSide(a, b *host) {
	s.t.Helper()
	if a.hasValidView() && b.hasValidView() {
		s.t.Errorf("both sides have a valid view:\n%s", s.Describe())
	}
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

// sentMessage is a message and its sender.
type sentMessage struct {
	by *host
	protocol.Envelope
}

// messagesDuring returns the messages that are sent while do runs.
func (s scenario) messagesDuring(do func()) (all []sentMessage) {
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		for _, e := range out.Messages {
			all = append(all, sentMessage{h, e})
		}
	}
	defer func() { s.afterStep = nil }()
	do()
	return all
}

// expectInstanceWithin requires all hosts to agree on the given instance within the time limit.
func (s scenario) expectInstanceWithin(most time.Duration, instance uint32) {
	s.t.Helper()
	began := s.Now
	s.expectAgreement("all agree", s.hosts)
	took, got := s.Now-began, s.ledger.head.instance
	s.t.Logf("%d hosts agreed after %v on instance %d", len(s.hosts), took, got)
	if took > most || got != instance {
		s.t.Errorf("%d hosts agreed after %v on instance %d, want at most %v and instance %d", len(s.hosts), took, got, most, instance)
	}
}

// awaitFirstRoster advances time until the second and third founder have taken their slots, but know no view yet.
func (s scenario) awaitFirstRoster() {
	joining := func(h *host) bool { return h.kernel.Registers[rules.SeatAt(s.Top)].State == rules.RegisterJoining }
	s.until(s.Now+time.Minute, func() bool { return joining(s.ranked[1]) && joining(s.ranked[2]) })
}

// expectRemoval crashes the hosts. It requires all other hosts to have the new view within the given numbers of
// intervals and epochs, and no live node to be removed.
func (s scenario) expectRemoval(intervals float64, epochs int, gone ...*host) {
	s.t.Helper()
	took, n := s.crash(30*time.Second, gone...)
	if took > intervals || n > epochs {
		s.t.Errorf("the view reached all nodes after %.2f intervals and %d epochs, want at most %v and %d", took, n, intervals, epochs)
	}
	s.expectNoLiveRemoved("")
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

// runAfterLastHeartbeat advances time to the given number of intervals after the last heartbeat that h accepted.
func (s scenario) runAfterLastHeartbeat(h *host, intervals float64) {
	s.t.Helper()
	s.until(h.clock.When(h.reg.HeartbeatAt)+time.Duration(intervals*float64(s.Interval)), nil)
	if s.failure != nil {
		s.t.Fatalf("%v\n%s", s.failure, s.Describe())
	}
}

// maxStepsPerInterval is more steps than a daemon needs in one interval while its cluster forms. A daemon that leads
// all levels takes six.
const maxStepsPerInterval = 20

// expectNoBusyLoop advances time by d, and fails the test if a daemon averages more than maxStepsPerInterval over a
// span of ten intervals.
func (s scenario) expectNoBusyLoop(t *testing.T, d time.Duration) {
	t.Helper()
	const piece = 10
	for end := s.Now + d; s.Now < end && s.failure == nil; {
		before := make([]int, len(s.hosts))
		for i, h := range s.hosts {
			before[i] = h.daemon.steps
		}
		s.Run(piece * s.Interval)
		for i, h := range s.hosts {
			if n := h.daemon.steps - before[i]; n > piece*maxStepsPerInterval {
				t.Fatalf("%d steps in %d intervals until %v: %s", n, piece, s.Now, h.describe())
			}
		}
	}
}
