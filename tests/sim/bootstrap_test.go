package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/control/awaiting"
	"rollcall/view/hostlist"
)

// TestBootstrapDoesNotWaitIfAllAnswer checks that a group skips found_wait if all its nodes answer, both for the first
// instance and for the next one after a shutdown.
func TestBootstrapDoesNotWaitIfAllAnswer(t *testing.T) {
	for _, c := range []struct {
		hosts  int
		within time.Duration
	}{{1, 100 * time.Millisecond}, {3, 100 * time.Millisecond}, {16, time.Second}} {
		o := defaults(uint64(c.hosts))
		o.Hosts, o.Founders, o.Contacts = c.hosts, min(c.hosts, 3), min(c.hosts, 3)
		o.FoundWait, o.JoinWindow = 10*time.Second, 250*time.Millisecond // These are the daemon's defaults.
		s := newScenario(t, o)
		each(s.hosts, (*host).powerOn)
		s.expectInstanceWithin(c.within, 1)
		s.hosts[0].command(control.OrderShutdown, 0)
		s.expect("all nodes have left", func() bool { return s.vacant(s.hosts) })
		for _, h := range s.hosts {
			h.killDaemon()
			h.startDaemon()
		}
		s.expectInstanceWithin(c.within, 2)
	}
}

// expectInstanceWithin requires all hosts to agree on the given instance within the time limit.
func (s scenario) expectInstanceWithin(most time.Duration, instance uint32) {
	s.t.Helper()
	began := s.Now
	s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	took, got := s.Now-began, s.ledger.head.instance
	s.t.Logf("%d hosts agreed after %v on instance %d", len(s.hosts), took, got)
	if took > most || got != instance {
		s.t.Errorf("%d hosts agreed after %v on instance %d, want at most %v and instance %d", len(s.hosts), took, got, most, instance)
	}
}

// vacant reports whether the registers of all the hosts are vacant.
func (s scenario) vacant(hosts []*host) bool {
	for _, h := range hosts {
		if h.reg.State != control.RegisterVacant {
			return false
		}
	}
	return true
}

// TestReinstalledFoundersJoinRunningCluster erases the disks of all founders while the other nodes keep running. The
// founders reach each other and know of no instance, but they must still wait until they hear of the running one.
func TestReinstalledFoundersJoinRunningCluster(t *testing.T) {
	s := startGroup(t, 8, 3)
	founders, rest := s.hosts[:3], s.hosts[3:]
	for _, h := range founders {
		h.powerOff()
		h.disk = nil
	}
	s.expect("the other nodes agree", func() bool { return s.agreed(rest) })
	each(founders, (*host).powerOn)
	s.expectInstanceWithin(s.FoundWait, 1)
}

// TestMinorityShutdownStartsNoSecondInstance cuts the founders off from the majority and forces a shutdown there by
// mistake. The instance continues without them. They must wait for its leader before they bootstrap another one,
// although all of them have recorded it as closed.
func TestMinorityShutdownStartsNoSecondInstance(t *testing.T) {
	s := startGroup(t, 8, 3)
	founders, rest := s.hosts[:3], s.hosts[3:]
	cut := func(cut bool) {
		for _, a := range founders {
			for _, b := range rest {
				s.cut(a.id, b.id, cut)
				s.cut(b.id, a.id, cut)
			}
		}
	}
	cut(true)
	s.expect("the other nodes agree", func() bool { return s.agreed(rest) })
	founders[0].daemon.force = true
	founders[0].command(control.OrderShutdown, 0)
	s.expect("the founders have left", func() bool { return s.vacant(founders) })
	for _, h := range founders {
		h.killDaemon()
		h.startDaemon()
	}
	s.expectNoDecision(float64(s.FoundWait/s.Interval) / 2)
	cut(false)
	s.expectInstanceWithin(s.FoundWait, 1)
}

