package rules

// Version numbers the protocol between daemons. Anything that an older daemon would reject or misread needs a new
// version, and is used only with daemons that announce it. A daemon announces its version in the health word of its
// heartbeat replies, and in every response to an RPC.
type Version uint8

// These are the versions, each named after what it added. The first four belong to the releases, which announce no
// number (see compat_old_releases.go).
const (
	VersionFirst   Version = 1 // release 0.1
	VersionVirtual Version = 2 // release 0.2: rosters with a VM table
	VersionDisks   Version = 3 // release 0.3: VM disks, live migration, and generations of the top level
	VersionSilent  Version = 4 // release 0.4, the last one that announces no number
	VersionLeavers Version = 5 // releases 0.5 and 0.6: messages name the nodes that left gracefully, and can be forwarded

	// VersionIdentities belongs to release 0.7, in which clusters and VMs have identities. No release announces 6.
	VersionIdentities Version = 7

	// ProtocolVersion is the version of this code. The health word has room for versions up to 15.
	ProtocolVersion = VersionIdentities
)

// The health word holds two versions of four bits each.
const (
	daemonVersionShift = 4
	groupVersionShift  = 8
	versionMask        = 0xf
)

// VersionHealth returns the health word with which a daemon announces ProtocolVersion. The argument group is the lowest
// version in the level 0 group that the daemon leads, or ProtocolVersion if it leads none.
func VersionHealth(group Version) uint16 {
	return uint16(ProtocolVersion)<<daemonVersionShift | uint16(group)<<groupVersionShift | featureBits(group)
}

// DaemonVersion returns the version of the daemon that wrote a health word.
func DaemonVersion(health uint16) Version {
	return limitByFeatures(Version(health>>daemonVersionShift&versionMask), health, HealthVirtual, HealthDisks)
}

// GroupVersion returns the lowest version in the level 0 group whose leader wrote a health word.
func GroupVersion(health uint16) Version {
	return limitByFeatures(Version(health>>groupVersionShift&versionMask), health, HealthGroupVirtual, HealthGroupDisks)
}
