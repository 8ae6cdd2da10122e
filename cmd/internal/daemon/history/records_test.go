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
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
	"rollcall/view/publish"
)

// A restart of the daemon causes no event and keeps the view's age. Only changes that happened while no daemon was
// running are reported, both as events and in diffs.
func TestRestartReportsOnlyMissedChanges(t *testing.T) {
	dir, clock := t.TempDir(), rules.Time(time.Hour)
	begin := func() *Records {
		cfg := &config.Config{Cluster: "tofu", Node: "cn001", StateDir: dir, Groups: make([]config.Group, 1)}
		return New(&survey.Survey{State: &snapshot.State{Config: cfg, Now: func() rules.Time { return clock }}}, nil, zerolog.Nop())
	}
	install := func(s *Records, epoch, from uint64, leader string, names ...string) publish.EventDocument {
		flat := &view.View{Cluster: "tofu", Instance: 2, Epoch: epoch, Leader: leader}
		for _, name := range names {
			flat.Members = append(flat.Members, view.Identity{Name: name, Slot: uint16(name[4]), Incarnation: 1})
		}
		v := &view.ClusterView{Cluster: "tofu", Instance: 2, Leader: leader, Top: view.Leaf(flat)}
		s.InstallView(snapshot.NewView(v), nil)
		s.Event(&protocol.Event{
			Kind: protocol.EventInstalled, At: clock, Install: clock, Instance: 2, From: from, To: epoch, Leader: "cn001", Joined: names,
		}, v.Hash())
		list := s.events.since(0)
		return list[len(list)-1]
	}
	first := begin()
	install(first, 7, 6, "cn001", "cn001", "cn002", "cn003")
	previous := first.Installed()
	first.Close()

	clock = clock.Add(time.Second)
	second := begin()
	install(second, 7, 0, "cn001", "cn001", "cn002", "cn003")
	if now := second.Installed(); !now.At.Equal(previous.At) {
		t.Errorf("a view installed at %v is reported as installed at %v", previous.At, now.At)
	}
	if n := len(second.events.own()); n != 0 {
		t.Errorf("the restart caused %d events", n)
	}
	second.Close()

	third := begin()
	e := install(third, 9, 0, "cn001", "cn001", "cn003", "cn004")
	if e.From != 7 || !cmp.Equal(e.Joined, []string{"cn004"}) || !cmp.Equal(e.Removed, []string{"cn002"}) {
		t.Errorf("the change between two daemons is reported as %d>%d, joined %v, removed %v", e.From, e.To, e.Joined, e.Removed)
	}
	if d, err := third.Diff(7, 9); err != nil || !cmp.Equal(d.Removed, []string{"cn002"}) {
		t.Errorf("diff from an epoch of the previous daemon: %+v, %v", d, err)
	}
	previous = third.Installed()
	third.InstallView(snapshot.NewView(previous.Cluster), nil)
	if now := third.Installed(); !now.At.Equal(previous.At) || now.MonoNS != previous.MonoNS {
		t.Error("the same view with another leader is reported as a new view")
	}
}

func TestEventDocument(t *testing.T) {
	wall := time.Unix(1000, 0)
	s := recording(&snapshot.State{Config: &config.Config{Node: "n", Groups: []config.Group{{ID: 0}, {ID: 3}}}})
	e := &protocol.Event{
		Kind: protocol.EventInstalled, At: 7e9, Instance: 1, Level: 1, From: 7, To: 8,
		Ballot: rules.NewBallot(1, 2, 3), Leader: "a", Removed: []string{"b"},
		Why: "silent", Rounds: 1, Missed: 4e9, Verdict: 5e9, Commit: 6e9, Install: 7e9,
		Evidence: []protocol.Evidence{{Name: "b", Slot: 1, LastReply: 3e9, Missed: 5, Why: "silent"}},
	}
	want := publish.EventDocument{
		Kind: "installed", At: time.Unix(997, 0), AtNS: 7e9, Node: "n", Instance: 1,
		Level: 1, Top: true, From: 7, To: 8, Hash: publish.Hex(0xabc), Ballot: "1.2.3",
		Leader: "a", Removed: []string{"b"}, Why: "silent", RoundsUsed: 1, LastEvidenceNS: 4e9, VerdictNS: 5e9, CommitNS: 6e9, InstallNS: 7e9,
		Evidence: []publish.Evidence{{Name: "b", Slot: 1, LastEchoNS: 3e9, Missed: 5, Why: "silent"}},
	}
	if diff := cmp.Diff(want, s.eventDocument(e, 0xabc, 10e9, wall)); diff != "" {
		t.Errorf("event (-want +got):\n%s", diff)
	}
	if d := s.eventDocument(&protocol.Event{Group: 3, To: 9}, 0, 0, wall); d.Top || d.Group != 3 || d.Hash != "" {
		t.Errorf("event for a group below the top level: %+v", d)
	}
}

