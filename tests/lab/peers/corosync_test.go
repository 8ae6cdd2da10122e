package peers

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/rules"
)

var (
	exampleNames = []string{"n01", "n02", "n03"}
	exampleWall  = time.Date(2026, 3, 2, 0, 0, 0, 20e6, time.UTC)
	exampleBoot  = rules.Time(time.Hour)
)

const ringPrefix = "Mar 02 00:00:00.015 notice  [TOTEM ] A new membership (1.1d) was formed. Members"

func TestParseMembership(t *testing.T) {
	at := exampleBoot.Add(-5 * time.Millisecond)
	for line, want := range map[string][]change{
		ringPrefix + " joined: 1 3":                            {{"n01", false, at}, {"n03", false, at}},
		ringPrefix + " left: 2":                                {{"n02", true, at}},
		ringPrefix + " joined: 2 left: 2 3":                    {{"n02", true, at}, {"n03", true, at}, {"n02", false, at}},
		ringPrefix + " left: 0 4":                              nil,
		ringPrefix:                                             nil,
		"Mar 02 00:00:00.015 notice  [QUORUM] Sync left[1]: 2": nil,
		// This line was logged before midnight.
		"Mar 01 23:59:59.990 notice  [TOTEM ] A new membership (1.9) was formed. Members left: 1": {{
			"n01", true, exampleBoot.Add(-30 * time.Millisecond),
		}},
	} {
		if got := parseMembership(line, exampleNames, exampleWall, exampleBoot); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", line, got, want)
		}
	}
}

func FuzzParseMembership(f *testing.F) {
	f.Add(ringPrefix + " joined: 2 left: 2 3")
	f.Fuzz(func(t *testing.T, line string) {
		for _, c := range parseMembership(line, exampleNames, exampleWall, exampleBoot) {
			if !slices.Contains(exampleNames, c.node) {
				t.Errorf("unknown node %q", c.node)
			}
		}
	})
}

// TestCorosyncTimers checks that the timers are corosync's own at long timeouts, and acceptable to it at short ones.
func TestCorosyncTimers(t *testing.T) {
	for token, want := range map[time.Duration]string{
		0:                     "crypto_hash: none\n}\n",
		3 * time.Second:       "token_retransmit: 714\n\thold: 561\n\tjoin: 50\n",
		40 * time.Millisecond: "token_retransmit: 33\n\thold: 30\n\tjoin: 30\n",
	} {
		if got := (Corosync{Token: token}).config(nil); !strings.Contains(got, want) {
			t.Errorf("token %v: no %q in\n%s", token, want, got)
		}
	}
}

func TestWaitForAllReturnsTheLastRemoval(t *testing.T) {
	p := &Peers{
		agents:  map[string]*agent{"n01": {}, "n02": {list: map[string]bool{"n03": true}}, "n03": {list: map[string]bool{"n03": true}}},
		removed: []Removal{{"n01", "n03", 20}, {"n01", "n02", 90}},
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if got := p.WaitForAll(ctx, "n03", 10); got != 0 {
		t.Errorf("got %v although n02 still lists the victim", got)
	}
	p.agents["n02"].list, p.removed = nil, append(p.removed, Removal{"n02", "n03", 30})
	if got := p.WaitForAll(ctx, "n03", 10); got != 30 {
		t.Errorf("got %v, want 30", got)
	}
}
