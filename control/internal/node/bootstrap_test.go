package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/internal/bootstrap"
	"rollcall/control/internal/fixture"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// newFounder returns a node without a register, with the cluster name and the timing that these tests share.
func newFounder(c protocol.Config) *Node {
	c.Cluster, c.Interval, c.Rounds, c.FoundWait = "story", 100*time.Millisecond, 5, 2*time.Second
	return New(c)
}

// stepUntilProposed gives a founder answers from another founder that may vote, until it proposes an instance. It
// returns the time after that.
func stepUntilProposed(t *testing.T, n *Node, other rules.Peer, step func(now rules.Time, m *protocol.Message)) rules.Time {
	t.Helper()
	now := rules.Time(time.Hour)
	for ; n.Founder.Proposed == (record.Lifetime{}); now = now.Add(bootstrap.PollInterval(n.ForBootstrap())) {
		if now > rules.Time(2*time.Hour) {
			t.Fatal("the founder made no proposal within an hour")
		}
		step(now, &protocol.Message{Kind: protocol.MessageState, Cluster: "story", From: other, State: &record.BootstrapState{QuietMS: 60_000}})
	}
	return now
}

// TestBootstrapStateIsDiscarded checks that a founder keeps no bootstrap state once its instance has started.
func TestBootstrapStateIsDiscarded(t *testing.T) {
	n := newFounder(protocol.Config{Self: fixture.Peer("a", 5), Founders: []string{"a", "b"}, Contacts: []string{"b:7746"}})
	reg := &rules.Register{Incarnation: 5}
	step := func(now rules.Time, m *protocol.Message) {
		n.Step(now, protocol.Input{Register: reg, Tally: new(rules.Tally), Message: m})
	}
	b := fixture.Peer("b", 6)
	now := stepUntilProposed(t, n, b, func(now rules.Time, m *protocol.Message) {
		n.Founder.CountWaiting(n.ForBootstrap(), now, "m")
		step(now, m)
	})
	step(now, &protocol.Message{Kind: protocol.MessageVote, Cluster: "story", Instance: n.Founder.Proposed.Instance, From: b})
	if f := &n.Founder; n.Role != member.Leader || f.Waiting.Current != nil || f.States != nil ||
		f.Roster != nil || f.Votes != nil || f.Evidence.Instance != 0 {
		t.Errorf("the founder leads: %v; its bootstrap state is %+v", n.Role == member.Leader, n.Founder)
	}
}

// TestProposerWaitsForLateVotes checks that a founder repeats its proposal while no other founder could vote, and
// starts that instance however late the vote arrives. If another founder becomes available, it proposes the next
// instance instead.
func TestProposerWaitsForLateVotes(t *testing.T) {
	for _, other := range []bool{false, true} {
		n := newFounder(protocol.Config{Self: fixture.Peer("a", 5), Founders: []string{"a", "b", "c"}, Contacts: []string{"b:7746", "c:7746"}})
		reg := &rules.Register{Incarnation: 5}
		proposals := map[uint32]int{}
		step := func(now rules.Time, m *protocol.Message) {
			out := n.Step(now, protocol.Input{Register: reg, Tally: new(rules.Tally), Message: m})
			for i := range out.Messages {
				if m := &out.Messages[i].Message; m.Kind == protocol.MessagePropose {
					proposals[m.Instance]++
				}
			}
		}
		ready := func(p rules.Peer) *protocol.Message {
			return &protocol.Message{Kind: protocol.MessageState, Cluster: "story", From: p, State: &record.BootstrapState{QuietMS: 60_000}}
		}
		b, c := fixture.Peer("b", 6), fixture.Peer("c", 7)
		now := stepUntilProposed(t, n, b, step)
		for end := now.Add(30 * time.Second); now.Before(end); now = now.Add(bootstrap.PollInterval(n.ForBootstrap())) {
			// Founder b is still writing its vote to disk.
			if other {
				step(now, ready(c))
			} else {
				step(now, nil)
			}
		}
		voter, number, asked := b, uint32(1), proposals[1] > 1
		if other {
			// The proposer asks b again while b's last answer is younger than a turn.
			voter, number, asked = c, 2, proposals[1] == 3 && proposals[2] > 1
		}
		if !asked {
			t.Errorf("another founder answers: %v; proposals per instance: %v", other, proposals)
		}
		step(now, &protocol.Message{Kind: protocol.MessageVote, Cluster: "story", Instance: number, From: voter})
		if n.Role != member.Leader || len(proposals) != int(number) {
			t.Errorf("another founder answers: %v; the node leads after the vote for instance %d: %v; proposals per instance: %v",
				other, number, n.Role == member.Leader, proposals)
		}
	}
}

