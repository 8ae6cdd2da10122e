package sim

import (
	"maps"
	"slices"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
	"rollcall/view"
)

// standWithMachines raises a group of five with a virtual cluster of so many machines.
func standWithMachines(t *testing.T, count int) stage {
	t.Helper()
	o := defaults(11)
	o.Virtual = true
	s := standAs(t, o)
	s.machines.Create(s.hosts[4].machines, "vc", count, "")
	s.expect("the machines run", func() bool { return s.machinesRun(s.hosts, count) })
	if s.machines.Fate("vc") != vms.There {
		s.expect("the order is confirmed", func() bool { return s.machines.Fate("vc") == vms.There })
	}
	return s
}

// machinesRun reports whether so many machines run on the hosts, each once.
func (s stage) machinesRun(hosts []*host, count int) bool {
	run := map[uint64]bool{}
	for _, h := range hosts {
		for id := range h.machines.Running() {
			run[id] = true
		}
	}
	return len(run) == count
}

// TestMachinesOfWhoLeaves: the machines of a host that leaves run elsewhere, and not before its lease has ended.
func TestMachinesOfWhoLeaves(t *testing.T) {
	s := standWithMachines(t, 5)
	goer := s.followers(1)[0]
	if len(goer.machines.Running()) != 1 {
		t.Fatalf("%s runs %d machines, want 1", goer.name, len(goer.machines.Running()))
	}
	goer.command(control.OrderLeave, 0)
	s.expect("the others run its machine", func() bool { return s.agreed(s.but(goer)) && s.machinesRun(s.but(goer), 5) })
	s.quiet(300)
}

// TestWaitForHost: a machine waits for a host that is gone as long as its cluster says, whoever leads, and then runs
// elsewhere.
func TestWaitForHost(t *testing.T) {
	s := standWithMachines(t, 1)
	s.machines.Order(s.hosts[4].machines, "wait", virtual.Order{Kind: virtual.OrderCreate, Spec: &virtual.Spec{
		Name: "wait", Count: 5, Image: "/disk.qcow2", CPUs: 1, Memory: 1 << 30, Wait: 20,
	}})
	s.expect("all run", func() bool { return s.machinesRun(s.hosts, 6) })
	gone := s.leader()
	gone.powerOff()
	s.expect("it is removed", func() bool { return len(s.ledger.removals) == 1 })
	moved := func() bool { return s.machinesRun(s.but(gone), 6) }
	if s.Until(19*time.Second, moved) {
		t.Fatal("within 19 s another host runs a machine that waits for 20")
	}
	if !s.Until(5*time.Second, moved) {
		t.Fatalf("after 24 s nobody runs it: %v\n%s", s.failure, s.Describe())
	}
}

// TestHostsAway: hosts that can run no machines hand over what they have, and get no others.
func TestHostsAway(t *testing.T) {
	s := standWithMachines(t, 5)
	for _, h := range s.hosts[:3] {
		s.machines.Order(h.machines, "vc", virtual.Order{
			Kind: virtual.OrderAway, Names: "vc", Host: h.name, Version: h.machines.Table().Version, Why: "no rollcall-vmd",
		})
	}
	s.expect("the others run all machines", func() bool { return s.machinesRun(s.hosts[3:], 5) })
	s.machines.Create(s.hosts[4].machines, "more", 5, "")
	s.expect("they run", func() bool { return s.machinesRun(s.hosts, 10) })
	for _, h := range s.hosts[:3] {
		if n := len(h.machines.Running()); n > 0 {
			t.Errorf("a host that is away got %d machines", n)
		}
	}
}

// TestPowerCutKeepsOrders: when everything loses its power, the next instance has the machines run again.
func TestPowerCutKeepsOrders(t *testing.T) {
	s := standWithMachines(t, 5)
	each(s.hosts, (*host).powerOff)
	each(s.hosts, (*host).powerOn)
	s.expect("the next instance runs them", func() bool {
		return s.agreed(s.hosts) && s.ledger.head.instance == 2 && s.machinesRun(s.hosts, 5)
	})
	if s.machines.Kept(s.hosts[0].machines); s.failure != nil {
		t.Error(s.failure)
	}
}

