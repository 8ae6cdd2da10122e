package daemon

import (
	"bytes"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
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
		event     control.Event
		want      string
	}{
		{"cn2", control.Event{Kind: control.EventSuspect, Removed: []string{"cn2"}}, "info"},
		{"cn2", control.Event{Kind: control.EventSuspect, Removed: []string{"cn2", "cn3"}}, "warn"},
		{"cn2", control.Event{Kind: control.EventSuspect, Level: 1, Removed: []string{"cn3"}}, "info"},
		{"cn2", control.Event{Kind: control.EventInstalled, Level: 1, Evidence: []control.Evidence{{Name: "cn3", Left: true}}}, "info"},
		{"cn2", control.Event{Kind: control.EventInstalled, Level: 1, Evidence: []control.Evidence{{Name: "cn3"}}}, "warn"},
		{"cn2", control.Event{Kind: control.EventLost}, "warn"},
		{"cn1", control.Event{Kind: control.EventLost}, "info"},
		{"head1", control.Event{Kind: control.EventLost}, "info"},
		{"head1", control.Event{Kind: control.EventMismatch}, "warn"},
	} {
		var line bytes.Buffer
		logEvent(zerolog.New(&line), &c.event, nil, expecting(c.announced))
		if got := decodeLogLine(t, line.Bytes())["level"]; got != c.want {
			t.Errorf("while %s is announced, the daemon logs %s, want the level %s", c.announced, &line, c.want)
		}
	}
}

func TestOnlyUnexpectedRemovalsAreFailures(t *testing.T) {
	for _, c := range []struct {
		evidence []control.Evidence
		want     bool
	}{
		{nil, false},
		{[]control.Evidence{{Name: "cn2"}, {Name: "cn3", Left: true}}, false},
		{[]control.Evidence{{Name: "cn2"}, {Name: "cn3"}}, true},
	} {
		if got := expecting("cn2").isFailure(&control.Event{Kind: control.EventInstalled, Evidence: c.evidence}); got != c.want {
			t.Errorf("%+v: got %t, want %t", c.evidence, got, c.want)
		}
	}
}
