// Package snapshot is what the daemon's loop shows to everybody else: the host, and the views that it installed.
// Nothing that is shown changes any more.
package snapshot

import (
	"errors"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

// Board has what the loop showed last. Anybody may read it, and never waits for the loop.
type Board struct {
	publish.Signal // raised when there is something new

	Config   *config.Config
	Register func() control.Register // of this moment: the kernel extends the lease while the loop sleeps
	Now      func() control.Time
	Epochs   Epochs
	Stuck    Notice // what the loop itself waits for, and all that it does with it

	host atomic.Pointer[Host]
	view atomic.Pointer[View]
}

// Notice is a line of text, or none, that any goroutine may set.
type Notice struct{ text atomic.Pointer[string] }

// Set replaces it; an empty one says that there is none.
func (n *Notice) Set(text string) { n.text.Store(&text) }

// Text is empty where there is none.
func (n *Notice) Text() string {
	if text := n.text.Load(); text != nil {
		return *text
	}
	return ""
}

// ErrNoView is what is said of a view where there is none.
var ErrNoView = errors.New("this node has no view yet: rollcall status says what it waits for")

// Seen is the host as the loop last saw it; nil: it did not look yet.
func (b *Board) Seen() *Host { return b.host.Load() }

// Show replaces it.
func (b *Board) Show(s *Host) { b.host.Store(s) }

// Installed is the newest view; nil: there is none yet.
func (b *Board) Installed() *View { return b.view.Load() }

// Install replaces it.
func (b *Board) Install(in *View) { b.view.Store(in) }

// Learn has a view with more of the past in the place of the same one.
func (b *Board) Learn(now, more *View) { b.view.CompareAndSwap(now, more) }

// Lease tells whether v may be trusted now, and for how long. Of a cluster of several groups the
// register knows the epoch from the beats.
func (b *Board) Lease(v *view.ClusterView) (valid bool, left time.Duration) {
	r, now := b.Register(), b.Now()
	if v == nil || !r.Valid(now) || r.Instance != v.Instance {
		return false, 0
	}
	if v.Top.Level == 0 && r.Committed.Seq > v.Epoch() || v.Top.Level > 0 && r.Outdates(v.Epoch(), v.Hash()) {
		return false, 0
	}
	return true, min(r.LeaseUntil, r.UpperUntil).Since(now)
}

// Behind tells whether the kernel knows of a newer view than the one that was installed.
func (b *Board) Behind() bool {
	if r := b.Register(); !r.Valid(b.Now()) {
		return false
	}
	in := b.Installed()
	if in == nil {
		return true
	}
	valid, _ := b.Lease(in.Cluster)
	return !valid
}

// Own is this node's place in its group; empty until somebody has looked.
func (b *Board) Own() *control.Status {
	if seen := b.Seen(); seen != nil {
		return &seen.Status.Group
	}
	return &control.Status{}
}

// Rank is how many slots of the group come before this node's.
func (b *Board) Rank() int { return int(b.Own().Slot) }

// Seats are those of this node's group, as far as they are known.
func (b *Board) Seats() []control.Seat {
	if own := b.Own(); own.Roster != nil {
		return own.Roster.Seats
	}
	return nil
}

// Seat is that of a node among them; nil: it has none.
func (b *Board) Seat(name string) *control.Seat {
	if own := b.Own(); own.Roster != nil {
		return own.Roster.Named(name)
	}
	return nil
}
