package history

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

// TestNextDaemonGoesOn: a restart is no news. The view is as old as before. Only what changed meanwhile is told as a
// change, to those who ask for events and for the difference of two epochs.
func TestNextDaemonGoesOn(t *testing.T) {
	dir, clock := t.TempDir(), control.Time(time.Hour)
	begin := func() *Records {
		cfg := &config.Config{Cluster: "tofu", Node: "cn001", StateDir: dir, Groups: make([]config.Group, 1)}
		return New(&survey.Survey{Board: &snapshot.Board{Config: cfg, Now: func() control.Time { return clock }}}, zerolog.Nop())
	}
	install := func(s *Records, epoch, from uint64, leader string, names ...string) publish.EventDocument {
		flat := &view.View{Cluster: "tofu", Instance: 2, Epoch: epoch, Leader: leader}
		for _, name := range names {
			flat.Members = append(flat.Members, view.Identity{Name: name, Slot: uint16(name[4]), Incarnation: 1})
		}
		v := &view.ClusterView{Cluster: "tofu", Instance: 2, Leader: leader, Top: view.Leaf(flat)}
		s.Follow(snapshot.NewView(v), nil)
		s.Event(&control.Event{Kind: control.EventInstalled, At: clock, Install: clock, Instance: 2, From: from, To: epoch, Leader: "cn001", Joined: names}, v.Hash())
		list := s.history.since(0)
		return list[len(list)-1]
	}
	first := begin()
	install(first, 7, 6, "cn001", "cn001", "cn002", "cn003")
	was := first.Installed()
	first.End()

	clock = clock.Add(time.Second)
	second := begin()
	install(second, 7, 0, "cn001", "cn001", "cn002", "cn003")
	if now := second.Installed(); !now.At.Equal(was.At) {
		t.Errorf("a view of %v is told as of %v", was.At, now.At)
	}
	if n := len(second.history.own()); n != 0 {
		t.Errorf("%d events of a restart", n)
	}
	second.End()

	third := begin()
	e := install(third, 9, 0, "cn001", "cn001", "cn003", "cn004")
	if e.From != 7 || !cmp.Equal(e.Joined, []string{"cn004"}) || !cmp.Equal(e.Removed, []string{"cn002"}) {
		t.Errorf("what changed between two daemons is told as %d>%d, joined %v, removed %v", e.From, e.To, e.Joined, e.Removed)
	}
	if d, err := third.Diff(7, 9); err != nil || !cmp.Equal(d.Removed, []string{"cn002"}) {
		t.Errorf("difference to an epoch of the daemon before: %+v, %v", d, err)
	}
	was = third.Installed()
	third.Follow(snapshot.NewView(was.Cluster), nil)
	if now := third.Installed(); !now.At.Equal(was.At) || now.MonoNS != was.MonoNS {
		t.Error("the same view with another leader is told as a new one")
	}
}

func TestEventDocument(t *testing.T) {
	wall := time.Unix(1000, 0)
	s := recording(&snapshot.Board{Config: &config.Config{Node: "n", Groups: []config.Group{{ID: 0}, {ID: 3}}}})
	e := &control.Event{
		Kind: control.EventInstalled, At: 7e9, Instance: 1, Level: 1, From: 7, To: 8, Ballot: control.NewBallot(1, 2, 3), Leader: "a", Removed: []string{"b"},
		Why: "silent", Rounds: 1, Missed: 4e9, Verdict: 5e9, Commit: 6e9, Install: 7e9,
		Evidence: []control.Evidence{{Name: "b", Slot: 1, LastEcho: 3e9, Missed: 5, Why: "silent"}},
	}
	want := publish.EventDocument{
		Kind: "installed", At: time.Unix(997, 0), AtNS: 7e9, Node: "n", Instance: 1, Level: 1, Top: true, From: 7, To: 8, Hash: publish.Hex(0xabc), Ballot: "1.2.3",
		Leader: "a", Removed: []string{"b"}, Why: "silent", RoundsUsed: 1, LastEvidenceNS: 4e9, VerdictNS: 5e9, CommitNS: 6e9, InstallNS: 7e9,
		Evidence: []publish.Evidence{{Name: "b", Slot: 1, LastEchoNS: 3e9, Missed: 5, Why: "silent"}},
	}
	if diff := cmp.Diff(want, s.eventDocument(e, 0xabc, 10e9, wall)); diff != "" {
		t.Errorf("event (-want +got):\n%s", diff)
	}
	if d := s.eventDocument(&control.Event{Group: 3, To: 9}, 0, 0, wall); d.Top || d.Group != 3 || d.Hash != "" {
		t.Errorf("of a group below the top: %+v", d)
	}
}

func TestSuspectsAreNotRemoved(t *testing.T) {
	s := recording(&snapshot.Board{Config: &config.Config{Groups: make([]config.Group, 1)}})
	d := s.eventDocument(&control.Event{Kind: control.EventSuspect, Removed: []string{"b"}}, 0, 0, time.Now())
	if d.Removed != nil || len(d.Suspected) != 1 {
		t.Errorf("removed %v, suspected %v; want just b suspected", d.Removed, d.Suspected)
	}
}

