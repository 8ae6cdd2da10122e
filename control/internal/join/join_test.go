package join

import (
	"slices"
	"testing"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
)

// TestAsksInItsHostsInstance: a node without a register asks in the instance of the others of its host, so that no
// leader of an earlier one lets it in.
func TestAsksInItsHostsInstance(t *testing.T) {
	n := voter(protocol.Config{Self: peer("a", 7), Level: 1})
	n.HostInstance = 3
	if m := n.join.Request(n.State); m.Instance != 3 {
		t.Errorf("asks in instance %d, its host is in 3", m.Instance)
	}
}

// TestAsksWhereItIsPointed: whoever is to speak for a group above asks all it knows at once; but when it was told who
// leads there, that one alone.
func TestAsksWhereItIsPointed(t *testing.T) {
	n := voter(protocol.Config{Self: peer("a", 7), Level: 1, Represents: true, Contacts: []string{"b:7746", "c:7746"}})
	n.join.Hints, n.join.pointed = []string{"d:7746"}, true
	n.join.Ask(n.State, false)
	if asked := n.Out.Messages; len(asked) != 1 || asked[0].To != "d:7746" {
		t.Errorf("pointed to d, it asks %+v", asked)
	}
}

// TestAsksContactsFirst: connections stand with these. Former voters are asked for a group's slot as well when that
// was in vain.
func TestAsksContactsFirst(t *testing.T) {
	n := voter(protocol.Config{Self: peer("a", 7), Level: 1, Represents: true, Contacts: []string{"b:7746", "c:7746"}})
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

// TestAsksWhomItsSeatKnows: a founder that is alone in the list of contacts asks those who voted at the top with it.
func TestAsksWhomItsSeatKnows(t *testing.T) {
	n := voter(protocol.Config{Self: peer("a", 7), Contacts: []string{"a:7746"}})
	n.TopVoters = []record.Voter{{Name: "b", RPC: "b:7746"}}
	if asked := n.join.KnownDaemons(n.State); !slices.Equal(asked, []string{"b:7746"}) {
		t.Errorf("knows of b by its seat, and asks %v", asked)
	}
}

// TestSmallGroupKeepsItsPace checks that a node of a small group retries quickly although its configuration has room
// for a full group.
func TestSmallGroupKeepsItsPace(t *testing.T) {
	names := crowdNames(rules.Slots)
	n := voter(protocol.Config{Self: peer(names[1], 0), Allowed: names, Inventory: [][]string{names}})
	n.Rosters = []member.HeldRoster{member.NewHeldRoster(rosterOf(names[:3]...))}
	for range 6 {
		n.Now = max(n.Now, n.join.NextAt)
		n.join.Ask(n.State, true)
	}
	if pause := n.join.NextAt.Since(n.Now); pause != protocol.JoinRetryInterval {
		t.Errorf("the pause is %v, want %v", pause, protocol.JoinRetryInterval)
	}
}

// TestRedirectToKeeperIsNotFollowed checks that a node does not repeat its request to a daemon that has said that it
// keeps the request, even if a redirect to that daemon arrives much later than an answer usually takes.
func TestRedirectToKeeperIsNotFollowed(t *testing.T) {
	const keeper = "next:7746"
	n := voter(protocol.Config{Self: rules.Peer{Name: "a"}, Contacts: []string{keeper}})
	n.join.Ask(n.State, false)
	n.join.NoteAnswer(keeper, protocol.AnswerWaiting)

	n.Now = n.Now.Add(2 * answerWithin)
	n.join.FollowRedirect(n.State, keeper)
	n.join.Ask(n.State, false)
	if asked := len(n.Out.Messages); asked != 1 {
		t.Errorf("the daemon was asked %d times, want once", asked)
	}
}
