package groupstate

import (
	"fmt"

	"rollcall/control/rules"
	"rollcall/view"
)

// full returns a top-level state with the given number of full groups. The node names are realistically long.
func full(groups uint16, seq uint64) *view.Group {
	var below []*view.Group
	for g := range groups {
		v := &view.View{Cluster: "story", Instance: 3, Group: g, Generation: 1, Epoch: 9}
		for s := range uint16(rules.Slots) {
			v.Members = append(v.Members, view.Identity{
				Name: fmt.Sprintf("rack%03d-node%03d.cluster.example.org", g, s), Group: g, Slot: s,
				// as incompressible as random incarnations
				Incarnation: (uint64(g)<<16 | uint64(s) + 1) * 0x9e3779b97f4a7c15,
			})
		}
		below = append(below, view.Leaf(v))
	}
	return view.Compose("story", 3, 1, 0, 1, seq, below)
}