func TestSuspectsAreNotRemoved(t *testing.T) {
	s := recording(&snapshot.State{Config: &config.Config{Groups: make([]config.Group, 1)}})
	d := s.eventDocument(&protocol.Event{Kind: protocol.EventSuspect, Removed: []string{"b"}}, 0, 0, time.Now())
	if d.Removed != nil || len(d.Suspected) != 1 {
		t.Errorf("removed %v, suspected %v; want just b suspected", d.Removed, d.Suspected)
	}
}

// An event identifies a rail by the name of this node's interface.
func TestRailsHaveNames(t *testing.T) {
	s := recording(&snapshot.State{Config: &config.Config{Interfaces: []string{"hsn0", "eth1"}}})
	d := s.eventDocument(&protocol.Event{Kind: protocol.EventRailLost, Rail: 1, Nodes: []string{"cn002"}}, 0, 0, time.Now())
	if d.Kind != "rail_lost" || d.Rail != "eth1" || !slices.Equal(d.Nodes, []string{"cn002"}) || d.Removed != nil {
		t.Errorf("event: %+v", d)
	}
}

// The join times of the members of a daemon's first view are unknown. Later views supply join and leave times, and the
// next daemon inherits all of them.
func TestMemberTimesSurviveRestart(t *testing.T) {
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
		t.Errorf("times are known for %s", got)
	}
	if got := known(install(snapshot.Recorded(&view.View{Instance: 2}, nil, nil), 3, "a1", "a2")); got != "a1 a2" {
		t.Errorf("in an instance that this daemon bootstrapped, times are known for %s", got)
	}
	in = in.WithHistory([]snapshot.Moment{0, 5000}, in.Gone())
	s := recording(&snapshot.State{Config: &config.Config{StateDir: dir}})
	if err := s.saveMemberTimes(true); err != nil {
		t.Errorf("without a view: %v", err)
	}
	s.Install(in)
	s.events.add(publish.EventDocument{Evidence: []publish.Evidence{{Name: "a2", Left: true}}})
	if err := s.saveMemberTimes(true); err != nil {
		t.Fatal(err)
	}
	load := func(cluster string) *snapshot.View {
		return loadMemberTimes(&config.Config{StateDir: dir, Cluster: cluster}).View
	}
	if load("miso") != nil {
		t.Error("the view of another cluster was loaded")
	}
	next := install(load("tofu"), 10, "a1", "a3", "a4")
	if got := known(next); got != "a3 a4 -a2" || next.Since()[1] != 5000 || time.Since(next.Gone()[0].At) > time.Minute || !next.Gone()[0].Left {
		t.Errorf("the next daemon knows the times of %s: %v", got, next.Since())
	}
	boot := statedir.BootID
	defer func() { statedir.BootID = boot }()
	statedir.BootID = func() string { return "another" }
	if load("tofu") != nil {
		t.Error("a node that is no founder loaded the view of another boot")
	}
}

func TestTopLevelChangesAreDescribed(t *testing.T) {
	seat := func(n uint16) uint16 { return rules.FirstSeat + n }
	before := TopMembers{0: "a1", 1: "b1", seat(0): "a1", seat(1): "b1", seat(2): "c1"}
	for _, c := range []struct {
		now  TopMembers
		want string
	}{
		{before, ""},
		{nil, ""},
		{TopMembers{0: "a1", 1: "b2", 2: "c1", seat(0): "a1", seat(1): "b1", seat(2): "c1"}, "group 1 led by b2; group 2 led by c1"},
		{TopMembers{0: "a1", 1: "b1", seat(0): "a1", seat(1): "b2", seat(3): "c2"}, "seat given to b2,c2; seat taken from b1,c1"},
		// The loss of a group is reported through its removed members instead.
		{TopMembers{0: "a1", seat(0): "a1", seat(1): "b1", seat(2): "c1"}, ""},
	} {
		if got := c.now.describeChanges(before); got != c.want {
			t.Errorf("%v: %q, want %q", c.now, got, c.want)
		}
	}
	if got := before.describeChanges(nil); got != "" {
		t.Errorf("without an earlier epoch: %q", got)
	}
}

func recording(b *snapshot.State) *Records {
	s := &Records{Survey: &survey.Survey{State: b}}
	s.recorder = newRecorder(s.Add, s.queryLeader, s.Rank)
	return s
}

func epochOf(s *Records, from, to uint64, leader string, removed ...string) publish.EventDocument {
	return publish.EventDocument{
		Kind: "installed", Node: s.Config.Node, Instance: 1, Level: 1, Top: true, From: from, To: to, Hash: publish.Hex(s.Epochs.View(to).Hash()),
		Leader: leader, Removed: removed,
	}
}

