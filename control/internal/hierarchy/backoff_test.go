package hierarchy

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/groupstate"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

func TestSeatBacksOffWhileRostersLackAddresses(t *testing.T) {
	h := &hostState{now: rules.Time(time.Hour), in: &protocol.HostInput{Registers: new([rules.Places]rules.Register)}}
	d := &groupAddresses{}
	v := &groupProber{addresses: map[uint16]*groupAddresses{3: d}}
	var waits []time.Duration
	for range 10 {
		v.storeAddresses(h, &protocol.Message{Group: 3, Roster: fixture.Roster("a")})
		waits = append(waits, d.askAt.Since(h.now))
	}
	if waits[0] != groupstate.PaceAfter(1) || waits[1] != 2*waits[0] || waits[9] != protocol.LeaderlessGroupTimeout {
		t.Errorf("the seat waited %v between requests", waits)
	}
}

// TestJoinBackoffDependsOnClusterSize checks that the pause between join requests grows only as far as is needed to
// protect the contacts.
func TestJoinBackoffDependsOnClusterSize(t *testing.T) {
	for nodes, want := range map[int]time.Duration{0: 4 * time.Second, 16: 500 * time.Millisecond, 2000: 2 * time.Second, 63488: 4 * time.Second} {
		h := NewHost(protocol.HostConfig{Config: protocol.Config{Self: fixture.Peer("a", 0), Inventory: [][]string{make([]string, nodes)}}, Top: 1})
		n := h.nodes[0].ForTest()
		for range 10 {
			n.Now = n.Joiner.NextAt
			n.Joiner.Ask(n.State, false)
		}
		if pause := n.Joiner.NextAt.Since(n.Now); pause > want || pause < want*3/4 {
			t.Errorf("in a cluster of %d nodes, a node asks every %v, want %v", nodes, pause, want)
		}
	}
}

// crowdMember returns a host in the middle of a step. It has a slot in a full group of a large cluster, follows the
// leader n000, and knows of an epoch whose state it lacks.
func crowdMember(slot uint16) *Host {
	names := fixture.Names(rules.Slots)
	h := NewHost(protocol.HostConfig{Top: 1, Config: protocol.Config{
		Cluster: "story", Self: fixture.Peer(names[slot], 1), Interval: 100 * time.Millisecond, Rounds: 5,
		Allowed: names, Inventory: [][]string{names, {"founder"}}, Contacts: []string{"founder:7746"},
	}})
	h.now, h.in = rules.Time(time.Hour), &protocol.HostInput{Registers: new([rules.Places]rules.Register)}
	r := &h.in.Registers[0]
	*r = rules.Register{
		State: rules.RegisterMember, Instance: 3, Slot: slot, Incarnation: 100 + uint64(slot), Epoch: 7,
		HeartbeatBallot: rules.NewBallot(1, 1, 0),
	}
	for s := range uint16(rules.Slots) {
		r.Committed.Members.Set(s)
	}
	n := h.nodes[0].ForTest()
	n.Reg, n.Role, n.Rosters = *r, member.Follower, []member.HeldRoster{{Roster: fixture.Roster(names...), Hash: 1}}
	return h
}

// stateRequestsDuring calls each every 50 ms, and returns the addresses that the host asks for the epoch's state
// meanwhile.
func stateRequestsDuring(h *Host, d time.Duration, each func()) (to []string) {
	for end := h.now.Add(d); h.now.Before(end); h.now = h.now.Add(50 * time.Millisecond) {
		h.nodes[0].ForTest().Now, h.out = h.now, protocol.HostOutput{}
		each()
		h.states.catchUp(h.hostState)
		for _, e := range h.out.Messages {
			to = append(to, e.To)
		}
	}
	return to
}

func countOf(addresses []string, address string) int {
	return len(slices.DeleteFunc(slices.Clone(addresses), func(a string) bool { return a != address }))
}

