package e2e

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
)

// TestLostClockFramesAreReplaced drops both frames of the in-kernel clock that triggers the leader's heartbeats. The
// daemon must replace them without a view change, and must count them in its status.
func TestLostClockFramesAreReplaced(t *testing.T) { retryOnStall(testLostClockFramesAreReplaced)(t) }

func testLostClockFramesAreReplaced(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 3, Interval: 50 * time.Millisecond})
	began, leader := plane.Now(), r.first.Leader
	n := r.named(leader)
	before := r.status(leader).Pacing
	var emptied time.Time
	for ctx := r.waitContext(); ; time.Sleep(10 * time.Millisecond) { // Poll, because there is no event for this.
		if time.Since(emptied) > 2*time.Second { // Repeat, in case a frame was in flight and not in the queue.
			r.must(r.Network().Inside(leader, emptyBucket))
			emptied = time.Now()
		}
		d, err := n.Client().Status(ctx)
		r.must(err)
		if p := d.Pacing; p.Lost >= before.Lost+2 && p.Pacer == plane.PacerKernel && p.Ticking {
			break
		}
		r.must(context.Cause(ctx))
	}
	r.checkMembersUnchanged()
	r.checkNoRemovals(began)
	if d := r.watch.State(leader).View; d.Epoch != r.first.Epoch || d.Leader != leader {
		t.Errorf("the view changed from epoch %d with leader %s to epoch %d with leader %s", r.first.Epoch, leader, d.Epoch, d.Leader)
	}
}

// emptyBucket drops the clock's frames by re-creating the token bucket qdisc in the caller's network namespace.
func emptyBucket() error {
	all, err := netlink.QdiscList(nil)
	if err != nil {
		return err
	}
	for _, q := range all {
		if bucket, ok := q.(*netlink.Tbf); ok {
			if err := netlink.QdiscDel(bucket); err != nil {
				return err
			}
			// EEXIST means that the daemon re-created it first.
			if err := netlink.QdiscAdd(bucket); !errors.Is(err, unix.EEXIST) {
				return err
			}
			return nil
		}
	}
	return errors.New("the clock's token bucket qdisc was not found")
}
