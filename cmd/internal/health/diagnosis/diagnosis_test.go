package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/window"
	"rollcall/cmd/internal/health/degraded"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/must"
	"rollcall/view"
)

// The cluster of these tests has the groups a, b and c, with three nodes each. The first node leads its group.
const testKey = 7

func member(name string) view.Identity {
	return view.Identity{Name: name, Group: uint16(name[0] - 'a'), Slot: uint16(name[1] - '0'), Incarnation: 1}
}

func peer(name string) rules.Peer {
	return rules.Peer{Name: name, Incarnation: 1, RPC: name + ":1", Rails: make([]rules.Endpoint, 1)}
}

// install installs a view that lacks the given nodes.
func install(state *snapshot.State, without ...string) {
	var groups []*view.Group
	for number, letter := range "abc" {
		v := &view.View{Group: uint16(number)}
		for slot := range 3 {
			if name := fmt.Sprintf("%c%d", letter, slot); !slices.Contains(without, name) {
				v.Members = append(v.Members, member(name))
			}
		}
		groups = append(groups, view.Leaf(v))
	}
	cluster := &view.ClusterView{Leader: "a0", Top: view.Compose("", 0, 1, 0, 0, 1, groups)}
	state.Install(snapshot.NewView(cluster).After(state.Installed()))
}

// newState returns the state of a node of group a.
func newState(self string) *snapshot.State {
	register := rules.Register{State: rules.RegisterMember, Keys: rules.KeyIDs{testKey}, LeaseUntil: 1 << 62, UpperUntil: 1 << 62}
	state := &snapshot.State{
		Config:   &config.Config{Node: self, GracePeriod: 10 * time.Second, Groups: []config.Group{{Nodes: []string{"a0", "a1", "a2"}}}},
		Register: func() rules.Register { return register },
		Now:      func() rules.Time { return 0 },
	}
	host := &snapshot.Host{Register: register}
	own, upper := &host.Status.Group, host.Status.At(rules.LeaderAt(1))
	own.Leader, own.Slot, own.Roster = "a0", member(self).Slot, &rules.Roster{}
	for slot := range uint16(3) {
		own.Roster.Entries = append(own.Roster.Entries, rules.Entry{Slot: slot, Peer: peer(fmt.Sprint("a", slot))})
		own.Members.Set(slot)
	}
	if self == "a0" {
		upper.Members = own.Members
		upper.Roster = &rules.Roster{Entries: []rules.Entry{{Peer: peer("a0")}, {Slot: 1, Peer: peer("b0")}, {Slot: 2, Peer: peer("c0")}}}
	}
	state.SetHost(host)
	install(state)
	return state
}

// fakeLeaders answers a directory's queries.
type fakeLeaders struct {
	mu        sync.Mutex
	answering []string
	err       error
	queries   int
	last      TargetQuery
}

func (f *fakeLeaders) query(_ context.Context, q TargetQuery) (peers []rules.Peer, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.queries, f.last = f.queries+1, q
	for _, name := range f.answering {
		peers = append(peers, peer(name))
	}
	return peers, f.err
}

// ping imitates one ping per second for some time, and returns the number of pings that were sent and of those that
// counted as lost.
func ping(d *directory, name string, answered bool, span time.Duration) (sent, lost int) {
	for range span / time.Second {
		if d.rails(context.Background(), member(name)) != nil {
			if sent++; answered {
				d.noteAnswer(member(name))
			} else if d.noteLoss(context.Background(), member(name)) {
				lost++
			}
		}
		time.Sleep(time.Second)
		synctest.Wait()
	}
	return sent, lost
}

func noFarPeers() []view.Identity { return nil }

func forNearAndFarPeer(t *testing.T, test func(t *testing.T, d *directory, leaders *fakeLeaders, name string)) {
	for _, name := range []string{"a2", "b2"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				leaders := &fakeLeaders{answering: []string{name}}
				test(t, newDirectory(newState("a1"), leaders.query, noFarPeers), leaders, name)
			})
		})
	}
}

