package api

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// site simulates a cluster with a head node in group 0. Its daemons have no event loop, and exchange real RPCs on the
// loopback interface. The nodes of group 1 are g1n0, g1n1 and so on. In each group, node 0 leads, node 1 is stale, and
// the last node is in quarantine.
type site struct {
	t         *testing.T
	groups    []config.Group
	view      *snapshot.View
	keys      key.Ring
	listeners map[string]net.Listener // listeners holds the RPC listener of each node that has an address.
	queries   atomic.Int64            // queries counts the RPCs that the daemons have received.
}

func nodeName(group, slot int) string { return fmt.Sprintf("g%dn%d", group, slot) }

// newSite returns a site in which no daemon runs yet. Each leader accepts connections, but is silent until it starts.
func newSite(t *testing.T, groups, perGroup int) *site {
	s := &site{t: t, keys: key.Ring{key.Generate()}, listeners: map[string]net.Listener{}}
	var leaves []*view.Group
	for g := range groups + 1 {
		group, members := config.Group{ID: uint16(g)}, &view.View{Cluster: "tofu", Instance: 1, Group: uint16(g), Epoch: 1}
		size, inView := perGroup, perGroup-1
		if g == 0 {
			size, inView = 1, 1
		}
		for slot := range size {
			group.Nodes = append(group.Nodes, nodeName(g, slot))
		}
		for slot, name := range group.Nodes[:inView] {
			members.Members = append(members.Members, view.Identity{Name: name, Group: group.ID, Slot: uint16(slot), Incarnation: 1})
		}
		s.groups, leaves = append(s.groups, group), append(leaves, view.Leaf(members))
		s.listen(group.Nodes[0])
	}
	top := view.Compose("tofu", 1, 1, 0, 0, 1, leaves)
	first := snapshot.NewView(&view.ClusterView{Cluster: "tofu", Instance: 1, Leader: "g0n0", Top: top})
	s.view = first.After(first.WithoutMembers())
	return s
}

func (s *site) listen(name string) {
	l, err := rpc.Listen("127.0.0.1:0")
	must.Do(s.t, err)
	s.t.Cleanup(func() { l.Close() })
	s.listeners[name] = l
}

func (s *site) entry(name string, slot int) rules.Entry {
	e := rules.Entry{Slot: uint16(slot), Peer: rules.Peer{Name: name, Incarnation: 1}}
	if l := s.listeners[name]; l != nil {
		e.RPC = l.Addr().String()
	}
	return e
}

// hostOf returns the snapshot of a node. A node that has an address and does not lead its group is a top-level voter.
func (s *site) hostOf(g *config.Group, name string) *snapshot.Host {
	host := &snapshot.Host{}
	own := &host.Status.Group
	own.Role, own.Leader, own.Roster = "follower", g.Nodes[0], &rules.Roster{}
	for slot, m := range s.view.Cluster.Group(g.ID).Members {
		own.Roster.Entries = append(own.Roster.Entries, s.entry(m.Name, slot))
		own.Members.Set(m.Slot)
		own.States[slot] = view.Alive
	}
	if g.ID != 0 {
		own.States[1], own.Past = view.Stale, []protocol.Past{{Name: g.Nodes[len(g.Nodes)-1], State: view.Quarantined}}
	}
	host.Register = rules.Register{
		State: rules.RegisterMember, Instance: 1, Epoch: 1, LeaseUntil: rules.MaxTime, UpperUntil: rules.MaxTime,
		Committed: rules.Commit{Seq: 1, Members: own.Members},
	}
	if name != own.Leader {
		return host
	}
	upper, seat := host.Status.At(rules.LeaderAt(1)), int(rules.FirstSeat)
	own.Role, upper.Roster = "leader", &rules.Roster{}
	var voters []rules.Entry
	for _, group := range s.groups {
		upper.Roster.Entries = append(upper.Roster.Entries, s.entry(group.Nodes[0], int(group.ID)))
		for _, node := range group.Nodes[1:] {
			if s.listeners[node] != nil {
				voters = append(voters, s.entry(node, seat+len(voters)))
			}
		}
	}
	upper.Roster.Entries = append(upper.Roster.Entries, voters...)
	for _, e := range upper.Roster.Entries {
		upper.Members.Set(e.Slot)
	}
	return host
}

