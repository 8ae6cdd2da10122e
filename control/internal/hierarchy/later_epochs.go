package hierarchy

import (
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
)

// A founder that was rolled back to a snapshot cannot tell that from its disk, and would use epochs again. The running
// nodes hold the evidence, because a register never forgets its highest epoch, and accepts no lease for a lower one.
// A group's leader therefore names that epoch when it asks for the group's slot. A member whose leader does not know
// it reports it to that leader, which passes it on.

// carriesEpoch reports whether Instance and Epoch of a message are the latest of which its sender knows.
func carriesEpoch(m *protocol.Message) bool {
	return m.Kind == protocol.MessageFounders || (m.Kind == protocol.MessageJoin && m.Level > 0)
}

// noteEpoch remembers the epoch in a message of this host's cluster.
func (h *Host) noteEpoch(m *protocol.Message) {
	if w := &h.identity; carriesEpoch(m) && m.Instance >= w.heard.Instance {
		w.heard = member.TrustedEpoch{Instance: m.Instance, Epoch: max(m.Epoch, w.heard.In(m.Instance))}
	}
}

// addEpoch completes an outgoing message with the latest epoch of which this host knows.
func (h *Host) addEpoch(m *protocol.Message) {
	if h.cfg.Top > 0 && carriesEpoch(m) {
		m.Instance = h.instance()
		m.Epoch = max(h.knownEpoch(m.Instance), h.identity.heard.In(m.Instance))
	}
}

// knowsLaterEpoch reports whether this host follows a leader, but knows of a later epoch than that leader announces.
// Only such heartbeats leave the end of the upper lease unchanged.
func (h *Host) knowsLaterEpoch() bool {
	r := &h.in.Registers[0]
	rejectsLeases := !r.Valid(h.now) && h.now.Since(r.UpperUntil) > protocol.FreshFor
	return r.Leased(h.now) && (rejectsLeases || r.Epoch < h.identity.heard.In(r.Instance))
}
