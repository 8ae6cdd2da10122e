package api

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/control"
	"rollcall/control/awaiting"
	"rollcall/dataplane"
	"rollcall/view"
	"rollcall/view/publish"
)

// TestLostRails tells which, and to whom, by the names of this node's interfaces.
func TestLostRails(t *testing.T) {
	s, _, _ := newSource()
	s.Config.Interfaces = []string{"hsn0", "eth1"}
	seen := *s.Host()
	seen.Status.Group.LostRails[1] = control.Of(1, 2)
	s.SetHost(&seen)
	if d, ok := s.Node(t.Context(), "cn003"); !ok || !slices.Equal(d.LostRails, []string{"eth1"}) {
		t.Errorf("node cn003: %+v", d)
	}
	if d, ok := s.Node(t.Context(), "cn004"); !ok || d.LostRails != nil {
		t.Errorf("node cn004: %+v", d)
	}
	rails := s.rails([]dataplane.OnRail{{Interface: "hsn0"}, {Interface: "eth1", Address: "10.1.0.1:7746", Attach: "tc"}})
	want := []publish.Rail{{Interface: "hsn0"}, {Interface: "eth1", Address: "10.1.0.1:7746", Attach: "tc", LostTo: []string{"cn002", "cn003"}}}
	if diff := cmp.Diff(want, rails); diff != "" {
		t.Errorf("rails (-want +got):\n%s", diff)
	}
}

// TestStatusOfARemovedNode keeps instance and epoch together: both are of the last view.
func TestStatusOfARemovedNode(t *testing.T) {
	s, r, _ := newSource()
	*r = control.Register{}
	seen := *s.Host()
	seen.Status.Group.Instance, seen.Status.Group.Role = 0, "absent"
	s.SetHost(&seen)
	if d := s.Status(t.Context()); d.Instance != 2 || d.Epoch != 7 || d.Valid {
		t.Errorf("instance %d, epoch %d, valid %v; want the view 2.7, not valid", d.Instance, d.Epoch, d.Valid)
	}
}

// TestStatusTellsWhatTheClusterAwaits: a node that waits for nothing itself tells of groups that are not there, until
// they are taken for dead, and one with a place above its group of those of which nobody has a seat.
func TestStatusTellsWhatTheClusterAwaits(t *testing.T) {
	s := answering(snapshottest.TwoGroups())
	said := func(code, text string) {
		t.Helper()
		if d := s.Status(t.Context()); d.AwaitingCode != code || d.Awaiting != text {
			t.Errorf("awaiting %q with code %q, want %q with code %q", d.Awaiting, d.AwaitingCode, text, code)
		}
	}
	said("", "")
	snapshottest.MakeVoter(s.State)
	said("", "")
	above := &s.Host().Status.Places[control.SeatAt(1)]
	above.Members.Clear(control.FirstSeat + 1) // dn003's
	said("group_seats", "seats for 1 of 2 groups: group5")
	for slot := uint16(control.FirstSeat); slot < control.Slots; slot++ { // none is free
		above.Members.Set(slot)
		above.Roster = above.Roster.With(control.Seat{Slot: slot, Peer: control.Peer{Name: "cn002"}})
	}
	said("", "")
	s.Config.Groups = append(s.Config.Groups, config.Group{ID: 6, Name: "rack6"}, config.Group{ID: 7, Name: "rack7"})
	said("groups", "1 of 4 groups: rack7") // rack6 was lost before this node joined, as the roster above its group says
	gone := snapshot.Departed{Identity: view.Identity{Name: "en001", Group: 6}, At: time.Now(), Whole: true}
	snapshottest.SetGone(s.State, gone)
	said("groups", "2 of 4 groups: rack[6-7]") // it may be formed anew
	gone.At = gone.At.Add(-snapshot.ReformTime(&s.Host().Register))
	snapshottest.SetGone(s.State, gone)
	said("groups", "1 of 4 groups: rack7")
	gone.Whole = false // it was back, and left the view again as this node was away
	snapshottest.SetGone(s.State, gone)
	said("groups", "1 of 4 groups: rack7")
	snapshottest.SetGone(s.State)
	*above = control.Status{} // who has no place above its group asks
	var asked []string
	s.QueryStructure = func(_ context.Context, daemon string) (*publish.Structure, error) {
		if asked = append(asked, daemon); len(asked) == 1 {
			return nil, errors.New("silent")
		}
		return &publish.Structure{Lost: []uint16{6}}, nil
	}
	said("groups", "1 of 4 groups: rack7")
	if diff := cmp.Diff([]string{"cn002:1", "contact:1"}, asked); diff != "" {
		t.Errorf("asked, -want +got:\n%s", diff)
	}
	s.QueryStructure = func(context.Context, string) (*publish.Structure, error) { return nil, errors.New("silent") }
	said("groups", "2 of 4 groups: rack[6-7]")
	s.Host().Status.Group.SetReason(awaiting.Join.Reason("any text"))
	said("join", "any text")
	s.Register = func() control.Register { return control.Register{} }
	s.Host().Status.Group.SetReason(awaiting.Reason{})
	said("view", awaitingView.Text)
}

func TestStatsDocument(t *testing.T) {
	s, _, _ := newSource()
	s.Daemon.(*still).is.Wakes = 4
	d := s.Stats()
	if d.Frames["bad_tag"] != 3 || d.Wakes != 4 || d.MonoNS == 0 || d.Voluntary+d.Involuntary == 0 {
		t.Errorf("got %+v", d)
	}
	if d.Taken != 40 || d.Denied != 2 || d.Failed != 1 {
		t.Errorf("calls %+v", d)
	}
	if len(d.Frames) != int(control.Reasons)-1 {
		t.Errorf("%d counters of %d reasons", len(d.Frames), control.Reasons-1)
	}
}

// TestStatusReportsDaemonProblemsWithCodes checks the codes of the reasons that arise in the daemon, outside the
// protocol.
func TestStatusReportsDaemonProblemsWithCodes(t *testing.T) {
	s, r, _ := newSource()
	expect := func(want string) {
		t.Helper()
		if d := s.Status(t.Context()); d.AwaitingCode != want {
			t.Errorf("%q has code %q, want %q", d.Awaiting, d.AwaitingCode, want)
		}
	}
	s.Stuck.Set("any text")
	expect("disk")
	*r = control.Register{}
	s.Daemon.(*still).is.Uncalled = "any text"
	expect("uncalled")
}

func TestStartupCodeClassifiesErrors(t *testing.T) {
	got := []awaiting.Code{
		StartupCode(&dataplane.MissingError{}, true), StartupCode(errors.New("port in use"), true), StartupCode(errors.New("syntax error"), false),
	}
	if want := []awaiting.Code{"interface", "host", "configuration"}; !slices.Equal(got, want) {
		t.Errorf("got codes %q, want %q", got, want)
	}
}
