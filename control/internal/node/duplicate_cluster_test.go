package node

import (
	"testing"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/rules"
)

func TestForeignHeartbeatsAreDetected(t *testing.T) {
	// The node has slot 1, and knows view 7 with digest 70 to be decided.
	for name, c := range map[string]struct {
		leader        uint16
		epoch, digest uint64
		lasts         time.Duration
		want          bool
	}{
		"its own leader":                {0, 7, 70, time.Minute, false},
		"a leader that lacks a digest":  {0, 7, 0, time.Minute, false},
		"another view of that number":   {0, 7, 71, foreignFor, true},
		"an earlier view":               {0, 5, 50, foreignFor, true},
		"an earlier view, for a moment": {0, 5, 50, time.Second, false},
		"a leader in its own slot":      {1, 9, 90, foreignFor, true},
	} {
		n := &member.State{Role: member.Follower, Tally: new(rules.Tally), Reg: rules.Register{
			State: rules.RegisterMember, Slot: 1, IntervalUS: 100_000, Rounds: 5,
			HeartbeatBallot: rules.NewBallot(1, 1, c.leader), Committed: rules.Commit{Seq: 7, Digest: 70}, Epoch: c.epoch, EpochDigest: c.digest,
		}}
		var f foreignHeartbeats
		for passed := time.Duration(0); passed <= c.lasts; passed += time.Second {
			n.Now = rules.Time(time.Hour + passed)
			n.Reg.HeartbeatAt = n.Now
			f.watch(n, 0)
		}
		if f.detected != c.want || (len(n.Out.Events) == 1) != c.want {
			t.Errorf("heartbeats of %s: detected is %v, want %v; events: %v", name, f.detected, c.want, n.Out.Events)
		}
	}
}

// TestReassignedSlotIsNoDuplicateCluster covers a removed node whose slot now belongs to the leader. However long the
// interval is, the node must have time to learn of its removal before it blames another cluster. A node that cannot
// send gets no answer, so it never learns of it.
func TestReassignedSlotIsNoDuplicateCluster(t *testing.T) {
	for _, canSend := range []bool{true, false} {
		start := rules.Time(time.Hour)
		n := &member.State{Role: member.Follower, Tally: new(rules.Tally), UnacceptedSince: start, Reg: rules.Register{
			State: rules.RegisterMember, Slot: 1, IntervalUS: 1_000_000, Rounds: 5, HeartbeatBallot: rules.NewBallot(2, 1, 1),
		}}
		var f foreignHeartbeats
		answeredAt := start
		for n.Now = start; !f.detected && n.Now.Since(start) < time.Minute; n.Now = n.Now.Add(time.Second) {
			if n.Reg.HeartbeatAt = n.Now; canSend {
				answeredAt = n.Now
			}
			f.watch(n, answeredAt)
		}
		if got, want := n.Reg.HeartbeatAt.Since(start), n.MembershipDoubtAfter()+foreignFor; canSend && got != want {
			t.Errorf("the node blames another cluster after %v, want %v", got, want)
		}
		if !canSend && f.detected {
			t.Error("the node blames another cluster without any answer to its requests")
		}
	}
}
