package control

import (
	"slices"
	"testing"
	"time"
)

// TestRedirectsEnd: two that send an applicant to each other are not asked without end.
func TestRedirectsEnd(t *testing.T) {
	n := New(Config{Cluster: "story", Self: Peer{Name: "n", RPC: "n:1"}, Interval: 100 * time.Millisecond, Rounds: 5, Contacts: []string{"a:1", "b:1"}})
	r, now := &Register{Incarnation: 1}, Time(time.Hour)
	asked := 0
	step := func(m *Message) {
		out := n.Step(now, Input{Register: r, Tally: new(Tally), Message: m})
		for i := range out.Messages {
			if out.Messages[i].Message.Kind == MessageJoin {
				asked++
			}
		}
	}
	during := func() int {
		before := asked
		for i := range 100 {
			to := []string{"a:1", "b:1"}[i%2]
			step(&Message{Kind: MessageAnswer, Cluster: "story", From: Peer{Name: "f", RPC: "f:1"}, Answer: &Answer{Status: AnswerRedirect, Leader: to}})
		}
		return asked - before
	}
	step(nil)
	if n := during(); n != hopsMost {
		t.Errorf("followed %d redirects at once, want %d", n, hopsMost)
	}
	now = now.Add(askEvery)
	if n := during(); n < 1 || n > 1+hopsMost {
		t.Errorf("followed %d redirects later, want 1 to %d", n, 1+hopsMost)
	}
}

// TestAsksInItsHostsInstance: a node without a register asks in the instance of the others of its host, so that no
// leader of an earlier one lets it in.
func TestAsksInItsHostsInstance(t *testing.T) {
	n := voter(Config{Self: peer("a", 7), Level: 1})
	n.elsewhere = 3
	if m := n.join.request(n.member); m.Instance != 3 {
		t.Errorf("asks in instance %d, its host is in 3", m.Instance)
	}
}

// TestAsksWhereItIsPointed: whoever is to speak for a group above asks all it knows at once; but when it was told who
// leads there, that one alone.
func TestAsksWhereItIsPointed(t *testing.T) {
	n := voter(Config{Self: peer("a", 7), Level: 1, Represents: true, Contacts: []string{"b:7746", "c:7746"}})
	n.join.hints, n.join.pointed = []string{"d:7746"}, true
	n.join.askToJoin(n.member, false)
	if asked := n.out.Messages; len(asked) != 1 || asked[0].To != "d:7746" {
		t.Errorf("pointed to d, it asks %+v", asked)
	}
}

// TestAsksContactsFirst: connections stand with these. Former voters are asked for a group's slot as well when that
// was in vain.
func TestAsksContactsFirst(t *testing.T) {
	n := voter(Config{Self: peer("a", 7), Level: 1, Represents: true, Contacts: []string{"b:7746", "c:7746"}})
	n.topVoters = []Voter{{Name: "d", RPC: "d:7746"}}
	for i, want := range [][]string{{"b:7746", "c:7746"}, {"b:7746", "c:7746", "d:7746"}} {
		n.out, n.now = Output{}, max(n.now, n.join.next)
		n.join.askToJoin(n.member, false)
		var asked []string
		for _, e := range n.out.Messages {
			asked = append(asked, e.To)
		}
		if !slices.Equal(asked, want) {
			t.Errorf("request %d goes to %v, want %v", i+1, asked, want)
		}
	}
}

// TestAsksWhomItsSeatKnows: a founder that is alone in the list of contacts asks those who voted at the top with it.
func TestAsksWhomItsSeatKnows(t *testing.T) {
	n := voter(Config{Self: peer("a", 7), Contacts: []string{"a:7746"}})
	n.topVoters = []Voter{{Name: "b", RPC: "b:7746"}}
	if asked := n.join.askable(n.member); !slices.Equal(asked, []string{"b:7746"}) {
		t.Errorf("knows of b by its seat, and asks %v", asked)
	}
}

// TestJoinsUntilItsSlotIsAnothers: a joining node of a host that has another slot as well reads rosters that are meant
// for that one. One that names nobody in its own slot may be older than the one that gave it this.
func TestJoinsUntilItsSlotIsAnothers(t *testing.T) {
	leads, seat, other := Entry{Slot: 1, Peer: peer("a", 7)}, Entry{Slot: FirstSeat + 1, Peer: peer("a", 8)}, Entry{Slot: FirstSeat + 1, Peer: peer("x", 9)}
	elsewhere := Entry{Slot: FirstSeat + 2, Peer: peer("a", 8)}
	for _, c := range []struct {
		what   string
		roster *Roster
		joins  bool
	}{
		{"names its host's other slot alone", new(Roster).With(leads), true},
		{"names nobody of its host", new(Roster).With(Entry{Slot: 2, Peer: peer("b", 6)}), true},
		{"gives its slot to another", new(Roster).With(leads).With(other), false},
		{"gives it another slot", new(Roster).With(leads).With(elsewhere), false},
	} {
		n := voter(Config{Self: peer("a", 0), Level: 1})
		n.place, n.role = SeatAt(1), roleFollower
		n.reg = Register{State: RegisterJoining, Instance: 1, Level: 1, Slot: seat.Slot, Incarnation: 8}
		joining := new(Roster).With(leads).With(seat)
		n.holdRoster(joining)
		n.rosterArrived(&Message{Kind: MessageRoster, Level: 1, Instance: 1, From: peer("r", 1), Epoch: 8, Roster: c.roster})
		if joins := n.role == roleFollower && n.rosters[0].Roster == joining; joins != c.joins {
			t.Errorf("told of a roster that %s: goes on joining: %v, want %v", c.what, joins, c.joins)
		}
	}
}

