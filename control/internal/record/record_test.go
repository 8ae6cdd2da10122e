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
		{"votes for instances 2 and 4", InstanceRecord{Instance: 1, Votes: []FoundVote{{Instance: 2}, {Instance: 4}}}, []uint32{1, 2, 3}},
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
