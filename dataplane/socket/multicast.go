package socket

import "rollcall/dataplane/plane"

// JoinMulticast makes the plane receive the heartbeats of a group although the register of place 0 is vacant. It counts
// them as rules.ReasonNotMember, and answers none. Calling it again has no further effect.
func (s *Plane) JoinMulticast(group uint16) error {
	return s.changeGroup(func() error { return s.out.SetGroup(group) })
}

// LeaveMulticast undoes JoinMulticast. The register of place 0 must still be vacant.
func (s *Plane) LeaveMulticast() error { return s.changeGroup(s.out.LeaveGroup) }

// changeGroup lets the worker join or leave a multicast group, if the transport has such groups.
func (s *Plane) changeGroup(change func() error) error {
	if s.opt.Transport != plane.TransportEther {
		return nil
	}
	return s.worker.Run("multicast", change)
}
