package hierarchy

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
)

// TestDecreeObeyedOnce: a host that began its group by decree and has no part in it any more does not begin it again in
// that generation, though a root that was elected anew sends the decree again.
func TestDecreeObeyedOnce(t *testing.T) {
	const slot, above = 4, rules.Place(2)
	h := NewHost(protocol.HostConfig{
		Config: protocol.Config{Cluster: "story", Self: peer("a", 0), Group: slot, Interval: 100 * time.Millisecond, Rounds: 5},
		Top:    1,
	})
	h.now, h.in = rules.Time(time.Hour), &protocol.HostInput{Registers: new([rules.Places]rules.Register)}
	h.ensureNode(above)
	roster := (&rules.Roster{}).With(rules.Entry{Slot: slot, Peer: peer("a", 77), Below: rules.NewBallot(2, 0, 0)})
	h.nodes[above].ForTest().HoldRoster(roster)
	reg := &h.in.Registers[above]
	reg.State, reg.Instance, reg.Slot, reg.Incarnation = rules.RegisterMember, 3, slot, 77
	reg.Committed = rules.Commit{Seq: 5, Roster: roster.Version()}
	for _, tc := range []struct {
		begun, decreed uint16
		obeyed         bool
	}{{0, 2, true}, {1, 2, true}, {2, 2, false}, {1, 3, false}} {
		reg.Below.Generation = tc.begun
		if got := h.appointed(&protocol.Message{
			Kind: protocol.MessageDecree, Level: 0, Group: slot, Instance: 3, Version: uint64(tc.decreed),
		}); got != tc.obeyed {
			t.Errorf("generation %d, after it began %d: obeyed %v", tc.decreed, tc.begun, got)
		}
	}
}

// TestOneInstanceAHost: a host that has a part in a later instance gives up what it holds of the one before, and
// takes no place in that any more.
func TestOneInstanceAHost(t *testing.T) {
	step := func(m *protocol.Message, set func(r *[rules.Places]rules.Register)) []rules.Command {
		h, r := host2("a"), new([rules.Places]rules.Register)
		for p := range r {
			r[p].Incarnation = uint64(70 + p)
		}
		r[2].State, r[2].Instance, r[2].Level, r[2].Slot = rules.RegisterMember, 2, 1, 4
		set(r)
		return h.Step(h.now, protocol.HostInput{Registers: r, Tallies: new([rules.Levels]*rules.Tally), Message: m}).Commands
	}
	gaveUp := step(nil, func(r *[rules.Places]rules.Register) { r[0].State, r[0].Instance = rules.RegisterMember, 1 })
	if !slices.ContainsFunc(gaveUp, func(c rules.Command) bool { return c.Kind == rules.CommandVacate && c.Level == 0 }) {
		t.Errorf("it keeps its register: %+v", gaveUp)
	}
	for instance, want := range map[uint32]bool{1: false, 2: true} {
		roster := (&rules.Roster{}).With(rules.Entry{Slot: 5, Peer: peer("a", 70)})
		m := &protocol.Message{Kind: protocol.MessageRoster, Cluster: "story", From: peer("b", 9), Instance: instance, Roster: roster}
		joined := step(m, func(*[rules.Places]rules.Register) {})
		if got := slices.ContainsFunc(joined, func(c rules.Command) bool { return c.Kind == rules.CommandJoin }); got != want {
			t.Errorf("a roster of instance %d: joined %v, want %v", instance, got, want)
		}
	}
}

// TestSeatWaitsForJoin: while a join is under way a free seat is given to nobody, and the leader looks at it again an
// interval later, not at once.
func TestSeatWaitsForJoin(t *testing.T) {
	n := voter(protocol.Config{Self: rules.Peer{Name: "a"}, Level: 1})
	n.ResetLeader(consensus.Proposer{Decided: true, View: rules.Proposal{New: rules.Of(rules.FirstSeat)}})
	n.Leader.Admitter.Batch.Roster = &rules.Roster{}
	h, v := &places{now: rules.Time(time.Minute), deadline: rules.MaxTime}, new(invitations)
	v.vacantSince[1], v.taken[1] = rules.Time(time.Second), rules.Of(rules.FirstSeat)
	if v.send(h, 1, n.Handle()) || h.deadline != h.now.Add(n.Cfg.Interval) {
		t.Errorf("looks again %v later", h.deadline.Since(h.now))
	}
}

