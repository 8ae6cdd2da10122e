package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/awaiting"
)

// TestStatusCountsWhoWaits: while there is no cluster a founder counts who asks to be let in, once each, and
// no longer when it asks no more; whoever it answers says the same. Founders are told of by name.
func TestStatusCountsWhoWaits(t *testing.T) {
	for top := range uint8(2) {
		host := func(name string) *waitingHost {
			w := &waitingHost{h: NewHost(HostConfig{Top: top, Config: Config{
				Cluster: "story", Self: peer(name, 0), Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 10 * time.Second,
				Founders: []string{"a", "b", "c"}, Contacts: []string{"a:7746", "b:7746", "c:7746"},
			}})}
			for p := range w.registers {
				w.registers[p].Incarnation = uint64(1 + p)
			}
			return w
		}
		founder, other := host("a"), host("m")
		now := Time(time.Hour)
		ask := func(name string) {
			m := &Message{Kind: MessageJoin, Cluster: "story", From: peer(name, 7)}
			for _, l := range founder.step(now, m) {
				if l.Message.Kind == MessageAnswer && name == "m" {
					other.step(now, &l.Message)
				}
			}
		}
		want := func(n int, suffix string) {
			t.Helper()
			for _, w := range []*waitingHost{founder, other} {
				s := w.h.Status(now, &w.registers)
				text := "no cluster yet: 1 of 3 founders have answered, 2 missing: b,c" + suffix
				if s.Waiting != n || s.Group.Reason() != awaiting.Founders.Reason(text) {
					t.Errorf("top level %d: %s tells of %d that wait, %q; want %d, %q", top, w.h.cfg.Self.Name, s.Waiting, s.Group.Awaiting, n, text)
				}
			}
		}
		period := founder.h.cfg.around()
		for range 3 {
			for i := range 611 {
				ask(fmt.Sprintf("n%03d", i))
			}
			ask("b")
			ask("m")
			now = now.Add(period / 2)
		}
		ask("m")
		want(612, "; nodes waiting: 612")
		now = now.Add(2 * period)
		ask("m") // the others are silent for so long
		want(1, "; nodes waiting: 1")
		ask("n001")
		now = now.Add(period)
		ask("n002")
		ask("m")
		want(3, "; nodes waiting: 3")
	}
}

// waitingHost is a host that never hears enough to found a cluster.
type waitingHost struct {
	h         *Host
	registers [Places]Register
}

// step has it read a message, and those that it wrote to itself before.
func (w *waitingHost) step(now Time, m *Message) (messages []Envelope) {
	for {
		out := w.h.Step(now, HostInput{Registers: &w.registers, Tallies: new([Levels]*Tally), Message: m})
		if messages, m = append(messages, out.Messages...), nil; len(w.h.inbox) == 0 {
			return messages
		}
	}
}

// TestWhoLeftFoundsNothing: founders that left by order are not counted on, and status says who they are. Voters that
// left take part in nothing earlier, and say so.
func TestWhoLeftFoundsNothing(t *testing.T) {
	voted := InstanceRecord{Tried: 1, Votes: []FoundVote{{Instance: 1, Proposer: "d", Voters: []Voter{{"d", "d:7746"}, {"b", "b:7746"}, {"c", "c:7746"}}}}}
	for _, c := range []struct {
		what     string
		left     []string // of b and c
		record   InstanceRecord
		awaits   string
		proposes bool
	}{
		{"nobody left", nil, InstanceRecord{}, "no cluster yet: 3 of 3 founders have answered; they will bootstrap it after detecting no other cluster for 2s", true},
		{"one left", []string{"c"}, InstanceRecord{},
			"no cluster yet: 3 of 3 founders have answered, 1 left: run `rollcall join` on c; they will bootstrap it after detecting no other cluster for 2s", true},
		{"most left", []string{"b", "c"}, InstanceRecord{}, "no cluster yet: 3 of 3 founders have answered, 2 left: run `rollcall join` on b,c", false},
		{"a voter left", []string{"c"}, voted,
			"no cluster yet: 3 of 3 founders have answered, 1 left: run `rollcall join` on c; they will bootstrap it after detecting no other cluster for 2s", true},
	} {
		n := New(Config{
			Cluster: "story", Self: peer("a", 5), Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 2 * time.Second,
			Founders: []string{"a", "b", "c"}, Contacts: []string{"b:7746", "c:7746"},
		})
		reg, now, proposes := &Register{Incarnation: 5}, Time(time.Hour), false
		for end := now.Add(time.Minute); now.Before(end) && !proposes; now = now.Add(n.found.foundEvery(n.member)) {
			for i, name := range []string{"b", "c"} {
				s := &FoundState{QuietMS: 60_000, Record: c.record}
				for _, l := range c.left {
					s.Left = s.Left || l == name
				}
				m := &Message{Kind: MessageState, Cluster: "story", From: peer(name, uint64(6+i)), State: s}
				n.Step(now, Input{Register: reg, Tally: new(Tally), Message: m})
				proposes = proposes || n.found.proposed != (life{})
			}
		}
		want := awaiting.Founders.Reason(c.awaits)
		if len(c.left) > 0 {
			want.Code = awaiting.FounderLeft
		}
		if got := n.found.awaitingGroup(n.member, &n.join); proposes != c.proposes || got != want {
			t.Errorf("%s: proposes an instance: %v, awaits\n%v; want %v,\n%v", c.what, proposes, got, c.proposes, want)
		}
	}
}

