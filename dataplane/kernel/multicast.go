package kernel

import "rollcall/dataplane/plane"

// JoinMulticast makes the plane receive the heartbeats of a group although the register of place 0 is vacant. It counts
// them as rules.ReasonNotMember, and answers none. Calling it again has no further effect.
func (k *Plane) JoinMulticast(group uint16) error {
	return k.changeGroup(func() error { return k.joinGroup(group) })
}

// LeaveMulticast undoes JoinMulticast. The register of place 0 must still be vacant.
func (k *Plane) LeaveMulticast() error { return k.changeGroup(k.transport.LeaveGroup) }

// changeGroup lets the worker join or leave a multicast group, if the transport has such groups.
func (k *Plane) changeGroup(change func() error) error {
	if k.opt.Transport != plane.TransportEther {
		return nil
	}
	return k.worker.Run("multicast", change)
}