func TestEpochsAreDescribed(t *testing.T) {
	s := recording(snapshottest.ThreeGroups("a1", true))
	for _, c := range []struct {
		from, to    uint64
		why, places string
		want        string
	}{
		{0, 7, "", "", "first epoch seen by this node"},
		{7, 8, "", "", "group [1-2] removed members"},
		{7, 8, "group [1-2] removed members", "seat taken from b2", "group [1-2] removed members"},
		{7, 8, "13 rounds unanswered", "", "group [1-2] removed members: 13 rounds unanswered"},
		{8, 9, "asked to join", "seat given to c1", "seat given to c1: asked to join"},
		{8, 9, "", "", "top-level membership changed"},
	} {
		e := epochOf(s, c.from, c.to, "a1")
		e.Why = c.why
		if got := s.describeEpoch(&e, c.places); got != c.want {
			t.Errorf("%d>%d %q, %q: got %q, want %q", c.from, c.to, c.why, c.places, got, c.want)
		}
	}
}

// The root's event for an epoch contains the reasons and the evidence of the groups that changed.
func TestRootAsksGroups(t *testing.T) {
	s := recording(snapshottest.ThreeGroups("a1", true))
	s.QueryChange = func(_ context.Context, leader string, c rpc.Change) (*publish.EventDocument, error) {
		why := map[string]string{"b1:1": "5 rounds unanswered", "c1:1": "rebooted"}[leader]
		g := s.Epochs.View(8).Group(map[string]uint16{"b1:1": 1, "c1:1": 2}[leader])
		if why == "" || c.To != g.Seq || c.Hash != publish.Hex(g.Digest) {
			t.Errorf("%s was asked for %+v", leader, c)
		}
		return &publish.EventDocument{Why: why, Evidence: []publish.Evidence{{Name: leader}}}, nil
	}
	e := epochOf(s, 7, 8, "a1", "b2", "c2")
	e.Why = "group [1-2] removed members"
	if !isIncomplete(&e) {
		t.Error("the event is considered complete")
	}
	full, err := s.queryLeader(t.Context(), &e)
	if err != nil || full.Why != "group [1-2] removed members: 5 rounds unanswered, rebooted" || len(full.Evidence) != 2 {
		t.Errorf("got %+v, %v", full, err)
	}
}

// When a client requests events, the node queries the root, through its group leader if it is outside the top level. It
// queries an epoch once if the query succeeds, and at most explainTries times otherwise.
func TestEventsAreExplained(t *testing.T) {
	for _, c := range []struct {
		node, root, asks string
		above            bool
	}{{"a2", "c1", "a1:1", false}, {"a1", "c1", "c1:1", true}} {
		s := recording(snapshottest.ThreeGroups(c.node, c.above))
		s.Add(epochOf(s, 0, 7, c.root)) // This epoch and the next precede a restart of the root's daemon.
		s.Add(epochOf(s, 7, 8, c.root, "b2", "c2"))
		s.Add(epochOf(s, 8, 9, c.root))
		asked := 0
		s.QueryChange = func(_ context.Context, at string, change rpc.Change) (*publish.EventDocument, error) {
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
		list := s.Events(0)
		if list[2].Why != "seat given to b1: asked to join" || list[2].Number != 3 || list[1].Why != "" || asked != 1+explainTries {
			t.Errorf("%s: asked %d times, has %+v", c.node, asked, list)
		}
	}
}

// A group leader that is queried about an epoch that it did not decide forwards the query to the root.
func TestGroupLeaderForwardsQueryToRoot(t *testing.T) {
	s := recording(snapshottest.ThreeGroups("a1", true))
	e := epochOf(s, 7, 8, "c1", "b2", "c2")
	s.Add(e)
	next := epochOf(s, 8, 9, "c1")
	next.Why = "top-level membership changed"
	s.Add(next)
	s.QueryChange = func(_ context.Context, _ string, c rpc.Change) (*publish.EventDocument, error) {
		if c.To == 9 { // The root's daemon restarted just before this epoch.
			return &publish.EventDocument{Why: "first epoch seen by this node", CommitNS: 6}, nil
		}
		return &publish.EventDocument{From: 7, Why: "from the root", CommitNS: 5}, nil
	}
	for _, want := range []struct {
		of  publish.EventDocument
		why string
	}{{e, "from the root"}, {next, next.Why}} {
		if got, err := s.Change(t.Context(), rpc.Change{Instance: 1, To: want.of.To, Hash: want.of.Hash}); err != nil || got.Why != want.why {
			t.Errorf("got %+v, %v", got, err)
		}
	}
}
