package torture

import (
	"slices"
	"testing"

	"rollcall/view/publish"
)

func TestWithoutQuorum(t *testing.T) {
	groups := [][]string{{"n01", "n02", "n03"}, {"n04", "n05", "n06"}, {"n07", "n08", "n09"}}
	got := withoutQuorum(groups, []string{"n05", "n07", "n09"})
	if want := []string{"n05", "n07", "n08", "n09"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestCheckIncarnations(t *testing.T) {
	view := func(first, second string) *publish.Document {
		return &publish.Document{Members: []publish.Member{{Name: "n01", Incarnation: first}, {Name: "n02", Incarnation: second}}}
	}
	if err := checkIncarnations(view("a", "b"), view("a", "c"), []string{"n02"}); err != nil {
		t.Error(err)
	}
	if checkIncarnations(view("a", "b"), view("a", "c"), []string{"n01"}) == nil {
		t.Error("a new incarnation of n02 was accepted although n02 never went down")
	}
}
