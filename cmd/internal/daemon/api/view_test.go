package api

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/health/diagnosis"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/vm/hosting"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/view"
	"rollcall/view/publish"
)

// fakeDaemon implements Daemon with values that the test supplies.
type fakeDaemon struct {
	health  Health
	onOrder func(protocol.HostInput) error
}

func (d *fakeDaemon) Health() Health { return d.health }

func (d *fakeDaemon) SetHTTPWarning(string) {}

func (d *fakeDaemon) Reload() error { return nil }

func (d *fakeDaemon) Frames() (n [rules.Reasons]uint64) {
	n[rules.ReasonBadTag], n[rules.ReasonHeartbeatRepeated] = 3, 1
	return n
}

func (d *fakeDaemon) Submit(_ context.Context, o publish.Order, in protocol.HostInput) error {
	if d.onOrder == nil {
		return errors.New("the test has no event loop")
	}
	err := d.onOrder(in)
	if err == nil && in.Command == protocol.CommandLeave && !o.UntilStart {
		d.health.LeftAt = time.Now()
	}
	return err
}

// idleVMHost represents a host on which rollcall-vmd runs but has no VMs.
type idleVMHost struct{}

func (idleVMHost) VMDRunning() bool { return true }

func (idleVMHost) VMRunning(uint64) bool { return false }

// sourceFor returns a Source that answers from the given state.
func sourceFor(b *snapshot.State) *Source {
	surveyor := &survey.Survey{State: b}
	s := &Source{
		Survey: surveyor, Records: &history.Records{
			Survey: surveyor, QueryMemberTimes: func(context.Context, string) (*rpc.MemberTimes, error) { return nil, errors.New("unreachable") },
		},
		Maintenance: planned(surveyor), Instruments: NewInstruments(),
		Daemon: &fakeDaemon{health: Health{
			Plane: plane.Description{Plane: "socket"}, Accepted: 40, Refused: 2, Sent: 30, Failed: 1,
			Failing: []rpc.Failing{{Address: "10.0.0.7:7746", Why: "no route to host"}, {Address: "cn009:7746", Why: "no such host"}},
		}},
	}
	plugParts(s)
	return s
}

// plugParts adds VMs and findings to s, so that the tests cover the whole API and every metric.
func plugParts(s *Source) {
	vms := hosting.New(s.Survey, func() bool { return true }, nil)
	vms.Local = idleVMHost{}
	vms.PlugInto(&s.Registry)
	hostings.Store(s, vms)
	reporterOf(s).PlugInto(&s.Registry)
}

// hostings maps each Source to the VM part that plugParts has added.
var hostings sync.Map

func hostingOf(s *Source) *hosting.Hosting {
	vms, _ := hostings.Load(s)
	return vms.(*hosting.Hosting)
}

func reporterOf(s *Source) diagnosis.Reporter { return diagnosis.NewReporter(s.PartState()) }

// waitingFor returns the API of a daemon that is waiting to start, with its parts.
func waitingFor(cfg *config.Config, what string) *Waiting {
	return NewWaiting(cfg, what, "other", time.Now(), hosting.Part{}, diagnosis.Part{})
}

func newSource() (*Source, *rules.Register, *rules.Time) {
	b, r, now := snapshottest.OneGroup()
	return sourceFor(b), r, now
}

// states formats a document's members as name:state.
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

	*now = r.LeaseUntil // The lease expires without waking the loop.
	d = s.View()
	if d.Valid || d.LeaseMS != 0 {
		t.Errorf("valid %v for %d ms after the lease ended", d.Valid, d.LeaseMS)
	}
	if got := states(d); !strings.HasPrefix(got, "cn001:alive cn002:unknown cn003:unknown ") {
		t.Errorf("states without a lease: %s", got)
	}
}

func TestValidIsOnlyTheRegistersOwnView(t *testing.T) {
	for name, change := range map[string]func(*rules.Register){
		"a later view is decided": func(r *rules.Register) { r.Committed.Seq++ },
		"another instance":        func(r *rules.Register) { r.Instance++ },
		"out":                     func(r *rules.Register) { r.State = rules.RegisterOut },
		"the level above is lost": func(r *rules.Register) { r.UpperUntil = 0 },
	} {
		s, r, _ := newSource()
		change(r)
		if s.View().Valid || s.Status(t.Context()).Valid {
			t.Errorf("%s: still valid", name)
		}
	}
}

// In a cluster with two groups, the view is valid only while it matches the epoch and the digest that heartbeats
// announce.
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
		t.Error("the view is invalid although heartbeats announce its digest")
	}
	r.EpochDigest++
	if d := s.View(); d.Valid {
		t.Error("the view is valid although heartbeats announce another digest")
	}
	r.Epoch, r.EpochDigest = r.Epoch+1, 0
	if d := s.View(); d.Valid || !strings.HasPrefix(states(d), "cn001:alive cn002:stale cn003:suspect dn001:unknown ") {
		t.Errorf("an epoch later: valid %v, %s", d.Valid, states(d))
	}
	s.Install(snapshot.NewView(other("dn001", "dn002")).After(s.Installed())) // dn002 returns.
	if got := states(s.View()); !strings.HasSuffix(got, "dn002:alive cn004:joining cn005:left cn006:absent dn003:absent") {
		t.Errorf("states %s", got)
	}
}