// TestVoteIsRepeated checks that a founder repeats a vote on request, because the vote may have been lost, unless it
// has since voted for a later instance.
func TestVoteIsRepeated(t *testing.T) {
	n := newFounder(protocol.Config{Self: fixture.Peer("b", 6), Founders: []string{"a", "b", "c"}, Contacts: []string{"a:7746", "c:7746"}})
	reg, now := &rules.Register{Incarnation: 6}, rules.Time(time.Hour)
	votes := func(from rules.Peer, instance uint32, known record.InstanceRecord) (votes int) {
		m := &protocol.Message{
			Kind: protocol.MessagePropose, Cluster: "story", Instance: instance, From: from, State: &record.BootstrapState{Record: known},
			Roster: &rules.Roster{Entries: []rules.Entry{{Slot: 0, Peer: from}, {Slot: 1, Peer: fixture.Peer("b", 6)}}},
		}
		out := n.Step(now, protocol.Input{Register: reg, Tally: new(rules.Tally), Message: m})
		for i := range out.Messages {
			if l := &out.Messages[i]; l.Message.Kind == protocol.MessageVote && l.Message.Instance == instance && l.To == from.RPC {
				votes++
			}
		}
		return votes
	}
	n.Step(now, protocol.Input{Register: reg, Tally: new(rules.Tally)})
	now = now.Add(3 * time.Second)
	a, c := fixture.Peer("a", 5), fixture.Peer("c", 7)
	for _, which := range []string{"first", "repeated"} {
		if votes(a, 1, record.InstanceRecord{}) != 1 {
			t.Fatalf("the founder sent no %s vote", which)
		}
	}
	if votes(c, 1, n.Record.InstanceRecord) != 0 {
		t.Error("the founder voted for two proposals of the same instance")
	}
	if votes(c, 2, n.Record.InstanceRecord) != 1 || votes(a, 1, record.InstanceRecord{}) != 0 {
		t.Error("the founder did not vote for the later instance, or repeated its vote for the earlier one")
	}
}

// TestFounderRemembersReportedVoters checks that the voters that another node has reported keep a founder from
// bootstrapping, even after that node falls silent.
func TestFounderRemembersReportedVoters(t *testing.T) {
	for _, heard := range []bool{false, true} {
		n := New(protocol.Config{
			Cluster: "story", Self: fixture.Peer("a", 5), Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 2 * time.Second,
			Founders: []string{"a"}, Contacts: []string{"m:7746"},
			Record: record.InstanceRecord{Instance: 1, Epoch: 4, Voters: []record.Voter{{Name: "m", RPC: "m:7746"}}, Tried: 1},
		})
		reg, now := &rules.Register{Incarnation: 5}, rules.Time(time.Hour)
		var kept *record.InstanceRecord
		step := func(m *protocol.Message) {
			out := n.Step(now, protocol.Input{Register: reg, Tally: new(rules.Tally), Message: m})
			if out.Record != nil {
				kept = out.Record
			}
		}
		if heard {
			step(&protocol.Message{Kind: protocol.MessageState, Cluster: "story", Instance: 1, From: fixture.Peer("x", 7),
				State: &record.BootstrapState{
					Register: 1, Record: record.InstanceRecord{Instance: 1, Epoch: 9, Voters: []record.Voter{{Name: "x", RPC: "x:7746"}}},
				}})
			if kept == nil || kept.Epoch != 9 || len(kept.Voters) != 1 || kept.Voters[0].Name != "x" {
				t.Fatalf("the founder recorded %+v, want epoch 9 with voter x", kept)
			}
		}
		for end := now.Add(time.Minute); now.Before(end); now = now.Add(bootstrap.PollInterval(n.ForBootstrap())) {
			step(&protocol.Message{
				Kind: protocol.MessageState, Cluster: "story", From: fixture.Peer("m", 6), State: &record.BootstrapState{QuietMS: 60_000},
			})
		}
		if proposed := n.Founder.Proposed != (record.Lifetime{}) || n.Role == member.Leader; proposed == heard {
			t.Errorf("the founder heard of another voter: %v; it proposed an instance: %v", heard, proposed)
		}
	}
}