// TestSlowSurvivorsKeepIncarnations reboots the three founders of a group of five, and delays the messages of the other
// two nodes by a second. The founders must wait for these nodes, which keep their incarnations in the next generation.
func TestSlowSurvivorsKeepIncarnations(t *testing.T) {
	s := startGroup(t, 5, 3)
	founders, rest := s.hosts[:3], s.hosts[3:]
	var before []uint64
	for _, h := range rest {
		before = append(before, h.reg.Incarnation)
	}
	each(founders, (*host).powerOff)
	s.expectNoDecision(20)
	for _, h := range founders {
		h.powerOn()
		for _, slow := range rest {
			s.clog(slow.id, h.id, time.Second)
		}
	}
	s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	for i, h := range rest {
		if h.reg.Incarnation != before[i] || s.ledger.head.instance != 1 {
			t.Errorf("%s has incarnation %x in instance %d, want %x in instance 1", h.name, h.reg.Incarnation, s.ledger.head.instance, before[i])
		}
	}
}

// TestFoundersLeadTheirGroups checks that a founder gets the first slot of its group and leads it, unless the
// configuration prefers another node.
func TestFoundersLeadTheirGroups(t *testing.T) {
	for _, c := range []struct {
		what          string
		prefer, avoid []string
		first         []string // first lists the expected leader of each group.
	}{
		{"no preference", nil, nil, []string{"g0n0", "g1n0", "g2n0"}},
		{"another node is preferred", []string{"g2n2"}, nil, []string{"g0n0", "g1n0", "g2n2"}},
		{"the founder is avoided", nil, []string{"g1n0"}, []string{"g0n0", "g1n1", "g2n0"}},
	} {
		o := multiGroup(5, 3)
		o.Prefer, o.Avoid = c.prefer, c.avoid
		w := newScenario(t, o)
		each(w.hosts, (*host).powerOn)
		w.agree(w.hosts, 60*time.Second)
		for g, name := range c.first {
			h := w.hostNamed(name)
			if lead := w.leaderOf(0, uint16(g)); h.reg.Slot != 0 || lead != h {
				t.Errorf("%s: %s has slot %d of group %d, which is led by %s", c.what, name, h.reg.Slot, g, lead.name)
			}
		}
	}
}

// TestLostFirstRosterIsResent drops the messages that carry the first roster to the voters. No voter can vote without
// that roster, so the founder must send it again instead of abandoning the instance.
func TestLostFirstRosterIsResent(t *testing.T) {
	o := multiGroup(5, 2)
	o.Founders = 5
	w := newScenario(t, o)
	founded, lost := 0, 0
	w.afterStep = func(_ *host, _ *control.HostInput, out *control.HostOutput) {
		for i := range out.Events {
			if e := &out.Events[i]; e.Kind == control.EventFounded && e.Level == 1 {
				founded++
			}
		}
		if founded > 0 && lost == 0 {
			before := len(out.Messages)
			out.Messages = slices.DeleteFunc(out.Messages, func(l control.Envelope) bool {
				return l.Message.Kind == control.MessageRoster && l.Message.Level == 1
			})
			lost = before - len(out.Messages)
		}
		if founded == 1 && w.Epochs == 0 { // A request for a seat would also make the founder send the roster.
			out.Messages = slices.DeleteFunc(out.Messages, func(l control.Envelope) bool {
				return l.Message.Kind == control.MessageJoin && l.Message.Level == 1
			})
		}
	}
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	if lost < 2 {
		t.Fatalf("invalid test setup: only %d messages were dropped, so the founder can decide alone", lost)
	}
	if founded != 1 {
		t.Errorf("%d instances were bootstrapped, want 1", founded)
	}
}

// TestGroupsBootstrapWithoutWaiting checks that a cluster of several groups whose nodes all answer waits neither for
// found_wait nor for the rate limit on epochs. One epoch must contain all nodes as soon as the groups have admitted
// them.
func TestGroupsBootstrapWithoutWaiting(t *testing.T) {
	for _, c := range [][2]int{{3, 1}, {3, 3}, {16, 16}} {
		o := multiGroup(c[0], c[1])
		o.FoundWait = 10 * time.Second // This is the daemon's default.
		o.setTiming(10*time.Millisecond, time.Millisecond/2)
		w := newScenario(t, o)
		each(w.hosts, (*host).powerOn)
		w.agree(w.hosts, time.Minute)
		t.Logf("%d groups of %d agreed after %v, in epoch %d", c[0], c[1], w.Now, w.hosts[0].daemon.view.Epoch())
		if w.Now > time.Second {
			t.Errorf("%d groups of %d agreed after %v, want at most 1s", c[0], c[1], w.Now)
		}
	}
}

