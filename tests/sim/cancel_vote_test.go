package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/control/awaiting"
)

// startWithBoundFounder lets a restart of n00 fail when the vote of n01 is on disk. Generation 1 continues, and n00
// stays off. The third founder has been off since before the other hosts joined.
func startWithBoundFounder(t *testing.T) (scenario, []*host) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.FoundWait = 9, true, 10*time.Second
	o.setTiming(100*time.Millisecond, 5*time.Millisecond)
	s := newScenario(t, o)
	n := s.hosts
	each(n[:3], (*host).powerOn)
	s.agree(n[:3], time.Minute)
	s.Run(5 * time.Second)
	n[2].powerOff()
	each(n[3:], (*host).powerOn)
	s.agree(s.except(n[2]), time.Minute)
	s.Run(5 * time.Second)
	s.partition(n[6:]...)
	each(n[:2], (*host).powerOff)
	each(n[:2], (*host).powerOn)
	dropProposals := func() bool {
		for _, h := range n[3:] {
			h.daemon.inbox = slices.DeleteFunc(h.daemon.inbox, func(m *control.Message) bool { return m.Kind == control.MessagePropose })
		}
		return false
	}
	s.until(s.Now+time.Minute, func() bool { return dropProposals() || len(n[1].record().Votes) > 0 })
	n[0].powerOff()
	s.until(s.Now+20*time.Millisecond, dropProposals)
	s.partition()
	s.Run(time.Minute)
	if got := n[1].status().Awaiting; !strings.Contains(got, "n00 to withdraw its restart") || !n[3].hasValidView() {
		t.Fatalf("the founder awaits %q\n%s", got, s.Describe())
	}
	return s, n
}

// TestCancelVoteOfFounder follows the procedure without further faults, and then cuts all power.
func TestCancelVoteOfFounder(t *testing.T) {
	s, n := startWithBoundFounder(t)
	n[1].command(control.OrderRecover, 0)
	s.agree(s.except(n[0], n[2]), time.Minute)
	each(n[1:], (*host).powerOff)
	each(n[1:], (*host).powerOn)
	s.agree(n[1:], time.Minute)
}

// TestCancelVoteKeepsTheAnchor lets the third founder return with an outdated record, behind a partition that also cuts
// off the founder whose vote has just been canceled.
func TestCancelVoteKeepsTheAnchor(t *testing.T) {
	s, n := startWithBoundFounder(t)
	s.partition(n[1], n[2])
	n[1].command(control.OrderRecover, 0)
	s.Run(time.Second)
	if votes := n[1].record().Votes; len(votes) > 0 {
		t.Fatalf("the founder still has the votes %+v", votes)
	}
	n[2].powerOn()
	s.Run(time.Minute)
	s.expectOneValidSide(n[1], n[3])
	s.partition()
	s.agree(n[1:], time.Minute)
}

// TestVoteOfFounderWithGroupsIsShown lets a restart fail in a cluster of several groups. Its proposer stays off.
func TestVoteOfFounderWithGroupsIsShown(t *testing.T) {
	o := multiGroup(3, 5)
	o.Kernel, o.FoundWait, o.Virtual = true, 10*time.Second, true
	s := startCluster(t, o)
	s.awaitBalancedSeats()
	s.Run(5 * time.Second)
	f := s.ranked[:3]
	seats := slices.DeleteFunc(s.voters(), func(h *host) bool { return slices.Contains(f, h) })
	s.partition(f[2], seats[0], seats[1])
	each(f[:2], (*host).powerOff)
	each(f[:2], (*host).powerOn)
	s.until(s.Now+time.Minute, func() bool {
		for _, h := range seats {
			h.daemon.inbox = slices.DeleteFunc(h.daemon.inbox, func(m *control.Message) bool { return m.Kind == control.MessagePropose })
		}
		return len(f[1].record().Votes) > 0
	})
	f[0].powerOff()
	s.until(s.Now+20*time.Millisecond, func() bool { each(seats, func(h *host) { h.daemon.inbox = nil }); return false })
	s.partition()
	s.Run(time.Minute)
	if st := f[1].status(); st.AwaitingCode != awaiting.Vote {
		t.Errorf("the founder is bound by a vote, but awaits %q", st.Awaiting)
	}
	f[1].command(control.OrderRecover, 0)
	s.Run(time.Minute)
	if !slices.Contains(s.voters(), f[1]) || !f[1].record().Settled {
		t.Errorf("the procedure did not free the founder: %+v", f[1].record())
	}
}
