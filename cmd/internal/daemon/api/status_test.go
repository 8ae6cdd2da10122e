package api

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/view"
	"rollcall/view/publish"
)

// TestLostRails tells which, and to whom, by the names of this node's interfaces.
func TestLostRails(t *testing.T) {
	s, _, _ := newSource()
	s.Config.Interfaces = []string{"hsn0", "eth1"}
	seen := *s.Seen()
	seen.Status.Group.LostRails[1] = control.Of(1, 2)
	s.Show(&seen)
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
	seen := *s.Seen()
	seen.Status.Group.Instance, seen.Status.Group.Role = 0, "absent"
	s.Show(&seen)
	if d := s.Status(t.Context()); d.Instance != 2 || d.Epoch != 7 || d.Valid {
		t.Errorf("instance %d, epoch %d, valid %v; want the view 2.7, not valid", d.Instance, d.Epoch, d.Valid)
	}
}

// TestStatusTellsWhatTheClusterAwaits: a node that waits for nothing itself tells of groups that are not there, until
// they are taken for dead, and one with a place above its group of those of which nobody has a seat.
func TestStatusTellsWhatTheClusterAwaits(t *testing.T) {
	s := answering(snapshottest.TwoGroups())
	said := func(want string) {
		t.Helper()
		if got := s.Status(t.Context()).Awaiting; got != want {
			t.Errorf("awaits %q, want %q", got, want)
		}
	}
	said("")
	snapshottest.Seated(s.Board)
	said("")
	above := &s.Seen().Status.Places[control.SeatAt(1)]
	above.Members.Clear(control.FirstSeat + 1) // dn003's
	said("seats for 1 of 2 groups: group5")
	for slot := uint16(control.FirstSeat); slot < control.Slots; slot++ { // none is free
		above.Members.Set(slot)
		above.Roster = above.Roster.With(control.Seat{Slot: slot, Peer: control.Peer{Name: "cn002"}})
	}
	said("")
	s.Config.Groups = append(s.Config.Groups, config.Group{ID: 6, Name: "rack6"}, config.Group{ID: 7, Name: "rack7"})
	said("1 of 4 groups: rack7") // rack6 was lost before this node joined, as the roster above its group says
	gone := snapshot.Departed{Identity: view.Identity{Name: "en001", Group: 6}, At: time.Now(), Whole: true}
	snapshottest.SetGone(s.Board, gone)
	said("2 of 4 groups: rack[6-7]") // it may be formed anew
	gone.At = gone.At.Add(-snapshot.FormAnew(&s.Seen().Register))
	snapshottest.SetGone(s.Board, gone)
	said("1 of 4 groups: rack7")
	gone.Whole = false // it was back, and left the view again as this node was away
	snapshottest.SetGone(s.Board, gone)
	said("1 of 4 groups: rack7")
	snapshottest.SetGone(s.Board)
	*above = control.Status{} // who has no place above its group asks
	var asked []string
	s.AskStructure = func(_ context.Context, daemon string) (*publish.Structure, error) {
		if asked = append(asked, daemon); len(asked) == 1 {
			return nil, errors.New("silent")
		}
		return &publish.Structure{Lost: []uint16{6}}, nil
	}
	said("1 of 4 groups: rack7")
	if diff := cmp.Diff([]string{"cn002:1", "contact:1"}, asked); diff != "" {
		t.Errorf("asked, -want +got:\n%s", diff)
	}
	s.AskStructure = func(context.Context, string) (*publish.Structure, error) { return nil, errors.New("silent") }
	said("2 of 4 groups: rack[6-7]")
	s.Seen().Status.Group.Awaiting = "an order to join again"
	said("an order to join again")
	s.Register = func() control.Register { return control.Register{} }
	s.Seen().Status.Group.Awaiting = ""
	said(awaitedViewText)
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

// TestManualHasAwaitedCodes: the manual has every code, beside words that have it.
func TestManualHasAwaitedCodes(t *testing.T) {
	page, err := os.ReadFile("../../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| awaiting | code | what to do |")
	table, _, _ = strings.Cut(table, "\n\n")
	quoted := regexp.MustCompile("`(`?[^`]+(?:`[a-z ]+`[^`|]*)?)`")
	beginning := []string{awaitedInterface, awaitedConfiguration, awaitedHost, awaitedView, control.AwaitingDuplicate, control.AwaitingLeave}
	told := map[string]bool{}
	for row := range strings.Lines(table) {
		cells := strings.Split(row, " | ")
		if len(cells) != 3 || strings.HasPrefix(row, "|---") {
			continue
		}
		var codes []string
		for _, q := range quoted.FindAllStringSubmatch(cells[1], -1) {
			codes, told[q[1]] = append(codes, q[1]), true
		}
		if slices.ContainsFunc(codes, func(code string) bool { return slices.Contains(beginning, code) }) {
			continue // any words
		}
		for _, q := range quoted.FindAllStringSubmatch(cells[0], -1) {
			words := strings.ReplaceAll(q[1], "rollcall join on", "`rollcall join` on")
			if code := awaitedCode(words); !slices.Contains(codes, code) {
				t.Errorf("%q has the code %s, the manual says %s", words, code, codes)
			}
		}
	}
	for _, a := range awaitedCodes {
		beginning = append(beginning, a.code)
	}
	for _, code := range beginning {
		if !told[code] {
			t.Errorf("the manual lacks %s", code)
		}
	}
}

// TestAwaitedWordsAreSaid: the words by which codes are known are those that the packages use.
func TestAwaitedWordsAreSaid(t *testing.T) {
	var said strings.Builder
	for _, files := range []string{"../../../../control/*.go", "status.go", "../effects.go", "../troubles.go"} {
		list, err := filepath.Glob(files)
		if err != nil || len(list) == 0 {
			t.Fatal(files, err)
		}
		for _, file := range list {
			if b, err := os.ReadFile(file); err == nil && !strings.HasSuffix(file, "_test.go") {
				said.Write(b)
			}
		}
	}
	for _, a := range awaitedCodes {
		if a.words != awaitedFirst && !strings.Contains(said.String(), a.words) {
			t.Errorf("nobody says %q, by which %s is known", a.words, a.code)
		}
	}
}
