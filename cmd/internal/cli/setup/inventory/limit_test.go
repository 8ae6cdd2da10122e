package inventory

import (
	"strings"
	"testing"

	"rollcall/cmd/internal/config"
)

func TestTooManyNodesSuggestsPossibleRemedy(t *testing.T) {
	for size, want := range map[int]string{config.GroupNodesMax - 1: "use a --size larger", config.GroupNodesMax: "several clusters"} {
		if err := tooManyGroupsError(size); !strings.Contains(err.Error(), want) {
			t.Errorf("size %d: %v, want %q", size, err, want)
		}
	}
}
