package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// voters are the hosts that have seats in the view of the top that its leader knows to be decided.
func (s stage) voters() (l []*host) {
	seats := s.seated()
	for _, h := range s.hosts {
		if r := h.kernel.Registers[control.SeatAt(s.Top)]; r.State == control.RegisterMember && seats.Has(r.Slot) {
			l = append(l, h)
		}
	}
	return l
}

// spread waits until there are seven seats, or as many as hosts, and no group has two more than another that has room.
func (w stage) spread() {
	w.t.Helper()
	ok := func() bool {
		seats, up := map[uint16]int{}, 0
		for _, h := range w.voters() {
			seats[h.group]++
		}
		fewest, most := 7, 0
		for _, g := range w.Groups {
			running := 0
			for _, h := range w.in(g) {
				if h.up {
					running++
				}
			}
			if up += running; seats[g] < running {
				fewest = min(fewest, seats[g])
			}
			most = max(most, seats[g])
		}
		return len(w.voters()) == min(up, 7) && most < fewest+2
	}
	if !ok() && !w.within(30*time.Second, ok) {
		w.t.Errorf("seats are not spread:\n%s", w.Describe())
	}
}

// TestFounderHasItsSeatAgain: a founder that comes back has its seat again, and whoever is to give one up for it lives
// and is left out nowhere.
func TestFounderHasItsSeatAgain(t *testing.T) {
	w := cluster(t, several(5, 3))
	w.spread()
	root := w.leaderOf(w.Top, 0)
	founder := w.ranked[:w.Founders][0]
	if founder == root {
		founder = w.ranked[:w.Founders][1]
	}
	founder.powerOff()
	w.agree(w.but(founder), 20*time.Second)
	w.spread()
	clear(w.ledger.epochs.leftOut)
	founder.powerOn()
	w.agree(w.hosts, 20*time.Second)
	w.Until(10*time.Second, func() bool { return slices.Contains(w.voters(), founder) && len(w.voters()) == 7 })
	w.spread()
	if !slices.Contains(w.voters(), founder) {
		t.Errorf("%s has no seat", founder.name)
	}
	w.noneLeftOut("")
}

// TestAnyThreeDie: whichever three hosts die in one instant, or whichever group of three or more, the others have their
// next view. The cluster has stood for a second: until then whoever votes above does not know all addresses below.
func TestAnyThreeDie(t *testing.T) {
	for seed := range uint64(12) {
		o := several(2+int(seed)%4, 5)
		o.Seed = seed
		w := cluster(t, o)
		w.spread()
		w.Run(time.Second)
		var gone []*host
		if seed%3 == 2 && len(o.Groups) > 2 {
			gone = w.in(o.Groups[w.rng.IntN(len(o.Groups))])
		} else {
			for _, i := range w.rng.Perm(len(w.voters()))[:3] {
				gone = append(gone, w.voters()[i])
			}
		}
		each(gone, (*host).powerOff)
		w.agree(w.but(gone...), 20*time.Second) // some groups are formed anew
	}
}

// TestNextLeaderKnowsNobody: all contacts are lost, and with them the leader of a group that has no seat. Its next
// leader is told who leads above.
func TestNextLeaderKnowsNobody(t *testing.T) {
	w := cluster(t, several(9, 3))
	gone := slices.Clone(w.ranked[:w.Founders])
	voters := w.voters()
	for _, h := range w.hosts {
		if w.leaderOf(0, h.group) == h && !slices.ContainsFunc(w.in(h.group), func(m *host) bool { return slices.Contains(voters, m) }) {
			gone = append(gone, h)
			break
		}
	}
	if len(gone) != 4 {
		t.Fatalf("%d seats, and every group has one", w.seats())
	}
	each(gone, (*host).powerOff)
	w.agree(w.but(gone...), 10*time.Second)
}

// TestLeaderLostAsSeatsAreGiven: leaders of groups die one after the other, each just after the one before is back
// and asked for its seat again. That their groups are without leader cannot wait for its turn in the pace of epochs.
func TestLeaderLostAsSeatsAreGiven(t *testing.T) {
	o := several(4, 8)
	o.timed(50*time.Millisecond, 2500*time.Microsecond)
	w := cluster(t, o)
	for _, group := range []uint16{3, 3, 2, 1, 3, 2} {
		victim := w.leaderOf(0, group)
		at := w.Now
		victim.powerOff()
		if took := w.told(at, w.but(victim)); took > 20 {
			t.Errorf("%s lost: told after %.1f intervals", victim.name, took)
		}
		victim.powerOn()
		w.within(time.Minute, func() bool { return shown(w.hosts, len(w.hosts)) })
	}
}

