// Package planetest provides fixtures for data plane tests: private networks, and groups of data planes of any kind.
//
// This package is not supported for other programs, so it can change in any release.
package planetest

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// The identity of test groups, and the places of the registers at level 1.
const (
	TestCluster  = "test"
	TestInstance = 4
	TestGroup    = 3

	LeaderPlace = rules.Place(2)
	SeatPlace   = rules.Place(3)
)

// Group is a group of data planes of any kind. The leader has slot 0.
type Group struct {
	T      testing.TB
	Planes []plane.Plane
	Roster rules.Roster
	Ballot rules.Ballot
	Round  uint64
}

// NewGroup opens n data planes with open, and joins each in the slot of its index.
func NewGroup(t testing.TB, n int, open func(i int) plane.Plane) *Group {
	t.Helper()
	g := &Group{T: t, Ballot: rules.NewBallot(0, 1, 0)}
	for i := range n {
		s := open(i)
		t.Cleanup(func() { s.Close() })
		g.Planes = append(g.Planes, s)
		peer := rules.Peer{Name: fmt.Sprintf("cn%03d", i), RPC: "cn:1", Incarnation: g.Register(i).Incarnation, Rails: Endpoints(s)}
		g.Roster.Entries = append(g.Roster.Entries, rules.Entry{Slot: uint16(i), Peer: peer})
	}
	for i, p := range g.Planes {
		Join(t, p, rules.Operation{Cluster: wire.ClusterID(TestCluster), Instance: TestInstance, Group: TestGroup, Slot: uint16(i)}, &g.Roster)
	}
	return g
}

// Endpoints returns a data plane's endpoint on each rail.
func Endpoints(p plane.Plane) (at []rules.Endpoint) {
	for _, r := range p.Describe().Rails {
		at = append(at, r.At)
	}
	return at
}

// Join makes a data plane join a group, and gives it the roster.
func Join(t testing.TB, p plane.Plane, join rules.Operation, r *rules.Roster) {
	t.Helper()
	if join.Kind = rules.OperationJoin; p.Apply(join) != nil {
		t.Fatalf("command %+v failed", join)
	}
	Tell(t, p, join.Place(), r)
}

// Tell gives a member a new roster of its group.
func Tell(t testing.TB, p plane.Plane, at rules.Place, r *rules.Roster) {
	t.Helper()
	hold := rules.Operation{Kind: rules.OperationHold, Level: at.Level(), Seat: at.Seat(), Rosters: [rules.HeldRosters]uint64{r.Version()}}
	must.Do(t, errors.Join(p.Apply(hold), p.Name(at.Level(), r)))
}

// Everybody returns the slots of all members.
func (g *Group) Everybody() (b rules.Bitmap) {
	for i := range g.Planes {
		b.Set(uint16(i))
	}
	return b
}

// Register returns a copy of member i's register.
func (g *Group) Register(i int) rules.Register {
	r, _ := g.Look(i)
	return r
}

// Look returns copies of member i's register and tally.
func (g *Group) Look(i int) (rules.Register, *rules.Tally) {
	var r rules.Register
	t := new(rules.Tally)
	g.Planes[i].Snapshot(0, &r, t, g.Everybody())
	return r, t
}

// Ask builds a request from the leader to all members.
func (g *Group) Ask(kind rules.Kind, a rules.Ask) rules.Outgoing {
	a.IntervalUS, a.Rounds, a.LeaseUS, a.UpperUS = 1e9, 5, 35e8, rules.NoUpper // longer than any test
	f := rules.Frame{
		Kind: kind, Cluster: wire.ClusterID(TestCluster), Instance: TestInstance, Group: TestGroup,
		From: g.Ballot.Slot(), To: rules.ToAll, Ballot: g.Ballot, Round: g.Round, Ask: a,
	}
	return rules.Outgoing{To: g.Everybody(), Frame: f}
}

// Send sends the frame from the leader.
func (g *Group) Send(o rules.Outgoing) {
	g.T.Helper()
	must.Do(g.T, g.Planes[0].Send([]rules.Outgoing{o}))
}

