package control_test

import (
	"strings"
	"testing"
	"time"
)

// TestReelectedLeaderKeepsItsReason cuts three nodes off until they have stood for election among themselves. When they
// return, their higher ballots make the leader stand again, at times while its own proposal is under vote.
func TestReelectedLeaderKeepsItsReason(t *testing.T) {
	interrupted := 0
	for offset := time.Duration(0); offset < 10*interval; offset += interval / 2 {
		s := newHarness(t, 7, 3)
		s.quarantine = 100
		s.formGroup(s.hosts)
		setLinks(false, s.hosts[4:]...)
		s.wait(4*time.Second + offset)
		setLinks(true, s.hosts[4:]...)
		if !s.settles(s.hosts) {
			t.Fatalf("the nodes did not return\n%s", s.transcript())
		}
		transcript := s.transcript()
		if strings.Contains(transcript, "proposed before the last election") {
			t.Fatalf("n0 led throughout, but does not know why it proposed a view\n%s", transcript)
		}
		interrupted += strings.Count(transcript, "n0: elected")
	}
	if interrupted == 0 {
		t.Error("n0 was never elected again, so the test shows nothing")
	}
}
