package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/view"
)

// leaverWatch records which leavers each daemon has output, and in which order relative to its views.
type leaverWatch struct {
	scenario
	known map[*host]map[control.Leaver]bool
	// late holds the leavers that a daemon learned only after a view that lacked them but contained their group.
	late map[control.Leaver]*host
}

// watchLeavers starts to watch the daemons' outputs. The hosts in expected are about to leave.
func (s scenario) watchLeavers(expected ...*host) *leaverWatch {
	w := &leaverWatch{s, map[*host]map[control.Leaver]bool{}, map[control.Leaver]*host{}}
	leavers := leaversFor(expected...)
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		if w.known[h] == nil {
			w.known[h] = map[control.Leaver]bool{}
		}
		for _, leaver := range out.Left {
			w.known[h][leaver] = true
		}
		for _, leaver := range leavers {
			if out.View != nil && !w.known[h][leaver] && lacksMember(out.View, leaver) {
				w.late[leaver] = h
			}
		}
	}
	return w
}

func lacksMember(v *view.ClusterView, leaver control.Leaver) bool {
	g := v.Group(leaver.Group)
	return g != nil && g.Member(leaver.Slot) == nil
}

func leaversFor(hosts ...*host) (leavers []control.Leaver) {
	for _, h := range hosts {
		leavers = append(leavers, control.Leaver{Group: h.group, Slot: h.reg.Slot, Incarnation: h.reg.Incarnation})
	}
	return leavers
}

// expectKnown checks that each observer has learned exactly the given leavers, and none of them too late.
func (w *leaverWatch) expectKnown(observers []*host, leavers []control.Leaver) {
	w.t.Helper()
	for _, h := range observers {
		for _, leaver := range leavers {
			if !w.known[h][leaver] {
				w.t.Fatalf("seed %d: %s does not know that %+v left", w.Seed, h.name, leaver)
			}
			if first := w.late[leaver]; first != nil {
				w.t.Fatalf("seed %d: %s published a view without %+v before it knew that the node left", w.Seed, first.name, leaver)
			}
		}
		if len(w.known[h]) != len(leavers) {
			w.t.Fatalf("seed %d: %s reports the leavers %v, want %v", w.Seed, h.name, w.known[h], leavers)
		}
	}
}

// TestEveryGroupLearnsOfLeaversWithTheEpoch lets nodes of every role leave while another node crashes (G17). At the
// short interval, heartbeat replies reach the root before messages do.
func TestEveryGroupLearnsOfLeaversWithTheEpoch(t *testing.T) {
	roles := []func(scenario) *host{
		func(s scenario) *host { return s.ordinaryMemberOf(s.Groups[1]) },
		func(s scenario) *host { return s.leaderOf(0, s.Groups[1]) },
		func(s scenario) *host { return s.leaderOf(1, 0) },
	}
	for _, interval := range []time.Duration{time.Millisecond, 100 * time.Millisecond} {
		for seed := range uint64(6) {
			o := multiGroup(3, 6)
			o.Seed = seed
			o.setTiming(interval, 3*time.Millisecond)
			s := startCluster(t, o)
			leaver, crashed := roles[int(seed)%len(roles)](s), s.ordinaryMemberOf(s.Groups[2])
			leavers, w := leaversFor(leaver), s.watchLeavers(leaver)
			leaver.command(control.OrderLeave, 0)
			crashed.powerOff()
			s.agree(s.except(leaver, crashed), 10*time.Second)
			w.expectKnown(s.except(leaver, crashed), leavers)
		}
	}
}

// TestGroupThatLeavesAsAWholeIsReported lets all nodes of a group leave, simultaneously or one after another.
func TestGroupThatLeavesAsAWholeIsReported(t *testing.T) {
	for _, size := range []int{1, 4} {
		for _, gap := range []time.Duration{0, 20 * time.Millisecond, 2 * time.Second} {
			t.Run(fmt.Sprint(size, " nodes ", gap, " apart"), func(t *testing.T) {
				o := multiGroup(4, size)
				o.Founders, o.Contacts = 3, 3
				s := startCluster(t, o)
				group := s.hostsIn(s.Groups[3])
				leavers, w := leaversFor(group...), s.watchLeavers()
				for _, h := range group {
					h.command(control.OrderLeave, 0)
					s.Run(gap)
				}
				s.agree(s.except(group...), 30*time.Second)
				s.Run(time.Second)
				w.expectKnown(s.except(group...), leavers)
			})
		}
	}
}

