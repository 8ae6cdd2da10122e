package member

import (
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// Briefing is the information about its other nodes that a host gives a node before each step.
type Briefing struct {
	// Claim describes the node's role in its group, for use in a join request.
	Claim *protocol.Standing
	// HostInstance is the highest instance in the host's other registers, or 0 if they are all vacant.
	HostInstance uint32
	// HostLeader is the name of the leader that the host follows through another register with a valid lease, or empty.
	HostLeader string
	// HeardBelowAt is when the host's node at level 0 last heard from a member of any group, or of another cluster.
	HeardBelowAt rules.Time
	// RunningAt is when the host last had a valid view or heard from a node of its cluster that has one, or else when
	// it started.
	RunningAt rules.Time
	// OtherRunsUntil is FoundWait after the host last heard that a cluster with another identity runs, or 0.
	OtherRunsUntil rules.Time
	// Abandoned is the highest instance that the host's founder has declared dead in the present outage.
	Abandoned uint32
	// VotedInstance is the latest instance for which the host knows of a vote, while no cluster is known to run. The
	// host joins no group of an earlier instance, because it could then neither propose nor vote for a new one.
	VotedInstance uint32
	// LeaderIsLocal is set above level 0 if another node of this host leads the same group.
	LeaderIsLocal bool
	// LeadsBelow is set at level 1 if this host leads its group at level 0.
	LeadsBelow bool
	// TopVoters lists the recorded voters of the top level, and the recorded founders that the host's file lacks.
	TopVoters []record.Voter
	// Founders is the latest list of founders in the host's messages. It is set only for the voter at the top level.
	Founders record.FounderList
	// Heard is the latest epoch that another host has reported. It is set only for the voter at the top level.
	Heard TrustedEpoch
	// Cluster describes the rest of the cluster. It is set only at level 0.
	Cluster ClusterInfo
	// LacksWitness is set at level 0 if the cluster has other groups and the host has not confirmed that it can reach
	// one.
	LacksWitness bool
	// Probes provides the results of the host's TCP probes. It is set only at level 1.
	Probes GroupProbes
}

// GroupProbes gives a leader at level 1 the results of its host's TCP probes to child groups whose leaders are silent.
type GroupProbes interface {
	// Result returns what the probes have shown about the group in a slot. It is zero if the group is not probed.
	Result(slot uint16) ProbeResult
}

// ProbeResult is what TCP probes have shown about a group whose leader is silent.
type ProbeResult struct {
	// Gone is set if the group cannot elect a leader.
	Gone bool
	// ElectableSince is the time since which a quorum of the group has been reachable, or zero if none has answered.
	ElectableSince rules.Time
}

// TrustedEpoch is the newest epoch that programs on this host may have trusted. If the host is removed and rejoins,
// those programs still have that epoch, which names the previous incarnation. The next lease must therefore begin
// with a later epoch.
type TrustedEpoch struct {
	Instance uint32
	Epoch    uint64
}

// In returns the epoch if it belongs to the given instance, and otherwise 0.
func (e TrustedEpoch) In(instance uint32) uint64 {
	if e.Instance != instance {
		return 0
	}
	return e.Epoch
}

// ClusterInfo is what a node at level 0 knows about the cluster that contains its group.
type ClusterInfo struct {
	// Top is the highest level. It is 0 if the group is the whole cluster.
	Top uint8
	// Leader is the RPC address of the highest leader that this host follows, or empty if there is none.
	Leader string
	// Epoch is the newest epoch that this host has published.
	Epoch uint64
	// WaveAt is when this host published the first epoch of the latest wave of admissions (see Settings.WavePause). It
	// is zero if there was none.
	WaveAt rules.Time

	// Trusted is the newest epoch that programs on this host may have trusted.
	Trusted TrustedEpoch
}