// TestGroupHasItsSeatsAgain: a group that was rebooted as a whole has as many seats again as others, though rosters
// still name those that its nodes had before.
func TestGroupHasItsSeatsAgain(t *testing.T) {
	for _, group := range []uint16{0, 1, 2} {
		w := cluster(t, several(3, 3))
		w.spread()
		gone := w.in(group)
		each(gone, (*host).powerOff)
		w.agree(w.but(gone...), 30*time.Second)
		each(gone, (*host).powerOn)
		w.agree(w.hosts, 30*time.Second)
		w.spread()
	}
}

// TestAvoidedYield: those who found lead at first, groups and cluster, and are to be avoided: others have
// the lead of both soon, and all agree.
func TestAvoidedYield(t *testing.T) {
	o := several(5, 3)
	o.Avoid = []string{"g0n0", "g1n0", "g2n0"}
	w := set(t, o)
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	avoided := func(h *host) bool { return h == nil || slices.Contains(o.Avoid, h.name) }
	if !avoided(w.leaderOf(1, 0)) {
		t.Fatal("the cluster is led by none of its founders: this shows nothing")
	}
	yielded := w.within(60*time.Second, func() bool {
		for g := range o.Groups {
			if avoided(w.leaderOf(0, uint16(g))) {
				return false
			}
		}
		return !avoided(w.leaderOf(1, 0))
	})
	if !yielded {
		t.Errorf("those to be avoided still lead:\n%s", w.Describe())
	}
	w.agree(w.hosts, 10*time.Second)
}

// TestPreferredIsSeatedFirst: of more groups than there are seats, a free one goes to the group whose leader is
// preferred, though it is the last by number, and with it the lead of group and cluster: only who has a seat can
// have that.
func TestPreferredIsSeatedFirst(t *testing.T) {
	o := several(control.SeatsWanted+2, 2)
	preferred := "g8n1"
	o.Prefer = []string{preferred}
	w := set(t, o)
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	if !w.Until(60*time.Second, func() bool { return len(w.voters()) == control.SeatsWanted }) {
		t.Fatalf("seats are left free:\n%s", w.Describe())
	}
	leads := func(level uint8, group uint16) bool {
		h := w.leaderOf(level, group)
		return h != nil && h.name == preferred
	}
	if !slices.ContainsFunc(w.voters(), func(h *host) bool { return h.name == preferred }) {
		t.Errorf("%s has no seat:\n%s", preferred, w.Describe())
	}
	if !w.within(60*time.Second, func() bool { return leads(0, 8) && leads(1, 0) }) {
		t.Errorf("%s does not lead its group and the cluster:\n%s", preferred, w.Describe())
	}
	w.agree(w.hosts, 10*time.Second)
}

// TestSlotGivenAgain: on a segment where all hear every beat, whoever had a slot that was given again answers in it
// as soon as it hears a beat, for as long as its daemon is stopped. Its lease stays over, and once its daemon sees
// whose the slot is, it gives it up. Nobody counts what it says: of two sides of three, that of the new member goes
// on, and that of the old one decides nothing.
func TestSlotGivenAgain(t *testing.T) {
	for name, only := range map[string]string{"all that is guaranteed": "", "agreement alone": "G1"} {
		t.Run(name, func(t *testing.T) {
			s, old, another := giveAgain(t, only)
			old.contDaemon()
			s.expect("the old one gives the slot up", func() bool {
				return old.reg.State == control.RegisterVacant || old.reg.Holds(another.reg.Accepted.Roster)
			})
			old.stopDaemon()
			lead := s.leader()
			side := []*host{lead, old}
			for _, h := range s.hosts[:4] {
				if h != lead && len(side) < 3 {
					side = append(side, h)
				}
			}
			rest := s.but(append(side, s.hosts[6:]...)...)
			for _, a := range side {
				for _, b := range rest {
					s.cut(a.id, b.id, true)
					s.cut(b.id, a.id, true)
				}
			}
			s.expect("the side of the new member goes on", func() bool { return s.agreed(rest) })
			s.net.heal()
			old.contDaemon()
			s.expect("all are in, the old one in a slot of its own", func() bool { return s.agreed(s.hosts[:6]) })
		})
	}
}

// TestSpeaksForNobodyElse: the answers of who had a slot before do not keep the one in it who crashed.
func TestSpeaksForNobodyElse(t *testing.T) {
	s, _, another := giveAgain(t, "")
	another.powerOff()
	s.expect("the new one is removed", func() bool { return s.agreed(s.hosts[:4]) })
}

