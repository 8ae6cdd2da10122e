package history

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// The cluster in these tests has the head node h1, and the racks a[1-3] and b[1-2]. A name with the suffix ' stands for
// the node's next incarnation.

const returnTime = 30 * time.Second

// testHost runs the history of one node's daemons. The tests use a fake clock.
type testHost struct {
	*Records
	t    *testing.T
	cfg  *config.Config
	stop func()
}

func startHost(t *testing.T, name string) *testHost {
	h := &testHost{t: t, cfg: &config.Config{
		Cluster: "tofu", Node: name, StateDir: t.TempDir(), Founders: []string{"h1"}, FoundWait: 10 * time.Second,
		Groups: []config.Group{{ID: 0, Nodes: []string{"h1"}}, {ID: 1, Nodes: []string{"a1", "a2", "a3"}}, {ID: 2, Nodes: []string{"b1", "b2"}}},
	}}
	boot := statedir.BootID
	h.start()
	t.Cleanup(func() {
		h.stop()
		synctest.Wait() // Another host may still be reading the boot ID.
		statedir.BootID = boot
	})
	return h
}

func (h *testHost) start() {
	state := &snapshot.State{Config: h.cfg, Now: func() rules.Time { return 0 }}
	state.SetHost(&snapshot.Host{})
	h.Records = New(&survey.Survey{State: state}, nil, zerolog.Nop())
	h.QueryMemberTimes = func(context.Context, string) (*rpc.MemberTimes, error) { return nil, errors.New("unreachable") }
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func(rs *Records) { defer close(done); rs.Run(ctx) }(h.Records)
	h.stop = func() { cancel(); <-done }
}

func (h *testHost) reboot() {
	h.powerOff()
	h.start()
}

// powerOff cuts the power for a minute, once the founder has had time to save.
func (h *testHost) powerOff() {
	time.Sleep(2 * saveDelay)
	h.stop()
	next := statedir.BootID() + "+"
	statedir.BootID = func() string { return next }
	time.Sleep(time.Minute)
}

// leave records a graceful departure of this node, as in a shutdown of the cluster.
func (h *testHost) leave() {
	time.Sleep(time.Second)
	h.Event(&protocol.Event{Kind: protocol.EventLeft}, 0)
}

// bootstrap records that this node has restarted the cluster.
func (h *testHost) bootstrap(instance uint32) {
	h.Event(&protocol.Event{Kind: protocol.EventBootstrapped, Level: 1, Instance: instance}, 0)
}

// witness makes another host the one that answers this host's queries.
func (h *testHost) witness(other *testHost) {
	h.Host().Status.Group.Leader = other.cfg.Node
	h.Host().Status.Group.Roster = &rules.Roster{Entries: []rules.Entry{{Peer: rules.Peer{Name: other.cfg.Node}}}}
	h.QueryMemberTimes = func(context.Context, string) (*rpc.MemberTimes, error) { return other.MemberTimes() }
}

func identityOf(name string) view.Identity {
	group, incarnation := strings.IndexByte("hab", name[0]), len(name)-1
	return view.Identity{Name: name[:2], Group: uint16(group), Slot: uint16(name[1] - '1'), Incarnation: uint64(incarnation)}
}

// install installs the next view on each host. The nodes in left are announced as graceful leavers.
func install(instance uint32, generation uint16, members, left string, hosts ...*testHost) {
	time.Sleep(time.Second)
	epoch := uint64(time.Now().Unix())
	groups := make([]view.View, 3)
	for name := range strings.FieldsSeq(members) {
		m := identityOf(name)
		g := &groups[m.Group]
		g.Cluster, g.Instance, g.Group, g.Epoch, g.Members = "tofu", instance, m.Group, epoch, append(g.Members, m)
	}
	var leaves []*view.Group
	for i := range groups {
		if len(groups[i].Members) > 0 {
			leaves = append(leaves, view.Leaf(&groups[i]))
		}
	}
	var leavers []protocol.Leaver
	for name := range strings.FieldsSeq(left) {
		leavers = append(leavers, protocol.LeaverOf(identityOf(name)))
	}
	v := &view.ClusterView{Cluster: "tofu", Instance: instance, Top: view.Compose("tofu", instance, 1, 0, generation, epoch, leaves)}
	for _, h := range hosts {
		h.NoteLeavers(leavers)
		h.InstallView(snapshot.NewView(v), nil)
	}
}