func TestAnsweringPeerCostsOneQuery(t *testing.T) {
	forNearAndFarPeer(t, func(t *testing.T, d *directory, leaders *fakeLeaders, name string) {
		if sent, _ := ping(d, name, true, time.Hour); sent < 3599 || leaders.queries != 1 {
			t.Errorf("sent %d pings and %d queries in an hour, want at least 3599 and 1", sent, leaders.queries)
		}
	})
}

func TestQueryAboutNewPeerOmitsAnsweringPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leaders := &fakeLeaders{answering: []string{"b0", "b1", "b2"}}
		d := newDirectory(newState("a1"), leaders.query, noFarPeers)
		ping(d, "b0", true, time.Minute)
		ping(d, "b1", true, time.Minute)
		ping(d, "b1", false, time.Second)
		if ping(d, "b2", true, time.Minute); leaders.last.Slots != rules.Of(1, 2) {
			t.Errorf("the query about the new peer covered the slots %v, want only those of the silent and the new peer", leaders.last.Slots)
		}
		if ping(d, "b1", false, time.Minute); leaders.last.Slots != rules.Of(0, 1, 2) {
			t.Errorf("the query about the silent peer covered the slots %v, want all, because the group may have another key", leaders.last.Slots)
		}
	})
}

// TestQueriesDoNotGrowWithTheCluster counts the queries of one of 10,000 nodes, in the hour after its start. If its
// peers run a release without pings, the node must keep asking whether they were upgraded.
func TestQueriesDoNotGrowWithTheCluster(t *testing.T) {
	for answering, limit := range map[bool]int32{true: 13, false: 13 * 20} {
		synctest.Test(t, func(t *testing.T) {
			state, cluster := newLargeCluster(40, 250)
			machine, now := degraded.New(degraded.Config{Self: "a1", Rails: 1}), time.Now()
			var queries atomic.Int32
			d := newDirectory(state, func(_ context.Context, q TargetQuery) (peers []rules.Peer, _ error) {
				queries.Add(1)
				for _, id := range cluster.Groups[q.Group].Members {
					if answering && q.Slots.Has(id.Slot) {
						peers = append(peers, peer(id.Name))
					}
				}
				return peers, nil
			}, machine.FarPeers)
			pinged := map[view.Identity]bool{}
			for in := (degraded.Input{Now: now, Cluster: cluster}); in.Now.Sub(now) < time.Hour; in = (degraded.Input{Now: time.Now()}) {
				out := machine.Step(in)
				for _, p := range out.Pings {
					if d.rails(t.Context(), p.Peer) != nil && p.Peer.Group != 0 {
						pinged[p.Peer] = true
					}
				}
				time.Sleep(time.Until(out.Wake))
			}
			t.Logf("answering %v: %d queries", answering, queries.Load())
			if queries.Load() > limit || answering && len(pinged) != len(machine.FarPeers()) {
				t.Errorf("answering %v: %d queries found %d far peers, want at most %d queries", answering, queries.Load(), len(pinged), limit)
			}
		})
	}
}

// newLargeCluster returns the state of node a1 in a cluster of the given shape, and that cluster.
func newLargeCluster(groups, size uint16) (*snapshot.State, *degraded.Cluster) {
	var leaves []*view.Group
	for number := range groups {
		v := &view.View{Group: number}
		for slot := range size {
			v.Members = append(v.Members, view.Identity{Name: fmt.Sprintf("%c%d", 'a'+number, slot), Group: number, Slot: slot, Incarnation: 1})
		}
		leaves = append(leaves, view.Leaf(v))
	}
	state := newState("a1")
	state.Install(snapshot.NewView(&view.ClusterView{Leader: "a0", Top: view.Compose("", 0, 1, 0, 0, 1, leaves)}))
	cluster, _ := (&membership{state: state}).update(time.Now())
	return state, cluster
}