// TestOldDaemonInTheWay: an order is refused while a daemon could not carry it out, and says whose.
func TestOldDaemonInTheWay(t *testing.T) {
	s := standWithMachines(t, 1)
	old := s.followers(1)[0]
	for _, c := range []struct {
		lacks uint16
		order virtual.Order
		which string
	}{
		{control.HealthDisks, virtual.Order{Kind: virtual.OrderMove, Names: "vc1", To: old.name}, "moves no machines that run"},
		{control.HealthDisks, virtual.Order{Kind: virtual.OrderDrain, Names: old.name}, "moves no machines that run"},
		{control.HealthVirtual | control.HealthDisks, virtual.Order{Kind: virtual.OrderStop, Names: "vc"}, "knows no virtual clusters"},
	} {
		old.daemon.lacks = c.lacks
		old.signs()
		s.quiet(3)
		before := s.leader().machines.Table()
		s.machines.Refused = ""
		s.machines.Order(s.hosts[0].machines, "vc", c.order)
		s.quiet(100)
		if want := old.name + ": the rollcalld there is of an earlier version, which " + c.which + ": upgrade it first"; s.machines.Refused != want {
			t.Errorf("%s refused: %q, want %q", c.order.Kind, s.machines.Refused, want)
		}
		if s.leader().machines.Table() != before {
			t.Errorf("%s was carried out", c.order.Kind)
		}
	}
}

// away has the daemons of two founders stand still that do not lead.
func (s stage) away() (back func()) {
	var those []*host
	for _, h := range s.hosts[:s.Founders] {
		if h != s.leader() && len(those) < 2 {
			h.stopDaemon()
			those = append(those, h)
		}
	}
	return func() {
		each(those, (*host).contDaemon)
	}
}

// TestOrderWaitsForFounders: an order is confirmed when most founders have it on disk, and not before.
func TestOrderWaitsForFounders(t *testing.T) {
	s := standWithMachines(t, 1)
	back := s.away()
	s.machines.Create(s.hosts[4].machines, "more", 1, "")
	s.quiet(300)
	if s.machines.Fate("more") != vms.Unclear {
		t.Fatal("confirmed while one of three founders has it")
	}
	back()
	s.expect("it is confirmed", func() bool { return s.machines.Fate("more") == vms.There })
}

// TestLeaderStoodStill: the processors of the leader's host stood still, for so long that others lead and had a virtual
// cluster deleted. Who does not know that yet confirms nobody that the cluster is there.
func TestLeaderStoodStill(t *testing.T) {
	s := standWithMachines(t, 1)
	old := s.leader()
	s.isolate(old.id, true)
	old.stopFor(time.Hour, 0)
	old.clock.Stops = world.Never // unlike that of a virtual machine
	s.expect("the others have another leader", func() bool { return s.agreed(s.but(old)) })
	s.machines.Order(s.but(old)[0].machines, "vc", virtual.Order{Kind: virtual.OrderDelete, Names: "vc"})
	s.expect("the cluster is deleted", func() bool { return s.machines.Fate("vc") == vms.Deleted })
	old.pause.since = s.Now
	old.goOn()
	s.machines.Create(old.machines, "vc", 1, "")
	s.quiet(3)
	if s.machines.Fate("vc") != vms.Unclear {
		t.Error("confirmed by who does not lead")
	}
	s.isolate(old.id, false)
	s.expect("it is made again", func() bool { return s.machines.Fate("vc") == vms.There })
}

// TestTableOvertaken: while a table is on its way that gives the room of all hosts away, a host fails. Its machine
// takes the room that the last table kept for it, and stays there.
func TestTableOvertaken(t *testing.T) {
	s := standWithMachines(t, 5)
	back := s.away()
	s.machines.Create(s.hosts[4].machines, "large", 25, "")
	s.quiet(20)
	gone := s.hosts[3]
	if gone == s.leader() {
		gone = s.hosts[4]
	}
	gone.powerOff()
	s.expect("it is removed", func() bool { return len(s.ledger.removals) == 1 })
	back()
	s.expect("all room is taken", func() bool { return s.machinesRun(s.but(gone), 24) })
	s.quiet(100)
}

// TestOnlyHostComesBack: a machine that no other host may run is its host's again by the first view with it, so that
// nothing has to end there.
func TestOnlyHostComesBack(t *testing.T) {
	s := standWithMachines(t, 1)
	only := s.followers(1)[0]
	s.machines.Create(s.hosts[4].machines, "own", 1, only.name)
	s.expect("it is confirmed", func() bool { return s.machines.Fate("own") == vms.There })
	s.isolate(only.id, true)
	s.expect("its host is out", func() bool { return s.agreed(s.but(only)) })
	was := only.machines.Table()
	s.isolate(only.id, false)
	s.until(world.Never, func() bool { return only.machines.Table() != was })
	if m := only.machines.Table().Cluster("own").Machines[0]; s.failure != nil || m.Host != only.name {
		t.Errorf("by its first view %s runs %s", only.name, vms.Describe(only.machines.Table()))
	}
}