// TestNewInformationInvalidatesVotes checks that a vote starts no instance if the proposer has meanwhile heard from a
// member, has learned of voters that it did not ask, or finds that its own host holds a register.
func TestNewInformationInvalidatesVotes(t *testing.T) {
	last := record.InstanceRecord{Instance: 1, Epoch: 4, Voters: []record.Voter{{Name: "b", RPC: "b:7746"}}, Tried: 1}
	newer := &record.BootstrapState{
		Record:  record.InstanceRecord{Instance: 1, Epoch: 9, Voters: []record.Voter{{Name: "x", RPC: "x:7746"}}},
		QuietMS: 60_000,
	}
	for what, heard := range map[string]func(n *Node) *protocol.Message{
		"nothing": func(*Node) *protocol.Message { return nil },
		"a member": func(*Node) *protocol.Message {
			return &protocol.Message{
				Kind: protocol.MessageState, Cluster: "story", From: fixture.Peer("x", 7), State: &record.BootstrapState{Register: 1},
			}
		},
		"other voters": func(*Node) *protocol.Message {
			return &protocol.Message{Kind: protocol.MessageState, Cluster: "story", From: fixture.Peer("m", 6), State: newer}
		},
		"its own host": func(n *Node) *protocol.Message {
			n.HostInstance = 1
			return nil
		},
	} {
		n := newFounder(protocol.Config{Self: fixture.Peer("a", 5), Founders: []string{"a", "b"}, Contacts: []string{"b:7746"}, Record: last})
		reg, b := &rules.Register{Incarnation: 5}, fixture.Peer("b", 6)
		step := func(now rules.Time, m *protocol.Message) {
			n.Step(now, protocol.Input{Register: reg, Tally: new(rules.Tally), Message: m})
		}
		now := stepUntilProposed(t, n, b, step)
		if m := heard(n); m != nil {
			step(now, m)
		}
		step(now, &protocol.Message{Kind: protocol.MessageVote, Cluster: "story", Instance: n.Founder.Proposed.Instance, From: b})
		if begun := n.Role == member.Leader; begun != (what == "nothing") {
			t.Errorf("the founder heard of %s before the vote; it started the instance: %v", what, begun)
		}
	}
}

// TestFirstViewNamesIncarnationThatVoted covers a founder that reboots between its answer and its vote. The proposer
// must withdraw, and soon propose the next instance with the new incarnation.
func TestFirstViewNamesIncarnationThatVoted(t *testing.T) {
	answered, rebooted := fixture.Peer("b", 6), fixture.Peer("b", 7)
	n := newFounder(protocol.Config{Self: fixture.Peer("a", 5), Founders: []string{"a", "b"}, Contacts: []string{"b:7746"}})
	reg := &rules.Register{Incarnation: 5}
	step := func(now rules.Time, m *protocol.Message) {
		n.Step(now, protocol.Input{Register: reg, Tally: new(rules.Tally), Message: m})
	}
	now := stepUntilProposed(t, n, answered, step)
	if step(now, &protocol.Message{Kind: protocol.MessageVote, Cluster: "story", Instance: 1, From: rebooted}); n.Role == member.Leader {
		t.Fatal("the instance begins with the vote of an incarnation that was not proposed")
	}
	now = now.Add(bootstrap.PollInterval(n.ForBootstrap()))
	step(now, &protocol.Message{Kind: protocol.MessageState, Cluster: "story", From: rebooted, State: &record.BootstrapState{QuietMS: 60_000}})
	step(now, &protocol.Message{Kind: protocol.MessageVote, Cluster: "story", Instance: 2, From: rebooted})
	if n.Role != member.Leader || n.Rosters[0].Held(&rebooted) == nil {
		t.Error("the next instance does not begin with the new incarnation")
	}
}

// TestVotingWithdrawsOwnProposal checks that a founder withdraws its own proposal when it votes for another, so that
// late votes for its own start no instance.
func TestVotingWithdrawsOwnProposal(t *testing.T) {
	n := newFounder(protocol.Config{Self: fixture.Peer("a", 5), Founders: []string{"a", "b", "c"}, Contacts: []string{"b:7746", "c:7746"}})
	reg := &rules.Register{Incarnation: 5}
	var votes []uint32
	step := func(now rules.Time, m *protocol.Message) {
		out := n.Step(now, protocol.Input{Register: reg, Tally: new(rules.Tally), Message: m})
		for i := range out.Messages {
			if l := &out.Messages[i]; l.Message.Kind == protocol.MessageVote {
				votes = append(votes, l.Message.Instance)
			}
		}
	}
	b := fixture.Peer("b", 6)
	now := stepUntilProposed(t, n, b, step)
	own := n.Record.InstanceRecord
	step(now, &protocol.Message{
		Kind: protocol.MessagePropose, Cluster: "story", Instance: 2, From: b, State: &record.BootstrapState{Record: own},
		Roster: &rules.Roster{Entries: []rules.Entry{{Slot: 0, Peer: fixture.Peer("a", 5)}, {Slot: 1, Peer: b}}},
	})
	if len(votes) != 1 || votes[0] != 2 {
		t.Fatalf("the founder voted for instances %v, want 2", votes)
	}
	for _, from := range []rules.Peer{b, fixture.Peer("c", 7)} {
		step(now, &protocol.Message{Kind: protocol.MessageVote, Cluster: "story", Instance: 1, From: from})
	}
	if n.Role != member.Absent || record.HasVote(&n.Record.InstanceRecord, record.Lifetime{Instance: 1, Generation: 1}, "a") ||
		!record.HasVote(&n.Record.InstanceRecord, record.Lifetime{Instance: 2, Generation: 1}, "b") {
		t.Errorf("the founder leads: %v; it has recorded votes %+v", n.Role == member.Leader, n.Record.Votes)
	}
}