// TestFirstFounderStartsLast starts the founder that proposes the first instance after all other nodes, whose join
// requests have backed off by then. The other founders must redirect these nodes to it.
func TestFirstFounderStartsLast(t *testing.T) {
	o := multiGroup(3, 4)
	o.FoundWait, o.AskMost = 10*time.Second, 4*time.Second
	o.setTiming(10*time.Millisecond, time.Millisecond/2)
	w := newScenario(t, o)
	each(w.hosts[1:], (*host).powerOn)
	w.Run(5 * time.Second)
	w.hosts[0].powerOn()
	w.agree(w.hosts, 6*time.Second)
}

// TestRootRebootedEarly reboots the root before other nodes have seats. The top level must start a new generation,
// while the groups continue and their nodes keep their incarnations.
func TestRootRebootedEarly(t *testing.T) {
	again := 0
	for seed := range uint64(16) {
		o := multiGroup(2, 5)
		o.Seed += 50 + seed
		o.setTiming(o.Interval, time.Duration(1+(50+seed)%7)*o.Interval/2)
		o.Jitter = o.Interval / 10
		w := newScenario(t, o)
		each(w.hosts, (*host).powerOn)
		w.agree(w.hosts, 60*time.Second)
		w.Run(time.Duration((50+seed)%16) * w.Interval / 2)
		root, before := w.leaderOf(1, 0), map[*host]uint64{}
		for _, h := range w.hosts {
			before[h] = h.reg.Incarnation
		}
		root.powerOff()
		w.Run(2 * time.Second)
		root.powerOn()
		w.agree(w.hosts, 60*time.Second)
		if w.leaderOf(1, 0).kernel.Registers[3].Promised.Generation() > 1 {
			again++
		}
		for _, h := range w.hosts {
			if h != root && h.reg.Incarnation != before[h] {
				t.Errorf("seed %d: %s has a new incarnation", o.Seed, h.name)
			}
		}
	}
	if again == 0 {
		t.Error("invalid test setup: the top level never started a new generation")
	}
}

// TestLastSurvivorKeepsIncarnation leaves one node of a group running, so the group loses its quorum. A rebooted node
// is the first to ask for the group to be re-formed, and the survivor must keep its incarnation in the new generation.
func TestLastSurvivorKeepsIncarnation(t *testing.T) {
	w := startCluster(t, multiGroup(3, 4))
	group := w.leaderOf(1, 0).group + 1
	members := w.hostsIn(group % 3)
	last, before := members[1], members[1].reg.Incarnation
	for _, h := range members {
		if h != last {
			h.powerOff()
		}
	}
	w.Run(8 * w.Interval)
	members[3].powerOn()
	w.Run(time.Second)
	members[0].powerOn()
	members[2].powerOn()
	w.agree(w.hosts, 60*time.Second)
	if last.reg.Incarnation != before {
		t.Errorf("%s has a new incarnation", last.name)
	}
}

// TestYoungClusterSurvivesLossOfFounders crashes all founders, including the root, a second after bootstrap. Other
// nodes must have seats by then, so that the cluster continues.
func TestYoungClusterSurvivesLossOfFounders(t *testing.T) {
	w := newScenario(t, multiGroup(4, 4))
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	w.Run(time.Second)
	gone := w.ranked[:w.Founders]
	each(gone, (*host).powerOff)
	w.agree(w.except(gone...), 5*time.Second)
}

// maxStartGap is the longest time between the starts of two hosts.
const maxStartGap = 20 * time.Minute

// TestStaggeredStartsReportStatus starts hosts in various orders, up to twenty minutes apart. After each start, every
// running host must either report what it waits for or be in the view with all other running hosts.
func TestStaggeredStartsReportStatus(t *testing.T) {
	for seed := range uint64(6) {
		const perGroup = 3
		o := multiGroup(3, perGroup)
		o.Seed, o.AskMost = seed, 4*time.Second
		o.setTiming(time.Second, time.Second/20)
		w := newScenario(t, o)
		random := rand.New(rand.NewPCG(seed, 2))
		order := random.Perm(len(w.hosts))
		// The first host of each group is a founder. Seed 0 starts the founders last, and seed 1 starts them first.
		switch seed {
		case 0:
			slices.SortFunc(order, func(a, b int) int { return b%perGroup - a%perGroup })
		case 1:
			slices.SortFunc(order, func(a, b int) int { return a%perGroup - b%perGroup })
		}
		for _, i := range order {
			w.hosts[i].powerOn()
			w.Run(time.Minute + time.Duration(random.Int64N(int64(maxStartGap-time.Minute))))
			w.checkStartStatus()
		}
		if w.failure != nil {
			t.Fatalf("seed %d, order %v", seed, order)
		}
	}
}

