package publish

import (
	"slices"
	"testing"

	"rollcall/view"
)

// TestExpectMarksMissingNodesAsPlanned checks that an announced node is planned if it is gone, has left or is absent.
func TestExpectMarksMissingNodesAsPlanned(t *testing.T) {
	d := Document{}
	for s := range view.States {
		d.Members = append(d.Members, Member{Name: s.String(), State: s}, Member{Name: "other", State: s})
	}
	d.Expect(func(name string) *Expected {
		if name == "other" {
			return nil
		}
		return &Expected{}
	})
	var planned []string
	for i := range d.Members {
		if m := &d.Members[i]; m.State == view.Planned && m.Expected != nil {
			planned = append(planned, m.Name)
		}
	}
	if !slices.Equal(planned, []string{"gone", "left", "planned", "absent"}) || d.Counts[view.Planned] != 5 {
		t.Errorf("planned: %v, %v", planned, d.Counts)
	}
}