// Heartbeat makes the leader send the next round's heartbeat immediately.
func (g *Group) Heartbeat(a rules.Ask) {
	g.T.Helper()
	g.Round++
	g.Planes[0].Stamp(0)
	c := rules.Operation{
		Kind: rules.OperationHeartbeat, Now: 1, Ballot: g.Ballot, Seq: a.Seq, New: g.Everybody(), Old: g.Everybody(), WindowNS: uint64(Patience),
		Heartbeats: rules.Heartbeats{
			Committed: a.Committed, Digest: a.Digest, Roster: g.Roster.Version(), Epoch: a.Epoch, EpochDigest: a.EpochDigest,
			GraceNS: 1 << 62, StaleMS: 1 << 31, IntervalUS: 1e9, LeaseUS: 35e8, Rounds: 5, // longer than any test
		},
	}
	must.Do(g.T, errors.Join(g.Planes[0].Apply(c), g.Planes[0].Trouble()))
}

// ServeUntil lets data plane i serve frames until done returns true. It returns the wake reasons of place 0.
func (g *Group) ServeUntil(i int, what string, done func(r *rules.Register, t *rules.Tally) bool) (wake rules.Wake) {
	g.T.Helper()
	for end := plane.Now().Add(Patience); ; {
		r, t := g.Look(i)
		deadline := plane.Now().Add(1e6)
		if done(&r, t) {
			deadline = 0 // Collect the wakes for frames that the kernel has served meanwhile.
		} else if plane.Now() > end {
			g.T.Fatalf("plane %d: timed out waiting for %s; counters %v", i, what, Counted(g.Planes[i]))
		}
		w, err := g.Planes[i].Wait(deadline)
		must.Do(g.T, err)
		if wake |= w[0]; deadline == 0 {
			return wake
		}
	}
}

// Counted returns the nonzero frame counters, by name.
func Counted(p plane.Plane) map[string]uint64 {
	m := map[string]uint64{}
	for reason, n := range p.Stats() {
		if n != 0 {
			m[rules.Reason(reason).String()] = n
		}
	}
	return m
}

// Local wraps a data plane so that Wait runs in its network namespace, where it checks the entry programs.
type Local struct {
	plane.Plane
	Host *Namespace
	T    *testing.T
}

// Wait implements plane.Plane.
func (l *Local) Wait(deadline rules.Time) (w plane.Wakes, err error) {
	l.Host.Do(l.T, func() error {
		w, err = l.Plane.Wait(deadline)
		return nil
	})
	return w, err
}

// Options returns options for the end of a Wire that the thread is in.
func Options(pins string) plane.Options {
	keys := &wire.Keys{}
	keys.Slots[0] = [16]byte{1, 2, 3, 4}
	return plane.Options{
		Cluster: "test", Rails: []plane.Rail{{Interface: Interface}}, Keys: keys, PinDir: pins,
		Pacer: plane.PacerThread, ViewSize: 64 << 10, DSCP: plane.DefaultDSCP, DeviceTimeout: Patience,
	}
}

// UDPOptions returns options for a node on the loopback interface. Tests share the addresses, but each gets its own
// port.
func UDPOptions(t testing.TB, address string) plane.Options {
	t.Helper()
	return plane.Options{
		Cluster: "test", Rails: []plane.Rail{{Interface: "lo", Address: netip.MustParseAddr(address)}}, Port: freePort(t), Keys: Keys(),
		DeviceTimeout: Patience,
	}
}