// TestVoterDelaysOwnProposal checks that a founder makes no proposal for a while after it has voted for another.
// Otherwise founders could outbid each other forever.
func TestVoterDelaysOwnProposal(t *testing.T) {
	n := newFounder(protocol.Config{Self: fixture.Peer("b", 6), Founders: []string{"a", "b", "c"}, Contacts: []string{"a:7746", "c:7746"}})
	now := rules.Time(time.Hour)
	step := func(m *protocol.Message) {
		n.Step(now, protocol.Input{Register: &rules.Register{Incarnation: 6}, Tally: new(rules.Tally), Message: m})
	}
	step(nil)
	now = now.Add(3 * time.Second)
	step(&protocol.Message{
		Kind: protocol.MessagePropose, Cluster: "story", Instance: 1, From: fixture.Peer("a", 5), State: &record.BootstrapState{},
		Roster: &rules.Roster{Entries: []rules.Entry{{Slot: 0, Peer: fixture.Peer("a", 5)}, {Slot: 1, Peer: fixture.Peer("b", 6)}}},
	})
	voted := now
	for n.Founder.Proposed == (record.Lifetime{}) && now.Since(voted) < time.Minute {
		now = now.Add(100 * time.Millisecond)
		for _, from := range []rules.Peer{fixture.Peer("a", 5), fixture.Peer("c", 7)} {
			step(&protocol.Message{
				Kind: protocol.MessageState, Cluster: "story", From: from,
				State: &record.BootstrapState{QuietMS: 60_000, Record: n.Record.InstanceRecord},
			})
		}
	}
	if waited := now.Since(voted); waited < n.Cfg.FoundWait || waited >= time.Minute {
		t.Errorf("the founder proposed an instance %v after it voted for another", waited)
	}
}

