package diagnosis

import (
	"context"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/health/degraded"
	"rollcall/cmd/internal/host/quiet"
	"rollcall/control/rules"
	"rollcall/view"
)

// connectionsMax is the number of results of TCP probes that may wait for the next step.
const connectionsMax = 32

// connect starts TCP probes to members of this node's group. Their results wait for the next step.
func (s *Service) connect(ctx context.Context, peers []view.Identity) {
	for _, id := range peers {
		entry := s.State.RosterEntry(id.Name)
		if entry == nil || entry.Incarnation != id.Incarnation {
			continue
		}
		isLeader := id.Name == s.membership.last.leader || id.Name == s.membership.last.root()
		go func() {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			defer quiet.AfterFunc(degraded.ConnectTimeout, cancel)()
			s.Transport.AddPeer(&entry.Peer)
			if accepted, err := s.Transport.AcceptsTCP(ctx, entry.RPC, isLeader); err == nil {
				select {
				case s.connections <- degraded.Connection{Peer: id, Accepted: accepted}:
				default:
				}
			}
		}()
	}
}

// staleSlots returns the slots of this node's group whose daemons do not run. A follower's register can be newer than
// its last snapshot.
func staleSlots(state *snapshot.State) (slots []uint16) {
	states, register := &state.GroupStatus().States, state.Register()
	for slot := range uint16(rules.Slots) {
		if states[slot] == view.Stale || states[slot] == view.Frozen || register.Stale.Has(slot) {
			slots = append(slots, slot)
		}
	}
	return slots
}
