package sim

import (
	"testing"
	"time"
)

// withEachContactForm runs a test on a started cluster with two rails, once for each form of address that the
// configuration allows for a contact.
func withEachContactForm(t *testing.T, o Options, test func(s scenario)) {
	for name, aliases := range map[string]Aliases{"name": NameAliases, "qualified name": DomainAliases, "second rail": RailAliases} {
		t.Run(name, func(t *testing.T) {
			o.Rails, o.Aliases = 2, aliases
			s := newScenario(t, o)
			each(s.hosts, (*host).powerOn)
			s.agree(s.hosts, time.Minute)
			s.Run(10 * time.Second)
			test(s)
		})
	}
}

// TestLeaderOfPairIsNotItsOwnWitness stalls the whole network. The leader of a group of two is a contact, and would
// answer its own TCP probes. It must not remove its healthy partner (G12).
func TestLeaderOfPairIsNotItsOwnWitness(t *testing.T) {
	o := layout(2, 1, 1)
	o.Class, o.Kernel = Stalls, true
	withEachContactForm(t, o, func(s scenario) {
		s.stall(nil, Stall{Scope: ScopeNetwork, Length: 2 * time.Second})
		s.outlastStalls()
	})
}

// TestLeaderRecognizesContactsAsVoters checks that a healthy cluster sends no message (D5). The leader must announce
// the cluster only to contacts that are not voters.
func TestLeaderRecognizesContactsAsVoters(t *testing.T) {
	withEachContactForm(t, defaults(1), func(s scenario) { s.expectNoMessages(10 * time.Second) })
}