// TestProposerSkipsWaitIfAllAnswered checks that a founder waits only for old leases if every node that could know of
// a running instance has ruled one out. It must wait longer if an answer is missing or suggests a running instance.
func TestProposerSkipsWaitIfAllAnswered(t *testing.T) {
	voters := []record.Voter{{Name: "a", RPC: "a:7746"}, {Name: "b", RPC: "b:7746"}, {Name: "m", RPC: "m:7746"}}
	closed := record.InstanceRecord{Instance: 3, Epoch: 7, Voters: voters, Closed: true, ClosedAt: 8, Tried: 3}
	open := closed
	open.Closed, open.ClosedAt = false, 0
	state := func(name string, s record.BootstrapState) *protocol.Message {
		return &protocol.Message{Kind: protocol.MessageState, Cluster: "story", From: fixture.Peer(name, 6), State: &s}
	}
	join := func(instance uint32) *protocol.Message {
		return &protocol.Message{Kind: protocol.MessageJoin, Cluster: "story", Instance: instance, From: fixture.Peer("m", 8)}
	}
	b, c, noIncarnation := state("b", record.BootstrapState{}), state("c", record.BootstrapState{}), state("b", record.BootstrapState{})
	noIncarnation.From.Incarnation = 0
	for _, test := range []struct {
		what   string
		record record.InstanceRecord
		heard  []*protocol.Message
		want   uint32 // the proposed instance, or 0 if the founder waits
	}{
		{"all answer, and there was no instance", record.InstanceRecord{}, []*protocol.Message{b, c, join(0)}, 1},
		{"a founder does not answer", record.InstanceRecord{}, []*protocol.Message{b, join(0)}, 0},
		{"a founder has no incarnation yet", record.InstanceRecord{}, []*protocol.Message{noIncarnation, c, join(0)}, 0},
		{"another node has not asked to join", record.InstanceRecord{}, []*protocol.Message{b, c}, 0},
		{"another node holds a register", record.InstanceRecord{}, []*protocol.Message{b, c, join(2)}, 0},
		{"a founder holds a register", record.InstanceRecord{}, []*protocol.Message{state("b", record.BootstrapState{Register: 2}), c, join(0)}, 0},
		{"a founder knows of an instance", record.InstanceRecord{},
			[]*protocol.Message{state("b", record.BootstrapState{Record: open}), c, join(0)}, 0},
		{"all answer, and the other founders lost their records of a closed instance", closed, []*protocol.Message{b, c}, 4},
		{"a majority of a closed instance's voters may hold registers", closed,
			[]*protocol.Message{state("b", record.BootstrapState{Register: 3}), c}, 0},
		{"all answer, and the last instance may be running", open, []*protocol.Message{b, c, join(0)}, 0},
		{"the other voters continued after the shutdown", closed, []*protocol.Message{state("b", record.BootstrapState{
			Record: record.InstanceRecord{Instance: 3, Epoch: 8, Voters: []record.Voter{voters[1], {Name: "c", RPC: "c:7746"}}},
		}), c, join(0)}, 0},
		{"a founder recorded the same voters at a later epoch", closed, []*protocol.Message{state("b", record.BootstrapState{
			Record: record.InstanceRecord{Instance: 3, Epoch: 8, Voters: voters},
		}), c, join(0)}, 4},
		{"the cluster returned to the same voters after the shutdown", closed, []*protocol.Message{state("b", record.BootstrapState{
			Record: record.InstanceRecord{Instance: 3, Epoch: 9, Voters: voters},
		}), c, join(0)}, 0},
	} {
		n := New(protocol.Config{
			Cluster: "story", Self: fixture.Peer("a", 5), Interval: 100 * time.Millisecond,
			Rounds: 5, FoundWait: 10 * time.Second, Record: test.record,
			Founders: []string{"a", "b", "c"}, Contacts: []string{"b:7746", "c:7746"}, Inventory: [][]string{{"a", "b"}, {"c", "m"}},
		})
		hearAt := func(now rules.Time) {
			for _, m := range append([]*protocol.Message{nil}, test.heard...) {
				n.Step(now, protocol.Input{Register: &rules.Register{Incarnation: 5}, Tally: new(rules.Tally), Message: m})
			}
		}
		if hearAt(rules.Time(time.Hour)); test.record.Closed && test.want != 0 {
			if n.Founder.Proposed.Instance != 0 {
				t.Errorf("%s: the founder does not wait for the leases of the closed instance", test.what)
			}
			hearAt(rules.Time(time.Hour + 3*time.Second))
		} else {
			hearAt(rules.Time(time.Hour + 600*time.Millisecond)) // The leases have ended.
		}
		if n.Founder.Proposed.Instance != test.want {
			t.Errorf("%s: the founder proposed instance %d, want %d", test.what, n.Founder.Proposed.Instance, test.want)
		}
	}
}

// TestVoterSkipsWaitIfAllFoundersTakePart checks that a founder votes before FoundWait has passed if the proposal
// includes all founders or the votes will prove that the last instance has ended. It must not do so for a new cluster
// after it has heard from a member.
func TestVoterSkipsWaitIfAllFoundersTakePart(t *testing.T) {
	for _, test := range []struct {
		what   string
		with   []string
		record record.InstanceRecord
		heard  bool
		want   bool
	}{
		{"all founders", []string{"a", "b", "c"}, record.InstanceRecord{}, false, true},
		{"all founders, after a closed instance", []string{"a", "b", "c"}, record.InstanceRecord{Instance: 3, Closed: true}, false, true},
		{"a majority of the founders", []string{"a", "b"}, record.InstanceRecord{}, false, false},
		{"all founders, after an instance whose end the votes prove", []string{"a", "b", "c"}, record.InstanceRecord{Instance: 3}, false, true},
		{"all founders, after a member was heard", []string{"a", "b", "c"}, record.InstanceRecord{}, true, false},
	} {
		n := New(protocol.Config{
			Cluster: "story", Self: fixture.Peer("b", 6), Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 10 * time.Second,
			Founders: []string{"a", "b", "c"}, Contacts: []string{"a:7746", "c:7746"},
		})
		now := rules.Time(time.Hour)
		step := func(m *protocol.Message) protocol.Output {
			now = now.Add(time.Millisecond)
			return n.Step(now, protocol.Input{Register: &rules.Register{Incarnation: 6}, Tally: new(rules.Tally), Message: m})
		}
		step(nil)
		if test.heard {
			step(&protocol.Message{
				Kind: protocol.MessageAnswer, Cluster: "story", Instance: 1, From: fixture.Peer("m", 7),
				Answer: &protocol.Answer{Status: protocol.AnswerWaiting},
			})
		}
		now = now.Add(n.Cfg.LeaseLength() * 5 / 4)
		out := step(&protocol.Message{
			Kind: protocol.MessagePropose, Cluster: "story", Instance: 4, From: fixture.Peer("a", 5),
			Roster: fixture.Roster(test.with...), State: &record.BootstrapState{Record: test.record},
		})
		if votes := slices.ContainsFunc(out.Messages, func(l protocol.Envelope) bool {
			return l.Message.Kind == protocol.MessageVote
		}); votes != test.want {
			t.Errorf("proposal with %s: the founder voted: %v, want %v", test.what, votes, test.want)
		}
	}
}