// start starts the daemon of a node. It answers RPCs if the node has an address.
func (s *site) start(group, slot int) *Source {
	name := nodeName(group, slot)
	host := s.hostOf(&s.groups[group], name)
	state := &snapshot.State{
		Config: &config.Config{
			Cluster: "tofu", Node: name, StateDir: "/nonexistent", Groups: s.groups, Contacts: []string{s.entry("g0n0", 0).RPC},
		},
		Register: func() rules.Register { return host.Register }, Now: func() rules.Time { return 1 },
	}
	state.SetHost(host)
	state.Install(s.view)
	identity, err := rpc.NewIdentity(s.keys, "tofu", name)
	must.Do(s.t, err)
	source := sourceFor(state)
	source.Sender = rpc.NewSender(identity, zerolog.Nop())
	source.QueryStructure = source.Sender.QueryStructure
	s.t.Cleanup(source.Sender.Close)
	if l := s.listeners[name]; l != nil {
		s.serve(l, &rpc.Server{Cluster: "tofu", Identity: identity, Log: zerolog.Nop(), Structure: source.LocalStructure}, source.GroupRoutes())
	}
	return source
}

func (s *site) serve(l net.Listener, server *rpc.Server, routes []rpc.Route) {
	for _, route := range routes {
		server.Routes = append(server.Routes, rpc.Route{Pattern: route.Pattern, Handler: func(w http.ResponseWriter, r *http.Request) {
			s.queries.Add(1)
			route.Handler(w, r)
		}})
	}
	var served sync.WaitGroup
	served.Go(func() { _ = server.Serve(s.t.Context(), l) }) // The tests notice a server that does not answer.
	s.t.Cleanup(served.Wait)
}

// clientOf serves the API of a daemon on a Unix socket.
func (s *site) clientOf(source *Source) *publish.Client {
	socket := filepath.Join(s.t.TempDir(), "socket")
	l, err := unixsock.Listen(socket)
	must.Do(s.t, err)
	var served sync.WaitGroup
	served.Go(func() { _ = source.Serve(s.t.Context(), l) }) // The tests notice a server that does not answer.
	s.t.Cleanup(served.Wait)
	return publish.NewClient(socket)
}

// exceptions is what a view says beyond the agreed members.
type exceptions struct {
	Stale, Quarantined []string
	Unanswered         []uint16
}

func exceptionsIn(d *publish.Document) exceptions {
	return exceptions{d.Names(view.Stale), d.Names(view.Quarantined), d.UnansweredGroups}
}

// expectView asks a daemon until it reports the wanted exceptions. A busy computer can make any group miss its time.
func expectView(t *testing.T, source *Source, want exceptions) {
	t.Helper()
	diff := ""
	for range 10 {
		if diff = cmp.Diff(want, exceptionsIn(new(source.Inquiring(t.Context()).View()))); diff == "" {
			return
		}
		time.Sleep(statesReusedFor)
	}
	t.Errorf("the view of %s differs (-want +got):\n%s", source.Config.Node, diff)
}

func TestEveryNodeReportsWhatGroupsKnow(t *testing.T) {
	s := newSite(t, 2, 4)
	want := exceptions{Stale: []string{"g1n1", "g2n1"}, Quarantined: []string{"g1n3", "g2n3"}}
	for _, source := range []*Source{s.start(0, 0), s.start(1, 0), s.start(2, 0), s.start(1, 2)} {
		expectView(t, source, want)
		asking := source.Inquiring(t.Context())
		if n, _ := asking.Node(t.Context(), "g2n1"); n.State != view.Stale || n.Unanswered || n.Own != nil {
			t.Errorf("%s describes g2n1 as %+v", source.Config.Node, n)
		}
		if g, err := asking.Group(t.Context(), "2"); err != nil || g.Unanswered || g.Members[1].State != view.Stale {
			t.Errorf("%s describes group 2 as %+v, with the error %v", source.Config.Node, g, err)
		}
	}
}