// TestMachineMoves: a machine goes to another host as it runs, and is not lost where that one fails on the way.
func TestMachineMoves(t *testing.T) {
	s := standWithMachines(t, 1)
	on := func() *host {
		for _, h := range s.hosts {
			if len(h.machines.Running()) == 1 {
				return h
			}
		}
		return nil
	}
	move := func(to *host) {
		s.machines.Order(s.leader().machines, "vc", virtual.Order{Kind: virtual.OrderMove, Names: "vc1", To: to.name})
	}
	from := on()
	others := slices.DeleteFunc(s.followers(3), func(h *host) bool { return h == from })
	move(others[0])
	s.expect("the other host has it", func() bool { return on() == others[0] })
	move(others[1])
	if !s.until(s.Now+time.Minute, func() bool { return on() == nil }) || on() != nil {
		t.Fatalf("somebody runs it all the way: %s", vms.Describe(s.leader().machines.Table()))
	}
	others[1].powerOff()
	s.expect("a host that is there has it, and another is next", func() bool {
		return on() != nil && on() != others[1] && on().machines.Table().Cluster("vc").Machines[0].Next != "" && s.agreed(s.but(others[1]))
	})
	s.quiet(300)
}

// TestDrain: a host that is to be empty gets no machines, be they new or of a host that is gone.
func TestDrain(t *testing.T) {
	s := standWithMachines(t, 2)
	free := slices.DeleteFunc(s.followers(4), func(h *host) bool { return len(h.machines.Running()) > 0 })[0]
	s.machines.Order(s.leader().machines, "vc", virtual.Order{Kind: virtual.OrderDrain, Names: free.name})
	s.expect("all know", func() bool { return len(s.leader().machines.Table().Drained) == 1 })
	s.machines.Create(s.leader().machines, "more", 10, "")
	s.expect("they run", func() bool { return s.machinesRun(s.hosts, 12) })
	if n := len(free.machines.Running()); n > 0 {
		t.Errorf("a drained host got %d machines", n)
	}
}

// clusterWithMachines raises a cluster of so many groups of three with a virtual cluster of so many machines.
func clusterWithMachines(t *testing.T, groups, count int) stage {
	t.Helper()
	o := several(groups, 3)
	o.Virtual = true
	w := cluster(t, o)
	w.machines.Create(w.hosts[len(w.hosts)-1].machines, "vc", count, "")
	w.expect("the order is confirmed", func() bool { return w.machines.Fate("vc") == vms.There })
	w.runs(count, w.hosts...)
	return w
}

// runs waits until so many machines run on these hosts.
func (s stage) runs(count int, hosts ...*host) {
	s.t.Helper()
	s.expect("all machines run", func() bool { return s.machinesRun(hosts, count) })
}

// TestMachinesOfGroups: an order that is given on any host is carried out by the root. The machines of a host that dies
// run elsewhere by the epoch without it.
func TestMachinesOfGroups(t *testing.T) {
	w := clusterWithMachines(t, 3, 9)
	w.lose(12, 1, w.hosts[4])
	w.runs(9, w.but(w.hosts[4])...)
}

// homes are the hosts that run machines, by the machine's name.
func (s stage) homes(h *host) map[string]string {
	at := map[string]string{}
	t := h.machines.Table()
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			at[c.MachineName(&c.Machines[j])] = c.Machines[j].Host
		}
	}
	return at
}

// TestGroupWithMachinesCutOff: others run the machines of a group that is cut off. When it is back, it has nothing of
// them: its hosts have no right any more that they had before.
func TestGroupWithMachinesCutOff(t *testing.T) {
	w := clusterWithMachines(t, 3, 9)
	far := (w.leaderOf(1, 0).group + 1) % 3
	cut, before := w.in(far), w.hosts[0].machines.Table()
	w.divide(cut...)
	w.agree(w.but(cut...), 30*time.Second)
	w.runs(9, w.but(cut...)...)
	w.net.heal()
	w.agree(w.hosts, 30*time.Second)
	w.Run(5 * time.Second)
	for _, h := range cut {
		if home := before.Home(h.name); home == nil || h.reg.Incarnation == home.Incarnation && h.daemon.view.Group(far).Generation == home.Generation {
			t.Errorf("%s is back as it was: %+v", h.name, home)
		}
		if n := len(h.machines.Running()); n > 0 {
			t.Errorf("%s took %d machines from others", h.name, n)
		}
	}
}

