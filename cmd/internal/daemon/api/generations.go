package api

import (
	"math"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control/rules"
	"rollcall/view"
)

// generationsUsed returns the fraction of an instance's generations that is used up, for the group that has the fewest
// left. A group that is not in the view can have used more.
func generationsUsed(top *view.Group) float64 {
	used := int(top.Generation)
	if top.Level > 0 {
		used = 1 + (used-1)*rules.GenerationsPerParent
	}
	for _, g := range snapshot.Leaves(top) {
		used = max(used, int(g.Generation))
	}
	return min(float64(used)/math.MaxUint16, 1)
}
