package api

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/awaiting"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/view"
	"rollcall/view/publish"
)

// Lost rails are reported by the names of the local interfaces, together with the affected members.
func TestLostRails(t *testing.T) {
	s, _, _ := newSource()
	s.Config.Interfaces = []string{"hsn0", "eth1"}
	host := *s.Host()
	host.Status.Group.LostRails[1] = rules.Of(1, 2)
	s.SetHost(&host)
	if d, ok := s.Node(t.Context(), "cn003"); !ok || !slices.Equal(d.LostRails, []string{"eth1"}) {
		t.Errorf("node cn003: %+v", d)
	}
	if d, ok := s.Node(t.Context(), "cn004"); !ok || d.LostRails != nil {
		t.Errorf("node cn004: %+v", d)
	}
	rails := s.rails([]plane.OnRail{{Interface: "hsn0"}, {Interface: "eth1", Address: "10.1.0.1:7746", Attach: "tc"}})
	want := []publish.Rail{{Interface: "hsn0"}, {Interface: "eth1", Address: "10.1.0.1:7746", Attach: "tc", LostTo: []string{"cn002", "cn003"}}}
	if diff := cmp.Diff(want, rails); diff != "" {
		t.Errorf("rails (-want +got):\n%s", diff)
	}
}

// A removed node reports both the instance and the epoch of its last view.
func TestStatusOfARemovedNode(t *testing.T) {
	s, r, _ := newSource()
	*r = rules.Register{}
	host := *s.Host()
	host.Status.Group.Instance, host.Status.Group.Role = 0, "absent"
	s.SetHost(&host)
	if d := s.Status(t.Context()); d.Instance != 2 || d.Epoch != 7 || d.Valid {
		t.Errorf("instance %d, epoch %d, valid %v; want the view 2.7, not valid", d.Instance, d.Epoch, d.Valid)
	}
}

// A healthy node reports missing groups until they are declared dead. A member of the top level also reports groups
// without a voter.
func TestStatusReportsWhatTheClusterAwaits(t *testing.T) {
	s := sourceFor(snapshottest.TwoGroups())
	expect := func(code, text string) {
		t.Helper()
		if d := s.Status(t.Context()); d.AwaitingCode != code || d.Awaiting != text {
			t.Errorf("awaiting %q with code %q, want %q with code %q", d.Awaiting, d.AwaitingCode, text, code)
		}
	}
	expect("", "")
	snapshottest.MakeVoter(s.State)
	expect("", "")
	above := &s.Host().Status.Places[rules.SeatAt(1)]
	above.Members.Clear(rules.FirstSeat + 1) // dn003's seat
	expect("group_seats", "seats for 1 of 2 groups: group5")
	for slot := uint16(rules.FirstSeat); slot < rules.Slots; slot++ { // Fill all seats.
		above.Members.Set(slot)
		above.Roster = above.Roster.With(rules.Entry{Slot: slot, Peer: rules.Peer{Name: "cn002"}})
	}
	expect("", "")
	s.Config.Groups = append(s.Config.Groups, config.Group{ID: 6, Name: "rack6"}, config.Group{ID: 7, Name: "rack7"})
	// The top-level roster shows that rack6 was lost before this node joined.
	expect("groups", "1 of 4 groups: rack7")
	gone := snapshot.Departed{Identity: view.Identity{Name: "en001", Group: 6}, At: time.Now(), Whole: true}
	snapshottest.SetGone(s.State, gone)
	expect("groups", "2 of 4 groups: rack[6-7]") // rack6 may still be re-formed.
	gone.At = gone.At.Add(-snapshot.ReformTime(&s.Host().Register))
	snapshottest.SetGone(s.State, gone)
	expect("groups", "1 of 4 groups: rack7")
	gone.Whole = false // rack6 returned and left again while this node was away.
	snapshottest.SetGone(s.State, gone)
	expect("groups", "1 of 4 groups: rack7")
	snapshottest.SetGone(s.State)
	*above = protocol.Status{} // A node outside the top level must query its peers.
	var asked []string
	s.QueryStructure = func(_ context.Context, daemon string) (*publish.Structure, error) {
		if asked = append(asked, daemon); len(asked) == 1 {
			return nil, errors.New("silent")
		}
		return &publish.Structure{Lost: []uint16{6}}, nil
	}
	expect("groups", "1 of 4 groups: rack7")
	if diff := cmp.Diff([]string{"cn002:1", "contact:1"}, asked); diff != "" {
		t.Errorf("asked, -want +got:\n%s", diff)
	}
	s.QueryStructure = func(context.Context, string) (*publish.Structure, error) { return nil, errors.New("silent") }
	expect("groups", "2 of 4 groups: rack[6-7]")
	s.Host().Status.Group.SetReason(awaiting.Join.Reason("any text"))
	expect("join", "any text")
	s.Register = func() rules.Register { return rules.Register{} }
	s.Host().Status.Group.SetReason(awaiting.Reason{})
	expect("view", awaitingView.Text)
}