// TestRebootedVoterWaitsForOldLease checks that a node that has just rebooted votes for the next lifetime only after
// any lease that it helped to extend has ended.
func TestRebootedVoterWaitsForOldLease(t *testing.T) {
	n := New(protocol.Config{
		Cluster: "story", Self: fixture.Peer("b", 6), Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 10 * time.Second,
		Founders: []string{"a", "b", "c"},
	})
	began := rules.Time(time.Hour)
	voted := func(at rules.Time, m *protocol.Message) bool {
		out := n.Step(at, protocol.Input{Register: &rules.Register{Incarnation: 6}, Tally: new(rules.Tally), Message: m})
		return slices.ContainsFunc(out.Messages, func(l protocol.Envelope) bool { return l.Message.Kind == protocol.MessageVote })
	}
	proposal := &protocol.Message{
		Kind: protocol.MessagePropose, Cluster: "story", Instance: 4, From: fixture.Peer("a", 5),
		Roster: fixture.Roster("a", "b", "c"), State: &record.BootstrapState{Record: record.InstanceRecord{Instance: 3}},
	}
	if voted(began, nil) || voted(began.Add(n.Cfg.LeaseLength()), proposal) {
		t.Error("the node voted while the old lease may still run")
	}
	if at := n.Deadline(); !voted(at, nil) || at.Since(began) > 2*n.Cfg.LeaseLength() {
		t.Errorf("the node did not vote as soon as the lease had ended; its next step was %v after its start", at.Since(began))
	}
}

// TestProposalIsRepeatedEverySecond covers a founder of an older release, which ignores proposals until its FoundWait
// has passed. The proposer must ask it once a second, so that bootstrapping is no slower than with only such founders.
func TestProposalIsRepeatedEverySecond(t *testing.T) {
	n := New(protocol.Config{
		Cluster: "story", Self: fixture.Peer("a", 5), Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 10 * time.Second,
		Founders: []string{"a", "b"}, Contacts: []string{"b:7746"}, Inventory: [][]string{{"a", "b"}},
	})
	now, asked := rules.Time(time.Hour), 0
	for since := time.Duration(0); since < 10*time.Second; since += 100 * time.Millisecond {
		out := n.Step(now.Add(since), protocol.Input{Register: &rules.Register{Incarnation: 5}, Tally: new(rules.Tally), Message: &protocol.Message{
			Kind: protocol.MessageState, Cluster: "story", From: fixture.Peer("b", 6),
			State: &record.BootstrapState{QuietMS: uint64(since / time.Millisecond)},
		}})
		for i := range out.Messages {
			if m := &out.Messages[i].Message; m.Kind == protocol.MessagePropose && m.Instance == 1 {
				asked++
			}
		}
	}
	if asked != 10 || n.Founder.Proposed.Instance != 1 {
		t.Errorf("the proposer asked %d times in 10 s, and now proposes instance %d; want 10 times and instance 1",
			asked, n.Founder.Proposed.Instance)
	}
}

