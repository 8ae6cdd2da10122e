package describe

import (
	"slices"
	"testing"
	"time"

	"rollcall/view/publish"
)

// TestUnreachedIsTruncated checks that a waiting node lists only the first few unreached daemons, each once.
func TestUnreachedIsTruncated(t *testing.T) {
	since := time.Date(2026, 11, 22, 10, 20, 0, 0, time.UTC)
	calls := []publish.Call{
		{Node: "cn004", Address: "10.0.0.4:7746", Why: "no route to host", Since: since},
		{Address: "10.0.0.5:7746", Why: "i/o timeout", Since: since},
		{Node: "cn004", Address: "cn004:7746", Why: "no route to host", Since: since},
	}
	want := [][2]string{{"unreached", "cn004 since 10:20:00: no route to host"}, {"unreached", "10.0.0.5:7746 since 10:20:00: i/o timeout"}}
	if got := Unreached(calls); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	for _, name := range []string{"a", "b", "c", "d", "e", "f"} {
		calls = append(calls, publish.Call{Node: name})
	}
	many := Unreached(calls)
	if len(many) != unreachedShown+1 || many[unreachedShown][1] != "and 4 more" {
		t.Errorf("with eight peers: %q", many)
	}
}