// expect compares the states of the nodes that are not in the view.
func (h *testHost) expect(want string) {
	h.t.Helper()
	synctest.Wait()
	in := h.Installed()
	nodes := map[string]*snapshot.Node{}
	for _, name := range []string{"a1", "a2", "a3", "b1", "b2"} {
		nodes[name] = &snapshot.Node{Name: name}
	}
	for _, m := range in.Flat().Members {
		delete(nodes, m.Name)
	}
	for _, d := range in.Gone() {
		nodes[d.Name].Departure = &d
	}
	var states []string
	for _, name := range []string{"a1", "a2", "a3", "b1", "b2"} {
		if n := nodes[name]; n != nil {
			states = append(states, fmt.Sprint(name, ":", (&snapshot.Observer{HasView: true}).StateOf(*n)))
		}
	}
	if got := strings.Join(states, " "); got != want {
		h.t.Errorf("%s shows %q, want %q", h.cfg.Node, got, want)
	}
}

// withFaults runs a test on a cluster in which a2 has crashed and the rack b has left. a1 keeps running.
func withFaults(t *testing.T, test func(t *testing.T, head, a1 *testHost)) {
	synctest.Test(t, func(t *testing.T) {
		head, a1 := startHost(t, "h1"), startHost(t, "a1")
		install(1, 1, "h1 a1 a2 a3 b1 b2", "", head, a1)
		install(1, 1, "h1 a1 a3", "b1 b2", head, a1)
		test(t, head, a1)
	})
}

func TestNodeThatDiedWhileAwayIsGoneOnEveryNode(t *testing.T) {
	withFaults(t, func(t *testing.T, head, a1 *testHost) {
		crashedAt := head.Installed().At
		head.reboot()
		head.bootstrap(1)
		install(1, 2, "h1'", "", head)
		head.expect("a1:unknown a2:gone a3:unknown b1:left b2:left")
		install(1, 2, "h1' a1", "", head, a1)
		time.Sleep(returnTime - 2*time.Second)
		changed := head.Changed()
		head.expect("a2:gone a3:unknown b1:left b2:left")
		a1.expect("a2:gone a3:unknown b1:left b2:left")
		time.Sleep(2 * time.Second)
		head.expect("a2:gone a3:gone b1:left b2:left")
		a1.expect("a2:gone a3:gone b1:left b2:left")
		select {
		case <-changed:
		default:
			t.Error("watchers were not notified when a3 became gone")
		}
		if first := head.Installed().Gone()[0]; !first.At.Equal(crashedAt) {
			t.Errorf("%s departed at %v, want %v", first.Name, first.At, crashedAt)
		}
	})
}

func TestReinstalledFounderLearnsFromTheGroups(t *testing.T) {
	withFaults(t, func(t *testing.T, head, a1 *testHost) {
		head.reboot()
		head = startHost(t, "h1")
		head.witness(a1)
		head.bootstrap(2)
		install(2, 1, "h1'", "", head)
		time.Sleep(10 * time.Second)
		install(2, 1, "h1' a1'", "", head, a1)
		time.Sleep(10 * time.Second)
		head.expect("a2:gone a3:unknown b1:left b2:left")
		time.Sleep(returnTime)
		head.expect("a2:gone a3:gone b1:left b2:left")
	})
}

// After a rollback, the founder's file says that b1 has left and that a3 is a member. Both are outdated.
func TestGroupsCorrectOutdatedFounder(t *testing.T) {
	withFaults(t, func(_ *testing.T, head, a1 *testHost) {
		head.reboot()
		install(1, 1, "h1 a1 b1'", "a3", a1)
		head.witness(a1)
		head.bootstrap(1)
		install(1, 2, "h1' a1", "", head, a1)
		time.Sleep(time.Second)
		head.expect("a2:gone a3:left b1:unknown b2:left")
		time.Sleep(returnTime)
		head.expect("a2:gone a3:left b1:gone b2:left")
	})
}

func TestNodesGetTimeToBootAfterPowerFailure(t *testing.T) {
	withFaults(t, func(_ *testing.T, head, _ *testHost) {
		head.reboot()
		head.bootstrap(2)
		install(2, 1, "h1' a1'", "", head)
		time.Sleep(config.BootTime - time.Second)
		head.expect("a2:gone a3:absent b1:left b2:left")
		time.Sleep(time.Second)
		head.expect("a2:gone a3:gone b1:left b2:left")
	})
}