// giveAgain has a group of four use all its slots, and give that of a fifth member, which is cut off and whose daemon
// is stopped, to a sixth. Then the fifth hears beats again. The other hosts have left.
func giveAgain(t *testing.T, only string) (s stage, old, another *host) {
	t.Helper()
	o := defaults(1)
	o.Hosts, o.Founders, o.Contacts, o.Multicast, o.Only = 10, 3, 5, true, only
	s = set(t, o)
	old, another = s.hosts[4], s.hosts[5]
	passing := s.hosts[5:]
	for _, n := range []int{5, len(s.hosts)} { // so that no slot below its own gets free
		each(s.hosts[:n], (*host).powerOn)
		s.expect("they agree", func() bool { return s.agreed(s.hosts[:n]) })
	}
	for names := len(s.hosts); names < control.Slots; names += len(passing) {
		s.replace(passing, names)
	}
	for _, h := range passing {
		h.command(control.OrderLeave, 0)
	}
	s.expect("the passing are gone", func() bool { return s.agreed(s.hosts[:5]) })

	slot := old.reg.Slot
	old.stopDaemon()
	s.isolate(old.id, true)
	s.expect("the old one is removed", func() bool { return s.agreed(s.hosts[:4]) })
	s.rename(another, control.Slots+len(passing))
	s.expect("another comes in", func() bool { return s.agreed(append(s.hosts[:4:4], another)) })
	if another.reg.Slot != slot {
		t.Fatalf("it has slot %d, not %d", another.reg.Slot, slot)
	}
	before := old.reg.BeatAt
	s.isolate(old.id, false)
	s.expect("the old one hears beats again", func() bool { return old.reg.BeatAt > before })
	s.quiet(float64(2 * o.Rounds))
	return s, old, another
}

// replace has members leave and come back as others.
func (s stage) replace(members []*host, from int) {
	s.t.Helper()
	for _, h := range members {
		h.command(control.OrderLeave, 0)
	}
	s.expect("they are gone", func() bool { return s.agreed(s.but(members...)) })
	for i, h := range members {
		s.rename(h, from+i)
	}
	s.expect("others are in", func() bool { return s.agreed(s.hosts) })
}

// rename has a host boot under another name.
func (s stage) rename(h *host, number int) {
	h.powerOff()
	h.name = fmt.Sprintf("n%03d", number)
	h.peer.Name = h.name
	h.powerOn()
}

// TestLeaderLeaves: the leader of a group leaves by order, and says goodbye to the root before its successor
// asks for the group's slot. It speaks for itself: the leases of the others rest on that slot, so none of
// them is left out, neither while they run nor once the successor has the slot. The same holds of a branch.
func TestLeaderLeaves(t *testing.T) {
	for level, o := range []Options{several(4, 3), branches(4)} {
		w := cluster(t, o)
		leader := w.leaderOf(uint8(level), 1)
		if leader == w.leaderOf(w.Top, 0) {
			leader = w.leaderOf(uint8(level), 0)
		}
		clear(w.ledger.epochs.leftOut)
		leader.command(control.OrderLeave, 0)
		rest := w.but(leader)
		w.agree(rest, 30*time.Second)
		w.Run(15 * time.Second)
		w.agree(rest, 10*time.Second)
		w.noneLeftOut("level %d: ", level)
	}
}

// TestCutOffAfterFormed: a group is cut off shortly after it was formed, and the cut heals as soon as its slot is
// free. Its members asked the root for a leader before; none of them is appointed now to form the group
// anew: it goes on as it was.
func TestCutOffAfterFormed(t *testing.T) {
	for wait := range time.Duration(16) { // intervals: who asks whom when differs
		w := set(t, several(4, 3))
		group := w.in(3)
		others := w.but(group...)
		each(others, (*host).powerOn)
		w.agree(others, 60*time.Second)
		w.Run(10 * time.Second)
		each(group, (*host).powerOn)
		w.agree(w.hosts, 30*time.Second)
		was := incarnations(group)
		w.divide(group...)
		w.agree(others, 30*time.Second)
		w.Run(wait * w.Interval)
		w.net.heal()
		w.agree(w.hosts, 30*time.Second)
		for i, h := range group {
			if h.reg.Incarnation != was[i] || h.reg.Promised.Generation() != 1 {
				t.Errorf("%s is another incarnation, or in another generation: %v", h.name, h.reg.Promised)
			}
		}
	}
}

