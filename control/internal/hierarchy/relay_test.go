package hierarchy

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/internal/fixture"
	"rollcall/control/internal/join"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// site is a cluster of three groups of 100 nodes whose hosts wait for a cluster. The founders are g0n00, g1n00 and
// g2n00. Only the first of them runs, so no cluster forms. Messages arrive immediately.
type site struct {
	now       rules.Time
	inventory [][]string
	hosts     []*waitingHost
	byAddress map[string]*waitingHost
	blocked   func(from, to string) bool // by name; nil blocks nothing
	callers   map[string]rules.Time      // when each node of another group last asked the running founder
}

const siteGroupSize = 100

// newSite starts the running founder and the nodes of the first two groups for which runs returns true.
func newSite(namesResolve bool, runs func(position int) bool) *site {
	s := &site{now: rules.Time(time.Hour), byAddress: map[string]*waitingHost{}, callers: map[string]rules.Time{}, inventory: make([][]string, 3)}
	for g := range s.inventory {
		for i := range siteGroupSize {
			s.inventory[g] = append(s.inventory[g], fmt.Sprintf("g%dn%02d", g, i))
		}
	}
	for g, names := range s.inventory[:2] {
		for i, name := range names {
			if i == 0 && g == 0 || i > 0 && runs(i) {
				h := s.start(g, name)
				if s.byAddress[h.h.cfg.Self.RPC] = h; namesResolve {
					s.byAddress[name+":7746"] = h
				}
			}
		}
	}
	return s
}

func (s *site) start(group int, name string) *waitingHost {
	h := &waitingHost{h: NewHost(protocol.HostConfig{Top: 1, Config: protocol.Config{
		Cluster: "story", Self: rules.Peer{Name: name, RPC: name + ".ib:7746"},
		Group: uint16(group), Allowed: s.inventory[group], Inventory: s.inventory,
		Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 10 * time.Second,
		Founders: []string{"g0n00", "g1n00", "g2n00"}, Contacts: []string{"g0n00.ib:7746", "g1n00.ib:7746", "g2n00.ib:7746"},
	}})}
	for p := range h.registers {
		h.registers[p].Incarnation = uint64(len(s.hosts)*100 + p + 1)
	}
	s.hosts = append(s.hosts, h)
	return h
}

func (s *site) host(name string) *waitingHost { return s.byAddress[name+".ib:7746"] }

func (s *site) run(d time.Duration) {
	for end := s.now.Add(d); s.now.Before(end); s.now = s.now.Add(20 * time.Millisecond) {
		for _, h := range s.hosts {
			if !s.now.Before(h.h.Deadline()) {
				s.deliver(h.step(s.now, nil))
			}
		}
	}
}

func (s *site) deliver(envelopes []protocol.Envelope) {
	for i := range envelopes {
		m, to := &envelopes[i].Message, s.byAddress[envelopes[i].To]
		if to == nil || s.blocked != nil && s.blocked(m.From.Name, to.h.cfg.Self.Name) {
			continue
		}
		if m.Kind == protocol.MessageJoin && m.Group != to.h.cfg.Group && to == s.hosts[0] {
			s.callers[m.From.Name] = s.now
		}
		s.deliver(to.step(s.now, m))
	}
}