// In a group that is partitioned from the cluster, a node still reports the states of the group's members, including
// removals, as long as the group has a leader.
func TestOwnGroupIsKnown(t *testing.T) {
	s, r, now := newSource()
	r.UpperUntil = 0
	if d := s.View(); d.Valid || !strings.HasPrefix(states(d), "cn001:alive cn002:stale cn003:suspect ") {
		t.Errorf("cut off: valid %v, %s", d.Valid, states(d))
	}
	host := *s.Host()
	host.Register.Committed = rules.Commit{Seq: 8, Members: rules.Of(0, 1)}
	s.SetHost(&host)
	if got := states(s.View()); !strings.HasPrefix(got, "cn001:alive cn002:stale cn003:gone ") {
		t.Errorf("one removed since: %s", got)
	}
	*now = r.LeaseUntil
	if got := states(s.View()); !strings.HasPrefix(got, "cn001:alive cn002:unknown cn003:unknown ") {
		t.Errorf("without a leader: %s", got)
	}
}

// The nodes of a group that left the view as a whole are unknown while the group may still be re-formed. Once it has
// been re-formed, or that time has passed, its missing nodes are gone.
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
	check("re-formed", "dn002:alive dn001:gone dn003:gone")
	install()
	check("lost again", "dn001:gone dn002:unknown dn003:gone")
	gone := s.Installed().Gone()
	for i := range gone {
		gone[i].At = gone[i].At.Add(-snapshot.ReformTime(r))
	}
	snapshottest.SetGone(s.State, gone...)
	check("not re-formed in time", "dn001:gone dn002:gone dn003:gone")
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
	// The roster is from before the host rebooted.
	roster.Register, roster.Status.Group.Past = rules.Register{}, nil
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

// A non-member is not listed in a group if the configuration no longer has it there. A joining node is listed anyway,
// because it may be newer than the configuration.
func TestUnconfiguredNodesAreNotListed(t *testing.T) {
	s, _, _ := newSource()
	s.Config.Groups = []config.Group{{ID: 4, Nodes: []string{"cn001", "cn002", "cn003"}}, {ID: 5, Nodes: []string{"cn005"}}}
	if d := s.View(); states(d) != "cn001:alive cn002:stale cn003:suspect cn004:joining cn005:absent" || d.Members[4].Group != 5 {
		t.Errorf("got %s: %+v", states(d), d.Members)
	}
}

// BenchmarkView measures the work that a daemon in the largest cluster does once per second while a client is watching.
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

// The tree shows the current leaders, because a view only names the leader at the time of its epoch. A member of the
// top level knows them, and other nodes query their leader or a contact. Without a valid view, the tree shows no group
// leaders.
func TestTreeShowsCurrentLeaders(t *testing.T) {
	reported := &publish.Structure{Root: "dn001", Leaders: map[uint16]string{4: "cn001", 5: "dn002"}, Seats: []string{"cn001", "dn001"}}
	asking := func(daemon string) *Source {
		s := sourceFor(snapshottest.TwoGroups())
		s.QueryStructure = func(_ context.Context, at string) (*publish.Structure, error) {
			if at != daemon {
				return nil, errors.New("unreachable")
			}
			return reported, nil
		}
		return s
	}
	itself := asking("")
	snapshottest.MakeVoter(itself.State)
	cut := asking("cn002:1")
	cut.Register = func() rules.Register { return rules.Register{} }
	for name, tc := range map[string]struct {
		s           *Source
		own, other  string
		seats, root string
	}{
		"a seat":        {itself, "cn002", "dn001", "cn001 dn003", "dn003"},
		"its leader":    {asking("cn002:1"), "cn002", "dn002", "cn001 dn001", "dn001"},
		"a contact":     {asking("contact:2"), "cn002", "dn002", "cn001 dn001", "dn001"},
		"no daemon":     {asking(""), "cn002", "", "", "cn003"},
		"no valid view": {cut, "", "", "", "cn003"},
	} {
		d := tc.s.Tree(t.Context())
		if d.Leader != tc.root || d.Groups[0].Leader != tc.own || d.Groups[1].Leader != tc.other || strings.Join(d.Seats, " ") != tc.seats {
			t.Errorf("source %s: %+v", name, d)
		}
	}
}

