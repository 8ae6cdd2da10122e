package daemon

import (
	"slices"
	"time"

	"rollcall/cmd/internal/rpc/datagram"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// newDatagrams returns the transport for small epochs, connected to the data plane and the loop.
func (d *daemon) newDatagrams() *datagram.Transport {
	carrier := d.plane.(plane.DatagramCarrier)
	t := datagram.New(datagram.Config{
		Cluster: d.plan.cfg.Cluster, Node: d.plan.control.Self.Name, Keys: d.plan.keys,
		Send: carrier.SendDatagrams, IsQueued: d.sender.HasQueuedGroupState,
		// The loop itself receives the datagram, so it needs no wake-up. If its inbox is full, the epoch counts as lost.
		Deliver: func(m *protocol.Message) { _ = d.loop.enqueue(input{HostInput: protocol.HostInput{Message: m}}) },
	})
	carrier.HandleDatagrams(t.Handle)
	return t
}

func (fx *effectRunner) observe(m *protocol.Message) { fx.datagrams.Observe(m) }

func (fx *effectRunner) send(e protocol.Envelope) {
	if !fx.datagrams.Queue(&e) {
		fx.sender.Send(e)
	}
}

func (fx *effectRunner) flush() { fx.datagrams.Flush() }

// prepareFailover keeps a way open to each daemon that this one would have to reach if a node failed. A daemon that
// would get only epochs needs no connection if datagrams reach it.
func (fx *effectRunner) prepareFailover(s *protocol.HostStatus) {
	unreached := fx.datagrams.Maintain(fx.peersAt(s.Recipients), time.Now())
	unreached = slices.DeleteFunc(unreached, func(address string) bool { return slices.Contains(s.Partners, address) })
	fx.sender.KeepConnections(s.RPC, slices.Concat(s.Partners, unreached))
}

// peersAt returns the nodes with the given RPC addresses, as the newest roster that contains each describes them. A
// node that is in no roster has no rails.
func (fx *effectRunner) peersAt(addresses []string) (peers []*rules.Peer) {
	if len(addresses) == 0 {
		return nil
	}
	known := make(map[string]*rules.Peer, len(addresses))
	for _, rosters := range slices.Backward(fx.cache.Held[:]) {
		for _, r := range slices.Backward(rosters) {
			for i := range r.Entries {
				known[r.Entries[i].RPC] = &r.Entries[i].Peer
			}
		}
	}
	for _, address := range addresses {
		if known[address] == nil {
			known[address] = &rules.Peer{RPC: address}
		}
		peers = append(peers, known[address])
	}
	return peers
}