// DescribedAs drives a data plane until its description satisfies ok, and returns that description.
func DescribedAs(t *testing.T, p plane.Plane, what string, ok func(*plane.Description) bool) plane.Description {
	t.Helper()
	for end := plane.Now().Add(Patience); ; {
		d := p.Describe()
		if ok(&d) {
			return d
		}
		if plane.Now() > end {
			t.Fatalf("timed out waiting for %s: %+v", what, d)
		}
		if _, err := p.Wait(plane.Now().Add(10 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		p.Stamp(0)
	}
}

// Warns returns a predicate that reports whether a warning contains the text.
func Warns(text string) func(*plane.Description) bool {
	return func(d *plane.Description) bool {
		return slices.ContainsFunc(d.Warnings, func(w string) bool { return strings.Contains(w, text) })
	}
}

// Agree runs an election, a round that commits a view, a round that announces the commit, and a round that grants
// leases. It checks the wakes and counters of all members.
func Agree(t *testing.T, g *Group) {
	all := g.Everybody()
	others := all.Minus(rules.Of(0))
	leader := g.Planes[0]
	collect := rules.Operation{Kind: rules.OperationAsk, Preparing: 1, Ballot: g.Ballot, New: all, Old: all, WindowNS: uint64(Patience)}
	must.Do(t, leader.Apply(collect))
	g.Send(g.Ask(rules.KindPrepare, rules.Ask{}))
	for s := range others.All() {
		wake := g.ServeUntil(int(s), "the promise", func(r *rules.Register, _ *rules.Tally) bool { return r.Promised == g.Ballot })
		if wake != 0 {
			t.Errorf("a promise woke the daemon of slot %d for %b", s, wake)
		}
	}
	if wake := g.ServeUntil(0, "the promises", func(_ *rules.Register, t *rules.Tally) bool {
		return t.Promises == all
	}); wake&rules.WakePromise == 0 {
		t.Errorf("promises woke the candidate for %b", wake)
	}

	g.Heartbeat(rules.Ask{Seq: 1, Digest: 0xd1})
	for s := range others.All() {
		wake := g.ServeUntil(int(s), "the proposal", func(r *rules.Register, _ *rules.Tally) bool { return r.Accepted.Seq == 1 })
		if wake != 0 {
			t.Errorf("a heartbeat woke the daemon of slot %d for %b", s, wake)
		}
	}
	if wake := g.ServeUntil(0, "the votes", func(_ *rules.Register, t *rules.Tally) bool { return t.Votes == all }); wake != rules.WakeQuorum {
		t.Errorf("votes woke the leader for %b, want only WakeQuorum", wake)
	}

	g.Heartbeat(rules.Ask{Seq: 1, Digest: 0xd1, Committed: 1, Heard1: all, Epoch: 1})
	want := rules.Commit{Ballot: collect.Ballot, Seq: 1, Digest: 0xd1, Roster: g.Roster.Version(), Members: all}
	for i := range g.Planes {
		wake := g.ServeUntil(i, "the commit", func(r *rules.Register, _ *rules.Tally) bool { return r.Committed.Seq == 1 })
		if r := g.Register(i); wake != rules.WakeCommitted|rules.WakeNews || r.Committed != want || r.State != rules.RegisterMember || r.Epoch != 1 {
			t.Errorf("plane %d: woken for %b, %+v", i, wake, r)
		}
	}

	g.Heartbeat(rules.Ask{Seq: 1, Digest: 0xd1, Committed: 1, Epoch: 1})
	for i := range g.Planes {
		wake := g.ServeUntil(i, "the lease", func(r *rules.Register, _ *rules.Tally) bool {
			return r.HeartbeatRound == g.Round && r.Valid(plane.Now())
		})
		if wake != 0 {
			t.Errorf("a heartbeat without changes woke plane %d for %b", i, wake)
		}
	}
	g.ServeUntil(0, "all heartbeat replies", func(_ *rules.Register, t *rules.Tally) bool {
		for i := range g.Planes {
			if t.Members[i].Round != g.Round {
				return false
			}
		}
		return true
	})
	for i, p := range g.Planes {
		got := Counted(p)
		expect := map[string]uint64{"beat_taken": 3, "promised": 1}
		if i == 0 {
			n := uint64(len(g.Planes) - 1)
			expect = map[string]uint64{"echo_taken": 3 * n, "promise_taken": n}
		}
		if fmt.Sprint(got) != fmt.Sprint(expect) {
			t.Errorf("plane %d counted %v, want %v", i, got, expect)
		}
		if cpu := p.Describe().Pacing.CPU; (cpu >= 0) != (i == 0) {
			t.Errorf("plane %d reports CPU %d for its last heartbeat, but plane 0 and no other sends heartbeats", i, cpu)
		}
	}
}

// OpenRails opens a send-only transport for all rails.
func OpenRails(opt plane.Options) (plane.Transport, error) {
	opt, err := opt.WithDefaults()
	if err != nil {
		return nil, err
	}
	var all plane.Rails
	for rail := range opt.Rails {
		link, err := plane.FindLink(opt.Rails[rail].Interface)
		if err != nil && opt.Transport == plane.TransportEther {
			return nil, err
		}
		t, err := plane.DeafSockets(link, &opt, rail).Open(&opt)
		if err != nil {
			all.Close()
			return nil, err
		}
		all = append(all, t)
	}
	return all, nil
}
