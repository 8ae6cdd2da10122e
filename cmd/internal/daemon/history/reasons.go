package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// In a cluster with several groups, an epoch shows which groups changed, but not why. Only the group leaders know the
// reasons, and only members of the top level know how that level changed. The root gathers both for its own event.
// Other nodes fetch that event only when a client requests events, so an epoch causes no RPCs on them.

const (
	explainMax     = 64              // the number of epochs that one call of Explain completes, newest first
	explainTimeout = 2 * time.Second // the time limit for one call of Explain
	explainTries   = 2               // the attempts per epoch, because a peer may never answer
)

// isMultiGroupEpoch reports whether e records an epoch of a cluster with several groups.
func isMultiGroupEpoch(e *publish.EventDocument) bool {
	return e.Top && e.Level > 0 && e.Kind == protocol.EventInstalled.String()
}

// TopMembers maps the slots of the top level to node names. It contains the group leaders and the voters.
type TopMembers map[uint16]string

// TopMembersIn returns the roster's entries whose slots are in members.
func TopMembersIn(r *rules.Roster, members rules.Bitmap) TopMembers {
	p := TopMembers{}
	for _, seat := range snapshot.EntriesIn(r, members) {
		p[seat.Slot] = seat.Name
	}
	return p
}

// describeChanges describes the new group leaders and the changes among the voters. It returns "" if the earlier or
// the current members are unknown.
func (m TopMembers) describeChanges(before TopMembers) string {
	if m == nil || before == nil {
		return ""
	}
	var added, removed, leaderEvent []string
	for slot := range uint16(rules.Slots) {
		now, previous := m[slot], before[slot]
		switch {
		case now == previous:
		case slot < rules.FirstSeat && now != "":
			leaderEvent = append(leaderEvent, fmt.Sprintf("group %d led by %s", slot, now))
		case slot >= rules.FirstSeat:
			added, removed = append(added, now), append(removed, previous)
		}
	}
	var parts []string
	for _, of := range []struct {
		what  string
		names []string
	}{{"seat given to ", added}, {"seat taken from ", removed}} {
		if names := slices.DeleteFunc(of.names, func(name string) bool { return name == "" }); len(names) > 0 {
			parts = append(parts, of.what+hostlist.Fold(names))
		}
	}
	return strings.Join(append(parts, leaderEvent...), "; ")
}

const firstEpoch = "first epoch seen by this node"

// describeEpoch returns what changed in an epoch, followed by the event's own reason, if it has one. topChanges
// describes the changes at the top level.
func (rs *Records) describeEpoch(e *publish.EventDocument, topChanges string) string {
	if e.From == 0 {
		return cmp.Or(e.Why, firstEpoch)
	}
	what := topChanges
	if from, to := rs.Epochs.View(e.From), rs.Epochs.View(e.To); from != nil && to != nil {
		if groups := control.GroupChanges(from.Top, to.Top).Why; groups != "" {
			what = groups
		}
	}
	what = cmp.Or(what, "top-level membership changed")
	if e.Why == "" || e.Why == what {
		return what
	}
	return what + ": " + e.Why
}

// queryGroups completes the root's event for an epoch with the reasons and the evidence of the groups that removed
// members.
func (rs *Records) queryGroups(ctx context.Context, e *publish.EventDocument) (*publish.EventDocument, error) {
	from, to, upper := rs.Epochs.View(e.From), rs.Epochs.View(e.To), rs.Host().UpperStatus()
	if from == nil || to == nil || upper == nil {
		return e, nil
	}
	leaders, changed := TopMembersIn(upper.Roster, upper.Members), groupsThatRemoved(e.Removed, from.Top, to.Top)
	records := make([]*publish.EventDocument, len(changed))
	var queries errgroup.Group
	queries.SetLimit(survey.MaxParallel)
	for i, g := range changed {
		queries.Go(func() (err error) {
			c := rpc.Change{Instance: e.Instance, To: g.Seq, Hash: publish.Hex(g.Digest)}
			if leader := upper.Roster.Named(leaders[g.Number]); leader != nil && leader.Name != rs.Config.Node {
				records[i], err = rs.QueryChange(ctx, leader.RPC, c)
			} else {
				records[i], err = rs.Change(ctx, c)
			}
			return err
		})
	}
	err := queries.Wait()
	full := *e
	full.Evidence = slices.Clip(full.Evidence) // Other copies of the event share the array.
	var reasons []string
	for _, r := range records {
		if r != nil && r.Why != "" {
			for _, evidence := range r.Evidence {
				evidence.Leader = r.Leader
				full.Evidence = append(full.Evidence, evidence)
			}
			if !slices.Contains(reasons, r.Why) {
				reasons = append(reasons, r.Why)
			}
		}
	}
	if len(reasons) > 0 {
		full.Why += ": " + strings.Join(reasons, ", ")
	}
	if len(reasons) == 0 && err != nil {
		return nil, err
	}
	return &full, nil
}