func TestReleasedPeerLosesNoPingUntilItIsUpgraded(t *testing.T) {
	forNearAndFarPeer(t, func(t *testing.T, d *directory, leaders *fakeLeaders, name string) {
		leaders.answering = nil
		if sent, lost := ping(d, name, false, time.Hour); sent > 1 || lost > 0 || leaders.queries > 20 {
			t.Errorf("%d pings, %d losses and %d queries in an hour, want at most 1, 0 and 20", sent, lost, leaders.queries)
		}
		leaders.answering = []string{name}
		if sent, _ := ping(d, name, true, retryMax+time.Second); sent == 0 {
			t.Error("the peer is not pinged after its upgrade")
		}
	})
}

func TestUnlistedPeerStopsLosingPings(t *testing.T) {
	forNearAndFarPeer(t, func(t *testing.T, d *directory, leaders *fakeLeaders, name string) {
		ping(d, name, false, time.Hour) // An earlier fault has raised the delay between queries.
		ping(d, name, true, time.Minute)
		leaders.answering = nil
		if _, lost := ping(d, name, false, time.Hour); lost > silentAfter {
			t.Errorf("%d pings counted as lost, want at most %d", lost, silentAfter)
		}
	})
}

func TestLossCountsWhileTheLeaderIsUnreachable(t *testing.T) {
	forNearAndFarPeer(t, func(t *testing.T, d *directory, leaders *fakeLeaders, name string) {
		ping(d, name, true, time.Minute)
		leaders.answering, leaders.err = nil, errors.New("cut")
		if _, lost := ping(d, name, false, time.Hour); lost != 3600 || leaders.queries > 21 {
			t.Errorf("%d losses and %d queries in an hour, want 3600 and at most 21", lost, leaders.queries)
		}
	})
}

func TestDirectoryForgetsFormerMembers(t *testing.T) {
	forNearAndFarPeer(t, func(t *testing.T, d *directory, _ *fakeLeaders, name string) {
		ping(d, name, true, time.Minute)
		install(d.state, name)
		d.prune()
		if d.targets[member(name)] != nil {
			t.Errorf("%s is still known", name)
		}
	})
}

// withReturnedPeer runs a test on a directory that has pinged b2 before that node left the view and returned.
func withReturnedPeer(t *testing.T, test func(d *directory, leaders *fakeLeaders)) {
	synctest.Test(t, func(t *testing.T) {
		leaders := &fakeLeaders{answering: []string{"b2"}}
		d := newDirectory(newState("a1"), leaders.query, noFarPeers)
		ping(d, "b2", true, time.Minute)
		install(d.state, "b2")
		d.prune()
		install(d.state)
		leaders.queries = 0
		test(d, leaders)
	})
}

func TestReturningPeerCostsNoQueryUntilATrial(t *testing.T) {
	withReturnedPeer(t, func(d *directory, leaders *fakeLeaders) {
		if sent, _ := ping(d, "b2", true, time.Hour); sent != 3600 || leaders.queries != 0 {
			t.Errorf("sent %d pings and %d queries in an hour, want 3600 and 0", sent, leaders.queries)
		}
		for range 3 {
			d.confirm(context.Background(), member("b2"))
			ping(d, "b2", true, time.Minute)
		}
		if leaders.queries != 1 {
			t.Errorf("three trials caused %d queries, want 1", leaders.queries)
		}
	})
}

func TestLossAtPreviousAddressIsNoEvidence(t *testing.T) {
	withReturnedPeer(t, func(d *directory, leaders *fakeLeaders) {
		if sent, lost := ping(d, "b2", false, time.Second); sent != 1 || lost != 0 || leaders.queries != 1 {
			t.Errorf("%d pings, %d losses and %d queries, want 1, 0 and 1", sent, lost, leaders.queries)
		}
		if _, lost := ping(d, "b2", false, time.Second); lost != 1 {
			t.Error("a loss is no evidence after the leader has listed the member")
		}
	})
}

