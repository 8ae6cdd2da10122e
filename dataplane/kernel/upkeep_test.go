package kernel

import (
	"testing"
	"time"

	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// A node can become the leader while its worker is stuck. The thread then sends the heartbeats, until the worker has
// started the clock.
func TestNodeLeadsWhileWorkerIsStuck(t *testing.T) {
	w, pair, roster := newPair(t, func(end int, o *plane.Options) {
		useTC(end, o)
		o.DeviceTimeout = time.Millisecond
	})
	leader := pair[0]
	w.Enter(t, 0)
	stuck, release := make(chan struct{}), make(chan struct{}, 1)
	defer close(release)
	leader.worker.Start("stuck", func() { close(stuck); <-release })
	<-stuck
	must.Do(t, leader.Name(0, roster))
	c := clockHeartbeats(roster)
	c.Heartbeats.Rounds = 60
	leader.Stamp(0)
	must.Do(t, leader.Apply(c))
	planetest.DescribedAs(t, leader, "heartbeats of the thread", func(*plane.Description) bool { return leader.threadHeartbeats[0].Load() > 5 })
	eventually(t, "a quorum has answered", func() bool {
		_, tally := leader.state(both)
		return tally.QuorumAt > 0
	})
	release <- struct{}{}
	planetest.DescribedAs(t, leader, "heartbeats of the clock", func(d *plane.Description) bool { return d.Pacing.Ticks > 5 })
}