// TestJoinsThoughItsPredecessorIsNamed: the roster of the last view goes to the seat of a host that is about to have
// the slot of its group. That names the leader before, and ends nothing; one that names another in its place does.
func TestJoinsThoughItsPredecessorIsNamed(t *testing.T) {
	own := Entry{Slot: 1, Peer: peer("a", 8), Below: NewBallot(2, 0, 0)}
	for below, want := range map[Ballot]bool{NewBallot(1, 5, 0): true, own.Below: false, NewBallot(2, 1, 0): false} {
		n := voter(Config{Self: peer("a", 0), Level: 1, Represents: true})
		n.role, n.reg = roleFollower, Register{State: RegisterJoining, Instance: 1, Level: 1, Slot: own.Slot, Incarnation: 8}
		joining := new(Roster).With(own)
		n.holdRoster(joining)
		other := new(Roster).With(Entry{Slot: own.Slot, Peer: peer("x", 9), Below: below})
		n.rosterArrived(&Message{Kind: MessageRoster, Level: 1, Instance: 1, From: peer("r", 1), Epoch: 8, Roster: other})
		if joins := n.role == roleFollower && n.rosters[0].Roster == joining; joins != want {
			t.Errorf("another has its slot by %v: goes on joining: %v, want %v", below, joins, want)
		}
	}
}

// TestAsksOftenWhereFewAsk: the pause between requests grows no further than the contacts need.
func TestAsksOftenWhereFewAsk(t *testing.T) {
	for nodes, want := range map[int]time.Duration{0: 4 * time.Second, 16: 500 * time.Millisecond, 2000: 2 * time.Second, 63488: 4 * time.Second} {
		h := NewHost(HostConfig{Config: Config{Self: peer("a", 0), Inventory: [][]string{make([]string, nodes)}}, Top: 1})
		n := h.nodes[0]
		for range 10 {
			n.now = n.join.next
			n.join.askToJoin(n.member, false)
		}
		if pause := n.join.next.Since(n.now); pause > want || pause < want*3/4 {
			t.Errorf("one of %d nodes asks every %v, want %v", nodes, pause, want)
		}
	}
}

// TestOldRefusalIsVoid: that the group went on without a node may be told late, by a leader whose daemon was stopped. A
// node that hears beats again was let in since it asked, and stays.
func TestOldRefusalIsVoid(t *testing.T) {
	for _, silent := range []time.Duration{0, time.Minute} {
		n := New(Config{Cluster: "story", Self: peer("a", 5), Interval: 100 * time.Millisecond, Rounds: 5})
		now := Time(time.Hour)
		r := &Register{
			State: RegisterMember, Incarnation: 5, Instance: 1, Slot: 2, Rounds: 5, IntervalUS: 100_000,
			Promised: NewBallot(1, 1, 1), BeatBallot: NewBallot(1, 1, 1), BeatAt: now.Add(-silent),
		}
		out := n.Step(now, Input{Register: r, Tally: new(Tally), Message: &Message{
			Kind: MessageAnswer, Cluster: "story", Instance: 1, From: peer("b", 6), Answer: &Answer{Status: AnswerRemoved},
		}})
		if stays := len(out.Commands) == 0; stays != (silent == 0) {
			t.Errorf("heard the last beat %v ago: stays %v", silent, stays)
		}
	}
}

// TestSecondRefusalIsVoid: a node that asked twice is told twice that the group went on without it. By the second time
// it may have its next slot, and has heard no beat there yet.
func TestSecondRefusalIsVoid(t *testing.T) {
	for _, age := range []time.Duration{0, 5 * time.Second} {
		n := voter(Config{Self: peer("a", 0), Level: 1, Represents: true})
		n.role, n.since = roleFollower, n.now.Add(-age)
		n.reg = Register{State: RegisterJoining, Instance: 1, Level: 1, Slot: 2, Incarnation: 8}
		n.joinAnswered(&Message{Kind: MessageAnswer, Instance: 1, From: peer("b", 6), Answer: &Answer{Status: AnswerRemoved}})
		if stays := n.role == roleFollower; stays != (age == 0) {
			t.Errorf("has had its slot for %v: stays %v", age, stays)
		}
	}
}

// TestHearsGroupFormedAnew: a member hears the beats of its group's next generation, whose roster has another in its
// slot. It gives its register up, though the view there has a lower number than its own.
func TestHearsGroupFormedAnew(t *testing.T) {
	for generation, want := range map[uint16]role{1: roleFollower, 2: roleAbsent} {
		n := voter(Config{Self: peer("a", 0)})
		n.role, n.reg = roleFollower, Register{
			State: RegisterMember, Instance: 1, Slot: 1, Incarnation: 8,
			BeatBallot: NewBallot(generation, 1, 2), Committed: Commit{Ballot: NewBallot(1, 1, 2), Seq: 5},
		}
		roster := new(Roster).With(Entry{Slot: 1, Peer: peer("a", 7)})
		n.rosterArrived(&Message{Kind: MessageRoster, Instance: 1, From: peer("b", 1), Version: uint64(generation), Epoch: 4, Roster: roster})
		if n.role != want {
			t.Errorf("told of view 4 of generation %d it is %s, want %s", generation, roleNames[n.role], roleNames[want])
		}
	}
}