// The previous address has answered, for example through its next owner, and then falls silent. Its loss starts a
// trial.
func TestTrialSendsNoPingToPreviousAddress(t *testing.T) {
	withReturnedPeer(t, func(d *directory, leaders *fakeLeaders) {
		ping(d, "b2", true, time.Minute)
		trial := func() (sent, lost int) {
			d.confirm(context.Background(), member("b2"))
			return ping(d, "b2", false, time.Minute)
		}
		leaders.err = context.DeadlineExceeded
		if sent, lost := trial(); sent != 0 {
			t.Errorf("without the leader's answer, %d pings went to the previous address, and %d counted as lost", sent, lost)
		}
		leaders.err = nil
		time.Sleep(retryMax)
		if _, lost := trial(); lost < 59 {
			t.Errorf("after the leader's answer, %d losses counted, want at least 59", lost)
		}
	})
}

func TestQueriesAboutNewcomersAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state, cluster := newLargeCluster(2, 64)
		leaders, joined := &fakeLeaders{}, cluster.Groups[1].Members[:0]
		for _, id := range cluster.Groups[1].Members {
			leaders.answering = append(leaders.answering, id.Name)
		}
		d := newDirectory(state, leaders.query, func() []view.Identity { return joined })
		screen := func() (pinged int) {
			for _, id := range joined {
				if d.rails(t.Context(), id) != nil {
					pinged++
				}
			}
			time.Sleep(degraded.ScreenInterval)
			synctest.Wait()
			return pinged
		}
		for len(joined) < 64 { // One node joins before each screen.
			joined = joined[:len(joined)+1]
			screen()
		}
		time.Sleep(newcomerGap)
		screen()
		if pinged, limit := screen(), enoughPeers+5; pinged != 64 || leaders.queries > limit {
			t.Errorf("%d queries found %d nodes, want at most %d queries for 64", leaders.queries, pinged, limit)
		}
	})
}

// fakeTransport records its calls. Calls to the address cut fail.
type fakeTransport struct {
	cut     string
	release chan struct{} // Messages wait until release is closed.
	mu      sync.Mutex
	calls   []string
}

func (f *fakeTransport) note(to string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.calls = append(f.calls, to); to == f.cut {
		return errors.New("cut")
	}
	return nil
}

func (f *fakeTransport) AddPeer(*rules.Peer) {}

func (f *fakeTransport) PostDegraded(_ context.Context, to string, _ []byte) error {
	<-f.release
	return f.note(to)
}

func (f *fakeTransport) QueryTargets(_ context.Context, to string, _ TargetQuery) ([]rules.Peer, error) {
	return nil, f.note(to)
}

func TestQueriesFollowTheHierarchy(t *testing.T) {
	for name, test := range map[string]struct {
		self, cut string
		hops      uint8
		want      string
		fails     bool
	}{
		"member":        {self: "a1", want: "a0:1"},
		"leader":        {self: "a0", want: "b0:1"},
		"cut groups":    {self: "a0", cut: "b0:1", want: "b0:1 c0:1"},
		"cut leader":    {self: "a1", cut: "a0:1", want: "a0:1", fails: true},
		"too many hops": {self: "a0", hops: hopsMax, fails: true},
	} {
		transport := &fakeTransport{cut: test.cut}
		s := &Service{Options: Options{State: newState(test.self), Transport: transport}}
		_, err := s.Targets(t.Context(), TargetQuery{Group: 1, Hops: test.hops})
		if got := strings.Join(transport.calls, " "); got != test.want || (err != nil) != test.fails {
			t.Errorf("%s: asked %q with the result %v, want %q", name, got, err, test.want)
		}
	}
}