// TestFoundersThatLeftDoNotCount checks that founders that left at the operator's request do not count toward the
// majority, and that the status names them. They still count as voters that have given up an earlier lifetime.
func TestFoundersThatLeftDoNotCount(t *testing.T) {
	voted := record.InstanceRecord{
		Tried: 1,
		Votes: []record.BootstrapVote{{
			Instance: 1, Proposer: "d",
			Voters: []record.Voter{{Name: "d", RPC: "d:7746"}, {Name: "b", RPC: "b:7746"}, {Name: "c", RPC: "c:7746"}},
		}},
	}
	for _, c := range []struct {
		what     string
		left     []string // a subset of b and c
		record   record.InstanceRecord
		awaits   string
		proposes bool
	}{
		{"no founder left", nil, record.InstanceRecord{},
			"no cluster yet: 3 of 3 founders have answered; they will bootstrap it after detecting no other cluster for 2s", true},
		{"one founder left", []string{"c"}, record.InstanceRecord{},
			"no cluster yet: 3 of 3 founders have answered, 1 left: run `rollcall join` on c; they will bootstrap it after detecting no other cluster for 2s",
			true},
		{"a majority left", []string{"b", "c"}, record.InstanceRecord{},
			"no cluster yet: 3 of 3 founders have answered, 2 left: run `rollcall join` on b,c", false},
		{"a voter left", []string{"c"}, voted,
			"no cluster yet: 3 of 3 founders have answered, 1 left: run `rollcall join` on c; they will bootstrap it after detecting no other cluster for 2s",
			true},
	} {
		n := newFounder(protocol.Config{Self: fixture.Peer("a", 5), Founders: []string{"a", "b", "c"}, Contacts: []string{"b:7746", "c:7746"}})
		reg, now, proposes := &rules.Register{Incarnation: 5}, rules.Time(time.Hour), false
		for end := now.Add(time.Minute); now.Before(end) && !proposes; now = now.Add(bootstrap.PollInterval(n.ForBootstrap())) {
			for i, name := range []string{"b", "c"} {
				s := &record.BootstrapState{QuietMS: 60_000, Record: c.record}
				for _, l := range c.left {
					s.Left = s.Left || l == name
				}
				m := &protocol.Message{Kind: protocol.MessageState, Cluster: "story", From: fixture.Peer(name, uint64(6+i)), State: s}
				n.Step(now, protocol.Input{Register: reg, Tally: new(rules.Tally), Message: m})
				proposes = proposes || n.Founder.Proposed != (record.Lifetime{})
			}
		}
		want := awaiting.Founders.Reason(c.awaits)
		if len(c.left) > 0 {
			want.Code = awaiting.FounderLeft
		}
		if got := n.Founder.Awaiting(n.ForBootstrap()); proposes != c.proposes || got != want {
			t.Errorf("%s: proposes an instance: %v, awaits\n%v; want %v,\n%v", c.what, proposes, got, c.proposes, want)
		}
	}
}

// TestStateReportsThatNodeLeft checks that a node's answer to a founder shows whether it has left at the operator's
// request.
func TestStateReportsThatNodeLeft(t *testing.T) {
	n := newFounder(protocol.Config{Self: fixture.Peer("a", 5), Founders: []string{"a", "b"}})
	for _, command := range []protocol.Command{protocol.CommandLeave, protocol.CommandJoin} {
		n.Step(rules.Time(time.Hour), protocol.Input{Register: &rules.Register{Incarnation: 5}, Tally: new(rules.Tally), Command: command})
		out := n.Step(rules.Time(time.Hour), protocol.Input{
			Register: &rules.Register{Incarnation: 5}, Tally: new(rules.Tally),
			Message: &protocol.Message{Kind: protocol.MessageAsk, Cluster: "story", From: fixture.Peer("b", 6)},
		})
		i := slices.IndexFunc(out.Messages, func(l protocol.Envelope) bool { return l.Message.Kind == protocol.MessageState })
		if s := out.Messages[i].Message.State; s == nil || s.Left != (command == protocol.CommandLeave) {
			t.Errorf("after command %v the node reported %+v", command, s)
		}
	}
}

// TestStatusShowsRefusalBetweenRetries checks that a refused node shows the reason throughout the long pauses between
// its requests, but not after the leader has stopped answering.
func TestStatusShowsRefusalBetweenRetries(t *testing.T) {
	const why = "the group leader's configuration does not list this node"
	n := newFounder(protocol.Config{Self: fixture.Peer("d", 5), Founders: []string{"a", "b", "c"}, Contacts: []string{"a:7746"}})
	now := rules.Time(time.Hour)
	step := func(m *protocol.Message) (asks bool) {
		for _, l := range n.Step(now, protocol.Input{Register: &rules.Register{Incarnation: 5}, Tally: new(rules.Tally), Message: m}).Messages {
			asks = asks || l.Message.Kind == protocol.MessageJoin
		}
		return asks
	}
	step(nil)
	refusal := &protocol.Message{
		Kind: protocol.MessageAnswer, Cluster: "story", From: fixture.Peer("a", 6),
		Answer: &protocol.Answer{Status: protocol.AnswerRefused, Why: why}, Instance: 1,
	}
	step(refusal)
	for asked := 0; asked < 3; now = now.Add(100 * time.Millisecond) {
		if status := n.Founder.Awaiting(n.ForBootstrap()).Text; !strings.Contains(status, why) {
			t.Fatalf("%v and %d requests after the first refusal, the status lacks the reason: %s", now.Since(rules.Time(time.Hour)), asked, status)
		}
		if step(nil) {
			asked++
			step(refusal)
		}
	}
	now = now.Add(time.Minute)
	step(nil)
	if status := n.Founder.Awaiting(n.ForBootstrap()).Text; strings.Contains(status, why) {
		t.Errorf("a minute after the last refusal, the status still shows it: %s", status)
	}
}

