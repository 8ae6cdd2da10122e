package sim

import (
	"fmt"
	"testing"
	"time"
)

// TestCheckerAllowsRemovalAfter64Rounds crashes a member, and lets each leader hear the other members in only one of
// every k-1 rounds. The manual lets the member fail after 64 rounds, so the checker must accept its removal.
func TestCheckerAllowsRemovalAfter64Rounds(t *testing.T) {
	for _, k := range []uint64{5, 7, 8, 9, 10, 12, 16} {
		t.Run(fmt.Sprintf("k=%d", k), func(t *testing.T) {
			o := defaults(1)
			o.Kernel, o.Rounds = true, int(k)
			s := startGroupWith(t, o)
			removals := s.removals()
			s.hosts[4].powerOff()
			removed := s.within(5*time.Second, func() bool {
				s.net.heal()
				if lead := s.leader(); lead != nil && lead.led.lastRound > 1 && lead.led.lastRound%(k-1) != 1 {
					each(s.except(lead), func(h *host) { s.cut(h.id, lead.id, true) })
				}
				return len(removals()) > 0
			})
			if !removed && s.failure == nil {
				t.Error("the crashed member is still in the view")
			}
		})
	}
}