func TestLeaderListsOnlyMembersThatAnswer(t *testing.T) {
	for name, change := range map[string]func(*snapshot.Host){
		"no reply yet": func(h *snapshot.Host) { h.Members[1].ReplyAt = 0 },
		"another key":  func(h *snapshot.Host) { h.Members[1].Keys = rules.KeyIDs{testKey + 1} },
		"paused VM":    func(h *snapshot.Host) { h.Status.Group.States[2] = view.Frozen },
	} {
		state := newState("a0")
		state.Now = func() rules.Time { return rules.Time(time.Minute) }
		for slot := range uint16(2) {
			state.Host().Members = append(state.Host().Members, snapshot.Member{Slot: slot + 1, ReplyAt: 1, Keys: rules.KeyIDs{0, testKey}})
		}
		refresh := func(context.Context) error { change(state.Host()); return nil }
		s := &Service{refreshing: make(chan struct{}, 1), Options: Options{State: state, Refresh: refresh}}
		peers, err := s.Targets(t.Context(), TargetQuery{Slots: rules.Of(0, 1, 2), Key: testKey})
		must.Do(t, err)
		if len(peers) != 2 || peers[0].Name != "a0" || peers[1].Name != "a1" {
			t.Errorf("%s: got %v, want a0 and a1", name, peers)
		}
	}
}

// TestQueriesShareOneRefresh checks that a whole group's queries do not fill the queue of a slow event loop.
func TestQueriesShareOneRefresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := newState("a0")
		state.Now = func() rules.Time { return rules.Time(time.Minute) }
		var refreshes atomic.Int32
		s := &Service{refreshing: make(chan struct{}, 1), Options: Options{State: state, Refresh: func(context.Context) error {
			refreshes.Add(1)
			time.Sleep(100 * time.Millisecond)
			host := *state.Host()
			host.At = state.Now()
			state.SetHost(&host)
			return nil
		}}}
		var queries sync.WaitGroup
		for range rules.Slots {
			queries.Go(func() {
				if _, err := s.Targets(t.Context(), TargetQuery{}); err != nil {
					t.Error(err)
				}
			})
		}
		if queries.Wait(); refreshes.Load() != 1 {
			t.Errorf("the event loop was asked for %d snapshots, want 1", refreshes.Load())
		}
	})
}

// TestQueriesTakeTurns checks that the queries of one screen can share a connection to the leader, and that a query
// that hangs does not hold up the others for long.
func TestQueriesTakeTurns(t *testing.T) {
	for duration, want := range map[time.Duration]int32{5 * time.Millisecond: 1, time.Minute: 3} {
		synctest.Test(t, func(t *testing.T) {
			var running, overlapped atomic.Int32
			d := newDirectory(newState("a1"), func(context.Context, TargetQuery) ([]rules.Peer, error) {
				if running.Add(1) > 1 {
					overlapped.Add(1)
				}
				defer running.Add(-1)
				time.Sleep(duration)
				return nil, nil
			}, noFarPeers)
			for _, name := range []string{"a2", "b0", "b1", "c0", "c1"} {
				d.rails(t.Context(), member(name))
			}
			time.Sleep(2 * time.Second)
			if got := overlapped.Load() + 1; got != want {
				t.Errorf("queries that take %s needed %d connections, want %d", duration, got, want)
			}
			time.Sleep(time.Hour)
		})
	}
}

func TestCourierKeepsTheNewestMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transport := &fakeTransport{release: make(chan struct{})}
		c := &courier{transport: transport, log: zerolog.Nop(), find: func(_ context.Context, name string) (*rules.Peer, error) {
			return &rules.Peer{RPC: name}, nil
		}}
		for i := range 3 * lettersMax {
			c.send(t.Context(), []degraded.Send{{To: fmt.Sprint(i), Message: &degraded.Message{}}})
			synctest.Wait()
		}
		close(transport.release)
		synctest.Wait()
		if len(transport.calls) != sendersMax+lettersMax || !slices.Contains(transport.calls, fmt.Sprint(3*lettersMax-1)) || c.senders != 0 {
			t.Errorf("sent %d messages and has %d goroutines, want the newest among %d, and none",
				len(transport.calls), c.senders, sendersMax+lettersMax)
		}
	})
}