// groupsThatRemoved returns the groups that are in both epochs with the same generation, and that contained one of the
// removed nodes.
func groupsThatRemoved(removed []string, from, to *view.Group) (changed []*view.Group) {
	isRemoved := map[string]bool{}
	for _, name := range removed {
		isRemoved[name] = true
	}
	for _, g := range to.Below {
		previous := from.Of(g.Number)
		if previous != nil && previous.Generation == g.Generation && previous.Digest != g.Digest &&
			slices.ContainsFunc(previous.Members, func(m view.Identity) bool { return isRemoved[m.Name] }) {
			changed = append(changed, g)
		}
	}
	return changed
}

// Explain implements apiserver.Source. It completes the events for epochs that another node decided by querying the
// root. A node outside the top level sends the query through its group leader.
func (rs *Records) Explain(ctx context.Context, since uint64) {
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	failed := map[string]bool{} // the roots that failed to explain an epoch
	queried := 0
	for _, e := range slices.Backward(rs.events.since(since)) {
		if !rs.unexplained(&e) {
			continue
		}
		if queried++; queried > explainMax || ctx.Err() != nil {
			return
		}
		rs.events.addTries(e.Number, 1)
		failed[e.Leader] = failed[e.Leader] || !rs.explain(ctx, e)
	}
}

func (rs *Records) unexplained(e *publish.EventDocument) bool {
	return isMultiGroupEpoch(e) && e.CommitNS == 0 && e.Leader != "" && e.Leader != e.Node && rs.events.addTries(e.Number, 0) < explainTries
}

// explain queries the root's event for one epoch, and reports whether it completed the local event.
func (rs *Records) explain(ctx context.Context, e publish.EventDocument) bool {
	from, leader := rs.GroupStatus(), rs.GroupStatus().Leader
	if upper := rs.Host().UpperStatus(); upper != nil {
		from, leader = upper, e.Leader
	}
	if from.Roster == nil || leader == rs.Config.Node {
		return false
	}
	peer := from.Roster.Named(leader)
	if peer == nil {
		return false
	}
	leaderEvent, err := rs.QueryChange(ctx, peer.RPC, rpc.Change{Instance: e.Instance, To: e.To, Hash: e.Hash})
	if err != nil {
		return false
	}
	why := e.Why
	copyLeaderFields(&e, leaderEvent)
	if leaderEvent.From == 0 { // The root's daemon started in this epoch, so it does not know what changed.
		e.Why = why
	}
	rs.events.complete(e)
	return true
}

// fetchForMember completes the local event for an epoch that a member of this node's group has queried. It does nothing
// unless this node is in the top level.
func (rs *Records) fetchForMember(ctx context.Context, c rpc.Change) {
	if rs.Host().UpperStatus() == nil {
		return
	}
	list := rs.events.since(0)
	i := slices.IndexFunc(list, func(e publish.EventDocument) bool {
		return e.Instance == c.Instance && e.To == c.To && e.Hash == c.Hash && rs.unexplained(&e)
	})
	if i >= 0 {
		rs.explain(ctx, list[i])
	}
}

// Change returns the complete event for a view change that this node led or has fetched. It waits up to eventWait for
// the event to be recorded.
func (rs *Records) Change(ctx context.Context, c rpc.Change) (*publish.EventDocument, error) {
	ctx, cancel := context.WithTimeout(ctx, eventWait)
	defer cancel()
	rs.fetchForMember(ctx, c)
	for {
		added := rs.recorder.added.Changed()
		if e := rs.findChange(c); e != nil {
			return e, nil
		}
		select {
		case <-added:
		case <-ctx.Done():
			return nil, errors.New("this node did not lead that change, or no longer has its event")
		}
	}
}

// findChange returns the complete event for a view change, or nil. It also searches events that are queued behind an
// incomplete one.
func (rs *Records) findChange(c rpc.Change) *publish.EventDocument {
	for _, list := range [][]publish.EventDocument{rs.recorder.queuedComplete(), rs.events.since(0)} {
		for i := len(list) - 1; i >= 0; i-- {
			if e := &list[i]; e.Kind == protocol.EventInstalled.String() && e.CommitNS != 0 &&
				e.Instance == c.Instance && e.To == c.To && e.Hash == c.Hash {
				return e
			}
		}
	}
	return nil
}

// queryLeader fetches the event for the same change from the leader that e names.
func (rs *Records) queryLeader(ctx context.Context, e *publish.EventDocument) (*publish.EventDocument, error) {
	if isMultiGroupEpoch(e) {
		return rs.queryGroups(ctx, e)
	}
	leader := rs.RosterEntry(e.Leader)
	if leader == nil {
		return nil, fmt.Errorf("node %s is not in the roster yet", e.Leader)
	}
	return rs.QueryChange(ctx, leader.RPC, rpc.Change{Instance: e.Instance, To: e.To, Hash: e.Hash})
}
