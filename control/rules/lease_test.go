package rules

import (
	"testing"
	"time"
)

// maxClockRatio is the largest ratio between the rates of two clocks. Each can be slewed by 10% (lease rule 3).
const maxClockRatio = 1.1 / 0.9

// TestLeaseExpiresBeforeElectionAndRemoval checks the lease length for every k. A lease that is extended one interval
// after the last heartbeat that other members received must expire before they promise another leader, and before k
// rounds have passed.
func TestLeaseExpiresBeforeElectionAndRemoval(t *testing.T) {
	for k := 4; k <= RoundsMax; k++ {
		lease := LeaseLength(time.Second, k).Seconds()
		if refusal := float64(k + 1); (lease+1)*maxClockRatio >= refusal {
			t.Errorf("k = %d: a lease of %v intervals outlasts the election hold-off of %v intervals", k, lease, refusal)
		}
		if lease*5/4 >= float64(k) {
			t.Errorf("k = %d: removals wait for a lease of %v intervals", k, lease)
		}
	}
}

// TestUpperLeaseSurvivesLostHeartbeat checks that one lost heartbeat on either level does not invalidate the view. An
// upper lease is two rounds old when it arrives. The next one then arrives two rounds later, or up to three if the
// levels are out of phase.
func TestUpperLeaseSurvivesLostHeartbeat(t *testing.T) {
	for k := 5; k < RoundsMax-2; k++ {
		if lease := LeaseLength(time.Second, RoundsAt(1, k)); lease < 5*time.Second {
			t.Errorf("k = %d: the upper lease lasts %v intervals, want at least 5", k, lease.Seconds())
		}
	}
}

// TestHigherPromisesExtendNoLease checks that a member that has promised a higher ballot does not count toward the
// quorum that extends leases.
func TestHigherPromisesExtendNoLease(t *testing.T) {
	a := newTally(false)
	a.Committed = a.Seq
	for from := range uint16(3) {
		f := reply(KindReply, from, 50)
		if from > 0 {
			f.Reply.Promised++
		}
		a.Receive(10_000, f)
	}
	last, before := a.repliedInTime()
	if heard1, heard2 := a.leasesToExtend(0, last, before); !heard1.Empty() || !heard2.Empty() {
		t.Errorf("the leases of %v and %v were extended by a quorum that has promised another leader", heard1, heard2)
	}
	if a.Heard[1].Answered&1 == 0 {
		t.Error("the reply does not count as a sign of life")
	}
}

// TestUpperLeaseStartsAtMinimumEpoch checks that a rejoining register gets no upper lease before the epoch given at its
// join.
func TestUpperLeaseStartsAtMinimumEpoch(t *testing.T) {
	r := Register{Incarnation: 7}
	r.Apply(&Operation{Kind: OperationJoin, Cluster: 5, Instance: 2, Group: 3, Slot: 1, Seq: 5})
	r.Apply(&Operation{Kind: OperationHold, Rosters: [HeldRosters]uint64{9}})
	for round, epoch := range []uint64{4, 4, 4, 5, 6} {
		f := request(KindHeartbeat, NewBallot(1, 1, 0), uint64(round+1))
		f.Ask.Epoch, f.Ask.UpperUS, f.Ask.Heard1 = epoch, 7000, Of(r.Slot)
		r.Receive(Time(round+1)*Time(time.Millisecond), f)
		if trusts := r.UpperUntil != 0; trusts != (epoch >= 5) || r.Epoch != max(epoch, 5) {
			t.Errorf("after a heartbeat with epoch %d: upper lease = %v, register epoch = %d", epoch, trusts, r.Epoch)
		}
	}
}

// TestLaggingRegisterGetsNoLease checks that a heartbeat extends no lease if the register does not know the latest
// decided view, or knows only a view of another generation. Its slot may belong to another node in that view.
func TestLaggingRegisterGetsNoLease(t *testing.T) {
	for _, c := range []struct {
		name    string
		ballot  Ballot
		decided uint64
		extends bool
	}{
		{"known", NewBallot(1, 1, 0), 5, true},
		{"earlier than the known view", NewBallot(1, 1, 0), 4, true},
		{"not known", NewBallot(1, 1, 0), 7, false},
		{"learned from the heartbeat", NewBallot(1, 1, 0), 6, true},
		{"in another generation", NewBallot(2, 1, 0), 3, false},
	} {
		r := member()
		for round := uint64(1); round < 4; round++ {
			f := request(KindHeartbeat, c.ballot, round)
			f.Ask.Seq, f.Ask.Committed, f.Ask.UpperUS, f.Ask.Heard1 = max(6, c.decided), c.decided, 7000, Of(r.Slot)
			f.Ask.Roster++
			r.Receive(Time(round)*Time(time.Millisecond), f)
		}
		if extends := r.LeaseUntil != 0; extends != c.extends || (r.UpperUntil != 0) != c.extends {
			t.Errorf("%s: LeaseUntil = %d, UpperUntil = %d", c.name, r.LeaseUntil, r.UpperUntil)
		}
	}
}
