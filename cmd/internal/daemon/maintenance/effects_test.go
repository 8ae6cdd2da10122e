package maintenance

import (
	"testing"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/rpc"
	"rollcall/view/publish"
)

func TestAwayUntilNeedsAnnouncementsForTheQuorum(t *testing.T) {
	type ends map[string]int64 // An announcement ends at this Unix time.
	announce := func(all ends) Announcements {
		a := Announcements{}
		for name, end := range all {
			a[name] = &rpc.Announcement{Expected: publish.Expected{Until: time.Unix(end, 0)}}
		}
		return a
	}
	nodes := []string{"a", "b", "c", "d", "e"}
	for _, c := range []struct {
		name          string
		heads         int
		down, outages ends
		want          int64
	}{
		{"the only head node", 1, ends{"a": 5}, nil, 5},
		{"the later of its two announcements", 1, ends{"a": 5}, ends{"a": 7}, 7},
		{"all other nodes", 1, ends{"b": 5, "c": 5, "d": 5, "e": 5}, ends{"b": 5, "c": 5, "d": 5}, 0},
		{"one of two head nodes", 2, ends{"a": 5}, nil, 0},
		{"both head nodes", 2, ends{"a": 5, "b": 7}, nil, 5},
		{"one of three head nodes", 3, ends{"a": 5}, nil, 0},
		{"all three head nodes", 3, ends{"a": 5, "b": 7}, ends{"c": 9}, 7},
		{"no head nodes, and most nodes off", 0, ends{"a": 5, "b": 5, "c": 5}, ends{"d": 5, "e": 5}, 0},
		{"no head nodes, and an outage of most nodes", 0, nil, ends{"a": 5, "b": 6, "c": 7, "d": 8}, 6},
	} {
		cfg := &config.Config{Groups: []config.Group{{Nodes: nodes}}, Founders: nodes[:c.heads]}
		if c.heads > 0 {
			cfg.Seats = config.SeatsFounders
		}
		s := Snapshot{Down: announce(c.down), Outages: announce(c.outages)}
		if got := max(0, s.AwayUntil(cfg).Unix()); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

// An operator can dismiss a head node that has lost its seat, so several requests may add up to the quorum.
func TestOnlyAFixedEndExplainsThatTheClusterIsAway(t *testing.T) {
	c := &config.Config{Seats: config.SeatsFounders, Founders: []string{"h1", "h2", "h3"}}
	inAnHour := time.Now().Add(time.Hour)
	fixed := &rpc.Announcement{Expected: publish.Expected{Until: inAnHour}}
	open := &rpc.Announcement{Expected: publish.Expected{Until: inAnHour.AddDate(100, 0, 0), UntilBack: true}}
	for name, test := range map[string]struct {
		down Announcements
		want time.Time
	}{
		"no fixed end":        {Announcements{"h1": open, "h2": open}, time.Time{}},
		"one dismissed head":  {Announcements{"h1": open, "h2": fixed}, inAnHour},
		"two dismissed heads": {Announcements{"h1": open, "h2": open, "h3": fixed}, inAnHour},
	} {
		if got := (&Snapshot{Down: test.down}).AwayUntil(c); !got.Equal(test.want) {
			t.Errorf("%s: the cluster may be away until %v, want %v", name, got, test.want)
		}
	}
}