func TestPlainRequestsAskNoGroup(t *testing.T) {
	s := newSite(t, 1, 4)
	s.start(1, 0)
	client := s.clientOf(s.start(0, 0))
	d, err := client.View(t.Context())
	must.Do(t, err)
	_, err = client.Node(t.Context(), "g1n1")
	must.Do(t, err)
	if n := s.queries.Load(); n != 0 || d.Counts[view.Alive] != 4 {
		t.Errorf("%d queries, and the counts %v; want none, and 4 nodes alive", n, d.Counts)
	}
}

func TestSilentGroupIsNamed(t *testing.T) {
	s := newSite(t, 2, 4)
	s.start(1, 0)
	head := s.start(0, 0)
	expectView(t, head, exceptions{Stale: []string{"g1n1"}, Quarantined: []string{"g1n3"}, Unanswered: []uint16{2}})
	s.listeners["g2n0"].Close()
	if n, _ := head.Inquiring(t.Context()).Node(t.Context(), "g2n1"); n.State != view.Alive || !n.Unanswered {
		t.Errorf("got %+v, want a node that is alive and whose group did not answer", n)
	}
	err := head.Do(t.Context(), publish.Order{Verb: publish.Readmit, Node: "g2n3"})
	if err == nil || !strings.Contains(err.Error(), "ask group2 to readmit g2n3") {
		t.Errorf("readmit returned %v", err)
	}
}

// The root keeps a group that is late after an outage. No node may show its members as alive.
func TestLateGroupIsSuspect(t *testing.T) {
	s := newSite(t, 2, 4)
	s.listeners["g2n0"].Close()
	head, leader, member := s.start(0, 0), s.start(1, 0), s.start(1, 2)
	head.Host().UpperStatus().States[2], leader.Host().UpperStatus().States[2] = view.Suspect, view.Suspect
	for _, source := range []*Source{head, member} {
		asking := source.Inquiring(t.Context())
		n, _ := asking.Node(t.Context(), "g2n1")
		g, err := asking.Group(t.Context(), "2")
		must.Do(t, err)
		d := asking.View()
		got := []any{d.Names(view.Suspect), n.State, g.Members[1].State}
		if diff := cmp.Diff([]any{[]string{"g2n0", "g2n1", "g2n2"}, view.Suspect, view.Suspect}, got); diff != "" {
			t.Errorf("the view, the node and the group on %s differ (-want +got):\n%s", source.Config.Node, diff)
		}
	}
}

// The leader of group 1 hangs. A voter answers for that group, and its other member asks through the head node.
func TestSilentLeaderIsBypassed(t *testing.T) {
	s := newSite(t, 2, 5)
	s.listen("g1n2")
	s.start(1, 2)
	s.start(2, 0)
	want := exceptions{Stale: []string{"g1n1", "g2n1"}, Quarantined: []string{"g1n4", "g2n4"}}
	expectView(t, s.start(0, 0), want)
	expectView(t, s.start(1, 3), want)
}

func TestReadmitReachesTheGroup(t *testing.T) {
	s := newSite(t, 2, 4)
	s.start(1, 0)
	readmitted := make(chan string, 8)
	s.start(2, 0).Daemon.(*fakeDaemon).onOrder = func(in protocol.HostInput) error {
		if in.Command == protocol.CommandReadmit {
			readmitted <- in.Name
		}
		return nil
	}
	for _, source := range []*Source{s.start(0, 0), s.start(1, 2)} {
		must.Do(t, source.Do(t.Context(), publish.Order{Verb: publish.Readmit, Node: "g2n3"}))
		if name := <-readmitted; name != "g2n3" {
			t.Errorf("%s has readmitted %s", source.Config.Node, name)
		}
	}
}

