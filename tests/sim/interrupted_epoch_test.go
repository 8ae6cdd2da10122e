package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// TestStallDuringVoteLosesNoEpoch stalls the network before the votes for an epoch reach the root, and adds a second
// fault. One group's leader fails meanwhile, so the next root cannot collect a report from every group.
func TestStallDuringVoteLosesNoEpoch(t *testing.T) {
	faults := []string{"none", "same root", "late port", "second stall", "lost messages", "cut", "next root fails", "top restarts"}
	for _, c := range [][2]string{{"founder", "table"}, {"member", "crash"}, {"member", "leave"}, {"three levels", "leave"}} {
		for _, fault := range faults {
			for seed := range uint64(2) {
				t.Run(fmt.Sprint(c[0], "/", c[1], "/", fault, "/", seed), func(t *testing.T) { interruptEpoch(t, c[0], c[1], fault, seed) })
			}
		}
	}
}

func interruptEpoch(t *testing.T, root, change, fault string, seed uint64) {
	o := multiGroup(9, 3)
	o.Kernel, o.Seed, o.Virtual = true, seed, change == "table"
	if root == "three levels" {
		o.Top, o.Groups = 2, []uint16{0, 248, 496, 1, 249, 497, 2, 7, 8}
	}
	s := startCluster(t, o)
	if root == "member" {
		s.makeMemberTheRoot()
	}
	silent, victim, leader := s.hostsIn(8), without(s.hostsIn(7), s.leaderOf(0, 7))[1], s.leaderOf(0, 8)
	leavers, w := leaversFor(victim), s.watchLeavers(victim)
	switch change {
	case "crash":
		each(silent, (*host).killDaemon)
		victim.powerOff()
	case "leave":
		each(silent, (*host).killDaemon)
		victim.command(control.OrderLeave, 0)
	case "table":
		s.vmChecker.Create(s.root().machines, "vc", 3, s.root().name+","+victim.name+","+leader.name)
	}
	former, others := s.root(), without(s.voters(), s.root(), leader, victim)
	s.stallNextVote(fault, leader, others)
	limit := s.failAfterVote(fault, former, others)
	rest := slices.DeleteFunc(s.except(silent...), func(h *host) bool { return h == victim || !h.up })
	s.Run(time.Second)
	if !s.within(limit-time.Second, func() bool { return len(slices.DeleteFunc(slices.Clone(rest), (*host).hasValidView)) == 0 }) {
		t.Fatalf("some nodes have no valid view after %v", limit)
	}
	// These two faults can destroy the epoch with its labels. G17 does not cover faults that overlap.
	if s.Run(3 * time.Second); change == "leave" && fault != "top restarts" && fault != "second stall" {
		w.expectKnown(rest, leavers)
	}
}

// makeMemberTheRoot moves the root to a host that is no contact and leads no group, so few nodes ask it for epochs.
func (s scenario) makeMemberTheRoot() {
	h := without(s.voters(), s.ranked[:3]...)[0]
	if s.leaderOf(0, h.group) == h {
		next := without(s.hostsIn(h.group), h)[0]
		s.net.send(h, next, control.Frame{
			Kind: control.KindHandOver, Cluster: h.reg.Cluster, Instance: h.reg.Instance, Group: h.group,
			Ballot: h.reg.Promised, From: h.reg.Slot, To: next.reg.Slot,
		})
		s.Run(2 * time.Second)
	}
	s.root().transferRootTo(h)
	s.Run(2 * time.Second)
	s.expect("the roles are transferred", func() bool { return s.root() == h && s.leaderOf(0, h.group) != h })
}

// stallNextVote interrupts the root's next proposal and powers a host off. It waits until the root learns the result.
func (s scenario) stallNextVote(fault string, failing *host, otherVoters []*host) {
	root := s.root()
	r := root.kernel.Registers[control.SeatAt(s.Top)]
	if s.until(s.Now+5*time.Second, func() bool { return r.Accepted.Seq != r.Committed.Seq }); r.Accepted.Seq == r.Committed.Seq {
		s.t.Fatal("invalid test setup: the root proposes no epoch")
	}
	seq, length := r.Accepted.Seq, 2*time.Second+time.Duration(s.Seed)*170*time.Millisecond
	s.stall(root, Stall{Scope: ScopeLink, Direction: Inbound, Length: time.Second})
	s.Run(5 * time.Millisecond)
	failing.powerOff()
	s.stallLinks(length, s.hosts...)
	switch fault {
	case "same root":
		each(otherVoters, func(h *host) { h.starve(length + 2*time.Second) })
	case "late port":
		s.stallLinks(length+3*time.Second, root)
	}
	s.Run(length)
	s.until(s.Now+4*time.Second, func() bool { return r.Committed.Seq >= seq })
}

// failAfterVote injects a fault just as the former root sends its epoch, and returns how long recovery may take.
func (s scenario) failAfterVote(fault string, former *host, otherVoters []*host) time.Duration {
	next := s.root()
	switch replaced := next != nil && next != former; {
	case fault == "second stall":
		length := time.Duration(1+s.Seed*4) * time.Second
		s.stallLinks(length, s.hosts...)
		s.Run(length)
		return RecoveryTime
	case fault == "lost messages":
		former.dropMessages = true
		s.Run(50 * time.Millisecond)
		former.dropMessages = false
		return RecoveryTime
	case fault == "cut" && replaced:
		s.cutBoth(former, next)
	case fault == "next root fails" && replaced:
		next.powerOff()
	case fault == "top restarts":
		each(otherVoters, (*host).powerOff)
		each(otherVoters, (*host).powerOn)
		return time.Minute
	}
	return 6 * time.Second
}