// TestRailsHaveNames: an event tells of a rail by the name of this node's interface.
func TestRailsHaveNames(t *testing.T) {
	s := recording(&snapshot.Board{Config: &config.Config{Interfaces: []string{"hsn0", "eth1"}}})
	d := s.eventDocument(&control.Event{Kind: control.EventRailLost, Rail: 1, Nodes: []string{"cn002"}}, 0, 0, time.Now())
	if d.Kind != "rail_lost" || d.Rail != "eth1" || !slices.Equal(d.Nodes, []string{"cn002"}) || d.Removed != nil {
		t.Errorf("event: %+v", d)
	}
}

// TestSinceWhenInTheView: who was in the first view that a daemon had, came before anybody here looked; others came and
// went with a view. The next daemon knows all that.
func TestSinceWhenInTheView(t *testing.T) {
	dir := t.TempDir()
	install := func(before *snapshot.View, epoch uint64, names ...string) *snapshot.View {
		v := &view.View{Cluster: "tofu", Instance: 2, Epoch: epoch}
		for _, name := range names {
			v.Members = append(v.Members, view.Identity{Name: name, Slot: uint16(name[1]), Incarnation: 1})
		}
		return snapshot.NewView(&view.ClusterView{Cluster: v.Cluster, Instance: v.Instance, Top: view.Leaf(v)}).After(before)
	}
	known := func(in *snapshot.View) string {
		var l []string
		for i, m := range in.Flat().Members {
			if in.Since()[i] != 0 {
				l = append(l, m.Name)
			}
		}
		for _, m := range in.Gone() {
			l = append(l, "-"+m.Name)
		}
		return strings.Join(l, " ")
	}
	in := install(install(install(nil, 7, "a1", "a2"), 8, "a1", "a2", "a3"), 9, "a1", "a3")
	if got := known(in); got != "a3 -a2" {
		t.Errorf("known of %s", got)
	}
	if got := known(install(snapshot.Recorded(&view.View{Instance: 2}, nil, nil), 3, "a1", "a2")); got != "a1 a2" {
		t.Errorf("of an instance that it saw begin: known of %s", got)
	}
	in = in.WithHistory([]snapshot.Moment{0, 5000}, in.Gone())
	s := recording(&snapshot.Board{Config: &config.Config{StateDir: dir}})
	if err := s.saveSince(); err != nil {
		t.Errorf("without a view: %v", err)
	}
	s.Install(in)
	s.history.add(publish.EventDocument{Evidence: []publish.Evidence{{Name: "a2", Left: true}}})
	if err := s.saveSince(); err != nil {
		t.Fatal(err)
	}
	if loadSince(dir, "miso") != nil {
		t.Error("the view of another cluster was taken")
	}
	next := install(loadSince(dir, "tofu"), 10, "a1", "a3", "a4")
	if got := known(next); got != "a3 a4 -a2" || next.Since()[1] != 5000 || time.Since(next.Gone()[0].At) > time.Minute || !next.Gone()[0].Left {
		t.Errorf("the next daemon knows of %s: %v", got, next.Since())
	}
	boot := statedir.BootID
	defer func() { statedir.BootID = boot }()
	statedir.BootID = func() string { return "another" }
	if loadSince(dir, "tofu") != nil {
		t.Error("the view of another boot was taken")
	}
}

func TestPlacesChange(t *testing.T) {
	seat := func(n uint16) uint16 { return control.FirstSeat + n }
	before := Placed{0: "a1", 1: "b1", seat(0): "a1", seat(1): "b1", seat(2): "c1"}
	for _, c := range []struct {
		now  Placed
		want string
	}{
		{before, ""},
		{nil, ""},
		{Placed{0: "a1", 1: "b2", 2: "c1", seat(0): "a1", seat(1): "b1", seat(2): "c1"}, "group 1 led by b2; group 2 led by c1"},
		{Placed{0: "a1", 1: "b1", seat(0): "a1", seat(1): "b2", seat(3): "c2"}, "seat given to b2,c2; seat taken from b1,c1"},
		{Placed{0: "a1", seat(0): "a1", seat(1): "b1", seat(2): "c1"}, ""}, // the group is out, which its members tell
	} {
		if got := c.now.since(before); got != c.want {
			t.Errorf("%v: %q, want %q", c.now, got, c.want)
		}
	}
	if got := before.since(nil); got != "" {
		t.Errorf("without an earlier epoch: %q", got)
	}
}

func recording(b *snapshot.Board) *Records {
	s := &Records{Survey: &survey.Survey{Board: b}}
	s.recorder = newRecorder(s.Add, s.askLeader, s.Rank)
	return s
}

func epochOf(s *Records, from, to uint64, leader string, removed ...string) publish.EventDocument {
	return publish.EventDocument{
		Kind: "installed", Node: s.Config.Node, Instance: 1, Level: 1, Top: true, From: from, To: to, Hash: publish.Hex(s.Epochs.View(to).Hash()),
		Leader: leader, Removed: removed,
	}
}