func TestSecondPowerFailureRenewsOnlyRunningWaits(t *testing.T) {
	withFaults(t, func(_ *testing.T, head, _ *testHost) {
		head.reboot()
		head.bootstrap(2)
		install(2, 1, "h1'", "", head)
		head.reboot()
		time.Sleep(2 * config.BootTime)
		head.bootstrap(3)
		install(3, 1, "h1'' a1'", "", head)
		time.Sleep(config.BootTime - time.Second)
		head.expect("a2:gone a3:absent b1:left b2:left")
		time.Sleep(time.Second)
		head.expect("a2:gone a3:gone b1:left b2:left")

		head.reboot()
		head.bootstrap(4)
		install(4, 1, "h1''' a1''", "", head)
		head.expect("a2:gone a3:gone b1:left b2:left")
	})
}

// Releases up to 0.7 read only the field Gone, and show each of its nodes as gone or left.
func TestOlderReleasesSeeNoAwaitedNode(t *testing.T) {
	withFaults(t, func(t *testing.T, head, _ *testHost) {
		head.reboot()
		head.bootstrap(2)
		install(2, 1, "h1'", "", head)
		times, err := head.MemberTimes()
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, gone := range times.Gone {
			names = append(names, gone.Name)
		}
		if got, want := strings.Join(names, " "), "a2 b1 b2"; got != want {
			t.Errorf("the field Gone lists %q, want %q", got, want)
		}
	})
}

func TestShutdownMakesNoNodeGone(t *testing.T) {
	withFaults(t, func(_ *testing.T, head, a1 *testHost) {
		head.leave()
		a1.leave()
		head.reboot()
		head.bootstrap(2)
		install(2, 1, "h1' a1'", "", head, a1)
		time.Sleep(2 * config.BootTime)
		head.expect("a2:gone a3:absent b1:left b2:left")
		a1.expect("a2:gone a3:absent b1:left b2:left")

		// The next outage is no shutdown, although a1 has once left.
		install(2, 1, "h1' a1' a3'", "", a1)
		install(3, 1, "h1'' a1''", "", a1)
		time.Sleep(returnTime)
		a1.expect("a2:gone a3:gone b1:left b2:left")
	})
}

// A founder that was off cannot know whether the instance was shut down meanwhile.
func TestLateFounderPresumesNothingOfAnotherInstance(t *testing.T) {
	withFaults(t, func(_ *testing.T, head, _ *testHost) {
		head.reboot()
		install(2, 1, "h1' a1'", "", head)
		time.Sleep(2 * config.BootTime)
		head.expect("a2:gone a3:absent b1:left b2:left")
	})
}

// A rack can get its first view before the head node does, because the head node's own group may form last. The daemon
// of a small cluster calls FetchMemberTimes after every step of its loop.
func TestRackThatBootsWithTheHeadLearnsTheHistory(t *testing.T) {
	withFaults(t, func(t *testing.T, head, _ *testHost) {
		head.reboot()
		head.bootstrap(2)
		b1 := startHost(t, "b1")
		b1.witness(head)
		install(2, 1, "b1'", "", b1)
		for range 10 {
			b1.FetchMemberTimes(b1.Installed())
			time.Sleep(10 * time.Millisecond)
		}
		install(2, 1, "h1' a1' a3' b1'", "", head, b1)
		time.Sleep(returnTime)
		b1.expect("a2:gone b2:left")
	})
}

// While the head node is out, a3 crashes, returns and leaves.
func TestRejoinedHeadLearnsOfLaterIncarnation(t *testing.T) {
	withFaults(t, func(_ *testing.T, head, a1 *testHost) {
		head.leave()
		install(1, 1, "a1 a3", "h1", a1)
		install(1, 1, "a1", "", a1)
		install(1, 1, "a1 a3'", "", a1)
		install(1, 1, "a1", "a3'", a1)
		head.witness(a1)
		install(1, 1, "h1' a1", "", head, a1)
		time.Sleep(2 * returnTime)
		a1.expect("a2:gone a3:left b1:left b2:left")
		head.expect("a2:gone a3:left b1:left b2:left")
	})
}