func TestStatsDocument(t *testing.T) {
	s, _, _ := newSource()
	s.Daemon.(*fakeDaemon).health.Wakes = 4
	d := s.Stats()
	if d.Frames["bad_tag"] != 3 || d.Wakes != 4 || d.MonoNS == 0 || d.Voluntary+d.Involuntary == 0 {
		t.Errorf("got %+v", d)
	}
	if d.Taken != 40 || d.Denied != 2 || d.Failed != 1 {
		t.Errorf("calls %+v", d)
	}
	if len(d.Frames) != int(rules.Reasons)-1 {
		t.Errorf("%d counters of %d reasons", len(d.Frames), rules.Reasons-1)
	}
}

// The reasons that arise in the daemon, outside the protocol, have the right codes.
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
	*r = rules.Register{}
	s.Daemon.(*fakeDaemon).health.InboundFailure = "any text"
	expect("uncalled")
	s.Daemon.(*fakeDaemon).health.LacksNextKey = true
	expect("key")
}

// A missing key hides none of the codes in the manual's table for a forced recovery.
func TestMissingKeyKeepsRecoveryCodes(t *testing.T) {
	s, _, _ := newSource()
	for _, code := range []awaiting.Code{"quorum", "isolated", "seats_quorum", "instance_not_over", "founders", "vote"} {
		got := s.awaiting(t.Context(), code.Reason("text"), &publish.StatusDocument{}, &Health{LacksNextKey: true})
		if got.Code != code || !strings.Contains(got.Text, "rollcall key reload") {
			t.Errorf("the code %s became %+v", code, got)
		}
	}
}

// A node that the leader excludes reports the leader's reason, even if connections to the node fail too.
func TestExclusionOutranksInboundFailure(t *testing.T) {
	s, _, _ := newSource()
	for own, want := range map[awaiting.Code]awaiting.Code{
		awaiting.Link: awaiting.Link, awaiting.Quarantine: awaiting.Quarantine, awaiting.Founders: awaiting.NoInboundRPC,
		awaiting.Key: awaiting.Key, awaiting.Inventory: awaiting.Inventory,
	} {
		if got := s.awaiting(t.Context(), own.Reason("text"), &publish.StatusDocument{}, &Health{InboundFailure: "timeout"}); got.Code != want {
			t.Errorf("the code %s became %s, want %s", own, got.Code, want)
		}
	}
}

// A node that finds no cluster says that one may be running, unless every host that it tried has answered.
func TestWaitingNodeMayBeCutOff(t *testing.T) {
	s, _, _ := newSource()
	for cause, want := range map[rpc.Cause]bool{rpc.CauseUnknown: true, rpc.CauseRefused: false} {
		got := s.awaiting(t.Context(), awaiting.Founders.Reason("a founder"),
			&publish.StatusDocument{}, &Health{Failing: []rpc.Failing{{Cause: cause}}})
		if got.Code != awaiting.Founders || strings.Contains(got.Text, "`rollcall ping`") != want {
			t.Errorf("cause %q: %+v", cause, got)
		}
	}
}

func TestStartupCodeClassifiesErrors(t *testing.T) {
	got := []awaiting.Code{
		StartupCode(&plane.MissingError{}, true), StartupCode(errors.New("port in use"), true), StartupCode(errors.New("syntax error"), false),
	}
	if want := []awaiting.Code{"interface", "host", "configuration"}; !slices.Equal(got, want) {
		t.Errorf("got codes %q, want %q", got, want)
	}
}
