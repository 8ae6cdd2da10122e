package control

import (
	"rollcall/control/internal/groupstate"
	"rollcall/control/internal/hierarchy"
	"rollcall/control/internal/member"
	"rollcall/control/internal/placement"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

// Host runs all nodes of one host: one at level 0, and one for each higher level at which the host votes or represents
// a group that it leads.
type Host struct{ host *hierarchy.Host }

// NewHost returns a host that belongs to no group. If its registers say otherwise at the first Step, the host
// continues where the previous daemon stopped.
func NewHost(c protocol.HostConfig) *Host { return &Host{hierarchy.NewHost(c)} }

// Step lets the host react to its input, and returns what the driver must do. Pass the result to Carry.
func (h *Host) Step(now rules.Time, in protocol.HostInput) protocol.HostOutput {
	return h.host.Step(now, in)
}

// Deadline returns when the driver must call Step next, unless something happens earlier.
func (h *Host) Deadline() rules.Time { return h.host.Deadline() }

// Watch returns the slots of a level whose tally the next Step needs.
func (h *Host) Watch(level uint8) rules.Bitmap { return h.host.Watch(level) }

// Status reports the host's state, given the current time and registers.
func (h *Host) Status(now rules.Time, r *[rules.Places]rules.Register) protocol.HostStatus {
	return h.host.Status(now, r)
}

// Health returns the health word, which announces the protocol version and which the driver must write to the
// registers (see DaemonHealth).
func (h *Host) Health() uint16 { return h.host.Health() }

// Move changes the host's addresses. The host must hold no register, because the rosters of its groups would still
// list the old addresses.
func (h *Host) Move(self rules.Peer) { h.host.Move(self) }

// Expect replaces the list of nodes that are expected to be down. Such a node leads only if no other node can.
func (h *Host) Expect(down []string) { h.host.Expect(down) }

// Demote replaces the list of degraded nodes. Such a node leads only if no healthy node can, and is otherwise treated
// like any member. The caller must not change the list afterward.
func (h *Host) Demote(degraded []string) { h.host.Demote(degraded) }

// ExpectOutage replaces the list of nodes that are under network maintenance. Such a node leaves and rejoins the view
// as usual, but nothing irreversible is done to it. The driver must call Step afterward.
func (h *Host) ExpectOutage(nodes []string) { h.host.ExpectOutage(nodes) }

// Overhear gives the host the number of correctly signed frames that its data plane has dropped for lack of a register
// (ReasonNotMember). On a transport with multicast, a founder's driver calls it before Step for as long as the
// register of place 0 is vacant.
func (h *Host) Overhear(now rules.Time, count uint64) { h.host.Overhear(now, count) }

// Callees returns the RPC addresses of the daemons with which this host exchanges messages as soon as a node fails.
// The driver should keep connections to them open.
func (h *Host) Callees() []string { return h.host.Callees() }

// ElectionProbes returns one probe for each group in which this host is among the leader's first successors. The
// protocol does not need them. A driver sends them on networks on which the first packet to a peer is slow, so that
// the paths are resolved before an election.
func (h *Host) ElectionProbes() []rules.Outgoing { return h.host.ElectionProbes() }

// Recall returns the record with which a host of this configuration starts, and whether it is a founder. That is the
// case if the configuration names it as one, or if its own record still does.
func Recall(c *protocol.Config) (r record.InstanceRecord, isFounder bool) { return member.Recall(c) }

// GroupChanges is the default implementation of GroupStateCodec.Changes.
func GroupChanges(from, to *view.Group) protocol.Changes { return groupstate.GroupChanges(from, to) }

// RunsIn is the default implementation of Tables.Runs.
func RunsIn(t *virtual.Table, g *view.Group) *virtual.Table { return placement.RunsIn(t, g) }

// HostsIn returns the members of the groups that can run VMs, with the capacity that offers lists for each. A host
// that offers nothing, is away or is drained keeps its VMs in t and gets no new ones.
func HostsIn(groups []*view.Group, offers []virtual.Host, t *virtual.Table) []virtual.Host {
	return placement.HostsIn(groups, offers, t)
}
