package sim

import (
	"strings"
	"testing"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/protocol"
)

// TestLeftFounderReportsNoRunningFounderAsMissing lets a node wait after a shutdown, while all founders' daemons run.
func TestLeftFounderReportsNoRunningFounderAsMissing(t *testing.T) {
	for name, sizes := range map[string][]int{"one group": {8}, "groups": {4, 4, 4}} {
		t.Run(name, func(t *testing.T) {
			s := startCluster(t, defaultTiming(withThreeFounders(sizes...)))
			s.Run(3 * time.Second)
			command(protocol.CommandShutdown, s.root())
			s.Run(10 * time.Second)
			waiting := s.ranked[3]
			powerCycle(waiting)
			command(protocol.CommandJoin, waiting)
			s.Run(20 * time.Second)
			if got := waiting.status(); got.AwaitingCode != awaiting.FounderLeft || strings.Contains(got.Awaiting, "missing") {
				t.Errorf("all founders answer, but %s awaits %s: %s", waiting.name, got.AwaitingCode, got.Awaiting)
			}
		})
	}
}
