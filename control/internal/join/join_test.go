package join

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// TestRequestNamesHostInstance checks that a node without a register names the instance of its host's other nodes, so
// that no leader of an earlier instance admits it.
func TestRequestNamesHostInstance(t *testing.T) {
	n := voter(protocol.Config{Self: fixture.Peer("a", 7), Level: 1})
	n.HostInstance = 3
	if m := n.join.Request(n.State); m.Instance != 3 {
		t.Errorf("the request names instance %d, but its host is in 3", m.Instance)
	}
}

// TestRedirectedLeaderAsksOnlyTarget checks that a group leader, which normally asks all known daemons for its slot,
// asks only one daemon after a redirect.
func TestRedirectedLeaderAsksOnlyTarget(t *testing.T) {
	n := voter(protocol.Config{Self: fixture.Peer("a", 7), Level: 1, Represents: true, Contacts: []string{"b:7746", "c:7746"}})
	n.join.Hints, n.join.next = []string{"d:7746"}, "d:7746"
	n.join.Ask(n.State, false)
	if asked := n.Out.Messages; len(asked) != 1 || asked[0].To != "d:7746" {
		t.Errorf("after a redirect to d, the node sent %+v", asked)
	}
}

// TestAsksContactsFirst checks that a group leader first asks only the contacts for its slot, because it has open
// connections to them. The second request also goes to the previous voters.
func TestAsksContactsFirst(t *testing.T) {
	n := voter(protocol.Config{Self: fixture.Peer("a", 7), Level: 1, Represents: true, Contacts: []string{"b:7746", "c:7746"}})
	n.TopVoters = []record.Voter{{Name: "d", RPC: "d:7746"}}
	for i, want := range [][]string{{"b:7746", "c:7746"}, {"b:7746", "c:7746", "d:7746"}} {
		n.Out, n.Now = protocol.Output{}, max(n.Now, n.join.NextAt)
		n.join.Ask(n.State, false)
		var asked []string
		for _, e := range n.Out.Messages {
			asked = append(asked, e.To)
		}
		if !slices.Equal(asked, want) {
			t.Errorf("request %d goes to %v, want %v", i+1, asked, want)
		}
	}
}

// TestKnownDaemonsIncludeTopVoters checks that a founder that is the only contact asks the other top-level voters.
func TestKnownDaemonsIncludeTopVoters(t *testing.T) {
	n := voter(protocol.Config{Self: fixture.Peer("a", 7), Contacts: []string{"a:7746"}})
	n.TopVoters = []record.Voter{{Name: "b", RPC: "b:7746"}}
	if asked := n.join.KnownDaemons(n.State); !slices.Equal(asked, []string{"b:7746"}) {
		t.Errorf("the node asks %v, want the top-level voter b", asked)
	}
}

// TestSmallGroupKeepsItsPace checks that a node of a small group retries quickly although its configuration has room
// for a full group.
func TestSmallGroupKeepsItsPace(t *testing.T) {
	names := fixture.Names(rules.Slots)
	n := voter(protocol.Config{Self: fixture.Peer(names[1], 0), Allowed: names, Inventory: [][]string{names}})
	n.Rosters = []member.HeldRoster{member.NewHeldRoster(fixture.Roster(names[:3]...))}
	for range 6 {
		n.Now = max(n.Now, n.join.NextAt)
		n.join.Ask(n.State, true)
	}
	if pause := n.join.NextAt.Since(n.Now); pause != protocol.RetryInterval {
		t.Errorf("the pause is %v, want %v", pause, protocol.RetryInterval)
	}
}

// TestRedirectToKeeperIsNotFollowed checks that a node does not repeat its request to a daemon that has said that it
// keeps the request, even if a redirect to that daemon arrives much later than an answer usually takes.
func TestRedirectToKeeperIsNotFollowed(t *testing.T) {
	const keeper = "next:7746"
	n := voter(protocol.Config{Self: rules.Peer{Name: "a"}, Contacts: []string{keeper}})
	n.join.Ask(n.State, false)
	n.join.NoteAnswer(n.Now, keeper, protocol.AnswerWaiting)

	n.Now = n.Now.Add(2 * answerWithin)
	n.join.FollowRedirect(n.State, keeper)
	n.join.Ask(n.State, false)
	if asked := len(n.Out.Messages); asked != 1 {
		t.Errorf("the daemon was asked %d times, want once", asked)
	}
}

// TestQueuedRequestIsForgotten checks that a host stops naming a leader that no longer answers.
func TestQueuedRequestIsForgotten(t *testing.T) {
	const leader = "root:7746"
	n := voter(protocol.Config{Self: rules.Peer{Name: "a"}})
	n.join.NoteAnswer(n.Now, leader, protocol.AnswerWaiting)
	n.join.NoteAnswer(n.Now, "other:7746", protocol.AnswerRedirect)
	for age, want := range map[time.Duration]string{protocol.RetryInterval: leader, protocol.PromptRetryInterval: ""} {
		if got := n.join.QueuedBy(n.Now.Add(age)); got != want {
			t.Errorf("after %v: got %q, want %q", age, got, want)
		}
	}
}

// TestLeaderAsksEveryContactForItsSlot lists three founders with four rails each. The hints and the first founder,
// which may all be down, fill the seven addresses that a group's leader asks simultaneously.
func TestLeaderAsksEveryContactForItsSlot(t *testing.T) {
	n := voter(protocol.Config{Self: fixture.Peer("a", 7), Level: 1, Represents: true, Contacts: fixture.Names(12)})
	n.join.Hints = []string{"b:7746", "c:7746", "d:7746"}
	missing := fixture.Names(12)
	for range 9 {
		n.Out, n.Now = protocol.Output{}, max(n.Now, n.join.NextAt)
		if n.join.Ask(n.State, false); len(n.Out.Messages) > rules.SeatsMax+1 {
			t.Errorf("one request goes to %d daemons", len(n.Out.Messages))
		}
		for _, e := range n.Out.Messages {
			missing = slices.DeleteFunc(missing, func(contact string) bool { return contact == e.To })
		}
	}
	if len(missing) > 0 {
		t.Errorf("the leader never asks %v", missing)
	}
}