func TestClientsShareTheAnswersOfGroups(t *testing.T) {
	s := newSite(t, 1, 4)
	s.start(1, 0)
	head, began := s.start(0, 0), time.Now()
	var clients sync.WaitGroup
	for range 100 {
		clients.Go(func() { head.Inquiring(t.Context()).View() })
	}
	clients.Wait()
	if n, limit := s.queries.Load(), 1+int64(time.Since(began)/statesReusedFor); n == 0 || n > limit {
		t.Errorf("100 requests caused %d queries, want 1 to %d", n, limit)
	}
}

// No new view comes with the change, so only polling can reveal it.
func TestWatchFollowsTheStatesOfGroups(t *testing.T) {
	s := newSite(t, 1, 4)
	leader := s.start(1, 0)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for d, err := range s.clientOf(s.start(0, 0)).Inquiring().Watch(ctx) {
		must.Do(t, err)
		switch stale := d.Names(view.Stale); {
		case slices.Equal(stale, []string{"g1n1"}):
			host := *leader.Host()
			host.Status.Group.States[1], host.Status.Group.States[2] = view.Alive, view.Stale
			leader.SetHost(&host)
		case slices.Equal(stale, []string{"g1n2"}):
			return
		}
	}
}

func TestReportOfAnEarlierStayIsIgnored(t *testing.T) {
	q := newSite(t, 1, 4).start(0, 0).Inquiring(t.Context()).(*inquiry)
	for _, report := range []publish.Member{{State: view.Stale, Incarnation: "earlier"}, {State: view.Quarantined}} {
		m := publish.Member{Group: 1, State: view.Alive, Incarnation: "current"}
		if q.adoptState(&m, &report); m.State != view.Alive {
			t.Errorf("the report %+v made a member %v", report, m.State)
		}
	}
}

func TestEventsOfTwoDaemonsAreMerged(t *testing.T) {
	event := func(number uint64, second int, kind string, level uint8, from uint64) publish.EventDocument {
		return publish.EventDocument{Number: number, At: time.Unix(int64(second), 0), Kind: kind, Level: level, From: from, To: from + 1}
	}
	own := []publish.EventDocument{event(1, 10, "installed", 1, 4), event(2, 31, "installed", 1, 5)}
	reported := []publish.EventDocument{
		event(7, 20, "installed", 1, 0), event(8, 29, "quarantined", 0, 0), event(9, 30, "installed", 0, 5), event(10, 32, "installed", 1, 5),
	}
	want := []publish.EventDocument{own[0], event(0, 29, "quarantined", 0, 0), event(0, 30, "installed", 0, 5), own[1]}
	if diff := cmp.Diff(want, mergeEvents(own, reported)); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

// A stream, as that of rollcall wait, starts before group 1 is in a valid view. This happens after a reboot of the head
// node. The first view with that group must not show its stale node as alive.
func TestStreamAsksAGroupThatEntersTheView(t *testing.T) {
	for _, lack := range []string{"lease", "group"} {
		s := newSite(t, 1, 4)
		s.start(1, 0)
		head := s.start(0, 0)
		var isBack atomic.Bool
		register := head.Register
		head.Register = func() rules.Register {
			if lack == "lease" && !isBack.Load() {
				return rules.Register{}
			}
			return register()
		}
		if lack == "group" {
			top := view.Compose("tofu", 1, 1, 0, 0, 1, []*view.Group{s.view.Cluster.Group(0)})
			head.Install(snapshot.NewView(&view.ClusterView{Cluster: "tofu", Instance: 1, Leader: "g0n0", Top: top}))
		}
		stream := head.Inquiring(t.Context())
		stream.View()

		isBack.Store(true)
		head.Install(s.view)
		d := stream.View()
		isSilent := slices.Contains(d.UnansweredGroups, 1) // A busy computer can make the group miss its time.
		if !d.Valid || (!isSilent && !slices.Contains(d.Names(view.Stale), "g1n1")) {
			t.Errorf("after the return of the %s: got %+v, want a valid view in which g1n1 is stale", lack, exceptionsIn(&d))
		}
	}
}
