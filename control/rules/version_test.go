package rules

import "testing"

func TestVersionsOfReleases(t *testing.T) {
	for health, want := range map[uint16][2]Version{
		0x0000: {VersionFirst, VersionFirst},
		0x4003: {VersionVirtual, VersionVirtual},
		0x400f: {VersionDisks, VersionDisks},
		0xc007: {VersionDisks, VersionVirtual},
		0x4005: {VersionDisks, VersionFirst},
	} {
		if got := [2]Version{DaemonVersion(health), GroupVersion(health)}; got != want {
			t.Errorf("health %#04x: versions %v, want %v", health, got, want)
		}
	}
}

// The versions survive the health word, leave the kernel's bits alone, and set the bits that the releases read.
func TestVersionHealth(t *testing.T) {
	const kernelBits = HealthOrphaned | HealthStaysIn | HealthFrozen | HealthKernel
	for group, features := range map[Version]uint16{VersionFirst: 0x5, VersionVirtual: 0x7, VersionDisks: 0xf, ProtocolVersion: 0xf} {
		health := VersionHealth(group)
		if health&kernelBits != 0 || health&0xf != features {
			t.Errorf("group version %d: health %#04x, want the feature bits %#x and none of the kernel's", group, health, features)
		}
		if health |= kernelBits; DaemonVersion(health) != ProtocolVersion || GroupVersion(health) != group {
			t.Errorf("group version %d: read back as daemon %d, group %d", group, DaemonVersion(health), GroupVersion(health))
		}
	}
}
