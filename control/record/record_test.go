package record

import (
	"slices"
	"testing"
)

// TestForbidsEarlierInstances checks which instances a node refuses to join, given its record.
func TestForbidsEarlierInstances(t *testing.T) {
	for _, c := range []struct {
		what      string
		record    InstanceRecord
		forbidden []uint32 // the forbidden instances among 1 to 4
	}{
		{"nothing", InstanceRecord{}, nil},
		{"instance 3", InstanceRecord{Instance: 3}, []uint32{1, 2}},
		{"a closed instance 3", InstanceRecord{Instance: 3, Closed: true}, []uint32{1, 2}},
		{"votes for instances 2 and 4", InstanceRecord{Instance: 1, Votes: []BootstrapVote{{Instance: 2}, {Instance: 4}}}, []uint32{1, 2, 3}},
	} {
		var forbidden []uint32
		for i := uint32(1); i <= 4; i++ {
			if Forbids(&c.record, Lifetime{i, 1}) {
				forbidden = append(forbidden, i)
			}
		}
		if !slices.Equal(forbidden, c.forbidden) {
			t.Errorf("a record with %s forbids instances %v, want %v", c.what, forbidden, c.forbidden)
		}
	}
}

// TestLaterGenerationWinsWithLowerEpoch merges the record of a generation that an older release began at a low epoch.
func TestLaterGenerationWinsWithLowerEpoch(t *testing.T) {
	second := InstanceRecord{Instance: 1, Generation: 2, Epoch: FirstEpoch(2), Voters: []Voter{{Name: "a"}}}
	third := InstanceRecord{Instance: 1, Generation: 3, Epoch: 1_000_009, Voters: []Voter{{Name: "b"}}}
	for _, order := range [][2]InstanceRecord{{second, third}, {third, second}} {
		if order[0].Learn(&order[1]); !Same(&order[0], &third) {
			t.Errorf("the merged record is %+v", order[0])
		}
	}
	if Covers(&second, &third) {
		t.Error("the record of generation 2 covers that of generation 3")
	}
}

// TestShutdownAppliesOnlyToViewsBeforeIt merges a record that was closed at epoch 9 with open ones, in both orders.
func TestShutdownAppliesOnlyToViewsBeforeIt(t *testing.T) {
	same, others := []Voter{{Name: "a"}}, []Voter{{Name: "b"}}
	closed := InstanceRecord{Instance: 1, Generation: 1, Epoch: 5, Voters: same, Closed: true, ClosedAt: 9}
	for _, c := range []struct {
		what   string
		epoch  uint64
		voters []Voter
		closed bool
	}{
		{"an earlier view", 4, others, true},
		{"the same view", 5, same, true},
		{"the last view before the shutdown", 9, same, true},
		{"other voters before the shutdown", 7, others, false},
		{"the same voters after the shutdown", 10, same, false},
	} {
		open := InstanceRecord{Instance: 1, Generation: 1, Epoch: c.epoch, Voters: c.voters}
		for _, order := range [][2]InstanceRecord{{closed, open}, {open, closed}} {
			if order[0].Learn(&order[1]); order[0].Closed != c.closed || (order[0].ClosedAt == 9) != c.closed {
				t.Errorf("a record with %s gives %+v", c.what, order[0])
			}
		}
	}
}
