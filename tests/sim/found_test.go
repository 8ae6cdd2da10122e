package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/view/hostlist"
)

// TestStandsAtOnce: a group whose nodes all answer does not wait for others, be it the first instance, or the next one
// after all were told that the last is over.
func TestStandsAtOnce(t *testing.T) {
	for _, c := range []struct {
		hosts  int
		within time.Duration
	}{{1, 100 * time.Millisecond}, {3, 100 * time.Millisecond}, {16, time.Second}} {
		o := defaults(uint64(c.hosts))
		o.Hosts, o.Founders, o.Contacts = c.hosts, min(c.hosts, 3), min(c.hosts, 3)
		o.FoundWait, o.JoinWindow = 10*time.Second, 250*time.Millisecond // as the daemon's
		s := set(t, o)
		each(s.hosts, (*host).powerOn)
		s.standsWithin(c.within, 1)
		s.hosts[0].command(control.OrderShutdown, 0)
		s.expect("all left", func() bool { return s.vacant(s.hosts) })
		for _, h := range s.hosts {
			h.killDaemon()
			h.startDaemon()
		}
		s.standsWithin(c.within, 2)
	}
}

// standsWithin expects that all agree so soon, and on which instance.
func (s stage) standsWithin(most time.Duration, instance uint32) {
	s.t.Helper()
	began := s.Now
	s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	took, got := s.Now-began, s.ledger.head.instance
	s.t.Logf("%d hosts agree after %v on instance %d", len(s.hosts), took, got)
	if took > most || got != instance {
		s.t.Errorf("%d hosts agree after %v on instance %d, want %v, %d", len(s.hosts), took, got, most, instance)
	}
}

// vacant reports whether none of the hosts has a register.
func (s stage) vacant(hosts []*host) bool {
	for _, h := range hosts {
		if h.reg.State != control.RegisterVacant {
			return false
		}
	}
	return true
}

// TestFoundersReinstalled: all founders get new disks at once, while the others live on. Founders that answer each
// other, and know of no instance, wait all the same, and hear of the one that lives.
func TestFoundersReinstalled(t *testing.T) {
	s := stand(t, 8, 3)
	founders, rest := s.hosts[:3], s.hosts[3:]
	for _, h := range founders {
		h.powerOff()
		h.disk = nil
	}
	s.expect("the others go on", func() bool { return s.agreed(rest) })
	each(founders, (*host).powerOn)
	s.standsWithin(s.FoundWait, 1)
}

// TestClosedHereAlone: the founders are cut off from most of the others, and told to end the instance. It goes on
// without them, so they found no other, though all of them know that it was closed.
func TestClosedHereAlone(t *testing.T) {
	s := stand(t, 8, 3)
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
	s.expect("the others go on", func() bool { return s.agreed(rest) })
	founders[0].command(control.OrderShutdown, 0)
	s.expect("the founders left", func() bool { return s.vacant(founders) })
	for _, h := range founders {
		h.killDaemon()
		h.startDaemon()
	}
	s.quiet(float64(s.FoundWait/s.Interval) / 2)
	cut(false)
	s.standsWithin(s.FoundWait, 1)
}

// TestSlowAnswersKeepPlaces: three founders of five lose their power and come back, and the calls of the others reach
// them a second late. They are waited for, and keep their places in the next generation.
func TestSlowAnswersKeepPlaces(t *testing.T) {
	s := stand(t, 5, 3)
	founders, rest := s.hosts[:3], s.hosts[3:]
	var before []uint64
	for _, h := range rest {
		before = append(before, h.reg.Incarnation)
	}
	each(founders, (*host).powerOff)
	s.quiet(20)
	for _, h := range founders {
		h.powerOn()
		for _, slow := range rest {
			s.clog(slow.id, h.id, time.Second)
		}
	}
	s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	for i, h := range rest {
		if h.reg.Incarnation != before[i] || s.ledger.head.instance != 1 {
			t.Errorf("%s is %x in instance %d, after %x in instance 1", h.name, h.reg.Incarnation, s.ledger.head.instance, before[i])
		}
	}
}

