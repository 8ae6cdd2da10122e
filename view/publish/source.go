package publish

import (
	"context"
	"errors"
	"sync"
)

// ErrUnsaved is wrapped by a Source that has carried out a command but failed to store it. A Server then responds with
// status 507.
var ErrUnsaved = errors.New("the command is in effect, but a restart of the daemon would undo it, because it is not saved")

// Source provides the data that a Server serves. Its methods are called concurrently. Only methods that take a context
// may block. Returned values must not be modified afterwards by either side.
type Source interface {
	// View returns the current view and the current state of its lease.
	View() Document
	// Group describes the group with the given name or number. An empty string selects the local node's group, for
	// which more details are available. For any other group it finds the leader as Tree does.
	Group(ctx context.Context, which string) (GroupDocument, error)
	// Tree describes all groups. It may briefly wait for another node to report their leaders.
	Tree(ctx context.Context) TreeDocument
	// Diff returns the changes between two epochs that this node has installed and still remembers.
	Diff(from, to uint64) (DiffDocument, error)
	// Verify asks the daemons of all nodes for their views and waits for the responses.
	Verify(ctx context.Context) (VerifyDocument, error)
	// Status describes the local node and its daemon.
	Status(ctx context.Context) StatusDocument
	// Node describes the named node, or the local node if name is empty. It returns false if the name is unknown.
	Node(ctx context.Context, name string) (NodeDocument, bool)
	// Events returns the stored events whose number is greater than since, oldest first.
	Events(since uint64) []EventDocument
	// Stats returns the current counters.
	Stats() StatsDocument
	// Version returns the daemon's version.
	Version() VersionDocument
	// Changed returns a channel that is closed the next time the result of View or Events changes. Signal implements
	// this method.
	Changed() <-chan struct{}
	// Do executes an operator command that the Server has authorized. It returns when the command has been accepted or
	// rejected, without waiting for it to take effect. It should return early if ctx is done.
	Do(ctx context.Context, o Order) error
}

// Explainer is implemented by a Source that can fetch further details of its events from other nodes.
type Explainer interface {
	// Explain adds details to the events whose number is greater than since. It waits only briefly for other nodes.
	Explain(ctx context.Context, since uint64)
}

// Looker is implemented by a Source that caches node state and can refresh it on demand.
type Looker interface {
	// Look refreshes the cached state unless it is recent. It must not cause a noticeable delay.
	Look(ctx context.Context)
}

// Verb names an operator command.
type Verb string

// These are the operator commands. Each is sent as a POST request to /v1/ followed by its value.
const (
	// Leave makes this node leave the cluster gracefully. A leader transfers its leadership first.
	Leave Verb = "leave"
	// Join makes this node rejoin after it has left.
	Join Verb = "join"
	// Shutdown ends the current instance of the cluster on all nodes.
	Shutdown Verb = "shutdown"
	// Found declares that the instance Order.Abandon is permanently lost, so that the founders can bootstrap the next
	// one.
	Found Verb = "found"

	// ReloadKeys makes the daemon read its key file again.
	ReloadKeys Verb = "reload-keys"
	// Readmit ends the quarantine or probation of Order.Node.
	Readmit Verb = "readmit"
	// Recover declares that the unreachable top-level voters have failed, so that the cluster continues without them.
	Recover Verb = "recover"
)

// Order is an operator command with its arguments.
type Order struct {
	Verb Verb
	// Abandon is the instance that Found abandons.
	Abandon uint32
	// Force makes Found proceed even if members report that the instance has a leader. It makes Shutdown end the instance
	// without the acknowledgment of a quorum.
	Force bool
	// Node is the node that Readmit applies to.
	Node string
	// UntilStart makes Leave last only until the daemon starts again, for example after a reboot. Without it, the node
	// stays out until Join.
	UntilStart bool
	// By is the caller. The Server fills it in.
	By Peer
}

// Signal notifies any number of goroutines of a change. The zero value is ready to use.
type Signal struct {
	mu sync.Mutex
	c  chan struct{}
}

// Changed returns a channel that the next call of Raise closes. To avoid missing a change, call Changed before reading
// the state that the signal refers to.
func (s *Signal) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

// Raise wakes all waiting goroutines. It does not block.
func (s *Signal) Raise() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}
