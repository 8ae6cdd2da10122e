package kernel

import (
	"errors"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// linkOf returns an interface in this thread's namespace.
func linkOf(t testing.TB, name string) netlink.Link {
	t.Helper()
	l, err := netlink.LinkByName(name)
	must.Do(t, err)
	return l
}

// program loads a program that returns the same result for every packet.
func program(t testing.TB, kind ebpf.ProgramType, name string, answer int32) *ebpf.Program {
	t.Helper()
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: name, Type: kind, License: "Dual BSD/GPL", Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, answer), asm.Return()},
	})
	planetest.Need(t, "load a program", err)
	t.Cleanup(func() { p.Close() })
	return p
}

// attachPassAll attaches a native XDP program that passes everything to the wire's interface in this thread's
// namespace.
func attachPassAll(t testing.TB) *ebpf.Program {
	t.Helper()
	p := program(t, ebpf.XDP, "pass_all", 2)
	held, err := link.AttachXDP(link.XDPOptions{Program: p, Interface: linkOf(t, planetest.Interface).Attrs().Index, Flags: link.XDPDriverMode})
	planetest.Need(t, "attach a program", err)
	t.Cleanup(func() { held.Close() })
	return p
}

// useFilters sets whether the test attaches with filters, as before Linux 6.6, even if the kernel has tcx.
func useFilters(t testing.TB, filters bool) {
	withoutTCX = filters
	t.Cleanup(func() { withoutTCX = false })
}

// openKernel opens a data plane that is closed when the test ends.
func openKernel(t testing.TB, opt plane.Options) *Plane {
	t.Helper()
	k, err := Open(opt)
	must.Do(t, err)
	t.Cleanup(func() { k.Close() })
	return k
}

// testNode is a kernel data plane in a small test group.
type testNode struct {
	*Plane
	end    int
	slot   uint16
	roster *rules.Roster
}

// newPair opens a data plane at each end of a wire, and joins them to a group in slots 0 and 1.
func newPair(t testing.TB, change func(end int, o *plane.Options)) (*planetest.Wire, [2]*testNode, *rules.Roster) {
	t.Helper()
	w := planetest.NewWire(t)
	roster := &rules.Roster{}
	var pair [2]*testNode
	for i := range pair {
		w.Enter(t, i)
		opt := planetest.Options(planetest.PinDir(t))
		change(i, &opt)
		pair[i] = &testNode{Plane: openKernel(t, opt), end: i, slot: uint16(i), roster: roster}
		roster.Entries = append(roster.Entries, rules.Entry{Slot: uint16(i), Peer: rules.Peer{
			Name: []string{"cn001", "cn002"}[i], Incarnation: pair[i].incarnation(), RPC: "x:1", Rails: planetest.Endpoints(pair[i]),
		}})
	}
	for i, s := range pair {
		w.Enter(t, i)
		planetest.Join(t, s, rules.Operation{Cluster: s.opt.ClusterID, Instance: 1, Slot: s.slot}, roster)
	}
	return w, pair, roster
}

// onWorker calls f where the rails and the programs may be used, after the tasks that are queued.
func (k *Plane) onWorker(f func()) {
	_ = k.worker.Run("test", func() error { f(); return nil })
}

// awaitWorker returns when the tasks that are queued have finished.
func (k *Plane) awaitWorker() { k.onWorker(func() {}) }

// awaitPrograms returns when the worker has installed the leader's program, which loads in the background. A test must
// call it before it reads the set of programs outside the worker.
func (k *Plane) awaitPrograms(t testing.TB) {
	t.Helper()
	must.Do(t, k.awaitTick())
	k.awaitWorker()
}

// Wait is like Plane.Wait, but also waits for the tasks that it starts, so that a test can check their results.
func (s *testNode) Wait(deadline rules.Time) (plane.Wakes, error) {
	defer s.awaitWorker()
	return s.Plane.Wait(deadline)
}

// Stamp is like Plane.Stamp, but also waits for the tasks that it starts.
func (s *testNode) Stamp(health uint16) {
	s.Plane.Stamp(health)
	s.awaitWorker()
}

// Apply is like Plane.Apply, but also waits for the tasks that it starts.
func (s *testNode) Apply(c rules.Operation) error {
	defer s.awaitWorker()
	return s.Plane.Apply(c)
}

func (s *testNode) incarnation() uint64 {
	r, _ := s.state(rules.Bitmap{})
	return r.Incarnation
}

func (s *testNode) state(of rules.Bitmap) (*rules.Register, *rules.Tally) {
	r, tally := &rules.Register{}, &rules.Tally{}
	s.Snapshot(0, r, tally, of)
	return r, tally
}

// waitFor waits up to 10 s for a wake of place 0 that has the given bit.
func (s *testNode) waitFor(t *testing.T, bit rules.Wake) {
	t.Helper()
	end := s.Now().Add(10 * time.Second)
	for s.Now().Before(end) {
		wake, err := s.Wait(end)
		must.Do(t, err)
		if wake[0]&bit != 0 {
			return
		}
	}
	t.Fatalf("no wake %#x; counters %v", bit, planetest.Counted(s))
}

var both = rules.Of(0, 1)

// heartbeatOperation returns an operation that makes slot 0 send heartbeats, the first one immediately.
func heartbeatOperation(roster *rules.Roster, to rules.Bitmap) rules.Operation {
	return rules.Operation{
		Kind: rules.OperationHeartbeat, Now: 1, Ballot: rules.NewBallot(0, 1, 0), Seq: 1, New: to, Old: to, WindowNS: uint64(time.Second),
		Heartbeats: rules.Heartbeats{
			Digest: 77, Roster: roster.Version(), IntervalUS: 10_000, Rounds: 5, LeaseUS: 35_000,
			GraceNS: 1 << 62, StaleMS: 1 << 31,
		},
	}
}

// heartbeat makes the leader in slot 0 send its next heartbeat to both members immediately.
func (s *testNode) heartbeat(t *testing.T, roster *rules.Roster) {
	t.Helper()
	s.Stamp(0)
	must.Do(t, errors.Join(s.Apply(heartbeatOperation(roster, both)), s.Trouble()))
}

// heartbeatRequest builds a heartbeat from slot 0 by hand.
func heartbeatRequest(s *testNode, roster *rules.Roster, round uint64) rules.Outgoing {
	return rules.Outgoing{To: both, Frame: rules.Frame{
		Kind: rules.KindHeartbeat, Cluster: s.opt.ClusterID, Instance: 1, From: 0, To: rules.ToAll,
		Ballot: rules.NewBallot(0, 1, 0), Round: round,
		Ask: rules.Ask{
			Seq: 1, Digest: 77, Roster: roster.Version(), IntervalUS: 10_000, Rounds: 5, LeaseUS: 35_000,
			UpperUS: rules.NoUpper, New: both, Old: both,
		},
	}}
}
