package apiserver

import (
	"context"

	"rollcall/view/publish"
)

// Source provides the data for the routes of membership. Its methods are called concurrently. Only methods that take a
// context may block. Returned values must not be modified afterwards by either side.
type Source interface {
	// Refresh updates the cached state of the node unless it is recent. It must not cause a noticeable delay.
	Refresh(ctx context.Context)
	// Inquiring returns a Source for one request with ask=1, which ends with ctx. Its methods View, Tree, Node and Group
	// add what only other groups know, and may wait briefly for their answers.
	Inquiring(ctx context.Context) Source

	// View returns the current view and the current state of its lease.
	View() publish.Document
	// Group describes the group with the given name or number. An empty string selects the local node's group, for
	// which more details are available. For any other group it finds the leader as Tree does.
	Group(ctx context.Context, which string) (publish.GroupDocument, error)
	// Tree describes all groups. It may briefly wait for another node to report their leaders.
	Tree(ctx context.Context) publish.TreeDocument
	// Diff returns the changes between two epochs that this node has installed and still remembers.
	Diff(from, to uint64) (publish.DiffDocument, error)
	// Verify asks the daemons of all nodes for their views and waits for the responses.
	Verify(ctx context.Context) (publish.VerifyDocument, error)
	// ViewSize returns the number of members of the view, which Verify asks.
	ViewSize() int
	// Status describes the local node and its daemon.
	Status(ctx context.Context) publish.StatusDocument
	// Node describes the named node, or the local node if name is empty. It returns false if the name is unknown.
	Node(ctx context.Context, name string) (publish.NodeDocument, bool)
	// Events returns the stored events whose number is greater than since, oldest first.
	Events(since uint64) []publish.EventDocument
	// Explain adds details to the events whose number is greater than since. It waits only briefly for other nodes.
	Explain(ctx context.Context, since uint64)
	// Stats returns the current counters.
	Stats() publish.StatsDocument
	// Version returns the daemon's version.
	Version() publish.VersionDocument
	// Changed returns a channel that is closed the next time the result of View or Events changes.
	Changed() <-chan struct{}
	// Expected returns the maintenance announcements that have not ended, oldest first.
	Expected() []publish.ExpectedNodes

	// Do executes an operator command that the Server has authorized. It returns when the command has been accepted or
	// rejected, without waiting for it to take effect. It should return early if ctx is done.
	Do(ctx context.Context, o publish.Order) error
	// Expect distributes an announcement that the Server has authorized, and returns warnings for the operator. PeerOf
	// returns the operator from ctx.
	Expect(ctx context.Context, o publish.Expectation) (warnings []string, err error)
}
