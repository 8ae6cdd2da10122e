package record

import "testing"

func TestNextGenerationSkipsEveryKnownNumber(t *testing.T) {
	for want, r := range map[uint16]InstanceRecord{
		3: {Instance: 1, Generation: 1},
		4: {Instance: 1, Generation: 3},
		6: {Instance: 1, Generation: 3, Tried: 1, TriedGeneration: 5},
		7: {Instance: 1, Generation: 3, Tried: 2, TriedGeneration: 6},
		8: {Instance: 1, Generation: 3, Tried: 2, TriedGeneration: 4, Reserved: Lifetime{1, 7}},
	} {
		if got := NextGeneration(&r, 2); got != want {
			t.Errorf("after %+v and a promise to generation 2 comes generation %d, want %d", r, got, want)
		}
	}
}

func TestEveryGenerationOfAGroupHasOneOwner(t *testing.T) {
	for child := 1; child < 1<<16; child++ {
		owner := OwnerOfGeneration(uint16(child))
		if child < FirstChildGeneration(owner) || child >= FirstChildGeneration(owner+1) {
			t.Fatalf("generation %d is outside the range of its owner %d", child, owner)
		}
	}
}

func TestReservationEndsWithItsGenerationOrInstance(t *testing.T) {
	for _, c := range []struct {
		other InstanceRecord
		want  Lifetime
	}{
		{InstanceRecord{Instance: 1, Reserved: Lifetime{1, 5}}, Lifetime{1, 5}},
		{InstanceRecord{Reserved: Lifetime{2, 2}}, Lifetime{2, 2}},
		{InstanceRecord{Instance: 1, Generation: 1, Epoch: 9}, Lifetime{1, 3}},
		{InstanceRecord{Instance: 1, Generation: 4, Epoch: FirstEpoch(4)}, Lifetime{}},
		{InstanceRecord{Instance: 2, Generation: 1, Epoch: 1}, Lifetime{}},
	} {
		r := InstanceRecord{Instance: 1, Generation: 1, Epoch: 7, Reserved: Lifetime{1, 3}}
		if r.Reserved.Before(c.want) && Covers(&r, &c.other) {
			t.Errorf("%+v covers %+v", r, c.other)
		}
		if r.Learn(&c.other); r.Reserved != c.want {
			t.Errorf("after learning %+v, %v is reserved, want %v", c.other, r.Reserved, c.want)
		}
	}
}
