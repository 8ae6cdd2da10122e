package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control"
)

// startWithPromisedSurvivor restarts the top level with the vote of n03, which is cut off before it accepts a view. The
// two founders of generation 2 are then lost permanently, and the network is repaired.
func startWithPromisedSurvivor(t *testing.T) (s scenario, n []*host, seen uint64) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 5, true, time.Millisecond
	s = startGroupWith(t, o)
	n = s.hosts
	s.partition(n[2], n[4])
	each(n[:2], (*host).powerOff)
	each(n[:2], (*host).powerOn)
	voted := map[string]bool{}
	s.until(s.Now+time.Minute, func() bool {
		if i := slices.IndexFunc(n[0].daemon.inbox, func(m *control.Message) bool { return m.Kind == control.MessageVote }); i >= 0 {
			voted[n[0].daemon.inbox[i].From.Name] = true
		}
		return voted[n[3].name]
	})
	s.partition(n[:2]...)
	s.agree(n[:2], time.Minute)
	seen = n[0].daemon.view.Epoch()
	each(n[:2], (*host).powerOff)
	s.partition()
	s.Run(time.Minute)
	return s, n, seen
}

// TestRecoveryOnPromisedNodeBeginsAGeneration runs the recovery on the node that has only promised generation 2.
func TestRecoveryOnPromisedNodeBeginsAGeneration(t *testing.T) {
	s, n, seen := startWithPromisedSurvivor(t)
	n[3].command(control.OrderRecover, 0)
	s.agree(n[2:], time.Minute)
	if v := n[3].daemon.view; v.Epoch() <= seen {
		t.Errorf("the cluster continues with epoch %d in generation %d, after epoch %d", v.Epoch(), v.Top.Generation, seen)
	}
}

// TestRecoveryBesidePromisedNode runs the recovery on the remaining founder, as the manual suggests.
func TestRecoveryBesidePromisedNode(t *testing.T) {
	s, n, _ := startWithPromisedSurvivor(t)
	n[2].command(control.OrderRecover, 0)
	s.agree(n[2:], time.Minute)
}

// startWithFailedRestart lets a restart fail after the register of n03 has promised it, and leaves the two founders
// that tried it off. The other registers are a quorum of generation 1.
func startWithFailedRestart(t *testing.T) (scenario, []*host) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.FoundWait = 7, true, 10*time.Second
	o.setTiming(100*time.Millisecond, 5*time.Millisecond)
	s := startGroupWith(t, o)
	n := s.hosts
	s.partition(n[2], n[5], n[6])
	each(n[:2], (*host).powerOff)
	each(n[:2], (*host).powerOn)
	s.until(s.Now+time.Minute, func() bool {
		n[4].daemon.inbox = slices.DeleteFunc(n[4].daemon.inbox, func(m *control.Message) bool { return m.Kind == control.MessagePropose })
		return n[3].reg.Promised.Generation() == 2
	})
	each(n[:2], (*host).powerOff)
	s.until(s.Now+20*time.Millisecond, func() bool { n[4].daemon.inbox = nil; return false })
	return s, n
}

func TestQuorumElectsBesideWithdrawnPromise(t *testing.T) {
	s, n := startWithFailedRestart(t)
	s.partition()
	if !s.Until(5*time.Second, n[5].hasValidView) {
		t.Errorf("no leader after 5 s:\n%s", s.Describe())
	}
}

// TestWithdrawnPromiseDeposesNoLeader lets the node that has promised return when the other nodes have a leader again.
// Its daemon is stopped, so it keeps its register.
func TestWithdrawnPromiseDeposesNoLeader(t *testing.T) {
	s, n := startWithFailedRestart(t)
	n[3].killDaemon()
	s.partition(n[3])
	s.until(s.Now+time.Minute, n[5].hasValidView)
	ballot := n[5].reg.Promised
	s.partition()
	if s.Run(10 * time.Second); n[5].reg.Promised != ballot {
		t.Errorf("the ballot has changed from %v to %v", ballot, n[5].reg.Promised)
	}
}

// TestVoterNamesTheProposerThatItWaitsFor lets generation 1 continue after a failed restart, whose proposer stays off.
func TestVoterNamesTheProposerThatItWaitsFor(t *testing.T) {
	s, n := startWithFailedRestart(t)
	s.partition()
	s.Run(time.Minute)
	if got := n[3].status().Awaiting; !strings.Contains(got, "n00 to withdraw its restart") {
		t.Errorf("the voter awaits %q", got)
	}
	n[3].killDaemon()
	n[3].startDaemon()
	s.agree(n[2:], time.Minute)
}

// TestSeatGivesUpPromiseOfFailedRestart is startWithFailedRestart with several groups. A seat that is no founder has
// promised generation 2, which never begins. It cannot vote in generation 1, so it must not keep its seat there.
func TestSeatGivesUpPromiseOfFailedRestart(t *testing.T) {
	for run := range 8 {
		restartsDaemon, seed := run%2 == 1, uint64(1+run/2)
		t.Run(fmt.Sprint("restartsDaemon=", restartsDaemon, ",seed=", seed), func(t *testing.T) {
			o := multiGroup(3, 5)
			o.Seed, o.Kernel, o.FoundWait = seed, true, 10*time.Second
			s := startCluster(t, o)
			seat := func(h *host) *control.Register { return h.kernel.Registers[control.SeatAt(1)] }
			var founders, others []*host
			for _, h := range s.hosts {
				if h.rank < 3 {
					founders = append(founders, h)
				} else if seat(h).State == control.RegisterMember {
					others = append(others, h)
				}
			}
			promiser, deaf := others[0], others[1]
			s.partition(founders[2], others[2], others[3])
			each(founders[:2], (*host).powerOff)
			each(founders[:2], (*host).powerOn)
			dropProposals := func() {
				deaf.daemon.inbox = slices.DeleteFunc(deaf.daemon.inbox, func(m *control.Message) bool { return m.Kind == control.MessagePropose })
			}
			s.until(s.Now+time.Minute, func() bool { dropProposals(); return seat(promiser).Promised.Generation() == 2 })
			if seat(promiser).Promised.Generation() != 2 {
				t.Fatalf("the scenario needs a promise\n%s", s.Describe())
			}
			each(founders[:2], (*host).powerOff)
			s.until(s.Now+20*time.Millisecond, func() bool { dropProposals(); return false })
			if restartsDaemon {
				promiser.killDaemon()
				promiser.startDaemon()
				s.Run(5 * time.Second)
			}
			s.partition()
			s.Run(time.Minute)
			each(founders[:2], (*host).powerOn)
			s.agree(s.hosts, time.Minute)
			s.Run(2 * time.Minute)
			if r, top := seat(promiser), seat(founders[2]); r.Serves() && r.Promised.Generation() > top.Promised.Generation() {
				t.Errorf("%s still promises %v while the cluster runs under %v; its seat is in the view: %v",
					promiser.name, r.Promised, top.Promised, top.Committed.Members.Has(r.Slot))
			}
		})
	}
}