// TestMachinesAfterPowerCut: when everything loses its power, the next instance runs each machine where it was, whoever
// boots first.
func TestMachinesAfterPowerCut(t *testing.T) {
	w := clusterWithMachines(t, 3, 9)
	before := w.homes(w.hosts[0])
	each(w.hosts, (*host).powerOff)
	for _, h := range w.hosts {
		w.After(time.Duration(h.group/2)*w.FoundWait*5/4, h.powerOn) // the last group when the others have founded it
	}
	w.agree(w.hosts, 60*time.Second)
	w.runs(9, w.hosts...)
	if w.machines.Kept(w.hosts[0].machines); w.failure == nil && !maps.Equal(before, w.homes(w.hosts[0])) {
		t.Errorf("before %v, now %v", before, w.homes(w.hosts[0]))
	}
}

// TestOrderOutlivesRoot: the root dies as soon as an order is confirmed.
func TestOrderOutlivesRoot(t *testing.T) {
	w := clusterWithMachines(t, 4, 4)
	root := w.leaderOf(1, 0)
	giver := w.but(root)[5]
	w.machines.Create(giver.machines, "more", 5, "")
	w.expect("it is confirmed", func() bool { return w.machines.Fate("more") == vms.There })
	root.powerOff()
	w.agree(w.but(root), 30*time.Second)
	w.runs(9, w.but(root)...)
	w.machines.Kept(giver.machines)
}

// TestOldDaemonInGroup: an order is refused while a daemon of any group could not read the table.
func TestOldDaemonInGroup(t *testing.T) {
	o := several(3, 3)
	o.Virtual = true
	w := cluster(t, o)
	old := w.but(w.voters()...)[0] // of whom the leader of the cluster knows by its group alone
	old.daemon.lacks = control.HealthVirtual | control.HealthDisks
	w.Run(25 * time.Second) // until its leader has looked
	w.machines.Create(w.hosts[0].machines, "vc", 1, "")
	w.Run(5 * time.Second)
	leader := w.leaderOf(0, old.group).name
	if why := "a rollcalld in the group of " + leader + " is of an earlier version, which knows no virtual clusters: upgrade it first"; w.machines.Refused != why {
		t.Errorf("refused: %q, want %q", w.machines.Refused, why)
	}
	old.daemon.lacks = 0
	w.Run(25 * time.Second)
	w.machines.Create(w.hosts[0].machines, "now", 1, "")
	w.expect("it is confirmed", func() bool { return w.machines.Fate("now") == vms.There })
}

// TestRecoverWithMachines: the operator has a cluster go on that lost most of its seats and founders for good. The seat
// that is told to does not know who was in the last view. So all groups are formed anew, and no machine runs twice.
func TestRecoverWithMachines(t *testing.T) {
	o := several(4, 4)
	o.Virtual, o.Avoid = true, []string{"g0n0", "g1n0", "g2n0"}
	w := cluster(t, o)
	w.machines.Create(w.hosts[0].machines, "vc", 9, "")
	w.runs(9, w.hosts...)
	left, lost := w.named("g0n0"), []*host{w.named("g1n0"), w.named("g2n0"), w.leaderOf(0, 0), w.leaderOf(0, 3)}
	for _, h := range append(lost, left) {
		if h.kernel.Registers[3].State != control.RegisterMember {
			t.Fatalf("%s has no seat: this shows nothing", h.name)
		}
	}
	generation := func(group uint16) uint16 { return w.leaderOf(0, group).reg.Committed.Ballot.Generation() }
	before := []uint16{generation(0), generation(1), generation(2), generation(3)}
	each(lost, (*host).powerOff)
	left.killDaemon()
	w.Run(5 * time.Second)
	w.MessageLoss = 1
	left.startDaemon()
	w.Run(25 * time.Second)
	left.command(control.OrderRecover, 0)
	w.Run(5 * time.Second)
	w.MessageLoss = 0
	w.agree(w.but(lost...), 60*time.Second)
	w.runs(9, w.but(lost...)...)
	for group, was := range before {
		if generation(uint16(group)) == was {
			t.Errorf("group %d is back by generation %d, under which its hosts had machines", group, was)
		}
	}
}