// TestLeaderLearnsOfRestart covers a leader whose other voters have left, and that waits for the founders to record its
// view. They have restarted the cluster without it, and would take its announcements for a running cluster forever.
func TestLeaderLearnsOfRestart(t *testing.T) {
	founder := newVoter(protocol.Config{Self: fixture.Peer("a", 1), Founders: []string{"a"}})
	founder.Record.InstanceRecord = record.InstanceRecord{Instance: 1, Generation: 2, Epoch: 1001, Voters: []record.Voter{{Name: "a"}}}
	old := newVoter(protocol.Config{Self: fixture.Peer("c", 3), Founders: []string{"a"}})
	view := rules.Proposal{Ballot: rules.NewBallot(1, 2, 2), Seq: 4, New: rules.Of(2), Old: rules.Of(1, 2)}
	old.Role, old.Reg = member.Leader, rules.Register{State: rules.RegisterMember, Instance: 1, Slot: 2, Promised: view.Ballot, Accepted: view}
	old.Record.InstanceRecord = record.InstanceRecord{Instance: 1, Generation: 1, Epoch: 4, Voters: []record.Voter{{Name: "c"}}}

	founder.HandleBootstrapState(&protocol.Message{
		Kind: protocol.MessageState, Instance: 1, From: old.Cfg.Self, State: &record.BootstrapState{Register: 1, Record: old.Record.InstanceRecord},
	})
	for _, sent := range founder.Out.Messages {
		if sent.Message.Kind == protocol.MessageState {
			old.HandleBootstrapState(&sent.Message)
		}
	}
	if old.Role == member.Leader {
		t.Error("the leader of the ended generation still leads")
	}
}

// TestFounderThatHasVotedConfirmsNoRoster covers a generation that continues without a founder that has voted for the
// next one. That restart may still succeed, and would lose a VM command in the roster.
func TestFounderThatHasVotedConfirmsNoRoster(t *testing.T) {
	for _, voted := range []bool{false, true} {
		n := afterRemovalOfE("b", 1)
		if voted {
			n.Record.Votes = []record.BootstrapVote{{Instance: 1, Generation: 2, Proposer: "c"}}
		}
		next := fixture.Roster("a", "b", "c", "d", "f")
		n.HandleRoster(&protocol.Message{Kind: protocol.MessageRoster, Instance: 1, Version: 1, From: fixture.Peer("a", 100), Roster: next})
		if holds := n.RosterWithHash(next.Version()) != nil; holds == voted {
			t.Errorf("the founder has voted: %v; it holds the roster: %v", voted, holds)
		}
	}
}

// TestVoteIsSentOnlyIfStored covers a founder whose record has no room for another vote.
func TestVoteIsSentOnlyIfStored(t *testing.T) {
	for _, stored := range []int{record.MaxVotes - 1, record.MaxVotes} {
		var known record.InstanceRecord
		for i := range stored {
			known.Votes = append(known.Votes, record.BootstrapVote{Instance: uint32(i + 1), Proposer: "c"})
		}
		n := newFounder(protocol.Config{Self: fixture.Peer("b", 6), Founders: []string{"a", "b", "c"}, Record: known})
		in := protocol.Input{Register: &rules.Register{Incarnation: 6}, Tally: new(rules.Tally)}
		n.Step(rules.Time(time.Hour), in)
		in.Message = &protocol.Message{
			Kind: protocol.MessagePropose, Cluster: "story", Instance: 99, From: fixture.Peer("a", 5),
			State: &record.BootstrapState{Record: known}, Roster: fixture.Roster("a", "b"),
		}
		out := n.Step(rules.Time(2*time.Hour), in)
		sent := slices.ContainsFunc(out.Messages, func(e protocol.Envelope) bool { return e.Message.Kind == protocol.MessageVote })
		if sent != (stored < record.MaxVotes) {
			t.Errorf("the record holds %d votes; another vote is sent: %v", stored, sent)
		}
	}
}
