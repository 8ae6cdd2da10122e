package torture

import (
	"slices"
	"testing"
)

func TestWithoutQuorum(t *testing.T) {
	groups := [][]string{{"n01", "n02", "n03"}, {"n04", "n05", "n06"}, {"n07", "n08", "n09"}}
	got := withoutQuorum(groups, []string{"n05", "n07", "n09"})
	if want := []string{"n05", "n07", "n08", "n09"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
