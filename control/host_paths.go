package control

// ElectionProbes returns one probe for each group in which this host is among the first successors of the leader. The
// probe is addressed to every member that the host would contact in an election.
//
// The protocol does not need these probes, and ignores their answers while the leader is heard. A daemon sends them on
// networks where the first packet to a peer is slow, so that an election finds the paths in both directions resolved.
func (h *Host) ElectionProbes() (probes []Outgoing) {
	for p, n := range h.nodes {
		if n == nil || !Place(p).Votes() || n.reg.State != RegisterMember || n.role != roleFollower || n.rank() >= deputies {
			continue
		}
		others := n.reg.Accepted.New.Or(n.reg.Committed.Members)
		others.Clear(n.reg.Slot)
		probes = append(probes, Outgoing{Place: n.place, To: others, Frame: Frame{
			Kind: KindProbe, Cluster: n.cfg.ClusterID, Instance: n.reg.Instance, Level: n.cfg.Level, Group: n.cfg.Group,
			From: n.reg.Slot, To: ToAll, Key: n.reg.Key, Ballot: n.reg.Promised,
		}})
	}
	return probes
}
