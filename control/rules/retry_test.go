package rules

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestHeartbeatRetriesDoubtfulMembers crashes one member of five and lets another reply only through a relay. Both must
// get retries, directly and through the members that replied. The retries to a member must stop once it replies
// directly.
func TestHeartbeatRetriesDoubtfulMembers(t *testing.T) {
	r, a := newLeader(5)
	now := Time(1e9)
	heartbeat := func() (f Frame, again []Frame) {
		f, _, _, _ = a.Heartbeat(now, r, nil)
		now = now.Add(testInterval)
		return f, a.Retries(f)
	}
	f, again := heartbeat()
	if len(again) != 0 {
		t.Fatalf("the first heartbeat has %d retries, want none", len(again))
	}
	replyFrom(a, &f, time.Microsecond, 1, 2)
	relayed := f
	relayed.Flags, relayed.Via = FlagRelay, 1
	replyFrom(a, &relayed, time.Microsecond, 3)
	f, again = heartbeat()
	asked := map[uint16]Bitmap{}
	for i := range again {
		x := &again[i]
		if x.Kind != KindHeartbeat || x.Round != f.Round || x.Sent != f.Sent || x.Ask != f.Ask || (x.Flags == FlagRelay) != (x.Hop() != x.To) {
			t.Errorf("the retry %+v does not match the heartbeat %+v", x, f)
		}
		hops := asked[x.To]
		hops.Set(x.Hop())
		asked[x.To] = hops
	}
	if through := a.AsksThrough(); through != Of(1, 2) {
		t.Errorf("AsksThrough returned %v", through)
	}
	if len(again) != 6 || asked[3] != Of(3, 1, 2) || asked[4] != Of(4, 1, 2) {
		t.Errorf("wrong retries: %v", asked)
	}
	replyFrom(a, &f, time.Microsecond, 1, 2, 3)
	relayed = f
	relayed.Flags, relayed.Via = FlagRelay, 1
	replyFrom(a, &relayed, time.Microsecond, 3) // The relayed copy arrives after the direct reply and must not matter.
	if _, again = heartbeat(); len(again) == 0 || a.Doubtful != Of(4) || a.Relayed != (Bitmap{}) {
		t.Errorf("doubtful %v, relayed %v", a.Doubtful, a.Relayed)
	}
}

// TestRotationCoversAllSlots checks that each round respects the limit, and that the minimum number of rounds covers
// the whole set.
func TestRotationCoversAllSlots(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var all, had Bitmap
		for range rapid.IntRange(1, 300).Draw(t, "slots") {
			all.Set(uint16(rapid.IntRange(0, Slots-1).Draw(t, "slot")))
		}
		most := rapid.IntRange(1, 40).Draw(t, "most")
		first := rapid.Uint64Range(0, 1<<40).Draw(t, "round")
		for round := range uint64(all.Len()+most-1) / uint64(most) {
			some := rotation(all, first+round, most)
			if want := min(most, all.Len()); some.Len() != want || some.Minus(all) != (Bitmap{}) {
				t.Fatalf("%v of %v, want %d", some, all, want)
			}
			had = had.Or(some)
		}
		if had != all {
			t.Fatalf("slots %v of %v were never selected", all.Minus(had), all)
		}
	})
}
