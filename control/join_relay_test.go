package control

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"rollcall/control/awaiting"
)

// site is a cluster of three groups of 100 nodes whose hosts wait for a cluster. The founders are g0n00, g1n00 and
// g2n00. Only the first of them runs, so no cluster forms. Messages arrive immediately.
type site struct {
	now       Time
	inventory [][]string
	hosts     []*waitingHost
	byAddress map[string]*waitingHost
	blocked   func(from, to string) bool // by name; nil blocks nothing
	callers   map[string]Time            // when each node of another group last asked the running founder
}

const siteGroupSize = 100

// newSite starts the running founder and the nodes of the first two groups for which runs returns true.
func newSite(namesResolve bool, runs func(position int) bool) *site {
	s := &site{now: Time(time.Hour), byAddress: map[string]*waitingHost{}, callers: map[string]Time{}, inventory: make([][]string, 3)}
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
	h := &waitingHost{h: NewHost(HostConfig{Top: 1, Config: Config{
		Cluster: "story", Self: Peer{Name: name, RPC: name + ".ib:7746"}, Group: uint16(group), Allowed: s.inventory[group], Inventory: s.inventory,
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

func (s *site) deliver(envelopes []Envelope) {
	for i := range envelopes {
		m, to := &envelopes[i].Message, s.byAddress[envelopes[i].To]
		if to == nil || s.blocked != nil && s.blocked(m.From.Name, to.h.cfg.Self.Name) {
			continue
		}
		if m.Kind == MessageJoin && m.Group != to.h.cfg.Group {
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
		{"all run", true, allRun, "g1n01"},
		{"the first 70 are dead", true, func(i int) bool { return i >= 70 }, "g1n70"},
		{"only every seventh runs", true, func(i int) bool { return i%7 == 5 }, "g1n05"},
		{"names do not resolve", false, allRun, "g1n01"},
	} {
		s := newSite(c.namesResolve, c.runs)
		s.run(25 * time.Second)
		if callers := s.recentCallers(10 * time.Second); !slices.Equal(callers, []string{c.relay}) {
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
		h.h.nodes[0].cfg.Contacts = []string{"g0n00.ib:7746"}
	}
	s.run(fallbackAfter + 150*time.Millisecond) // half of the period of 300 nodes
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
	s.run(2*checkInPerRank + 5*time.Second)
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
		s.host(name).h = NewHost(c)
	}
	s.run(25 * time.Second)
	if callers := s.recentCallers(10 * time.Second); !slices.Equal(callers, append(want, "g1n04")) {
		t.Errorf("the founder is asked by %v, want the released nodes %v and g1n04", callers, want)
	}
}

// TestFounderTrustsOnlyCompleteReports checks the shortcut that skips found_wait. It needs every configured node to
// wait without a register.
func TestFounderTrustsOnlyCompleteReports(t *testing.T) {
	seat := Register{State: RegisterMember, Instance: 1, Incarnation: 9}
	for name, c := range map[string]struct {
		change func(s *site)
		want   bool
	}{
		"all wait":          {func(*site) {}, true},
		"one node is off":   {func(s *site) { s.blocked = func(from, _ string) bool { return from == "g1n50" } }, false},
		"one holds a seat":  {func(s *site) { s.host("g1n50").registers[SeatAt(1)] = seat }, false},
		"other nodes named": {func(s *site) { s.inventory[1] = append([]string{"other"}, s.inventory[1][1:]...) }, false},
	} {
		s := newSite(true, allRun)
		c.change(s)
		s.run(10 * time.Second)
		f := s.host("g0n00").h.waitingFounder()
		if got := f.found.waiting.wholeGroupWaits(f.member, s.inventory[1]); got != c.want {
			t.Errorf("%s: the founder believes that the whole group waits: %v, want %v", name, got, c.want)
		}
	}
}

// TestRelayPassesRequestsOn checks that waiting nodes learn of the leader without asking again.
func TestRelayPassesRequestsOn(t *testing.T) {
	s := newSite(true, allRun)
	s.run(10 * time.Second)
	redirected := 0
	leader := Peer{Name: "g1n00", RPC: "g1n00.ib:7746", Incarnation: 1}
	for _, e := range s.host("g1n01").step(s.now, &Message{Kind: MessageAnswer, Cluster: "story", Group: 1, From: leader, Answer: &Answer{Status: AnswerWaiting}}) {
		if a := e.Message.Answer; e.Message.Kind == MessageAnswer && a.Status == AnswerRedirect && a.Leader == leader.RPC {
			redirected++
		}
	}
	if want := siteGroupSize - 2; redirected != want {
		t.Errorf("the relay redirected %d nodes to the leader, want %d", redirected, want)
	}
}

// TestReportUsesReleasedFields checks that release 79ca8ad, which rejects unknown fields, can decode a report.
func TestReportUsesReleasedFields(t *testing.T) {
	m := Message{Kind: MessageJoin, From: peer("a", 1)}
	sent := groupReport{rpc: m.From.RPC, rank: 3, waiting: 7, complete: 9}
	sent.addTo(&m)
	if got, ok := reportIn(&m); !ok || got != sent {
		t.Errorf("the report arrives as %+v, want %+v", got, sent)
	}
	encoded, err := json.Marshal(&m)
	if err != nil {
		t.Fatal(err)
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(encoded, &fields); err != nil {
		t.Fatal(err)
	}
	want := []string{"answer", "cluster", "epoch", "from", "group", "kind", "level", "version"}
	if got := slices.Sorted(maps.Keys(fields)); !slices.Equal(got, want) || string(fields["answer"]) != `{"status":"relayed","waiting":7}` {
		t.Errorf("the request is %s, want only the fields %v, and status and waiting in the answer", encoded, want)
	}
}

// TestSeatRedirectsFallbackToGroup checks that a contact with a seat sends single nodes to their group's leader. It
// sends only relays to the root, which may have to form their group again.
func TestSeatRedirectsFallbackToGroup(t *testing.T) {
	s := newSite(true, func(int) bool { return false })
	founder := s.host("g0n00")
	roster := new(Roster).With(Entry{Slot: 1, Peer: peer("leader", 5)}).With(Entry{Slot: FirstSeat, Peer: peer("root", 6)})
	seat := founder.h.nodes[SeatAt(1)]
	seat.role, seat.rosters = roleFollower, []heldRoster{held(roster)}
	founder.registers[SeatAt(1)] = Register{
		State: RegisterMember, Instance: 1, Level: 1, Slot: FirstSeat + 1, Incarnation: 7, Rounds: 7, IntervalUS: 100_000,
		BeatAt: s.now, BeatBallot: NewBallot(1, 1, FirstSeat), Committed: Commit{Members: Of(1).Or(Of(FirstSeat))},
	}
	for waiting, want := range map[int]string{1: "leader:7746", 2: "root:7746"} {
		m := &Message{Kind: MessageJoin, Cluster: "story", Group: 1, From: peer("g1n50", 8), Standing: &Standing{}}
		groupReport{rank: 50, waiting: waiting}.addTo(m)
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
				node.step(s.now, &Message{Kind: MessageAnswer, Cluster: "story", Group: 1, Instance: 1, From: s.host("g0n00").h.cfg.Self, Answer: &Answer{Status: AnswerWaiting}})
			}
		}
	}
	if requests < 7 || requests > 14 {
		t.Errorf("the node asked the root %d times in a minute, want 7 to 14", requests)
	}
}