func TestEpochsTellWhatBecame(t *testing.T) {
	s := recording(snapshottest.ThreeGroups("a1", true))
	for _, c := range []struct {
		from, to    uint64
		why, places string
		want        string
	}{
		{0, 7, "", "", "the first epoch that this node has"},
		{7, 8, "", "", "group [1-2] removed members"},
		{7, 8, "group [1-2] removed members", "seat taken from b2", "group [1-2] removed members"},
		{7, 8, "13 rounds unanswered", "", "group [1-2] removed members: 13 rounds unanswered"},
		{8, 9, "asked to join", "seat given to c1", "seat given to c1: asked to join"},
		{8, 9, "", "", "places above the groups changed"},
	} {
		e := epochOf(s, c.from, c.to, "a1")
		e.Why = c.why
		if got := s.became(&e, c.places); got != c.want {
			t.Errorf("%d>%d %q, %q: got %q, want %q", c.from, c.to, c.why, c.places, got, c.want)
		}
	}
}

// TestRootAsksGroups: the root's record of an epoch has the reasons and the evidence of the groups that changed.
func TestRootAsksGroups(t *testing.T) {
	s := recording(snapshottest.ThreeGroups("a1", true))
	s.AskChange = func(_ context.Context, leader string, c rpc.Change) (*publish.EventDocument, error) {
		why := map[string]string{"b1:1": "5 rounds unanswered", "c1:1": "rebooted"}[leader]
		if g := s.Epochs.View(8).Group(map[string]uint16{"b1:1": 1, "c1:1": 2}[leader]); why == "" || c.To != g.Seq || c.Hash != publish.Hex(g.Digest) {
			t.Errorf("%s was asked for %+v", leader, c)
		}
		return &publish.EventDocument{Why: why, Evidence: []publish.Evidence{{Name: leader}}}, nil
	}
	e := epochOf(s, 7, 8, "a1", "b2", "c2")
	e.Why = "group [1-2] removed members"
	if !lacks(&e) {
		t.Error("the record is taken for complete")
	}
	full, err := s.askLeader(t.Context(), &e)
	if err != nil || full.Why != "group [1-2] removed members: 5 rounds unanswered, rebooted" || len(full.Evidence) != 2 {
		t.Errorf("got %+v, %v", full, err)
	}
}

// TestEventsAreExplained: who is asked for events asks the root, or through its group's leader where it has no place
// above the groups, once for each epoch that is answered, and not for ever where none is.
func TestEventsAreExplained(t *testing.T) {
	for _, c := range []struct {
		node, root, asks string
		above            bool
	}{{"a2", "c1", "a1:1", false}, {"a1", "c1", "c1:1", true}} {
		s := recording(snapshottest.ThreeGroups(c.node, c.above))
		s.Add(epochOf(s, 0, 7, c.root)) // before its root's daemon was restarted, as the next one
		s.Add(epochOf(s, 7, 8, c.root, "b2", "c2"))
		s.Add(epochOf(s, 8, 9, c.root))
		asked := 0
		s.AskChange = func(_ context.Context, at string, change rpc.Change) (*publish.EventDocument, error) {
			if asked++; at != c.asks {
				t.Errorf("%s asked %s, want %s", c.node, at, c.asks)
			}
			if change.To < 9 {
				return nil, errors.New("forgotten")
			}
			return &publish.EventDocument{From: 8, Why: "seat given to b1: asked to join", CommitNS: 5}, nil
		}
		for range 4 {
			s.Explain(t.Context(), 0)
		}
		if list := s.Events(0); list[2].Why != "seat given to b1: asked to join" || list[2].Number != 3 || list[1].Why != "" || asked != 1+explainTries {
			t.Errorf("%s: asked %d times, has %+v", c.node, asked, list)
		}
	}
}

// TestRootIsAskedForMembers: a group's leader that is asked for an epoch, and has only seen it, asks the root.
func TestRootIsAskedForMembers(t *testing.T) {
	s := recording(snapshottest.ThreeGroups("a1", true))
	e := epochOf(s, 7, 8, "c1", "b2", "c2")
	s.Add(e)
	next := epochOf(s, 8, 9, "c1")
	next.Why = "places above the groups changed"
	s.Add(next)
	s.AskChange = func(_ context.Context, _ string, c rpc.Change) (*publish.EventDocument, error) {
		if c.To == 9 { // its daemon was started anew before
			return &publish.EventDocument{Why: "the first epoch that this node has", CommitNS: 6}, nil
		}
		return &publish.EventDocument{From: 7, Why: "told", CommitNS: 5}, nil
	}
	for _, want := range []struct {
		of  publish.EventDocument
		why string
	}{{e, "told"}, {next, next.Why}} {
		if got, err := s.Led(t.Context(), rpc.Change{Instance: 1, To: want.of.To, Hash: want.of.Hash}); err != nil || got.Why != want.why {
			t.Errorf("got %+v, %v", got, err)
		}
	}
}