// TestWhoLeftSaysSo: a daemon that was told to leave says so to founders.
func TestWhoLeftSaysSo(t *testing.T) {
	n := New(Config{Cluster: "story", Self: peer("a", 5), Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 2 * time.Second, Founders: []string{"a", "b"}})
	for _, order := range []Order{OrderLeave, OrderJoin} {
		n.Step(Time(time.Hour), Input{Register: &Register{Incarnation: 5}, Tally: new(Tally), Order: order})
		out := n.Step(Time(time.Hour), Input{Register: &Register{Incarnation: 5}, Tally: new(Tally), Message: &Message{Kind: MessageAsk, Cluster: "story", From: peer("b", 6)}})
		i := slices.IndexFunc(out.Messages, func(l Envelope) bool { return l.Message.Kind == MessageState })
		if s := out.Messages[i].Message.State; s == nil || s.Left != (order == OrderLeave) {
			t.Errorf("after order %v the state is %+v", order, s)
		}
	}
}

// TestWhoWasRefusedSaysWhy: a node that the leader refuses asks again seldom, and says why all the while; not when
// the leader has been silent since.
func TestWhoWasRefusedSaysWhy(t *testing.T) {
	const why = "the group leader's configuration does not list this node"
	n := New(Config{
		Cluster: "story", Self: peer("d", 5), Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 2 * time.Second,
		Founders: []string{"a", "b", "c"}, Contacts: []string{"a:7746"},
	})
	now := Time(time.Hour)
	step := func(m *Message) (asks bool) {
		for _, l := range n.Step(now, Input{Register: &Register{Incarnation: 5}, Tally: new(Tally), Message: m}).Messages {
			asks = asks || l.Message.Kind == MessageJoin
		}
		return asks
	}
	step(nil)
	refusal := &Message{Kind: MessageAnswer, Cluster: "story", From: peer("a", 6), Answer: &Answer{Status: AnswerRefused, Why: why}, Instance: 1}
	step(refusal)
	for asked := 0; asked < 3; now = now.Add(100 * time.Millisecond) {
		if said := n.found.awaitingGroup(n.member, &n.join).Text; !strings.Contains(said, why) {
			t.Fatalf("%v after the first refusal, asked %d times since, the node says only: %s", now.Since(Time(time.Hour)), asked, said)
		}
		if step(nil) {
			asked++
			step(refusal)
		}
	}
	now = now.Add(time.Minute)
	step(nil)
	if said := n.found.awaitingGroup(n.member, &n.join).Text; strings.Contains(said, why) {
		t.Errorf("a minute after the last refusal the node still says: %s", said)
	}
}

// TestLivingInstanceIsNotAbandoned: a founder that cannot reach the leader, while others can, says whom it lacks, and
// its operator has to insist before it gives up an instance that lives.
func TestLivingInstanceIsNotAbandoned(t *testing.T) {
	h := NewHost(HostConfig{Config: Config{
		Cluster: "story", Self: peer("a", 5), Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 2 * time.Second, Founders: []string{"a", "b"},
	}})
	registers := [Places]Register{{Incarnation: 5}}
	now := Time(time.Hour)
	step := func(in HostInput) (refused string) {
		in.Registers, in.Tallies = &registers, new([Levels]*Tally)
		now = now.Add(10 * time.Millisecond)
		for _, e := range h.Step(now, in).Events {
			if e.Kind == EventRefused {
				refused = e.Why
			}
		}
		return refused
	}
	told := func(leader string) *Message {
		m := &Message{Kind: MessageState, Cluster: "story", From: peer("c", 7), Instance: 3, State: &FoundState{Register: 3}}
		if leader != "" {
			m.Answer = &Answer{Status: AnswerMember, Why: leader}
		}
		return m
	}
	const lacks = "an answer from d, the leader of instance 3, followed by c"
	step(HostInput{})
	step(HostInput{Message: told("d")})
	status := h.Status(now, &registers)
	if awaits := status.Group.Reason(); awaits != awaiting.LeaderUnreachable.Reason(lacks) {
		t.Errorf("awaits %q, want %q", awaits, lacks)
	}
	if why := step(HostInput{Order: OrderAbandon, Abandon: 3}); !strings.Contains(why, lacks) || h.nodes[0].found.abandoned != 0 {
		t.Errorf("gave up instance %d; refused since %q", h.nodes[0].found.abandoned, why)
	}
	step(HostInput{Message: told("")}) // it lost its leader
	if why := step(HostInput{Order: OrderAbandon, Abandon: 2}); why != "" || h.nodes[0].found.abandoned != 2 {
		t.Errorf("gave up instance %d, not 2: %s", h.nodes[0].found.abandoned, why)
	}
	step(HostInput{Message: told("d")})
	if why := step(HostInput{Order: OrderAbandon, Abandon: 3, Force: true}); why != "" || h.nodes[0].found.abandoned != 3 {
		t.Errorf("gave up instance %d, not 3: %s", h.nodes[0].found.abandoned, why)
	}
}
