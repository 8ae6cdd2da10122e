package daemon

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/view/publish"
)

// expecting returns the expectations of cn1, whose only head node is head1, while one node is announced.
func expecting(announced string) expectations {
	down := maintenance.Announcements{announced: &rpc.Announcement{Expected: publish.Expected{Until: time.Now().Add(time.Hour)}}}
	return expectations{
		&config.Config{Node: "cn1", Seats: config.SeatsFounders, Founders: []string{"head1"}},
		func() *maintenance.Snapshot { return &maintenance.Snapshot{Down: down} },
		func() bool { return false },
	}
}

func TestOnlyUnannouncedFaultsAreWarnings(t *testing.T) {
	for _, c := range []struct {
		announced string
		event     protocol.Event
		want      string
	}{
		{"cn2", protocol.Event{Kind: protocol.EventSuspect, Removed: []string{"cn2"}}, "info"},
		{"cn2", protocol.Event{Kind: protocol.EventSuspect, Removed: []string{"cn2", "cn3"}}, "warn"},
		{"cn2", protocol.Event{Kind: protocol.EventSuspect, Level: 1, Removed: []string{"cn3"}}, "info"},
		{"cn2", protocol.Event{Kind: protocol.EventInstalled, Level: 1, Evidence: []protocol.Evidence{{Name: "cn3", Left: true}}}, "info"},
		{"cn2", protocol.Event{Kind: protocol.EventInstalled, Level: 1, Evidence: []protocol.Evidence{{Name: "cn3"}}}, "warn"},
		{"cn1", protocol.Event{Kind: protocol.EventRailLost, Nodes: []string{"cn2"}}, "info"},
		{"cn2", protocol.Event{Kind: protocol.EventRailLost, Nodes: []string{"cn2"}}, "info"},
		{"cn3", protocol.Event{Kind: protocol.EventRailLost, Nodes: []string{"cn2"}}, "warn"},
		{"cn2", protocol.Event{Kind: protocol.EventLost}, "warn"},
		{"cn1", protocol.Event{Kind: protocol.EventLost}, "info"},
		{"head1", protocol.Event{Kind: protocol.EventLost}, "info"},
		{"head1", protocol.Event{Kind: protocol.EventMismatch}, "warn"},
	} {
		var line bytes.Buffer
		logEvent(zerolog.New(&line), &c.event, []string{"ib0"}, expecting(c.announced))
		if got := decodeLogLine(t, line.Bytes())["level"]; got != c.want {
			t.Errorf("while %s is announced, the daemon logs %s, want the level %s", c.announced, &line, c.want)
		}
	}
}

func TestOnlyUnexpectedRemovalsAreFailures(t *testing.T) {
	for _, c := range []struct {
		evidence []protocol.Evidence
		want     bool
	}{
		{nil, false},
		{[]protocol.Evidence{{Name: "cn2"}, {Name: "cn3", Left: true}}, false},
		{[]protocol.Evidence{{Name: "cn2"}, {Name: "cn3"}}, true},
	} {
		if got := expecting("cn2").isFailure(&protocol.Event{Kind: protocol.EventInstalled, Evidence: c.evidence}); got != c.want {
			t.Errorf("%+v: got %t, want %t", c.evidence, got, c.want)
		}
	}
}

// The only node of group 1 is announced for an hour. Each finding lasts for its number of minutes.
func TestFindingIsAWarningUnlessAnnouncedWorkExplainsIt(t *testing.T) {
	for name, c := range map[string]struct {
		finding publish.Finding
		minutes int
		want    []string // want lists the minute and the level of each line.
	}{
		"announced node":    {publish.Finding{Nodes: []string{"cn2"}}, 61, []string{"0 info", "61 info"}},
		"announced group":   {publish.Finding{GroupIDs: []uint16{1}}, 61, []string{"0 info", "61 info"}},
		"never repaired":    {publish.Finding{Nodes: []string{"cn2"}}, 90, []string{"0 info", "62 warn", "90 info"}},
		"other node":        {publish.Finding{Nodes: []string{"cn3"}}, 90, []string{"0 warn", "90 info"}},
		"one of two groups": {publish.Finding{GroupIDs: []uint16{1, 2}}, 90, []string{"0 warn", "90 info"}},
		"unknown group":     {publish.Finding{GroupIDs: []uint16{1, 3}}, 90, []string{"0 warn", "90 info"}},
		"whole network":     {publish.Finding{Scope: publish.ScopeFabric}, 90, []string{"0 warn", "90 info"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			start, expected := time.Now(), expecting("cn2")
			expected.cfg.Groups = []config.Group{{ID: 1, Nodes: []string{"cn2"}}, {ID: 2, Nodes: []string{"cn1", "cn3"}}}
			var got []string
			log := zerolog.New(&bytes.Buffer{}).Hook(zerolog.HookFunc(func(_ *zerolog.Event, level zerolog.Level, _ string) {
				got = append(got, fmt.Sprint(time.Since(start).Minutes(), " ", level))
			}))
			var l findingLogger
			l.appeared(log, expected, c.finding)
			for minute := 1; minute <= 120; minute++ {
				time.Sleep(time.Minute)
				if minute == c.minutes {
					l.cleared(log, c.finding)
				}
				l.tick(log, expected)
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("%s: the lines differ (-want +got):\n%s", name, diff)
			}
		})
	}
}