// recentCallers returns the nodes of the second group that asked the founder during the last d.
func (s *site) recentCallers(d time.Duration) (names []string) {
	for name, at := range s.callers {
		if s.now.Since(at) <= d {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func allRun(int) bool { return true }

// TestOneRelayAsksForEachGroup checks that the lowest live rank ends up as the only node of its group that asks the
// founders, and that every node's status counts all waiting nodes.
func TestOneRelayAsksForEachGroup(t *testing.T) {
	for _, c := range []struct {
		name         string
		namesResolve bool
		runs         func(int) bool
		relay        string
	}{
		{"all nodes run", true, allRun, "g1n01"},
		{"the first 70 are dead", true, func(i int) bool { return i >= 70 }, "g1n70"},
		{"only every seventh runs", true, func(i int) bool { return i%7 == 5 }, "g1n05"},
		{"names do not resolve", false, allRun, "g1n01"},
	} {
		s := newSite(c.namesResolve, c.runs)
		s.run(25 * time.Second)
		checksIn := func(name string) bool { return name == "g1n02" || name == "g1n03" } // See join.CheckInPerRank.
		if callers := slices.DeleteFunc(s.recentCallers(10*time.Second), checksIn); !slices.Equal(callers, []string{c.relay}) {
			t.Errorf("%s: the founder is asked by %v, want only %s", c.name, callers, c.relay)
		}
		want := fmt.Sprintf("no cluster yet: 1 of 3 founders have answered, 2 missing: g1n00,g2n00; nodes waiting: %d", len(s.hosts)-1)
		for _, h := range s.hosts {
			status := h.h.Status(s.now, &h.registers)
			if got := status.Group.Reason(); got != awaiting.Founders.Reason(want) {
				t.Fatalf("%s: the status of %s is %q, want %q", c.name, h.h.cfg.Self.Name, got, want)
			}
		}
	}
}

// TestFallbackIsSpreadByRank checks that nodes whose peers are silent do not ask the contacts all at once.
func TestFallbackIsSpreadByRank(t *testing.T) {
	s := newSite(false, allRun)
	for _, h := range s.hosts {
		h.h.nodes[0].ForTest().Cfg.Contacts = []string{"g0n00.ib:7746"}
	}
	s.run(join.FallbackAfter + 150*time.Millisecond) // half of the period of 300 nodes
	if n := len(s.callers); n < 30 || n > 50 {
		t.Errorf("%d of 99 nodes have asked the founder after half of the period, want 30 to 50", n)
	}
}

// TestIsolatedRelayIsBypassed checks that a relay that cannot reach the founders does not hide its group forever.
func TestIsolatedRelayIsBypassed(t *testing.T) {
	s := newSite(true, func(i int) bool { return i < 4 })
	s.blocked = func(from, to string) bool { return from == "g1n01" && to == "g0n00" }
	s.run(5 * time.Second)
	clear(s.callers)
	s.run(2*join.CheckInPerRank + 5*time.Second)
	if len(s.callers) == 0 {
		t.Error("the founder never heard from the group")
	}
}

// TestReleasedNodesAreNoRelays checks that nodes find each other past peers whose release has no relays.
func TestReleasedNodesAreNoRelays(t *testing.T) {
	s := newSite(true, allRun)
	want := []string{"g1n01", "g1n02", "g1n03"}
	for _, name := range want {
		c := s.host(name).h.cfg
		c.RelayAbove = math.MaxInt
		s.host(name).h = NewHost(protocol.HostConfig{Config: c.Config, Top: c.Top})
	}
	s.run(25 * time.Second)
	if callers := s.recentCallers(10 * time.Second); !slices.Equal(callers, append(want, "g1n04")) {
		t.Errorf("the founder is asked by %v, want the released nodes %v and g1n04", callers, want)
	}
}

// TestFounderTrustsOnlyCompleteReports checks the shortcut that skips found_wait. It needs every configured node to
// wait without a register.
func TestFounderTrustsOnlyCompleteReports(t *testing.T) {
	seat := rules.Register{State: rules.RegisterMember, Instance: 1, Incarnation: 9}
	for name, c := range map[string]struct {
		change func(s *site)
		want   bool
	}{
		"all wait":          {func(*site) {}, true},
		"one node is off":   {func(s *site) { s.blocked = func(from, _ string) bool { return from == "g1n50" } }, false},
		"one holds a seat":  {func(s *site) { s.host("g1n50").registers[rules.SeatAt(1)] = seat }, false},
		"other nodes named": {func(s *site) { s.inventory[1] = append([]string{"other"}, s.inventory[1][1:]...) }, false},
	} {
		s := newSite(true, allRun)
		c.change(s)
		s.run(10 * time.Second)
		f := s.host("g0n00").h.waitingFounder()
		if got := f.ForTest().Founder.Waiting.WholeGroupWaits(f.ForTest().ForBootstrap(), s.inventory[1]); got != c.want {
			t.Errorf("%s: the founder believes that the whole group waits: %v, want %v", name, got, c.want)
		}
	}
}

// TestRelayPassesRequestsOn checks that waiting nodes learn of the leader without asking again.
func TestRelayPassesRequestsOn(t *testing.T) {
	s := newSite(true, allRun)
	s.run(10 * time.Second)
	redirected := 0
	leader := rules.Peer{Name: "g1n00", RPC: "g1n00.ib:7746", Incarnation: 1}
	for _, e := range s.host("g1n01").step(s.now, &protocol.Message{
		Kind: protocol.MessageAnswer, Cluster: "story", Group: 1, From: leader,
		Answer: &protocol.Answer{Status: protocol.AnswerWaiting},
	}) {
		if a := e.Message.Answer; e.Message.Kind == protocol.MessageAnswer && a.Status == protocol.AnswerRedirect && a.Leader == leader.RPC {
			redirected++
		}
	}
	if want := siteGroupSize - 2; redirected != want {
		t.Errorf("the relay redirected %d nodes to the leader, want %d", redirected, want)
	}
}

// TestSeatRedirectsFallbackToGroup checks that a contact with a seat sends single nodes to their group's leader. It
// sends only relays to the root, which may have to form their group again.
func TestSeatRedirectsFallbackToGroup(t *testing.T) {
	s := newSite(true, func(int) bool { return false })
	founder := s.host("g0n00")
	roster := new(rules.Roster).
		With(rules.Entry{Slot: 1, Peer: fixture.Peer("leader", 5)}).
		With(rules.Entry{Slot: rules.FirstSeat, Peer: fixture.Peer("root", 6)})
	seat := founder.h.nodes[rules.SeatAt(1)].ForTest()
	seat.Role, seat.Rosters = member.Follower, []member.HeldRoster{member.NewHeldRoster(roster)}
	founder.registers[rules.SeatAt(1)] = rules.Register{
		State: rules.RegisterMember, Instance: 1, Level: 1, Slot: rules.FirstSeat + 1, Incarnation: 7, Rounds: 7, IntervalUS: 100_000,
		HeartbeatAt: s.now, HeartbeatBallot: rules.NewBallot(1, 1, rules.FirstSeat),
		Committed: rules.Commit{Members: rules.Of(1).Or(rules.Of(rules.FirstSeat))},
	}
	for waiting, want := range map[int]string{1: "leader:7746", 2: "root:7746"} {
		m := &protocol.Message{Kind: protocol.MessageJoin, Cluster: "story", Group: 1, From: fixture.Peer("g1n50", 8), Standing: &protocol.Standing{}}
		protocol.GroupReport{Rank: 50, Waiting: waiting}.AddTo(m)
		sent := founder.step(s.now, m)
		if a := sent[0].Message.Answer; a == nil || a.Leader != want {
			t.Errorf("a node that speaks for %d gets the answer %+v, want a redirect to %s", waiting, a, want)
		}
	}
}

// TestUnreachableNodeBacksOff checks a node that the root answers but can never admit.
func TestUnreachableNodeBacksOff(t *testing.T) {
	s := newSite(false, func(i int) bool { return i == 50 })
	node, requests := s.host("g1n50"), 0
	for end := s.now.Add(time.Minute); s.now.Before(end); s.now = s.now.Add(20 * time.Millisecond) {
		for _, e := range node.step(s.now, nil) {
			if s.byAddress[e.To] != nil || slices.Contains(node.h.cfg.Contacts, e.To) {
				requests++
				node.step(s.now, &protocol.Message{
					Kind: protocol.MessageAnswer, Cluster: "story", Group: 1, Instance: 1, From: s.host("g0n00").h.cfg.Self,
					Answer: &protocol.Answer{Status: protocol.AnswerWaiting},
				})
			}
		}
	}
	if requests < 7 || requests > 14 {
		t.Errorf("the node asked the root %d times in a minute, want 7 to 14", requests)
	}
}
