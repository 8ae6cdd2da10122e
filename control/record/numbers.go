package record

import "rollcall/control/rules"

// Each generation of the top level owns a range of epochs, and a range of generations for the groups below it. A
// majority of the founders has a generation on disk before it begins, and the next one is higher. No number is
// therefore used twice (G1), even if no survivor knows how far the previous generation got.
//
// A group may use up the range of the current generation. The root then continues with the next range, but only after a
// majority of the founders has recorded that range as reserved (InstanceRecord.Reserved). A restart skips the
// generations whose ranges are reserved.

const (
	// EpochsPerGeneration is the size of a range of epochs. At 1,000 views a second it lasts for 31 years.
	EpochsPerGeneration = 1_000_000_000_000
	// GenerationsPerParent is the size of a range of generations for each group.
	GenerationsPerParent = rules.GenerationsPerParent
)

// FirstEpoch returns the epoch with which a generation of the top level begins.
func FirstEpoch(generation uint16) uint64 { return uint64(generation-1)*EpochsPerGeneration + 1 }

// GenerationOfEpoch returns the generation of the top level whose range contains an epoch, or 0 for epoch 0.
func GenerationOfEpoch(epoch uint64) uint16 {
	return uint16((epoch + EpochsPerGeneration - 1) / EpochsPerGeneration)
}

// FirstChildGeneration returns the start of the range that a generation of a parent group assigns to its children.
func FirstChildGeneration(parent uint16) int { return 1 + (int(max(parent, 1))-1)*GenerationsPerParent }

// OwnerOfGeneration returns the generation of the parent group whose range contains a generation of a child group.
func OwnerOfGeneration(child uint16) uint16 {
	return uint16((int(child) + GenerationsPerParent - 1) / GenerationsPerParent)
}

// OwnerOfGenerations returns the highest OwnerOfGeneration of the groups in a roster, or 0 if it names no group.
func OwnerOfGenerations(r *rules.Roster) (owner uint16) {
	for i := range r.Entries {
		owner = max(owner, OwnerOfGeneration(r.Entries[i].Below.Generation()))
	}
	return owner
}

// NextGeneration returns the first generation of r's instance that is above promised, and that r does not know to have
// been started, voted for or reserved.
func NextGeneration(r *InstanceRecord, promised uint16) uint16 {
	last := max(Current(r).Generation, r.TriedGeneration, promised)
	if r.Reserved.Instance == r.Instance {
		last = max(last, r.Reserved.Generation)
	}
	return last + 1
}