// While the head node is out, a3 reboots gracefully, and then crashes.
func TestRejoinedHeadLearnsOfCrashAfterReboot(t *testing.T) {
	withFaults(t, func(_ *testing.T, head, a1 *testHost) {
		head.leave()
		install(1, 1, "a1 a3", "h1", a1)
		install(1, 1, "a1", "a3", a1)
		install(1, 1, "a1 a3'", "", a1)
		install(1, 1, "a1", "", a1)
		head.witness(a1)
		install(1, 1, "h1' a1", "a3", head, a1)
		time.Sleep(2 * returnTime)
		a1.expect("a2:gone a3:gone b1:left b2:left")
		head.expect("a2:gone a3:gone b1:left b2:left")
	})
}

// TestNodeThatBootsWithOutdatedHeadLearnsTheRest lets the only rack that knows the past return after 20 of
// its 30 seconds.
func TestNodeThatBootsWithOutdatedHeadLearnsTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		head, running := startHost(t, "h1"), startHost(t, "b1")
		install(1, 1, "h1 b1 b2", "", head, running)
		install(1, 1, "h1 b1", "b2", head, running)
		head.powerOff() // The snapshot ends here.
		install(1, 1, "h1 b1 b2'", "", running)
		install(1, 1, "h1 b1", "", running)

		head.start()
		head.bootstrap(2)
		booting := startHost(t, "a1")
		booting.witness(head)
		install(2, 1, "h1' a1", "", head, booting)
		booting.FetchMemberTimes(booting.Installed())
		time.Sleep(19 * time.Second)
		synctest.Wait()
		head.witness(running)
		install(2, 1, "h1' a1 b1'", "", head, running, booting)
		time.Sleep(10 * returnTime)
		head.expect("a2:absent a3:absent b2:gone")
		booting.expect("a2:absent a3:absent b2:gone")
	})
}

// TestDaemonThatWasStoppedLearnsOfACrash lets a node that has left boot and crash while the daemon of a1 is stopped. The
// daemon returns in the same instance, or in the next.
func TestDaemonThatWasStoppedLearnsOfACrash(t *testing.T) {
	for instance, members := range map[uint32]string{1: "h1 a1 a2 b1", 2: "h1' a1' a2' b1'"} {
		synctest.Test(t, func(t *testing.T) {
			stopped, running := startHost(t, "a1"), startHost(t, "a2")
			stopped.bootstrap(1) // The daemon then knows all join times.
			install(1, 1, "h1 a1 a2 b1 b2", "", stopped, running)
			install(1, 1, "h1 a1 a2 b1", "b2", stopped, running)
			stopped.stop()
			stopped.Close()
			install(1, 1, "h1 a1 a2 b1 b2'", "", running)
			install(1, 1, "h1 a1 a2 b1", "", running)

			stopped.start()
			stopped.witness(running)
			install(instance, 1, members, "", stopped, running)
			stopped.FetchMemberTimes(stopped.Installed())
			time.Sleep(time.Second)
			stopped.expect("a3:absent b2:gone")
		})
	}
}

// TestBootingNodeFetchesUntilAnAnswerIsFinal boots a node long after a restart of the cluster.
func TestBootingNodeFetchesUntilAnAnswerIsFinal(t *testing.T) {
	for _, failures := range []int32{0, 6} {
		withFaults(t, func(t *testing.T, head, a1 *testHost) {
			head.reboot()
			head.bootstrap(2)
			install(2, 1, "h1' a1' a3'", "", head, a1)
			head.witness(head) // It leads its own group.
			head.FetchMemberTimes(head.Installed())
			time.Sleep(10 * returnTime)

			booting := startHost(t, "b1")
			booting.witness(head)
			var fetches atomic.Int32
			booting.QueryMemberTimes = func(context.Context, string) (*rpc.MemberTimes, error) {
				if fetches.Add(1) <= failures {
					return nil, errors.New("unreachable")
				}
				return head.MemberTimes()
			}
			install(2, 1, "h1' a1' a3' b1'", "", head, booting)
			booting.FetchMemberTimes(booting.Installed())
			time.Sleep(time.Hour)
			booting.expect("a2:gone b2:left")
			if got := fetches.Load(); got != failures+1 {
				t.Errorf("the daemon has fetched %d times, want %d", got, failures+1)
			}
		})
	}
}