// TestLateFarewellReachesEveryNode delivers the message of a group's last member to a contact only after the epoch
// without that group.
func TestLateFarewellReachesEveryNode(t *testing.T) {
	o := multiGroup(4, 2)
	o.Founders, o.Contacts = 3, 3
	s := startCluster(t, o)
	group := s.hostsIn(s.Groups[3])
	leavers, w := leaversFor(group...), s.watchLeavers()
	each(group, (*host).powerOff)
	s.agree(s.except(group...), 30*time.Second)
	s.Run(10 * time.Second) // Let the seats settle, so that no further epoch carries the leavers.
	contact := s.ranked[0]
	if contact == s.leaderOf(1, 0) {
		contact = s.ranked[1]
	}
	farewell := &control.Message{Kind: control.MessageLeft, Cluster: "sim", Group: s.Groups[3], From: group[0].peer, Left: leavers}
	contact.daemon.inbox = append(contact.daemon.inbox, farewell)
	contact.scheduleStep()
	s.Run(time.Second)
	w.expectKnown(s.except(group...), leavers)
}

// TestRestartedDaemonLearnsOfLeavers lets a node leave while a daemon of another group is down.
func TestRestartedDaemonLearnsOfLeavers(t *testing.T) {
	s := startCluster(t, multiGroup(3, 4))
	leaver, observer := s.ordinaryMemberOf(s.Groups[1]), s.ordinaryMemberOf(s.Groups[2])
	leavers, w := leaversFor(leaver), s.watchLeavers(leaver)
	observer.killDaemon()
	leaver.command(control.OrderLeave, 0)
	s.expect("the node has left", func() bool { return allShowSize(s.except(leaver, observer), len(s.hosts)-1) })
	s.Run(time.Second)
	observer.startDaemon()
	s.agree(s.except(leaver), 10*time.Second)
	w.expectKnown([]*host{observer}, leavers)
}

// TestCrashSoonAfterRejoinIsNotGraceful checks that a leave notice applies to one incarnation only.
func TestCrashSoonAfterRejoinIsNotGraceful(t *testing.T) {
	s := startGroup(t, 5, 3)
	node := s.followers(1)[0]
	leavers, w := leaversFor(node), s.watchLeavers()
	node.command(control.OrderLeave, 0)
	s.expect("the node has left", func() bool { return s.agreed(s.except(node)) && node.reg.State == control.RegisterVacant })
	node.command(control.OrderJoin, 0)
	s.expect("the node has rejoined", func() bool { return s.agreed(s.hosts) })
	node.powerOff()
	s.expect("the node is removed", func() bool { return s.agreed(s.except(node)) })
	w.expectKnown(s.except(node), leavers)
}

// TestLeaverDoesNotWaitForLaterLeavers lets one node after another leave, 300 ms apart. The first one must be out
// within the 5 s that rollcalld.service allows at a shutdown.
func TestLeaverDoesNotWaitForLaterLeavers(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel = 24, true
	o.setTiming(100*time.Millisecond, 5*time.Millisecond)
	s := startGroupWith(t, o)
	leavers, began := s.hosts[4:], s.Now
	for _, h := range leavers {
		h.command(control.OrderLeave, 0)
		s.Run(300 * time.Millisecond)
	}
	if first := leavers[0]; first.reg.State != control.RegisterVacant {
		t.Errorf("%s is still a member %v after it asked to leave", first.name, s.Now-began)
	}
}

// TestLeaverOutlastsStall stalls the network just as the root proposes the epoch without a leaver (G17).
func TestLeaverOutlastsStall(t *testing.T) {
	for _, stall := range []time.Duration{2 * time.Second, 5 * time.Second} {
		for _, lost := range []bool{false, true} {
			for seed := range uint64(2) {
				t.Run(fmt.Sprint(stall, " lost ", lost, " ", seed), func(t *testing.T) {
					o := multiGroup(9, 3)
					o.Kernel, o.Seed = true, seed
					s := startCluster(t, o)
					root, leaver := s.root(), without(s.hostsIn(7), s.leaderOf(0, 7))[1]
					leavers, w := leaversFor(leaver), s.watchLeavers(leaver)
					leaver.command(control.OrderLeave, 0)
					r := root.kernel.Registers[control.SeatAt(1)]
					s.until(s.Now+5*time.Second, func() bool { return r.Accepted.Seq != r.Committed.Seq })
					if !lost { // The proposal reaches the voters.
						s.stall(root, Stall{Scope: ScopeLink, Direction: Inbound, Length: time.Second})
						s.Run(time.Millisecond)
					}
					s.stallLinks(stall, s.hosts...)
					s.agree(s.except(leaver), time.Minute)
					s.Run(5 * time.Second)
					w.expectKnown(s.except(leaver), leavers)
				})
			}
		}
	}
}