// TestWantsBackOff checks how often the members of a group send MessageWant while their leader's daemon is down.
func TestWantsBackOff(t *testing.T) {
	atFounder := 0
	for slot := uint16(1); slot < rules.Slots; slot++ {
		to := stateRequestsDuring(crowdMember(slot), 20*time.Second, func() {})
		if n := countOf(to, "n000:7746"); n < 5 || n > 10 {
			t.Fatalf("slot %d asked the leader %d times in 20 s, want 5 to 10", slot, n)
		}
		atFounder += countOf(to, "founder:7746")
	}
	if atFounder < 1 || atFounder > 8 {
		t.Errorf("the group asked the founder %d times in 20 s, want 1 to 8", atFounder)
	}
}

// TestUselessDeltasCauseFewRequests sends a member a stream of deltas that it cannot apply. It must not request the
// full state for each of them, and must not ask other hosts.
func TestUselessDeltasCauseFewRequests(t *testing.T) {
	leader, h := twoLevelHost("n000"), crowdMember(128)
	leader.states.send(leader.hostState, fixture.FullTop(1, 6), fixture.FullTop(2, 7), nil, "n128:7746")
	delta := messages(t, leader)[0]
	to := stateRequestsDuring(h, 20*time.Second, func() { h.states.receive(h.hostState, delta) })
	if n := countOf(to, "n000:7746"); n != len(to) || n > 10 {
		t.Errorf("the member asked %v, want only the leader, at most 10 times", to)
	}
}

// TestLeaderThatAnswersIsNotBypassed checks that requests go nowhere else while any state arrives from the leader.
func TestLeaderThatAnswersIsNotBypassed(t *testing.T) {
	leader, h := twoLevelHost("n000"), crowdMember(128)
	leader.states.send(leader.hostState, nil, fixture.FullTop(1, 6), nil, "n128:7746")
	outdated := messages(t, leader)[0]
	to := stateRequestsDuring(h, 20*time.Second, func() { h.states.receive(h.hostState, outdated) })
	if n := countOf(to, "n000:7746"); n != len(to) || n == 0 {
		t.Errorf("the member asked %v, want only the leader", to)
	}
}

// TestFetchesBackOff checks the requests of a member of a large cluster that lacks a roster.
func TestFetchesBackOff(t *testing.T) {
	n := crowdMember(9).nodes[0].ForTest()
	for n.Now = rules.Time(time.Hour); n.Now.Since(rules.Time(time.Hour)) < 10*time.Second; n.Now = n.Now.Add(50 * time.Millisecond) {
		n.Joiner.FetchRoster(n.State, 2)
	}
	var to []string
	for _, e := range n.Out.Messages {
		to = append(to, e.To)
	}
	if leader, founder := countOf(to, "n000:7746"), countOf(to, "founder:7746"); leader < 10 || leader > 16 || founder > 0 {
		t.Errorf("the member asked the leader %d times and the founder %d times in 10 s, want 10 to 16 and 0", leader, founder)
	}
}

// TestFailedCandidateKeepsAsking checks that a node does not sleep until its next turn to stand for election, which is
// many seconds away in a full group. The group may have removed it meanwhile.
func TestFailedCandidateKeepsAsking(t *testing.T) {
	n := crowdMember(200).nodes[0].ForTest()
	n.Reg.IntervalUS, n.Reg.Heard = 100_000, n.Reg.Committed.Members
	n.Now, n.NextStepAt = rules.Time(time.Hour), rules.Time(2*time.Hour)
	n.StandDown()
	if turn, sleep := n.Follower.CampaignAt.Since(n.Now), n.NextStepAt.Since(n.Now); turn < 10*time.Second || sleep > protocol.PromptRetryInterval {
		t.Errorf("the node stands again in %v and sleeps for %v, want 10s or more and at most %v", turn, sleep, protocol.PromptRetryInterval)
	}
}
