// Package snapshot holds the state that the daemon's event loop publishes to its other goroutines: the status of the
// host and the installed views. Published values are immutable, so readers need no locks. Read state.go first.
package snapshot

import (
	"errors"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/wakeup"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// State holds the values that the event loop published last. Any goroutine may read it without waiting for the loop.
type State struct {
	wakeup.Signal // Signal is raised whenever the state changes.

	Config *config.Config
	// Register reads the current acceptor state from the data plane. It is not cached, because the kernel extends the
	// lease while the loop sleeps.
	Register func() rules.Register
	Now      func() rules.Time
	Epochs   Epochs
	Stuck    Notice // Stuck describes what blocks the event loop, if anything does.
	// ConfigProblem describes why the configuration does not fit the view, if it does not.
	ConfigProblem Notice
	// StateDirProblem describes why a founder's record will not survive a reboot, if it will not.
	StateDirProblem Notice

	// Withdrawn is the last view of a cluster that this node has given up. No lease makes it valid again.
	Withdrawn atomic.Pointer[view.ClusterView]

	host     atomic.Pointer[Host]
	view     atomic.Pointer[View]
	findings atomic.Pointer[Findings]
}

// Notice is an optional line of text that any goroutine may set or read.
type Notice struct{ text atomic.Pointer[string] }

// Set replaces the text. An empty string clears the notice.
func (n *Notice) Set(text string) { n.text.Store(&text) }

// Text returns the text, or "" if the notice is not set.
func (n *Notice) Text() string {
	if text := n.text.Load(); text != nil {
		return *text
	}
	return ""
}

// ErrNoView is returned by queries that need a view before the node has installed one.
var ErrNoView = errors.New("this node has no view yet; run `rollcall status` to see what it is waiting for")

// Host returns the latest snapshot of the host, or nil before the first one.
func (state *State) Host() *Host { return state.host.Load() }

// SetHost publishes a snapshot of the host.
func (state *State) SetHost(s *Host) { state.host.Store(s) }

// Installed returns the newest view, or nil before the first one.
func (state *State) Installed() *View { return state.view.Load() }

// Install publishes a view.
func (state *State) Install(in *View) { state.view.Store(in) }

// ReplaceView swaps current for a copy with a more complete history. It returns false and does nothing if another view
// has been installed meanwhile.
func (state *State) ReplaceView(current, extended *View) bool {
	return state.view.CompareAndSwap(current, extended)
}

// Lease reports whether v may be trusted now, and for how much longer. In a cluster with several groups, the register
// learns the current epoch from heartbeats.
func (state *State) Lease(v *view.ClusterView) (valid bool, left time.Duration) {
	r, now := state.Register(), state.Now()
	if v == nil || v == state.Withdrawn.Load() || !r.Valid(now) || r.Instance != v.Instance {
		return false, 0
	}
	if v.Top.Level == 0 && r.Committed.Seq > v.Epoch() || v.Top.Level > 0 && r.Outdates(v.Epoch(), v.Hash()) {
		return false, 0
	}
	return true, min(r.LeaseUntil, r.UpperUntil).Since(now)
}

// Behind reports whether the kernel knows of a newer view than the installed one.
func (state *State) Behind() bool {
	if r := state.Register(); !r.Valid(state.Now()) {
		return false
	}
	in := state.Installed()
	if in == nil {
		return true
	}
	valid, _ := state.Lease(in.Cluster)
	return !valid
}

// GroupStatus returns this node's status in its own group. The result is empty before the first snapshot.
func (state *State) GroupStatus() *protocol.Status {
	if host := state.Host(); host != nil {
		return &host.Status.Group
	}
	return &protocol.Status{}
}

// Rank returns this node's slot number. Members use it to stagger their requests.
func (state *State) Rank() int { return int(state.GroupStatus().Slot) }

// RosterEntries returns the roster of this node's group, or nil if it is not known.
func (state *State) RosterEntries() []rules.Entry {
	if own := state.GroupStatus(); own.Roster != nil {
		return own.Roster.Entries
	}
	return nil
}

// RosterEntry returns the named node's entry in that roster, or nil.
func (state *State) RosterEntry(name string) *rules.Entry {
	if own := state.GroupStatus(); own.Roster != nil {
		return own.Roster.Named(name)
	}
	return nil
}
