package view

import "testing"

func TestRebootedNeedsTwoKnownAndDifferentBoots(t *testing.T) {
	for _, c := range []struct {
		name          string
		before, after uint64
		want          bool
	}{
		{"same incarnation", 7<<32 | 1, 7<<32 | 1, false},
		{"rejoined after an outage", 7<<32 | 1, 7<<32 | 2, false},
		{"rebooted", 7<<32 | 1, 8<<32 | 1, true},
		{"first boot unknown", 1, 8<<32 | 2, false},
		{"second boot unknown", 7<<32 | 1, 2, false},
	} {
		if got := Rebooted(Identity{Incarnation: c.before}, Identity{Incarnation: c.after}); got != c.want {
			t.Errorf("%s: Rebooted = %v, want %v", c.name, got, c.want)
		}
	}
}
