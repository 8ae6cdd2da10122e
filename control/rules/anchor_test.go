package rules

import "testing"

// TestRegisterUpdatesAnchor checks that a register records the new anchor when its accepted view becomes its own
// anchor. A new leader continues from what the registers hold.
func TestRegisterUpdatesAnchor(t *testing.T) {
	r, b := member(), NewBallot(1, 1, 0)
	for round, old := range []Bitmap{Of(0, 1, 2), Of(0, 1)} {
		f := request(KindHeartbeat, b, uint64(1+round))
		f.Ask.Seq, f.Ask.New, f.Ask.Old = 6, Of(0, 1), old
		if r.Receive(Time(100+round), f); r.Accepted.Seq != 6 || r.Accepted.Old != old {
			t.Errorf("round %d proposes view 6 with anchor %v, but the register holds %+v", 1+round, old, r.Accepted)
		}
	}
}
