package rules

// The releases announce single features in the health word instead of a Version. This file translates between the two.
// No further feature bits are added.

// HealthVirtual is the bit of Register.Health which means that the daemon accepts rosters that contain a table of
// virtual clusters. Release 0.1 rejects them.
const HealthVirtual uint16 = 0x0001

// HealthGroupVirtual is the bit of Register.Health which means that the host does not lead a level 0 group with a
// daemon that is known to lack HealthVirtual.
const HealthGroupVirtual uint16 = 0x0002

// HealthDisks is the bit of Register.Health which means that the daemon also accepts tables that record the location of
// VM disks. HealthGroupDisks extends it to the host's group, in the same way as HealthGroupVirtual.
const (
	HealthDisks      uint16 = 0x0004
	HealthGroupDisks uint16 = 0x0008
)

// featureBits returns the bits that a release expects from this daemon, given the lowest version in its group.
func featureBits(group Version) uint16 {
	bits := HealthVirtual | HealthDisks
	if group >= VersionVirtual {
		bits |= HealthGroupVirtual
	}
	if group >= VersionDisks {
		bits |= HealthGroupDisks
	}
	return bits
}

// limitByFeatures returns the version that a health word proves, given the number in it, which is 0 for a release.
// Releases 0.3 and 0.4 set the same bits, so both count as VersionDisks.
func limitByFeatures(announced Version, health, virtual, disks uint16) Version {
	switch {
	case health&virtual == 0:
		return VersionFirst
	case health&disks == 0:
		return VersionVirtual
	}
	return max(announced, VersionDisks)
}
