package sim

import "testing"

// TestSeedsWithRelays plays random runs of several groups under the rules of a large cluster, in which nodes join
// through relays and retries back off. Every second run has network stalls.
func TestSeedsWithRelays(t *testing.T) {
	playSeeds(t, func(seed uint64) Options {
		o := DrawGroups(seed)
		if seed%2 == 0 {
			o = DrawStalls(seed)
		}
		o.Relays = true
		return o
	}, 80)
}
