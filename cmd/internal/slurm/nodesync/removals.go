package nodesync

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"rollcall/control/protocol"
	"rollcall/view/publish"
)

// The daemon may need a moment to record a removal, and to fetch its reason from the leader.
const (
	recordTimeout  = time.Second
	explainTimeout = 3 * time.Second
)

// removals holds what the daemon's events say about the last departure of each node. The zero value knows of none.
type removals struct {
	byNode   map[string]removal
	self     string    // self is the name of the daemon's node.
	bootedAt time.Time // bootedAt is when the daemon's host booted. No event is older.
}

// removal describes the last departure of a node.
type removal struct {
	event *publish.EventDocument // event is the epoch that removed the node. It is nil if no epoch did.
	// isBack is true if the node has rejoined since that epoch.
	isBack bool
	// leftUntil is when the node last returned from a graceful departure, which may be an earlier one. It is zero if
	// no such return is known.
	leftUntil time.Time
}

// isGraceful reports whether an epoch says that the named node left gracefully.
func isGraceful(e *publish.EventDocument, name string) bool {
	return slices.ContainsFunc(e.Evidence, func(w publish.Evidence) bool { return w.Name == name && w.Left })
}

// collectRemovals returns the removals in a daemon's events.
func collectRemovals(events []publish.EventDocument) (r removals) {
	for i := range events {
		r.add(&events[i])
	}
	return r
}

// add records an event. Events must be added in their order.
func (r *removals) add(e *publish.EventDocument) {
	if !e.Top || e.Kind != protocol.EventInstalled.String() {
		return
	}
	if r.byNode == nil {
		r.byNode = map[string]removal{}
	}
	r.self, r.bootedAt = e.Node, e.At.Add(-time.Duration(e.AtNS))
	for _, name := range e.Removed {
		r.byNode[name] = removal{event: e, leftUntil: r.byNode[name].leftUntil}
	}
	for _, name := range e.Joined { // An epoch that replaces a node's incarnation lists the node twice.
		out := r.byNode[name]
		switch {
		case out.event == nil:
			continue
		case out.isBack: // The node has departed once more, and no epoch has recorded that.
			out.event = nil
		case isGraceful(out.event, name):
			out.leftUntil = e.At
		}
		out.isBack = true
		r.byNode[name] = out
	}
}

// of returns the event that removed a node. It returns nil if there is none or if the node has rejoined.
func (r *removals) of(name string) *publish.EventDocument {
	if out := r.byNode[name]; !out.isBack {
		return out.event
	}
	return nil
}

func (r *removals) includeAll(nodes []string) bool {
	return !slices.ContainsFunc(nodes, func(name string) bool { return r.of(name) == nil })
}

// awaitRemovals briefly waits until the daemon has recorded the removal of the given nodes. Removals that it has not
// recorded by then are missing from the result.
func awaitRemovals(ctx context.Context, client *publish.Client, nodes []string) removals {
	following, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	r := removals{}
	for e, err := range client.Follow(following, 0) {
		if err != nil {
			break
		}
		if r.add(e); r.includeAll(nodes) {
			break
		}
	}
	// In a cluster of several groups, the daemon fetches the reasons only for a query, not for a stream of events.
	if all, err := fetchRemovals(ctx, client); err == nil {
		return all
	}
	return r
}

// fetchRemovals returns the removals that the daemon has recorded.
func fetchRemovals(ctx context.Context, client *publish.Client) (removals, error) {
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	events, err := client.Events(ctx, 0)
	return collectRemovals(events), err
}

// reasonFor returns the reason for setting a node DOWN. All nodes that one epoch removed get the same reason. If the
// daemon has no record of the removal, the reason names the current view.
func (r *removals) reasonFor(j *JudgedNode, d *publish.Document) reason {
	if j.reboot != 0 {
		return reason{cause: causeReboot, epoch: j.reboot, at: d.At}
	}
	if e := r.of(j.Member); e != nil {
		return reasonOf(e)
	}
	return reason{epoch: d.Epoch, at: d.At}
}

// reasonOf returns the reason for the nodes that an event removed.
func reasonOf(e *publish.EventDocument) reason {
	var causes []string
	for _, w := range e.Evidence {
		if !slices.Contains(causes, w.Why) {
			causes = append(causes, w.Why)
		}
	}
	return reason{cause: cmp.Or(strings.Join(causes, ", "), e.Why), epoch: e.To, at: e.At}
}
