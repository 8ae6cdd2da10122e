package api

import (
	"testing"

	"rollcall/view"
)

func TestGenerationsUsed(t *testing.T) {
	groups := func(top uint16, below ...uint16) *view.Group {
		g := &view.Group{Level: 1, Generation: top}
		for _, generation := range below {
			g.Below = append(g.Below, &view.Group{Generation: generation})
		}
		return g
	}
	for _, c := range []struct {
		name string
		top  *view.Group
		want float64
	}{
		{"a new cluster", groups(1, 1, 1), 1.0 / 65535},
		{"a group that was re-formed often", groups(1, 3, 50_000), 50_000.0 / 65535},
		{"many restarts, which no group has noticed", groups(769, 1, 2), 49_153.0 / 65535},
		{"no generation is left", groups(1025, 1), 1},
		{"one group", &view.Group{Generation: 769}, 769.0 / 65535},
	} {
		if got := generationsUsed(c.top); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
