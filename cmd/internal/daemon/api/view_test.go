package api

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/daemon/vms"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/view"
	"rollcall/view/publish"
)

// still is a daemon that does what the test says.
type still struct {
	is    Health
	gives func(control.HostInput) error
}

func (s *still) Health() Health { return s.is }

func (s *still) Unreadable(string) {}

func (s *still) Reload() error { return nil }

func (s *still) Frames() (n [control.Reasons]uint64) {
	n[control.ReasonBadTag], n[control.ReasonBeatRepeated] = 3, 1
	return n
}

func (s *still) Order(_ context.Context, o publish.Order, in control.HostInput) error {
	err := s.gives(in)
	if err == nil && in.Order == control.OrderLeave && !o.UntilStart {
		s.is.Out = time.Now()
	}
	return err
}

// attended is a host on which rollcall-vmd runs, and no machine.
type attended struct{}

func (attended) Attended() bool { return true }

func (attended) Runs(uint64) bool { return false }

// answering has a daemon answer that knows what is on a board.
func answering(b *snapshot.State) *Source {
	around := &survey.Survey{State: b}
	return &Source{
		Survey: around, Records: &history.Records{Survey: around, QueryMemberTimes: func(context.Context, string) (*rpc.MemberTimes, error) { return nil, errors.New("nobody there") }},
		Hosting: &vms.Hosting{Survey: around, Hands: attended{}}, Down: planned(around), Measured: NewMeasured(),
		Daemon: &still{is: Health{
			Plane: dataplane.Description{Plane: "socket"}, Taken: 40, Refused: 2, Sent: 30, Failed: 1,
			Failing: []rpc.Failing{{Address: "10.0.0.7:7746", Why: "no route to host"}, {Address: "cn009:7746", Why: "no such host"}},
		}},
	}
}

func newSource() (*Source, *control.Register, *control.Time) {
	b, r, now := snapshottest.OneGroup()
	return answering(b), r, now
}

// states gives a document's members as name:state.
func states(d publish.Document) string {
	var list []string
	for _, m := range d.Members {
		list = append(list, m.Name+":"+m.State.String())
	}
	return strings.Join(list, " ")
}

func TestViewDocument(t *testing.T) {
	s, r, now := newSource()
	d := s.View()
	if !d.Valid || d.LeaseMS != 100 || d.Epoch != 7 || d.MonoNS != 5 {
		t.Errorf("got %+v", d)
	}
	want := "cn001:alive cn002:stale cn003:suspect cn004:joining cn005:left cn006:absent"
	if got := states(d); got != want {
		t.Errorf("states %s, want %s", got, want)
	}

	*now = r.LeaseUntil // nobody told the loop, and yet
	d = s.View()
	if d.Valid || d.LeaseMS != 0 {
		t.Errorf("valid %v for %d ms after the lease ended", d.Valid, d.LeaseMS)
	}
	if got := states(d); !strings.HasPrefix(got, "cn001:alive cn002:unknown cn003:unknown ") {
		t.Errorf("states without a lease: %s", got)
	}
}

func TestValidIsOnlyTheRegistersOwnView(t *testing.T) {
	for name, change := range map[string]func(*control.Register){
		"a later view is decided": func(r *control.Register) { r.Committed.Seq++ },
		"another instance":        func(r *control.Register) { r.Instance++ },
		"out":                     func(r *control.Register) { r.State = control.RegisterOut },
		"the level above is lost": func(r *control.Register) { r.UpperUntil = 0 },
	} {
		s, r, _ := newSource()
		change(r)
		if s.View().Valid || s.Status(t.Context()).Valid {
			t.Errorf("%s: still valid", name)
		}
	}
}