// TestSuccessorIsLostAsWell: a group's next leader is lost while it comes in above, by the group's slot or by a seat.
// The one after it waits for little but its own election.
func TestSuccessorIsLostAsWell(t *testing.T) {
	for last, is := range map[string]func(*control.Message) bool{
		"asks for the slot": func(m *control.Message) bool { return m.Kind == control.MessageJoin && !m.Seat },
		"holds the roster":  func(m *control.Message) bool { return m.Kind == control.MessageHeld },
		"asks for a seat":   func(m *control.Message) bool { return m.Kind == control.MessageJoin && m.Seat },
	} {
		o := several(4, 5)
		o.Kernel = true
		o.timed(10*time.Millisecond, time.Millisecond/2)
		w := cluster(t, o)
		root := w.leaderOf(1, 0)
		first := w.leaderOf(0, (root.group+3)%4) // no founder, whose seat would be kept free
		var second *host
		var lostAt time.Duration
		w.lie = func(h *host, _ *control.HostInput, out *control.HostOutput) {
			says := func(e control.Envelope) bool { return e.Message.Level == 1 && is(&e.Message) }
			if second == nil && h.group == first.group && h.tally.Beating != 0 && slices.ContainsFunc(out.Messages, says) {
				second, lostAt = h, w.Now
				w.After(time.Microsecond, h.powerOff)
			}
		}
		clear(w.ledger.epochs.leftOut)
		first.powerOff()
		w.expect("its successor is lost", func() bool { return second != nil && !second.up })
		w.within(5*time.Second, func() bool { return shown(w.but(first, second), len(w.hosts)-2) })
		if took := float64(w.Now-lostAt) / float64(w.Interval); took > 13 {
			t.Errorf("lost when it %s: told after %.1f intervals", last, took)
		}
		w.noneLeftOut("lost when it %s: ", last)
	}
}

// TestSuccessorJudgedByItself: a group's next leader has the slot just before the patience with the silence of the last
// one is over, and two of its rounds are lost at once. That is no reason to take its group for gone.
func TestSuccessorJudgedByItself(t *testing.T) {
	w := cluster(t, several(4, 3))
	root, last := w.leaderOf(1, 0), w.leaderOf(0, 3)
	var next *host
	for _, h := range w.in(3) {
		if h != last {
			h.stopDaemon()
			next = h
		}
	}
	slot := control.Place(2)
	last.powerOff()
	w.Run(13 * w.Interval) // of the 14 of its patience
	clear(w.ledger.epochs.leftOut)
	lost := false
	w.lie = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		for i := range out.Commands {
			c := &out.Commands[i]
			if h == root && c.Kind == control.CommandBeat && c.Level == 1 && c.Now != 0 && next.kernel.Registers[slot].State == control.RegisterJoining && !lost {
				lost = true
				w.mute(next, true)
				w.After(2*w.Interval, func() { w.mute(next, false) })
			}
		}
	}
	next.contDaemon()
	w.Run(5 * w.Interval)
	if !lost {
		t.Fatal("it was not given the slot: this shows nothing")
	}
	each(w.in(3), (*host).contDaemon)
	w.agree(w.but(last), 20*time.Second)
	w.noneLeftOut("")
}

// TestFormerLeaderComesToRest: the slot of its group passes to the next leader, and so do the beats that would tell.
func TestFormerLeaderComesToRest(t *testing.T) {
	w := cluster(t, several(3, 6))
	group := (w.leaderOf(1, 0).group + 1) % 3
	var former *host
	for former == nil || slices.Contains(w.voters(), former) { // who has a seat is sent the roster
		former = w.leaderOf(0, group)
		former.command(control.OrderResign, 0)
		w.Run(10 * time.Second)
		if w.leaderOf(0, group) == former {
			t.Fatalf("%s leads on", former.name)
		}
	}
	if state := former.kernel.Registers[control.LeaderAt(1)].State; state != control.RegisterVacant {
		t.Errorf("%s has not given up the slot of its group:\n%s", former.name, w.Describe())
	}
	w.noMessages(10 * time.Second)
}

// TestRootKnocksAtItsOwnGroup: the root is a member of a group that another leads, and is all that is left of it.
func TestRootKnocksAtItsOwnGroup(t *testing.T) {
	o := several(4, 4)
	o.timed(10*time.Millisecond, time.Millisecond/2)
	w := cluster(t, o)
	root := w.leaderOf(1, 0)
	for root == w.leaderOf(0, root.group) {
		root.command(control.OrderResign, 0)
		w.Run(3 * time.Second)
		root = w.leaderOf(1, 0)
	}
	group, at := w.in(root.group), w.Now
	each(slices.DeleteFunc(slices.Clone(group), func(h *host) bool { return h == root }), (*host).powerOff)
	w.within(10*time.Second, func() bool { return shown(w.but(group...), len(w.hosts)-len(group)) })
	if took := float64(w.Now-at) / float64(w.Interval); took > 10 {
		t.Errorf("the group was out after %.1f intervals", took)
	}
}