func TestTreeAndOtherGroups(t *testing.T) {
	s, r, _ := newSource()
	s.Config.Groups = append(s.Config.Groups, config.Group{ID: 1, Name: "rack1", Nodes: []string{"dn001", "dn002"}})
	if _, err := s.Group(t.Context(), "rack2"); err == nil {
		t.Error("the nonexistent group rack2 was found")
	}
	if tree := s.Tree(t.Context()); tree.State != publish.Degraded || tree.Here != 2 ||
		tree.Nodes != 8 || tree.Groups[0].Group != 1 || tree.Groups[0].State != publish.Lost {
		t.Errorf("tree %+v", tree)
	}
	top := view.Compose("tofu", 2, 1, 0, 0, 41, []*view.Group{view.Leaf(&view.View{
		Cluster: "tofu", Instance: 2, Group: 1, Generation: 2, Epoch: 3,
		Members: []view.Identity{{Name: "dn001", Group: 1}, {Name: "dn002", Group: 1, Slot: 1}},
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

// A node learns from the event for an epoch which nodes of other groups left gracefully, and then shows them as left.
func TestGracefulLeaveInOtherGroupIsShown(t *testing.T) {
	s := sourceFor(snapshottest.ThreeGroups("a2", false))
	s.Config.Groups[1].ID, s.Config.Groups[2].ID = 1, 2
	s.Config.Groups[1].Nodes, s.Config.Groups[2].Nodes = []string{"b1", "b2"}, []string{"c1", "c2"}
	asked, mayAnswer := 0, make(chan struct{})
	s.QueryChange = func(_ context.Context, leader string, c rpc.Change) (*publish.EventDocument, error) {
		<-mayAnswer
		asked++
		return &publish.EventDocument{To: c.To, CommitNS: 5, Evidence: []publish.Evidence{{Name: "b2", Left: true}, {Name: "c2"}}}, nil
	}
	in := snapshot.NewView(s.Epochs.View(8)).After(snapshot.NewView(s.Epochs.View(7)).After(nil))
	s.Add(publish.EventDocument{
		Kind: protocol.EventInstalled.String(), Node: "a2", Leader: "b1", Level: 1,
		Top: true, Instance: 1, From: 7, To: 8, Removed: []string{"b2", "c2"},
	})
	states := func() map[string]view.State {
		of := map[string]view.State{}
		for _, m := range s.nonMembers(&snapshot.Observer{Host: s.Host(), HasView: true}, in.Flat(), in.Gone(), s.Config.Groups) {
			of[m.Name] = m.State
		}
		return of
	}
	reported := s.Changed()
	if of := states(); of["b2"] != view.Gone || of["c2"] != view.Gone {
		t.Errorf("before the query: %v", of)
	}
	close(mayAnswer)
	<-reported
	if of := states(); of["b2"] != view.Left || of["c2"] != view.Gone || asked != 1 {
		t.Errorf("after %d queries: %v", asked, of)
	}
}

// The view, group and node documents report the same state times.
func TestDocumentsAgreeOnStateTimes(t *testing.T) {
	s, _, _ := newSource()
	in := *s.Installed().WithHistory([]snapshot.Moment{1000, 1000, 1000},
		[]snapshot.Departed{{Identity: view.Identity{Name: "cn005", Group: 4}, At: time.UnixMilli(3000)}})
	host := *s.Host()
	host.Status.Group.Members = rules.Of(0, 1, 2)
	host.Status.Group.States[0] = view.Alive
	before := host
	before.Status.Group.States[1] = view.Alive
	before.TrackStates(nil, 1000)
	host.TrackStates(&before, 2000)
	s.Install(&in)
	s.SetHost(&host)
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
	host.Status.Group.Role = "left"
	if m := s.View().Members[0]; m.State != view.Left || !m.Since.IsZero() {
		t.Errorf("in its last view, a node that left is %v since %v", m.State, m.Since)
	}
}

// A daemon that started late fetches the join and leave times from its peers when a client requests the view.
func TestMemberTimesAreFetchedFromPeers(t *testing.T) {
	s, _, _ := newSource()
	o, _, _ := newSource()
	o.Install(o.Installed().WithHistory([]snapshot.Moment{1000, 2000, 3000},
		[]snapshot.Departed{{Identity: view.Identity{Name: "cn006", Group: 4}, At: time.UnixMilli(4000)}}))
	s.Config.Contacts = []string{"cn002:1"}
	s.Config.StateDir = t.TempDir()
	s.Records = history.New(s.Survey, nil, zerolog.Nop())
	first := snapshot.NewView(s.Installed().Cluster)
	s.Install(nil)
	s.InstallView(first, nil)
	s.QueryMemberTimes = func(context.Context, string) (*rpc.MemberTimes, error) { return o.MemberTimes() }
	var running sync.WaitGroup
	running.Go(func() { s.Records.Run(t.Context()) })
	t.Cleanup(running.Wait)
	reported := s.Changed()
	if got := states(s.View()); !strings.HasSuffix(got, "cn006:absent") {
		t.Errorf("before the query: %s", got)
	}
	<-reported
	d := s.View()
	got := states(d)
	if !strings.HasSuffix(got, "cn006:gone") || !d.Members[5].Since.Equal(time.UnixMilli(4000)) || !d.Members[0].Since.Equal(time.UnixMilli(1000)) {
		t.Errorf("after the query: %s, %+v", got, d.Members)
	}
}
