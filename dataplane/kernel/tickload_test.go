package kernel

import (
	"errors"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// delayTick makes the load of rc_tick appear to last until finish is called. If finish gets an error, the load fails.
func (s *testNode) delayTick(t *testing.T) (finish func(error)) {
	t.Helper()
	if s.tickLoad == nil || s.ops.tick != nil {
		t.Fatal("a new node has waited for rc_tick")
	}
	actual, delayed := s.tickLoad, &tickLoad{done: make(chan struct{})}
	<-actual.done
	must.Do(t, actual.err)
	s.tickLoad = delayed
	t.Cleanup(func() {
		if s.ops.tick == nil {
			s.tickLoad = actual // Close waits for the load.
		}
	})
	return func(err error) {
		delayed.program, delayed.err = actual.program, err
		close(delayed.done)
	}
}

func useTC(_ int, o *plane.Options) { o.Attach, o.Pacer = plane.AttachTC, plane.PacerKernel }

// TestFollowerNeedsNoTick checks that a node without rc_tick votes, notices a silent leader and probes it.
func TestFollowerNeedsNoTick(t *testing.T) {
	w, pair, roster := newPair(t, useTC)
	leader, follower := pair[0], pair[1]
	follower.delayTick(t)
	w.Enter(t, 0)
	leader.heartbeat(t, roster)
	leader.waitFor(t, rules.WakeQuorum)
	must.Do(t, leader.Apply(rules.Operation{Kind: rules.OperationAsk}))

	w.Enter(t, 1)
	follower.waitFor(t, rules.WakeSilent)
	must.Do(t, follower.Apply(rules.Operation{Kind: rules.OperationAsk, WindowNS: uint64(testTimeout)}))
	probe := rules.Frame{Kind: rules.KindProbe, Cluster: follower.opt.ClusterID, Instance: 1, From: 1, To: rules.ToAll}
	must.Do(t, follower.Send([]rules.Outgoing{{To: rules.Of(0), Frame: probe}}))
	eventually(t, "the leader's probe reply is counted", func() bool {
		_, tally := follower.state(both)
		return tally.Heard[0].AnswerAt != 0
	})
}

// TestCampaignWaitsForTick checks that a node neither campaigns nor leads before rc_tick is loaded.
func TestCampaignWaitsForTick(t *testing.T) {
	for name, c := range map[string]rules.Operation{
		"campaign": {Kind: rules.OperationAsk, Ballot: rules.NewBallot(0, 1, 0), Preparing: 1},
		"lead":     heartbeatOperation(&rules.Roster{}, both),
	} {
		t.Run(name, func(t *testing.T) {
			planetest.NewWire(t)
			s := &testNode{Plane: openKernel(t, planetest.Options(planetest.PinDir(t)))}
			finish := s.delayTick(t)
			early := make(chan rules.Ballot, 1)
			time.AfterFunc(50*time.Millisecond, func() {
				_, tally := s.state(both)
				early <- tally.Ballot
				finish(nil)
			})
			must.Do(t, s.Apply(c))
			if _, tally := s.state(both); <-early != 0 || tally.Ballot != c.Ballot {
				t.Errorf("the command must take effect after the load, and not before; the ballot is now %v", tally.Ballot)
			}
		})
	}
}

// TestFailedTickLoadEndsWait checks that the daemon learns of a failed load even if it never campaigns.
func TestFailedTickLoadEndsWait(t *testing.T) {
	planetest.NewWire(t)
	s := &testNode{Plane: openKernel(t, planetest.Options(planetest.PinDir(t)))}
	s.delayTick(t)(ErrCannotLead)
	_, waitErr := s.Wait(0)
	for _, err := range []error{waitErr, s.Apply(heartbeatOperation(&rules.Roster{}, both))} {
		if !errors.Is(err, ErrCannotLead) {
			t.Errorf("got error %v, want %v", err, ErrCannotLead)
		}
	}
}

// TestRestartLoadsTickFirst checks that a daemon that adopts registers can lead as soon as Open returns.
func TestRestartLoadsTickFirst(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	useTC(0, &opt)
	must.Do(t, openKernel(t, opt).Close())
	if k := openKernel(t, opt); k.ops.tick == nil || k.clock.program != k.ops.tick {
		t.Error("Open returned without rc_tick")
	}
}

// eventually polls until a condition holds.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(testTimeout); !holds(); time.Sleep(clockInterval) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}
