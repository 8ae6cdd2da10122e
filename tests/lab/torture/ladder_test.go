package torture

import (
	"testing"
	"time"

	"rollcall/control/rules"
)

func TestCells(t *testing.T) {
	at := func(ms int) rules.Time { return second.Add(time.Duration(ms) * time.Millisecond) }
	r := &result{
		findings: findings{live: make([]removal, 2), excused: make([]removal, 1)},
		crashes: []crash{
			{fault: at(0), removed: at(52), removedByPeers: at(2000), rebooted: at(9)},
			{fault: at(0), removed: at(61), removedByPeers: at(0), rebooted: at(9)},
		},
		counters: map[string]int{restartsDone: 17},
		peers:    []string{"n01"},
	}
	for _, c := range []struct{ got, want string }{
		{r.cell(), "2 removed, 52 to 61 ms; 1 unreachable removed; 17 restarts"},
		{r.peersCell(), "1 removed, 0.0 to 2.0 s"},
		{(&result{}).cell(), "0 removed, no crash"},
		{(&result{crashes: []crash{{rebooted: at(9)}}}).peersCell(), "0 removed, missed 1 of 1 crashes"},
		{cell(0, []time.Duration{50 * time.Millisecond}, 1), "0 removed, 50 ms, missed 1 of 2 crashes"},
	} {
		if c.got != c.want {
			t.Errorf("%q, want %q", c.got, c.want)
		}
	}
}
