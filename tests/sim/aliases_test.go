package sim

import (
	"testing"
	"time"
)

// TestLeaderOfPairIsNotItsOwnWitness stalls the whole network. The leader of a group of two is a contact under an
// address that it does not recognize, and a TCP probe to that address needs no network (G12).
func TestLeaderOfPairIsNotItsOwnWitness(t *testing.T) {
	o := layout(1, 2)
	o.Founders, o.Contacts, o.Aliases = 2, 2, OwnAliases
	w := startCluster(t, o)
	w.stall(nil, Stall{Scope: ScopeNetwork, Length: 3 * time.Second})
	if w.Run(10 * time.Second); w.Removals > 0 {
		t.Fatal("a node was removed in a stall of the whole network")
	}
	w.agree(w.hosts, time.Second)
}
