package kernel

// JoinMulticast makes the plane receive the heartbeats of a group although the register of place 0 is vacant. It counts
// them as rules.ReasonNotMember, and answers none. Calling it again has no further effect.
func (k *Plane) JoinMulticast(group uint16) error { return k.joinGroup(group) }

// LeaveMulticast undoes JoinMulticast. The register of place 0 must still be vacant.
func (k *Plane) LeaveMulticast() error { return k.transport.LeaveGroup() }