// TestClusterView is the same node in a cluster of two groups, of which the register knows the epoch
// by the beats.
func TestClusterView(t *testing.T) {
	s, r, _ := newSource()
	s.Config.Groups = append(s.Config.Groups, config.Group{ID: 5, Nodes: []string{"dn001", "dn002", "dn003"}})
	other := func(names ...string) *view.ClusterView {
		v := &view.View{Cluster: "tofu", Instance: 2, Group: 5, Epoch: 3}
		for slot, name := range names {
			v.Members = append(v.Members, view.Identity{Name: name, Group: 5, Slot: uint16(slot), Incarnation: 9})
		}
		first := s.Installed()
		top := view.Compose("tofu", 2, 1, 0, 0, 40+uint64(len(names)), []*view.Group{view.Leaf(&view.View{
			Cluster: "tofu", Instance: 2, Group: 4, Epoch: 7, Members: first.Flat().Members[:3],
		}), view.Leaf(v)})
		return &view.ClusterView{Cluster: "tofu", Instance: 2, Leader: "dn001", Top: top}
	}
	s.Install(snapshot.NewView(other("dn001", "dn002")).After(nil))
	s.Install(snapshot.NewView(other("dn001")).After(s.Installed()))
	r.Epoch = 41
	d := s.View()
	if !d.Valid || d.Epoch != 41 || d.Hash != publish.Hex(s.Installed().Cluster.Hash()) {
		t.Errorf("got %+v", d)
	}
	want := "cn001:alive cn002:stale cn003:suspect dn001:alive cn004:joining cn005:left cn006:absent dn002:gone dn003:absent"
	if got := states(d); got != want {
		t.Errorf("states %s, want %s", got, want)
	}
	r.EpochDigest = s.Installed().Cluster.Hash()
	if d := s.View(); !d.Valid {
		t.Error("not valid when beats tell the digest")
	}
	r.EpochDigest++
	if d := s.View(); d.Valid {
		t.Error("valid when beats tell another digest")
	}
	r.Epoch, r.EpochDigest = r.Epoch+1, 0
	if d := s.View(); d.Valid || !strings.HasPrefix(states(d), "cn001:alive cn002:stale cn003:suspect dn001:unknown ") {
		t.Errorf("an epoch later: valid %v, %s", d.Valid, states(d))
	}
	s.Install(snapshot.NewView(other("dn001", "dn002")).After(s.Installed())) // back
	if got := states(s.View()); !strings.HasSuffix(got, "dn002:alive cn004:joining cn005:left cn006:absent dn003:absent") {
		t.Errorf("states %s", got)
	}
}

// TestOwnGroupIsKnown: a node whose group is cut off from all others knows how that fares, as long as it has a
// leader, and who is in it no longer.
func TestOwnGroupIsKnown(t *testing.T) {
	s, r, now := newSource()
	r.UpperUntil = 0
	if d := s.View(); d.Valid || !strings.HasPrefix(states(d), "cn001:alive cn002:stale cn003:suspect ") {
		t.Errorf("cut off: valid %v, %s", d.Valid, states(d))
	}
	seen := *s.Host()
	seen.Register.Committed = control.Commit{Seq: 8, Members: control.Of(0, 1)}
	s.SetHost(&seen)
	if got := states(s.View()); !strings.HasPrefix(got, "cn001:alive cn002:stale cn003:gone ") {
		t.Errorf("one removed since: %s", got)
	}
	*now = r.LeaseUntil
	if got := states(s.View()); !strings.HasPrefix(got, "cn001:alive cn002:unknown cn003:unknown ") {
		t.Errorf("without a leader: %s", got)
	}
}