// TestFoundersAreFirst: a founder has the first slot of its group and leads it, unless somebody else there should.
func TestFoundersAreFirst(t *testing.T) {
	for _, c := range []struct {
		what          string
		prefer, avoid []string
		first         []string // of each group
	}{
		{"nothing is asked for", nil, nil, []string{"g0n0", "g1n0", "g2n0"}},
		{"another is preferred", []string{"g2n2"}, nil, []string{"g0n0", "g1n0", "g2n2"}},
		{"the founder is avoided", nil, []string{"g1n0"}, []string{"g0n0", "g1n1", "g2n0"}},
	} {
		o := several(5, 3)
		o.Prefer, o.Avoid = c.prefer, c.avoid
		w := set(t, o)
		each(w.hosts, (*host).powerOn)
		w.agree(w.hosts, 60*time.Second)
		for g, name := range c.first {
			h := w.named(name)
			if lead := w.leaderOf(0, uint16(g)); h.reg.Slot != 0 || lead != h {
				t.Errorf("%s: %s has slot %d of group %d, which %s leads", c.what, name, h.reg.Slot, g, lead.name)
			}
		}
	}
}

// TestFirstRosterLost: the messages are lost that give the first seats their roster. They are sent again, though
// nothing is decided yet and nobody can vote without it: the instance is not given up for them.
func TestFirstRosterLost(t *testing.T) {
	o := several(5, 2)
	o.Founders = 5
	w := set(t, o)
	founded, lost := 0, 0
	w.lie = func(_ *host, _ *control.HostInput, out *control.HostOutput) {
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
	}
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	if lost < 2 {
		t.Fatalf("%d messages were lost: who founds decides alone, and this shows nothing", lost)
	}
	if founded != 1 {
		t.Errorf("%d instances were founded until one stood", founded)
	}
}

// TestGroupsStandAtOnce: a cluster of several groups whose nodes all answer waits neither for others nor for the pace
// of epochs: as soon as the groups are formed and have let everybody in, one epoch has them all.
func TestGroupsStandAtOnce(t *testing.T) {
	for _, c := range [][2]int{{3, 1}, {3, 3}, {16, 16}} {
		o := several(c[0], c[1])
		o.FoundWait = 10 * time.Second // as the daemon's
		o.timed(10*time.Millisecond, time.Millisecond/2)
		w := set(t, o)
		each(w.hosts, (*host).powerOn)
		w.agree(w.hosts, time.Minute)
		t.Logf("%d groups of %d agree after %v, in epoch %d", c[0], c[1], w.Now, w.hosts[0].daemon.view.Epoch())
		if w.Now > time.Second {
			t.Errorf("%d groups of %d agree after %v", c[0], c[1], w.Now)
		}
	}
}

// TestFirstFounderStartsLast: the founder that is to propose the first instance starts after all others, who ask for
// the cluster less and less often. The other founders send them there.
func TestFirstFounderStartsLast(t *testing.T) {
	o := several(3, 4)
	o.FoundWait, o.AskMost = 10*time.Second, 4*time.Second
	o.timed(10*time.Millisecond, time.Millisecond/2)
	w := set(t, o)
	each(w.hosts[1:], (*host).powerOn)
	w.Run(5 * time.Second)
	w.hosts[0].powerOn()
	w.agree(w.hosts, 6*time.Second)
}