// TestMachinesOfWhoLeavesGroup: the machines of a host that leaves run elsewhere, and not before its lease has ended,
// though it is cut off as soon as it has said so.
func TestMachinesOfWhoLeavesGroup(t *testing.T) {
	o := several(3, 3)
	o.Virtual = true
	w := cluster(t, o)
	goer := w.in(1)[2]
	if w.leaderOf(0, 1) == goer {
		t.Fatal("it leads its group: this shows nothing")
	}
	w.machines.Create(w.hosts[0].machines, "vc", 9, "")
	w.expect("it runs one", func() bool { return len(goer.machines.Running()) == 1 })
	leader := w.leaderOf(0, 1)
	cut := false
	w.lie = func(h *host, in *control.HostInput, _ *control.HostOutput) {
		if h == leader && !cut && in.Message != nil && in.Message.Kind == control.MessageLeave {
			cut = true
			w.divide(goer)
		}
	}
	goer.command(control.OrderLeave, 0)
	w.runs(9, w.but(goer)...)
	if !cut {
		t.Error("it was never cut off: this shows nothing")
	}
}

// TestLeaderBeforeOrder: while an order waits for founders whose daemons hang, a group loses its leader. The next one
// gets its place above at once.
func TestLeaderBeforeOrder(t *testing.T) {
	w := clusterWithMachines(t, 7, 3)
	root, hang := w.leaderOf(1, 0), 0
	for _, f := range w.ranked[:w.Founders] {
		if f != root && hang < 2 {
			hang++
			f.stopDaemon()
		}
	}
	w.machines.Create(root.machines, "more", 1, "")
	w.Run(time.Second)
	victim := w.leaderOf(0, 5)
	victim.powerOff()
	trust := func() bool {
		return !slices.ContainsFunc(w.in(5), func(h *host) bool { return h != victim && !h.reg.Valid(h.Clock()) })
	}
	if !w.within(time.Second, func() bool { return root.daemon.view.Top.Len() == len(w.hosts)-1 && trust() }) {
		t.Error("the group waits for its leader")
	}
	if w.machines.Fate("more") != vms.Unclear {
		t.Error("the order is confirmed while one of three founders has it: this shows nothing")
	}
}

// shows reports whether all that run take a host for being in a state.
func (s stage) shows(of *host, state view.State) bool {
	for _, h := range s.but(of) {
		if h.status().States[of.reg.Slot] != state {
			return false
		}
	}
	return true
}

// TestPausedStays: a machine that is paused stays in the view for as long as its host vouches for it, be it the leader,
// and needs nobody's leave to go on.
func TestPausedStays(t *testing.T) {
	for _, who := range []string{"a follower", "the leader"} {
		s := stand(t, 5, 3)
		h := s.followers(1)[0]
		if who == "the leader" {
			h = s.leader()
		}
		epoch := h.reg.Committed.Seq
		h.stopFor(200*s.Interval, 300*s.Interval)
		s.expect("the others show it as frozen", func() bool { return s.shows(h, view.Frozen) })
		s.quiet(100)
		if !s.shows(h, view.Frozen) {
			t.Errorf("%s is not frozen any more", who)
		}
		s.expect("it goes on", func() bool { return !h.pause.on && s.shows(h, view.Alive) && s.agreed(s.hosts) })
		if now := h.reg.Committed.Seq; now != epoch {
			t.Errorf("%s: there is a view %d after %d", who, now, epoch)
		}
	}
}

// TestPausedTooLong: when nobody vouches for it any more, it is removed like any that is silent. It goes on with a
// lease that it takes for good, and is not heard until that is over; then it joins again.
func TestPausedTooLong(t *testing.T) {
	s := stand(t, 5, 3)
	h := s.followers(1)[0]
	h.stopFor(200*s.Interval, 50*s.Interval)
	s.expect("the others go on without it", func() bool { return s.agreed(s.but(h)) })
	if s.Now-h.pause.since < 50*s.Interval {
		t.Errorf("it was removed after %v", s.Now-h.pause.since)
	}
	s.expect("it goes on", func() bool { return !h.pause.on })
	if !h.reg.Valid(h.Clock()) {
		t.Error("it knows at once that it is out: this shows nothing")
	}
	if h.clock.When(h.reg.LeaseUntil) > h.pause.shut {
		t.Error("it is heard while it trusts its lease")
	}
	s.expect("it is back", func() bool { return s.agreed(s.hosts) })
}

// TestCheckerOfPauses: who is heard too early after a pause breaks V4.
func TestCheckerOfPauses(t *testing.T) {
	s := stand(t, 5, 3)
	h := s.followers(1)[0]
	h.stopFor(time.Hour, time.Millisecond)
	s.expect("the others go on without it", func() bool { return s.agreed(s.but(h)) })
	if h.goOn(); s.failure != nil {
		t.Fatal(s.failure)
	}
	h.pause.shut = s.Now
	h.fence(markOf(h.reg))
	if v := s.noticed(); v == nil || v.Guarantee != "V4" {
		t.Errorf("nobody noticed: %v", v)
	}
}