// TestLostGroupIsUnknown: the nodes of a group that left the view as a whole are unknown as long as it may be
// formed anew; if it is, or nobody forms it, those that are not in it are gone.
func TestLostGroupIsUnknown(t *testing.T) {
	s, r, _ := newSource()
	s.Config.Groups = append(s.Config.Groups, config.Group{ID: 5, Nodes: []string{"dn001", "dn002", "dn003"}})
	epoch := uint64(40)
	install := func(names ...string) {
		epoch++
		groups := []*view.Group{view.Leaf(&view.View{Cluster: "tofu", Instance: 2, Group: 4, Epoch: 7, Members: s.Installed().Flat().Members[:3]})}
		if len(names) > 0 {
			v := &view.View{Cluster: "tofu", Instance: 2, Group: 5, Epoch: epoch}
			for slot, name := range names {
				v.Members = append(v.Members, view.Identity{Name: name, Group: 5, Slot: uint16(slot), Incarnation: 9})
			}
			groups = append(groups, view.Leaf(v))
		}
		top := view.Compose("tofu", 2, 1, 0, 0, epoch, groups)
		s.Install(snapshot.NewView(&view.ClusterView{Cluster: "tofu", Instance: 2, Leader: "cn001", Top: top}).After(s.Installed()))
		r.Epoch = epoch
	}
	check := func(when, want string) {
		t.Helper()
		var got []string
		for _, m := range s.View().Members {
			if m.Group == 5 {
				got = append(got, m.Name+":"+m.State.String())
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %s, want %s", when, strings.Join(got, " "), want)
		}
	}
	install("dn001", "dn002", "dn003")
	install("dn001", "dn002")
	check("one removed", "dn001:alive dn002:alive dn003:gone")
	install()
	check("the group is lost", "dn001:unknown dn002:unknown dn003:gone")
	install("dn002")
	check("formed anew", "dn002:alive dn001:gone dn003:gone")
	install()
	check("lost again", "dn001:gone dn002:unknown dn003:gone")
	gone := s.Installed().Gone()
	for i := range gone {
		gone[i].At = gone[i].At.Add(-snapshot.ReformTime(r))
	}
	snapshottest.SetGone(s.State, gone...)
	check("nobody formed it", "dn001:gone dn002:gone dn003:gone")
}

func TestBeforeTheFirstView(t *testing.T) {
	s, _, _ := newSource()
	roster := *s.Host()
	s.Install(nil)
	s.SetHost(nil)
	d := s.View()
	if d.Valid || d.Cluster != "tofu" || d.Instance != 0 || d.Counts[view.Absent] != 6 {
		t.Errorf("got %+v", d)
	}
	roster.Register, roster.Status.Group.Past = control.Register{}, nil // of before the host was started anew
	s.SetHost(&roster)
	if d := s.View(); d.Counts[view.Absent] != 6 {
		t.Errorf("with an old roster: %+v", d)
	}
	if tree := s.Tree(t.Context()); tree.State != publish.Unseen || tree.Groups[0].State != publish.Unseen {
		t.Errorf("tree %+v", tree)
	}
	if _, err := s.Verify(t.Context()); !errors.Is(err, snapshot.ErrNoView) {
		t.Errorf("verify: %v", err)
	}
	if _, err := s.Diff(1, 2); !errors.Is(err, snapshot.ErrNoView) {
		t.Errorf("diff: %v", err)
	}
	s.SetHost(nil)
	if g := s.ownGroup(); len(g.Members) != 0 || g.Group != 4 {
		t.Errorf("group %+v", g)
	}
	if st := s.Status(t.Context()); st.Role != "absent" || st.Valid {
		t.Errorf("status %+v", st)
	}
}

// TestTakenOutIsNotExpected: nobody expects a node that the configuration has no more, or has in another group, but one
// that is about to come in may be newer than it.
func TestTakenOutIsNotExpected(t *testing.T) {
	s, _, _ := newSource()
	s.Config.Groups = []config.Group{{ID: 4, Nodes: []string{"cn001", "cn002", "cn003"}}, {ID: 5, Nodes: []string{"cn005"}}}
	if d := s.View(); states(d) != "cn001:alive cn002:stale cn003:suspect cn004:joining cn005:absent" || d.Members[4].Group != 5 {
		t.Errorf("got %s: %+v", states(d), d.Members)
	}
}

// BenchmarkView is what a daemon of the largest cluster spends once a second while somebody watches.
func BenchmarkView(b *testing.B) {
	s, r, _ := newSource()
	s.Config.Groups = nil
	var groups []*view.Group
	for g := range uint16(248) {
		c := config.Group{ID: g}
		v := &view.View{Cluster: "tofu", Instance: 2, Group: g, Epoch: 7}
		for slot := range uint16(256) {
			name := fmt.Sprintf("cn%03d%03d", g, slot)
			c.Nodes = append(c.Nodes, name)
			v.Members = append(v.Members, view.Identity{Name: name, Group: g, Slot: slot, Incarnation: 9})
		}
		s.Config.Groups, groups = append(s.Config.Groups, c), append(groups, view.Leaf(v))
	}
	s.Config.Node, r.Epoch = "cn000000", 40
	top := view.Compose("tofu", 2, 1, 0, 0, 40, groups)
	s.Install(snapshot.NewView(&view.ClusterView{Cluster: "tofu", Instance: 2, Leader: s.Config.Node, Top: top}).After(nil))
	for b.Loop() {
		if d := s.View(); !d.Valid || len(d.Members) < 248*256 {
			b.Fatal(d.Valid, len(d.Members))
		}
	}
}

// TestTreeTellsWhoLeads: who has a place above its group knows, others ask their leader or a contact, since the view of
// an epoch names whoever led then; of a view that is not valid nobody tells.
func TestTreeTellsWhoLeads(t *testing.T) {
	told := &publish.Structure{Root: "dn001", Leaders: map[uint16]string{4: "cn001", 5: "dn002"}, Seats: []string{"cn001", "dn001"}}
	asking := func(daemon string) *Source {
		s := answering(snapshottest.TwoGroups())
		s.QueryStructure = func(_ context.Context, at string) (*publish.Structure, error) {
			if at != daemon {
				return nil, errors.New("nobody there")
			}
			return told, nil
		}
		return s
	}
	itself := asking("")
	snapshottest.MakeVoter(itself.State)
	cut := asking("cn002:1")
	cut.Register = func() control.Register { return control.Register{} }
	for name, tc := range map[string]struct {
		s           *Source
		own, other  string
		seats, root string
	}{
		"a seat":        {itself, "cn002", "dn001", "cn001 dn003", "dn003"},
		"its leader":    {asking("cn002:1"), "cn002", "dn002", "cn001 dn001", "dn001"},
		"a contact":     {asking("contact:2"), "cn002", "dn002", "cn001 dn001", "dn001"},
		"nobody":        {asking(""), "cn002", "", "", "cn003"},
		"no valid view": {cut, "", "", "", "cn003"},
	} {
		d := tc.s.Tree(t.Context())
		if d.Leader != tc.root || d.Groups[0].Leader != tc.own || d.Groups[1].Leader != tc.other || strings.Join(d.Seats, " ") != tc.seats {
			t.Errorf("told by %s: %+v", name, d)
		}
	}
}

func TestTreeAndOtherGroups(t *testing.T) {
	s, r, _ := newSource()
	s.Config.Groups = append(s.Config.Groups, config.Group{ID: 1, Name: "rack1", Nodes: []string{"dn001", "dn002"}})
	if _, err := s.Group(t.Context(), "rack2"); err == nil {
		t.Error("there is a rack2")
	}
	if tree := s.Tree(t.Context()); tree.State != publish.Degraded || tree.Here != 2 || tree.Nodes != 8 || tree.Groups[0].Group != 1 || tree.Groups[0].State != publish.Lost {
		t.Errorf("tree %+v", tree)
	}
	top := view.Compose("tofu", 2, 1, 0, 0, 41, []*view.Group{view.Leaf(&view.View{
		Cluster: "tofu", Instance: 2, Group: 1, Generation: 2, Epoch: 3, Members: []view.Identity{{Name: "dn001", Group: 1}, {Name: "dn002", Group: 1, Slot: 1}},
	})})
	s.Install(snapshot.NewView(&view.ClusterView{Cluster: "tofu", Instance: 2, Top: top}).After(nil))
	r.Epoch = 41
	tree := s.Tree(t.Context())
	if b := tree.Groups[0]; b.State != publish.Full || b.Seq != 3 || b.Generation != 2 || b.Here != 2 {
		t.Errorf("rack1 %+v", b)
	}
	for _, which := range []string{"1", "rack1"} {
		g, err := s.Group(t.Context(), which)
		if err != nil || g.Name != "rack1" || g.Committed != 3 || len(g.Members) != 2 || g.Members[1].State != view.Alive || g.Role != "other" {
			t.Errorf("group %s: %+v, %v", which, g, err)
		}
	}
}

// TestWhoLeftOtherGroups: a node learns from the record of an epoch which nodes of other groups said goodbye, and shows
// them so once it knows.
func TestWhoLeftOtherGroups(t *testing.T) {
	s := answering(snapshottest.ThreeGroups("a2", false))
	s.Config.Groups[1].ID, s.Config.Groups[2].ID = 1, 2
	s.Config.Groups[1].Nodes, s.Config.Groups[2].Nodes = []string{"b1", "b2"}, []string{"c1", "c2"}
	asked := 0
	s.QueryChange = func(_ context.Context, leader string, c rpc.Change) (*publish.EventDocument, error) {
		asked++
		return &publish.EventDocument{To: c.To, CommitNS: 5, Evidence: []publish.Evidence{{Name: "b2", Left: true}, {Name: "c2"}}}, nil
	}
	in := snapshot.NewView(s.Epochs.View(8)).After(snapshot.NewView(s.Epochs.View(7)).After(nil))
	s.Add(publish.EventDocument{Kind: control.EventInstalled.String(), Node: "a2", Leader: "b1", Level: 1, Top: true, Instance: 1, From: 7, To: 8, Removed: []string{"b2", "c2"}})
	states := func() map[string]view.State {
		of := map[string]view.State{}
		for _, m := range s.others(s.Host(), in.Flat(), in.Gone(), s.Config.Groups) {
			of[m.Name] = m.State
		}
		return of
	}
	told := s.Changed()
	if of := states(); of["b2"] != view.Gone || of["c2"] != view.Gone {
		t.Errorf("before it could ask: %v", of)
	}
	<-told
	if of := states(); of["b2"] != view.Left || of["c2"] != view.Gone || asked != 1 {
		t.Errorf("after %d calls: %v", asked, of)
	}
}

// TestDocumentsTellSinceWhen: the view, the group and a node say the same.
func TestDocumentsTellSinceWhen(t *testing.T) {
	s, _, _ := newSource()
	in := *s.Installed().WithHistory([]snapshot.Moment{1000, 1000, 1000}, []snapshot.Departed{{Identity: view.Identity{Name: "cn005"}, At: time.UnixMilli(3000)}})
	seen := *s.Host()
	seen.Status.Group.Members = control.Of(0, 1, 2)
	seen.Status.Group.States[0] = view.Alive
	before := seen
	before.Status.Group.States[1] = view.Alive
	before.TrackStates(nil, 1000)
	seen.TrackStates(&before, 2000)
	s.Install(&in)
	s.SetHost(&seen)
	want := map[string]int64{"cn001": 1, "cn002": 2, "cn005": 3}
	check := func(where, name string, since time.Time) {
		t.Helper()
		if !since.Equal(snapshot.Moment(1000 * want[name]).Time()) {
			t.Errorf("%s: %s since %v, want %d", where, name, since, want[name])
		}
	}
	for _, m := range s.View().Members {
		check("view", m.Name, m.Since)
		n, _ := s.Node(t.Context(), m.Name)
		check("node", m.Name, n.Since)
	}
	g, _ := s.Group(t.Context(), "")
	for _, m := range g.Members {
		if m.State != view.Joining {
			check("group", m.Name, m.Since)
		}
	}
	seen.Status.Group.Role = "left"
	if m := s.View().Members[0]; m.State != view.Left || !m.Since.IsZero() {
		t.Errorf("a node that left, and sees its last view, is %v since %v", m.State, m.Since)
	}
}

// TestSinceOthersKnow: a daemon that came later asks others since when all are here, and who went before it, once
// somebody looks.
func TestSinceOthersKnow(t *testing.T) {
	s, _, _ := newSource()
	o, _, _ := newSource()
	o.Install(o.Installed().WithHistory([]snapshot.Moment{1000, 2000, 3000}, []snapshot.Departed{{Identity: view.Identity{Name: "cn006", Group: 4}, At: time.UnixMilli(4000)}}))
	s.Config.Contacts = []string{"cn002:1"}
	s.QueryMemberTimes = func(context.Context, string) (*rpc.MemberTimes, error) { return o.MemberTimes() }
	told := s.Changed()
	if got := states(s.View()); !strings.HasSuffix(got, "cn006:absent") {
		t.Errorf("before it asked: %s", got)
	}
	<-told
	d := s.View()
	if got := states(d); !strings.HasSuffix(got, "cn006:gone") || !d.Members[5].Since.Equal(time.UnixMilli(4000)) || !d.Members[0].Since.Equal(time.UnixMilli(1000)) {
		t.Errorf("once it knows: %s, %+v", got, d.Members)
	}
}
