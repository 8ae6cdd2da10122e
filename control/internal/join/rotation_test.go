package join

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/fixture"
	"rollcall/control/protocol"
)

// TestRedirectedLeaderAsksEveryContact lets the first contacts redirect a group's leader to daemons that never answer.
// The leader must still ask all other contacts.
func TestRedirectedLeaderAsksEveryContact(t *testing.T) {
	contacts := fixture.Names(14)
	for name, c := range map[string]struct {
		redirects map[string]string
		delay     time.Duration
	}{
		"two targets":     {map[string]string{contacts[0]: "x:7746", contacts[1]: "y:7746"}, time.Millisecond},
		"a slow redirect": {map[string]string{contacts[0]: "x:7746"}, answerWithin},
	} {
		n := voter(protocol.Config{Self: fixture.Peer("a", 7), Level: 1, Represents: true, Contacts: contacts})
		missing := slices.Clone(contacts)
		for range 200 {
			n.Out, n.Now = protocol.Output{}, max(n.Now, n.join.NextAt)
			n.join.Ask(n.State, false)
			n.Now = n.Now.Add(c.delay)
			for _, e := range n.Out.Messages {
				missing = slices.DeleteFunc(missing, func(contact string) bool { return contact == e.To })
				if to := c.redirects[e.To]; to != "" {
					n.join.NoteAnswer(n.Now, e.To, protocol.AnswerRedirect)
					n.join.FollowRedirect(n.State, to)
				}
			}
		}
		if len(missing) > 0 {
			t.Errorf("%s: the leader never asks %v", name, missing)
		}
	}
}