func TestOnlyUnannouncedRemovalsOfTheOwnGroupCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &membership{state: newState("a0"), isAnnounced: func(name string) bool { return name == "a1" }}
		if c, _ := m.update(time.Now()); c == nil || c.Root != "a0" || c.Groups[1].Leader != "b0" {
			t.Fatalf("got %+v", c)
		}
		if c, _ := m.update(time.Now()); c != nil {
			t.Errorf("got %+v without a change", c)
		}
		step := func(want string, without ...string) {
			t.Helper()
			time.Sleep(time.Second)
			install(m.state, without...)
			if _, removed := m.update(time.Now()); strings.Join(removed, " ") != want {
				t.Errorf("without %v: got the removals %v, want %q", without, removed, want)
			}
		}
		step("a2", "a1", "a2", "b1")
		step("", "a2")
		step("")
		step("a2", "a2")
	})
}

func TestClusterIsEmptyAfterTheGracePeriodWithoutLease(t *testing.T) {
	m, began := &membership{state: newState("a1")}, time.Now()
	m.update(began)
	m.state.Host().Register.LeaseUntil = 0
	for _, step := range []struct{ seconds, groups int }{{60, 3}, {69, -1}, {70, 0}, {80, -1}} {
		groups := -1
		if c, _ := m.update(began.Add(time.Duration(step.seconds) * time.Second)); c != nil {
			groups = len(c.Groups)
		}
		if groups != step.groups {
			t.Errorf("after %d s: got %d groups, want %d (-1 means no change)", step.seconds, groups, step.groups)
		}
	}
}

func (*fakeTransport) AcceptsTCP(context.Context, string, bool) (bool, error) { return true, nil }

func TestMissingInterfaceIsNotPinged(t *testing.T) {
	a, b := view.Identity{Name: "a"}, view.Identity{Name: "b"}
	missing := degraded.Finding{Symptom: degraded.Symptom{Code: "no_interface", Check: "ib0"}, Scope: degraded.ScopeNode, Nodes: []string{"a"}}
	pings := []degraded.Ping{{Peer: a}, {Peer: a, Rail: 1}, {Peer: b}}
	if got := withoutMissingRails(slices.Clone(pings), []degraded.Finding{missing}, []string{"ib0", "eth0"}); !slices.Equal(got, pings[1:]) {
		t.Errorf("the pings are %+v", got)
	}
}

func TestMissingRailBecomesAFaultAfterTheGracePeriod(t *testing.T) {
	const grace = time.Hour
	for name, c := range map[string]struct {
		rail               plane.OnRail
		running            time.Duration
		isFault, isPending bool
	}{
		"present":              {rail: plane.OnRail{Interface: "eth1"}, running: 2 * grace},
		"absent at the start":  {rail: plane.OnRail{Absent: true}, isPending: true},
		"absent for long":      {rail: plane.OnRail{Absent: true}, running: grace, isFault: true},
		"lost its address now": {rail: plane.OnRail{LostAt: plane.Now()}, running: 2 * grace, isPending: true},
	} {
		s := newRailService(grace, c.rail)
		if faults, pending := s.railFaults(s.started.Add(c.running)); (len(faults) == 1) != c.isFault || pending != c.isPending {
			t.Errorf("%s: the faults are %+v, and pending is %v", name, faults, pending)
		}
	}
	s := newRailService(0, plane.OnRail{Interface: "eth1", Address: "10.2.0.4:7746", LostAt: plane.Now()})
	want := degraded.HostFault{Code: "no_interface", Check: "10.2.0.0/16", Detail: "it was eth1 with the address 10.2.0.4:7746"}
	if faults, _ := s.railFaults(s.started); len(faults) != 1 || faults[0] != want {
		t.Errorf("a lost address causes the faults %+v", faults)
	}
}

// newRailService returns a service whose second rail is selected by a subnet.
func newRailService(grace time.Duration, second plane.OnRail) *Service {
	return &Service{started: time.Now(), Options: Options{
		State: &snapshot.State{Config: &config.Config{Interfaces: []string{"ib0", "10.2.0.0/16"}, GracePeriod: grace}},
		Rails: func() []plane.OnRail { return []plane.OnRail{{Interface: "ib0"}, second} },
	}}
}

func TestEachWindowHasOneScreen(t *testing.T) {
	if degraded.ScreenInterval != window.Period {
		t.Errorf("screens are %v apart, but windows %v", degraded.ScreenInterval, window.Period)
	}
}