// checkStartStatus checks that each running host reports the founders that are really missing.
func (s scenario) checkStartStatus() {
	s.t.Helper()
	var up []*host
	seen, missing := 0, []string(nil)
	for _, h := range s.hosts {
		founder := h == s.hostsIn(h.group)[0]
		switch {
		case h.up && founder:
			seen++
		case founder:
			missing = append(missing, h.name)
		}
		if h.up {
			up = append(up, h)
		}
	}
	others := ""
	if n := len(up) - seen; n > 0 {
		others = fmt.Sprintf("; nodes waiting: %d", n)
	}
	want := ""
	switch {
	case seen == 0:
		want = fmt.Sprintf("a founder: none of the %d founders answers: %s", len(missing), hostlist.Fold(missing))
	case seen <= len(missing):
		want = fmt.Sprintf("no cluster yet: %d of %d founders have answered, %d missing: %s",
			seen, seen+len(missing), len(missing), hostlist.Fold(missing)) + others
	default:
		s.agree(up, time.Second)
	}
	for _, h := range up {
		if got := h.status(); got.Awaiting != want || (got.AwaitingCode == "founders") != (want != "") {
			s.fail("contract", "%s awaits %q with code %q, want %q", h.name, got.Awaiting, got.AwaitingCode, want)
		}
	}
}

// TestShutdownIsRememberedAfterFounderLeft shuts a cluster down while one founder has left and a node that is no
// founder leads. After a power cycle, the three founders alone must bootstrap the next instance.
func TestShutdownIsRememberedAfterFounderLeft(t *testing.T) {
	o := multiGroup(3, 3)
	o.Kernel, o.FoundWait = true, 10*time.Second
	s := startCluster(t, o)
	founders := s.ranked[:3]
	transfer := func() {
		s.leaderOf(1, 0).command(control.OrderResign, 0)
		s.Run(5 * time.Second)
	}
	founders[0].command(control.OrderLeave, 0)
	s.Run(15 * time.Second)
	transfer()
	transfer()
	last := s.ranked[len(s.ranked)-1] // Its reboot advances the epoch without a change of the voters.
	last.powerOff()
	s.Run(5 * time.Second)
	last.powerOn()
	s.Run(15 * time.Second)
	transfer()
	founders[1].command(control.OrderShutdown, 0)
	s.Run(10 * time.Second)

	each(s.hosts, (*host).powerOff)
	each(founders, (*host).powerOnAndRejoin)
	if !s.Until(3*time.Minute, func() bool { return s.agreed(founders) }) {
		for _, h := range founders {
			t.Errorf("no view; %s has recorded epoch %d, closed %v", h.name, h.record().Epoch, h.record().Closed)
		}
	}
}

// TestLastFounderLeavesDuringRestart lets the only founder leave after the survivors have voted for its restart. A node
// that waits must name the remedy, and the remedy must work.
func TestLastFounderLeavesDuringRestart(t *testing.T) {
	s := startGroup(t, 5, 1)
	founder, rebooted, survivor := s.ranked[0], s.ranked[:3], s.ranked[4]
	each(rebooted, (*host).powerOff)
	each(rebooted, (*host).powerOn)
	each(s.ranked[1:3], func(h *host) { s.isolate(h.id, true) })
	s.until(s.Now+time.Minute, func() bool { return survivor.reg.Promised.Generation() > 1 })
	founder.command(control.OrderLeave, 0)
	s.partition()
	s.Run(30 * time.Second)
	if got := s.ranked[1].status(); got.AwaitingCode != awaiting.FounderLeft {
		t.Errorf("a node awaits %q, want the founder that left", got.Awaiting)
	}
	founder.command(control.OrderJoin, 0)
	s.agree(s.hosts, time.Minute)
}
