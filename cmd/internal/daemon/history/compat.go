package history

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/control/protocol"
	"rollcall/view/publish"
)

// NodeThatLeft returns the name of the node that left the cluster at the given time, according to the events stored in
// dir. It returns "" if no stored event shows that.
//
// Release 0.3 does not write the node's name into statedir.LeftFile. This function finds the owner of such a file.
func NodeThatLeft(dir string, at time.Time) string {
	b, _ := statedir.Read(dir, statedir.EventsFile)
	for line := range bytes.Lines(b) {
		var e storedEvent
		if json.Unmarshal(line, &e) == nil && e.Kind == protocol.EventLeft.String() && e.At.Sub(at).Abs() < time.Minute {
			return e.Node
		}
	}
	return ""
}

// The message that says which nodes left gracefully can be lost on its way through a group's leader or the root. Nodes
// then learn it from the events for epochs, which they fetch when a client reads a view with missing nodes.

// leftGracefully reports for each removed node whether its newest event says that it left gracefully.
func (rs *Records) leftGracefully() map[string]bool {
	left := map[string]bool{}
	var lastEpochAt time.Time
	for _, e := range rs.events.since(0) {
		if e.Top && e.Kind == protocol.EventInstalled.String() {
			if slices.Contains(e.Joined, rs.Config.Node) { // This node has missed the events since its last epoch.
				rs.forgetNodesThatDepartedAfter(lastEpochAt, left)
			}
			lastEpochAt = e.At
		}
		for _, name := range e.Removed { // An earlier departure says nothing about this removal.
			delete(left, name)
		}
		for _, w := range e.Evidence {
			left[w.Name] = w.Left
		}
		if e.Top { // No event records the next departure if it happens while the cluster is away.
			for _, name := range e.Joined {
				delete(left, name)
			}
		}
	}
	return left
}

// forgetNodesThatDepartedAfter deletes from left the nodes whose last departure is later than the given time.
func (rs *Records) forgetNodesThatDepartedAfter(at time.Time, left map[string]bool) {
	in := rs.Installed()
	if in == nil || len(left) == 0 {
		return
	}
	for _, d := range in.Gone() {
		if snapshot.MomentOf(d.At) > snapshot.MomentOf(at) {
			delete(left, d.Name)
		}
	}
}

// GracefulLeavers returns the nodes that are known to have left gracefully. It also starts to complete any events that
// lack this information.
func (rs *Records) GracefulLeavers() map[string]bool {
	rs.explainRemovals()
	return rs.leftGracefully()
}

// explainRemovals completes the events for removals in the background, and then notifies watchers.
func (rs *Records) explainRemovals() {
	needsQuery := func(e publish.EventDocument) bool { return len(e.Removed) > 0 && rs.unexplained(&e) }
	if !slices.ContainsFunc(rs.events.since(0), needsQuery) || !rs.explaining.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer rs.explaining.Store(false)
		time.Sleep(time.Duration(rs.Rank()) * queryStagger) // Stagger the queries of the group's members.
		rs.Explain(context.Background(), 0)
		rs.Raise()
	}()
}
