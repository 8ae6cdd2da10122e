package api

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/control/rules"
	"rollcall/view/publish"
)

// headSource returns the API of the head node a1, in a cluster in which the given head nodes have seats.
func headSource(heads, seats string) *Source {
	s := sourceFor(snapshottest.ThreeGroups("a1", true))
	s.Config.Seats = config.SeatsFounders
	s.Config.Founders = strings.Fields(heads)
	s.Register = func() rules.Register { return rules.Register{} }
	s.Now = func() rules.Time { return 1 }
	s.Install(snapshot.NewView(s.Epochs.View(7)).After(nil))
	at := s.Host().Status.At(rules.SeatAt(1))
	at.Roster, at.Members = &rules.Roster{}, rules.Bitmap{}
	for i, name := range strings.Fields(seats) {
		slot := rules.FirstSeat + uint16(i)
		at.Roster.Entries = append(at.Roster.Entries, rules.Entry{Slot: slot, Peer: rules.Peer{Name: name}})
		at.Members.Set(slot)
	}
	return s
}

// TestCommandsSayWhenHeadsLoseTheirQuorum checks `rollcall leave` and `rollcall expect down` for the head node a1.
func TestCommandsSayWhenHeadsLoseTheirQuorum(t *testing.T) {
	for _, c := range []struct{ heads, seats, want string }{
		{"a1", "a1", "no view is valid without a1, because it takes 1 of the head nodes a1"},
		{"a1 b1", "a1", "no view is valid without a1, because it takes 1 of the head nodes a1,b1"},
		{"a1 b1", "a1 b1", ""},
		{"a1 b1 c1", "a1 b1", "no view is valid without a1, because it takes 2 of the head nodes a1,b1,c1"},
		{"a1 b1 c1", "a1 b1 c1", ""},
		{"a1 a2 b1 b2 c1", "a1 b1 c1", "no view is valid without a1, because it takes 3 of the head nodes a[1-2],b[1-2],c1"},
	} {
		s := headSource(c.heads, c.seats)
		if diff := cmp.Diff(c.want, s.Status(t.Context()).LeaveWarning); diff != "" {
			t.Errorf("leave with the heads %s and the seats %s (-want +got):\n%s", c.heads, c.seats, diff)
		}
		o := publish.Expectation{Nodes: []string{"a1"}, For: time.Hour}
		if c.want == "" {
			if _, err := s.checkQuorum(t.Context(), &o); err != nil {
				t.Errorf("expect down with the heads %s and the seats %s: %v", c.heads, c.seats, err)
			}
			continue
		}
		if _, err := s.checkQuorum(t.Context(), &o); err == nil || !strings.HasPrefix(err.Error(), c.want+"; use --force") {
			t.Errorf("expect down with the heads %s and the seats %s: %v", c.heads, c.seats, err)
		}
		o.Force = true
		if warnings, err := s.checkQuorum(t.Context(), &o); err != nil || !slices.Contains(warnings, c.want) {
			t.Errorf("expect down --force with the heads %s and the seats %s: %q, %v", c.heads, c.seats, warnings, err)
		}
		o.For, o.UntilBack = 0, true
		if _, err := s.Expect(t.Context(), o); err == nil || !strings.HasPrefix(err.Error(), c.want+"; such an announcement needs an end") {
			t.Errorf("expect down --until-back --force with the heads %s and the seats %s: %v", c.heads, c.seats, err)
		}
	}
}

func TestInvalidViewNamesTheHeads(t *testing.T) {
	s := headSource("a1 b1", "a1 b1")
	s.Maintenance = planned(s.Survey, "b1")
	const want = "the head nodes a1,b1 may be down, or out of this node's reach; an outage of b1 was announced"
	if d := s.View(); d.Valid || d.Hint != want {
		t.Errorf("the view is valid: %v, and has the hint %q, want %q", d.Valid, d.Hint, want)
	}
}