// TestAnnouncedToMembers: a host whose group is in the cluster has no use for the word of who leads it, and makes
// no node for a seat that it has not.
func TestAnnouncedToMembers(t *testing.T) {
	for _, in := range []bool{false, true} {
		h := NewHost(protocol.HostConfig{Config: protocol.Config{Cluster: "story", Self: peer("a", 0), Founders: []string{"f"}}, Top: 1})
		var registers [rules.Places]rules.Register
		h.in = &protocol.HostInput{Registers: &registers}
		if in {
			h.nodes[0].ForTest().Role = member.Follower
		}
		h.route(&protocol.Message{Kind: protocol.MessageState, Cluster: "story", Level: 1, From: peer("x", 9), State: &record.FoundState{Register: 1}})
		if made := h.nodes[rules.SeatAt(1)] != nil; made == in {
			t.Errorf("in a group: %v; a node for a seat: %v", in, made)
		}
	}
}

// TestLaterInstanceOutlivesAll: a host in several groups that is told of a later instance gives all its registers up,
// and asks there, be it that it holds a seat or not.
func TestLaterInstanceOutlivesAll(t *testing.T) {
	for _, places := range [][]rules.Place{{0}, {0, rules.SeatAt(1)}, {0, rules.LeaderAt(1)}} {
		h := NewHost(protocol.HostConfig{Top: 1, Config: protocol.Config{
			Cluster: "story", Self: peer("a", 77), Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 10 * time.Second,
			Founders: []string{"f"}, Contacts: []string{"a:7746", "f:7746"},
		}})
		var registers [rules.Places]rules.Register
		for p := range registers {
			registers[p].Incarnation = 77
		}
		for _, p := range places {
			registers[p].State, registers[p].Instance, registers[p].Level = rules.RegisterMember, 2, p.Level()
			registers[p].Slot = map[rules.Place]uint16{0: 3, rules.SeatAt(1): rules.FirstSeat + 1, rules.LeaderAt(1): 4}[p]
		}
		now, asks := rules.Time(time.Hour), 0
		step := func(m *protocol.Message) {
			out := h.Step(now, protocol.HostInput{Registers: &registers, Tallies: new([rules.Levels]*rules.Tally), Message: m})
			for _, c := range out.Commands {
				if c.Kind == rules.CommandVacate {
					registers[c.Place()] = rules.Register{Incarnation: 78}
				}
			}
			for _, l := range out.Messages {
				if l.To == "x:7746" && l.Message.Kind == protocol.MessageJoin && l.Message.Level == 0 {
					asks++
				}
			}
		}
		held := func() (n int) {
			for p := range registers {
				if registers[p].State != rules.RegisterVacant {
					n++
				}
			}
			return n
		}
		told := func(instance uint32) {
			step(&protocol.Message{
				Kind: protocol.MessageState, Cluster: "story", Level: 1, Instance: instance, From: peer("x", 9),
				State: &record.FoundState{
					Register: instance,
					Record:   record.InstanceRecord{Instance: instance, Epoch: 3, Voters: []record.Voter{{Name: "x", RPC: "x:7746"}}},
				},
			})
		}
		step(nil)
		told(2)
		if n := held(); n != len(places) {
			t.Fatalf("places %v: told of its own instance it holds %d registers", places, n)
		}
		told(3)
		for range 100 {
			now = now.Add(100 * time.Millisecond)
			step(nil)
		}
		if n := held(); n != 0 || asks == 0 {
			t.Errorf("places %v: holds registers of the earlier instance: %d; asked there %d times", places, n, asks)
		}
	}
}