// TestRootRebootedEarly: the leader of the cluster is rebooted before others have a seat. The top begins again, and the
// groups go on as they were, each node in its place.
func TestRootRebootedEarly(t *testing.T) {
	again := 0
	for seed := range uint64(16) {
		o := several(2, 5)
		o.Seed += 50 + seed
		o.timed(o.Interval, time.Duration(1+(50+seed)%7)*o.Interval/2)
		o.Jitter = o.Interval / 10
		w := set(t, o)
		each(w.hosts, (*host).powerOn)
		w.agree(w.hosts, 60*time.Second)
		w.Run(time.Duration((50+seed)%16) * w.Interval / 2)
		root, was := w.leaderOf(1, 0), map[*host]uint64{}
		for _, h := range w.hosts {
			was[h] = h.reg.Incarnation
		}
		root.powerOff()
		w.Run(2 * time.Second)
		root.powerOn()
		w.agree(w.hosts, 60*time.Second)
		if w.leaderOf(1, 0).kernel.Registers[3].Promised.Generation() > 1 {
			again++
		}
		for _, h := range w.hosts {
			if h != root && h.reg.Incarnation != was[h] {
				t.Errorf("seed %d: %s has another incarnation", o.Seed, h.name)
			}
		}
	}
	if again == 0 {
		t.Error("the top never began again: this shows nothing")
	}
}

// TestLastOfGroupKeepsItsPlace: of a group that lost its quorum one node is left. Another that comes back asks first
// for the group to be formed anew, and the one that was there all the time has its place in it as before.
func TestLastOfGroupKeepsItsPlace(t *testing.T) {
	w := cluster(t, several(3, 4))
	group := w.leaderOf(1, 0).group + 1
	members := w.in(group % 3)
	last, was := members[1], members[1].reg.Incarnation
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
	if last.reg.Incarnation != was {
		t.Errorf("%s has another incarnation", last.name)
	}
}

// TestYoungClusterLosesItsRoot: a second after a cluster stands all of its founders are lost in one instant, its
// leader among them. Others have seats by then, and go on.
func TestYoungClusterLosesItsRoot(t *testing.T) {
	w := set(t, several(4, 4))
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	w.Run(time.Second)
	gone := w.ranked[:w.Founders]
	each(gone, (*host).powerOff)
	w.agree(w.but(gone...), 5*time.Second)
}

// startsApart is how long after the one before a host may start.
const startsApart = 20 * time.Minute

// TestStartsApart: hosts start up to twenty minutes apart, in whatever order of nodes and groups. At every
// stage each that is up says what it waits for, or is in the view with all others.
func TestStartsApart(t *testing.T) {
	for seed := range uint64(6) {
		const perGroup = 3
		o := several(3, perGroup)
		o.Seed, o.AskMost = seed, 4*time.Second
		o.timed(time.Second, time.Second/20)
		w := set(t, o)
		random := rand.New(rand.NewPCG(seed, 2))
		order := random.Perm(len(w.hosts))
		switch seed { // founders are the first of each group
		case 0:
			slices.SortFunc(order, func(a, b int) int { return b%perGroup - a%perGroup })
		case 1:
			slices.SortFunc(order, func(a, b int) int { return a%perGroup - b%perGroup })
		}
		for _, i := range order {
			w.hosts[i].powerOn()
			w.Run(time.Minute + time.Duration(random.Int64N(int64(startsApart-time.Minute))))
			w.stage()
		}
		if w.failure != nil {
			t.Fatalf("seed %d, order %v", seed, order)
		}
	}
}

// stage looks at those that are up: what they wait for is what is missing.
func (w stage) stage() {
	w.t.Helper()
	var up []*host
	seen, missing := 0, []string(nil)
	for _, h := range w.hosts {
		founder := h == w.in(h.group)[0]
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
		want = fmt.Sprintf("no cluster yet: %d of %d founders have answered, %d missing: %s", seen, seen+len(missing), len(missing), hostlist.Fold(missing)) + others
	default:
		w.agree(up, time.Second)
	}
	for _, h := range up {
		if got := h.status(); got.Awaiting != want || (got.AwaitingCode == "founders") != (want != "") {
			w.fail("contract", "%s awaits %q with code %q, want %q", h.name, got.Awaiting, got.AwaitingCode, want)
		}
	}
}
