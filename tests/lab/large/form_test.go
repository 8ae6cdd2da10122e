package large

import (
	"strings"
	"testing"
)

func TestFoundersBootFirst(t *testing.T) {
	groups := [][]string{{"a1", "a2", "a3"}, {"b1", "b2", "b3"}}
	for sideBySide, want := range map[bool]string{false: "a1 b1 a2 a3 b2 b3", true: "a1 b1 a2 b2 a3 b3"} {
		if got := strings.Join(bootOrder(groups, sideBySide), " "); got != want {
			t.Errorf("side by side = %v: got %s, want %s", sideBySide, got, want)
		}
	}
}
