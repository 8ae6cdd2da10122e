package control

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func crowdNames(count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("n%03d", i))
	}
	return names
}

// crowdMember returns a host in the middle of a step. It has a slot in a full group of a large cluster, follows the
// leader n000, and knows of an epoch whose content it lacks.
func crowdMember(slot uint16) *Host {
	names := crowdNames(Slots)
	h := NewHost(HostConfig{Top: 1, Config: Config{
		Cluster: "story", Self: peer(names[slot], 1), Interval: 100 * time.Millisecond, Rounds: 5,
		Allowed: names, Inventory: [][]string{names, {"founder"}}, Contacts: []string{"founder:7746"},
	}})
	h.now, h.in = Time(time.Hour), &HostInput{Registers: new([Places]Register)}
	r := &h.in.Registers[0]
	*r = Register{State: RegisterMember, Instance: 3, Slot: slot, Incarnation: 100 + uint64(slot), Epoch: 7, BeatBallot: NewBallot(1, 1, 0)}
	for s := range uint16(Slots) {
		r.Committed.Members.Set(s)
	}
	n := h.nodes[0]
	n.reg, n.role, n.rosters = *r, roleFollower, []heldRoster{{Roster: rosterOf(names...), version: 1}}
	return h
}

// wantsDuring calls each every 50 ms, and returns the addresses that the host asks for content meanwhile.
func wantsDuring(h *Host, d time.Duration, each func()) (to []string) {
	for end := h.now.Add(d); h.now.Before(end); h.now = h.now.Add(50 * time.Millisecond) {
		h.nodes[0].now, h.out = h.now, HostOutput{}
		each()
		h.content.catchUp(h.places)
		for _, e := range h.out.Messages {
			to = append(to, e.To)
		}
	}
	return to
}

func countOf(addresses []string, address string) int {
	return len(slices.DeleteFunc(slices.Clone(addresses), func(a string) bool { return a != address }))
}

