package quarantine

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestRemovalLeavesRestoredListUnchanged checks that a tracker does not write to Config.Departures. The daemon saves
// that list from another goroutine.
func TestRemovalLeavesRestoredListUnchanged(t *testing.T) {
	want := []rules.Time{rules.Time(time.Hour), rules.Time(time.Hour + time.Minute)}
	saved := []protocol.Departure{{Name: "n1", State: view.Alive, Removed: slices.Clone(want)}}
	n := newTestNode(protocol.Config{Quarantine: 3, Departures: saved})
	n.Now = want[0]
	removeAfter(n, quarantineWindow+time.Second, "n1")
	if got := saved[0].Removed; !slices.Equal(got, want) {
		t.Errorf("the caller's list of removals is %v, want %v", got, want)
	}
}
