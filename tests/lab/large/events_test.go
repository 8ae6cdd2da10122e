package large

import (
	"strings"
	"testing"

	"rollcall/control/rules"
)

func TestRemovalTimeNeedsEpochsThatRemoveAllVictims(t *testing.T) {
	const crash, events = 10, `{"top":true,"removed":["a","b"],"install_ns":5}
{"top":false,"removed":["a","b"],"install_ns":20}
{"top":true,"removed":["a"],"install_ns":30}
{"top":true,"removed":["b"],"install_ns":40}
{"top":true,"removed":["a"],"install_ns":30}
{"top":true,"removed":["c"],"install_ns":50`
	for victims, want := range map[string]rules.Time{"a": 30, "a b": 40, "a c": 0} {
		if got, found := removalTime([]byte(events), strings.Fields(victims), crash); got != want || found != (want != 0) {
			t.Errorf("%s: got %d, %v, want %d", victims, got, found, want)
		}
	}
}