// TestWantsBackOff checks how the members of a group ask for content while their leader's daemon is down.
func TestWantsBackOff(t *testing.T) {
	atFounder := 0
	for slot := uint16(1); slot < Slots; slot++ {
		to := wantsDuring(crowdMember(slot), 20*time.Second, func() {})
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
// whole content for each of them, and must not ask other hosts.
func TestUselessDeltasCauseFewRequests(t *testing.T) {
	leader, h := host2("n000"), crowdMember(128)
	leader.content.send(leader.places, full(1, 6), full(2, 7), "n128:7746")
	delta := messages(t, leader)[0]
	to := wantsDuring(h, 20*time.Second, func() { h.content.arrived(h.places, delta) })
	if n := countOf(to, "n000:7746"); n != len(to) || n > 10 {
		t.Errorf("the member asked %v, want only the leader, at most 10 times", to)
	}
}

// TestLeaderThatAnswersIsNotBypassed checks that requests go nowhere else while any content arrives from the leader.
func TestLeaderThatAnswersIsNotBypassed(t *testing.T) {
	leader, h := host2("n000"), crowdMember(128)
	leader.content.send(leader.places, nil, full(1, 6), "n128:7746")
	outdated := messages(t, leader)[0]
	to := wantsDuring(h, 20*time.Second, func() { h.content.arrived(h.places, outdated) })
	if n := countOf(to, "n000:7746"); n != len(to) || n == 0 {
		t.Errorf("the member asked %v, want only the leader", to)
	}
}

// TestContentIsEncodedOnce checks that receivers with the same base share one encoding, whatever is packed in between.
func TestContentIsEncodedOnce(t *testing.T) {
	var contents ownContents
	base, top := full(1, 6), full(2, 7)
	pack := func() (starts [3]*byte) {
		whole, _ := contents.Pack("story", 3, nil, top)
		delta, _ := contents.Pack("story", 3, base, top)
		group, _ := contents.Pack("story", 3, nil, top.Below[0])
		return [3]*byte{&whole[0], &delta[0], &group[0]}
	}
	if first, second := pack(), pack(); first != second {
		t.Error("a content was encoded again")
	}
}

// TestRosterRepeatsBackOff lets a joiner of a full group ask again and again without confirming its roster.
func TestRosterRepeatsBackOff(t *testing.T) {
	names := crowdNames(Slots)
	n := voter(Config{Self: peer(names[0], 100), Allowed: names})
	l := &n.lead
	l.decided, l.roster, l.view.New = true, rosterOf(names[0]), Of(0)
	l.adm = admission{roster: rosterOf(names[:2]...), version: 5, joiners: Of(1), started: n.now}
	for end := n.now.Add(10 * time.Second); n.now.Before(end); n.now = n.now.Add(50 * time.Millisecond) {
		l.pushRosters(n.member)
		l.pushAgain(n.member, "n001:7746")
	}
	if copies := len(n.out.Messages); copies < 5 || copies > 9 {
		t.Errorf("the leader sent %d copies of the roster in 10 s, want 5 to 9", copies)
	}
}

// TestFetchesBackOff checks the requests of a member of a large cluster that lacks a roster.
func TestFetchesBackOff(t *testing.T) {
	n := crowdMember(9).nodes[0]
	for n.now = Time(time.Hour); n.now.Since(Time(time.Hour)) < 10*time.Second; n.now = n.now.Add(50 * time.Millisecond) {
		n.join.fetch(n.member, 2)
	}
	var to []string
	for _, e := range n.out.Messages {
		to = append(to, e.To)
	}
	if leader, founder := countOf(to, "n000:7746"), countOf(to, "founder:7746"); leader < 10 || leader > 16 || founder > 0 {
		t.Errorf("the member asked the leader %d times and the founder %d times in 10 s, want 10 to 16 and 0", leader, founder)
	}
}

// TestJoinsBackOffWithJitter checks the requests of the nodes of one full group while the leader lets them wait.
func TestJoinsBackOffWithJitter(t *testing.T) {
	names, pauses := crowdNames(Slots), map[time.Duration]bool{}
	for i := 1; i <= 20; i++ {
		n := voter(Config{Self: peer(names[i], 0), Allowed: names, Contacts: []string{"founder:7746"}})
		n.reg.Incarnation = uint64(i)
		for range 6 {
			n.joinAnswered(&Message{From: peer(names[0], 1), Instance: 1, Answer: &Answer{Status: AnswerWaiting}})
			n.now, n.out = max(n.now, n.join.next), Output{}
			n.join.askToJoin(n.member, false)
			if to := n.out.Messages[0].To; to != "n000:7746" {
				t.Fatalf("the node asked %s although the leader answers", to)
			}
		}
		pause := n.join.next.Since(n.now)
		if pauses[pause] = true; pause < askPromptly*3/4 || pause > askPromptly {
			t.Fatalf("the pause is %v, want %v or up to a quarter less", pause, askPromptly)
		}
	}
	if len(pauses) < 10 {
		t.Errorf("20 nodes have only %d different pauses", len(pauses))
	}
}

// TestFailedCandidateKeepsAsking checks that a node does not sleep until its next turn to stand for election, which is
// many seconds away in a full group. The group may have removed it meanwhile.
func TestFailedCandidateKeepsAsking(t *testing.T) {
	n := crowdMember(200).nodes[0]
	n.reg.IntervalUS, n.reg.Heard = 100_000, n.reg.Committed.Members
	n.now, n.deadline = Time(time.Hour), Time(2*time.Hour)
	n.standDown()
	if turn, sleep := n.watch.standAt.Since(n.now), n.deadline.Since(n.now); turn < 10*time.Second || sleep > askPromptly {
		t.Errorf("the node stands again in %v and sleeps for %v, want 10s or more and at most %v", turn, sleep, askPromptly)
	}
}

// TestSmallGroupKeepsItsPace checks that a node of a small group retries quickly although its configuration has room
// for a full group.
func TestSmallGroupKeepsItsPace(t *testing.T) {
	names := crowdNames(Slots)
	n := voter(Config{Self: peer(names[1], 0), Allowed: names, Inventory: [][]string{names}})
	n.rosters = []heldRoster{held(rosterOf(names[:3]...))}
	for range 6 {
		n.now = max(n.now, n.join.next)
		n.join.askToJoin(n.member, true)
	}
	if pause := n.join.next.Since(n.now); pause != askEvery {
		t.Errorf("the pause is %v, want %v", pause, askEvery)
	}
}
