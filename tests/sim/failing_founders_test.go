package sim

import (
	"testing"
	"time"
)

// TestRestartSkipsTwoFailedFounders boots a cluster with five founders after a power failure. The first two founders
// answer the other three, and fail again before any founder has proposed. The remaining hosts are enough for G8.
func TestRestartSkipsTwoFailedFounders(t *testing.T) {
	o := defaultTiming(multiGroup(5, 3))
	o.Founders, o.Contacts = 5, 5
	s := startCluster(t, o)
	each(s.hosts, (*host).powerOff)
	s.Run(5 * time.Second)
	each(s.hosts, (*host).powerOn)
	s.Run(1100 * time.Millisecond)
	each(s.ranked[:2], (*host).powerOff)
	failedAt := s.Now
	s.agree(s.except(s.ranked[:2]...), time.Minute)
	if took := s.Now - failedAt; took > s.recoveryTime() {
		t.Errorf("G8: the recovery took %v, want at most %v", took, s.recoveryTime())
	}
}
