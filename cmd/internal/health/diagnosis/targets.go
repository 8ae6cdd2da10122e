package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control/rules"
	"rollcall/view"
)

const (
	// hopsMax limits the path of a query, which leads from a member through its leader and possibly a third group's
	// leader to the leader of the queried group.
	hopsMax = 3
	// hopTimeout is the time limit of a query that needs no forwarding.
	hopTimeout = 1500 * time.Millisecond
	// snapshotAgeMax is the age up to which a leader answers from its last snapshot.
	snapshotAgeMax = time.Second
)

// Targets returns the selected members that answer pings. It forwards the query unless this node leads their group.
func (s *Service) Targets(ctx context.Context, q TargetQuery) ([]rules.Peer, error) {
	o, cfg := outlineOf(s.State), s.State.Config
	own := cfg.OwnGroup().ID
	if q.Group == own && o.leader == cfg.Node {
		return s.ownTargets(ctx, q)
	}
	err := fmt.Errorf("query the members of group %d: %s knows no route to its leader", q.Group, cfg.Node)
	if q.Hops >= hopsMax {
		return nil, err
	}
	if q.Hops++; q.Hops == 2 { // The query comes from one of this node's members, or is another leader's own detour.
		defer s.forwarding.take(q.Group)()
	}
	next := s.nextHops(&o, q.Group, own)
	for i, daemon := range next {
		limit, cancel := ctx, func() {}
		if i < len(next)-1 {
			limit, cancel = context.WithTimeout(ctx, hopTimeout)
		}
		var peers []rules.Peer
		peers, err = s.Transport.QueryTargets(limit, daemon.RPC, q)
		cancel()
		if err == nil {
			return peers, nil
		}
	}
	return nil, err
}

// nextHops returns the daemons to which a query about a group is forwarded, in the order of the attempts. The leader of
// a third group serves as a detour, because the path between two groups may be cut.
func (s *Service) nextHops(o *outline, group, own uint16) (next []*rules.Entry) {
	if o.leader != s.State.Config.Node {
		if leader := s.State.RosterEntry(o.leader); leader != nil {
			next = append(next, leader)
		}
		return next
	}
	if o.leaderOf(group) == nil {
		return nil
	}
	next = append(next, o.leaderOf(group))
	for i := range uint16(rules.FirstSeat) {
		if third := (own + i) % rules.FirstSeat; third != own && third != group && o.leaderOf(third) != nil {
			return append(next, o.leaderOf(third))
		}
	}
	return next
}

// ownTargets answers a query about the group that this node leads.
func (s *Service) ownTargets(ctx context.Context, q TargetQuery) ([]rules.Peer, error) {
	if err := s.refreshIfOld(ctx); err != nil {
		return nil, fmt.Errorf("query the members of group %d: %w", q.Group, err)
	}
	host := s.State.Host()
	group := &host.Status.Group
	if group.Leader != s.State.Config.Node || group.Roster == nil {
		return nil, errors.New("this node no longer leads its group; try again")
	}
	var peers []rules.Peer
	for _, entry := range snapshot.EntriesIn(group.Roster, group.Members.And(q.Slots)) {
		if answersPings(host, entry.Slot, q.Key) {
			peers = append(peers, entry.Peer)
		}
	}
	return peers, nil
}

// refreshIfOld requests a snapshot if the last one is too old. Simultaneous queries share one request, so that they
// cannot fill the event loop's queue.
func (s *Service) refreshIfOld(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, hopTimeout)
	defer cancel()
	select {
	case s.refreshing <- struct{}{}:
		defer func() { <-s.refreshing }()
	case <-ctx.Done():
		return fmt.Errorf("the daemon is too busy: %w", ctx.Err())
	}
	if s.State.Now().Since(s.State.Host().At) <= snapshotAgeMax {
		return nil
	}
	return s.Refresh(ctx)
}

// answersPings reports whether the member in a slot of a leader's group answers pings that are signed with a key.
func answersPings(leader *snapshot.Host, slot uint16, key uint32) bool {
	if slot == leader.Status.Group.Slot {
		return slices.Contains(leader.Register.Keys[:], key)
	}
	i := slices.IndexFunc(leader.Members, func(m snapshot.Member) bool { return m.Slot == slot })
	return i >= 0 && leader.Members[i].ReplyAt != 0 && slices.Contains(leader.Members[i].Keys[:], key) &&
		leader.Status.Group.States[slot] != view.Frozen
}
