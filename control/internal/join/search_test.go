package join

import (
	"fmt"
	"testing"

	"rollcall/control/internal/fixture"
	"rollcall/control/protocol"
)

// TestRelaySearchesThreeNodesAtATime checks the rate with which a relay finds the last members of a cluster in time
// (G8). At the rate of a single node, about one search in 30 takes too long, which few random runs would show.
func TestRelaySearchesThreeNodesAtATime(t *testing.T) {
	var others []string
	for i := range 100 {
		others = append(others, fmt.Sprint("n", i))
	}
	for isRelay, want := range map[bool]int{false: 1, true: 3} {
		n := voter(protocol.Config{Self: fixture.Peer("a", 7), Allowed: []string{"a"}, Inventory: [][]string{others}})
		n.Cfg.UsesRelays = isRelay
		if asked := n.join.withSearch(n.State, nil); len(asked) != want {
			t.Errorf("as a relay: %v; the search asks %v, want %d nodes", isRelay, asked, want)
		}
	}
}
