// Package maintenance stores what operators have announced about nodes: that they will be down, or that their network
// will have an outage.
package maintenance

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/view/publish"
)

// Store holds all announcements of the cluster. Every daemon has a copy and keeps it on disk, so that announcements
// survive restarts and changes of leader.
type Store struct {
	dir     string
	log     zerolog.Logger
	changed func(down, outages []string) // receives the nodes to which announcements apply now
	survey  *survey.Survey
	Fetch   func(ctx context.Context, daemon string) (*rpc.Announcements, error)
	Push    func(ctx context.Context, daemon string, of rpc.Scope, all *rpc.Announcements) (*publish.VerifyDocument, error)

	syncing atomic.Bool // whether a synchronization with a peer is in progress

	mu      sync.Mutex // serializes updates
	current atomic.Pointer[Snapshot]
	unsaved atomic.Bool // whether the last write to disk failed
}

// Snapshot is an immutable copy of the announcements. The two kinds are independent, so that an outage announced for
// the whole cluster does not replace the announcement that one node is down for repair.
type Snapshot struct {
	LastAnnounced time.Time     // when the last announcement was made, in whole milliseconds; 1970 if there was none
	Down          Announcements // of nodes that are expected to be down
	Outages       Announcements // of network outages
	Until         time.Time     // when the next announcement ends; zero if none applies
}

// New returns an empty set of announcements. It calls changed whenever the set may have changed.
func New(s *survey.Survey, sender *rpc.Sender, log zerolog.Logger, changed func(down, outages []string)) *Store {
	return &Store{dir: s.Config.StateDir, log: log, changed: changed, survey: s, Fetch: sender.FetchAnnouncements, Push: sender.PushAnnouncements}
}

// Load reads the announcements from disk. If that fails, the daemon later gets them from its peers.
func (e *Store) Load() {
	b, err := statedir.Read(e.dir, statedir.ExpectedFile)
	var all rpc.Announcements
	if err == nil && json.Unmarshal(b, &all) == nil {
		_ = e.Merge(&all)
	}
}

// Merge adds announcements from a peer or an operator, and saves the result.
func (e *Store) Merge(all *rpc.Announcements) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	now, previous := time.Now(), e.Snapshot()
	down, err := previous.Down.merge(all.Down, now)
	if err != nil {
		return err
	}
	outages, err := previous.Outages.merge(all.Outages, now)
	if err != nil {
		return err
	}
	next := &Snapshot{LastAnnounced: previous.LastAnnounced, Down: down, Outages: outages, Until: down.nextEnd(now, outages.nextEnd(now, time.Time{}))}
	if all.LastAnnounced.After(next.LastAnnounced) {
		next.LastAnnounced = all.LastAnnounced
	}
	e.current.Store(next)
	e.changed(down.active(now), outages.active(now))
	err = e.save()
	if unsaved := err != nil; e.unsaved.Swap(unsaved) != unsaved && unsaved {
		e.log.Warn().Err(err).Msg("failed to save the maintenance announcements; after a restart the daemon must fetch them from its peers")
	}
	return nil
}

func (e *Store) save() error {
	if err := statedir.Save(e.dir, statedir.ExpectedFile, e.All()); err != nil {
		return fmt.Errorf("save the maintenance announcements: %w", err)
	}
	return nil
}

// Tick expires announcements and retries a failed write. It does not block.
func (e *Store) Tick() {
	if until := e.Snapshot().Until; !until.IsZero() && !time.Now().Before(until) || e.unsaved.Load() {
		go func() { _ = e.Merge(&rpc.Announcements{}) }()
	}
}

// Snapshot returns the current announcements.
func (e *Store) Snapshot() *Snapshot {
	if w := e.current.Load(); w != nil {
		return w
	}
	return &Snapshot{LastAnnounced: time.UnixMilli(0)}
}

// LastAnnounced returns the time of the newest announcement.
func (e *Store) LastAnnounced() time.Time { return e.Snapshot().LastAnnounced }

// All returns the announcements in the form that daemons exchange and store.
func (e *Store) All() *rpc.Announcements {
	w := e.Snapshot()
	return &rpc.Announcements{LastAnnounced: w.LastAnnounced, Down: w.Down.list(), Outages: w.Outages.list()}
}

// Spread merges announcements from a peer and forwards them to all nodes of a scope.
func (e *Store) Spread(ctx context.Context, of rpc.Scope, all *rpc.Announcements) (*publish.VerifyDocument, error) {
	if err := e.Merge(all); err != nil {
		return nil, err
	}
	return e.survey.FanOut(ctx, of, func(ctx context.Context, daemon string, of rpc.Scope) (*publish.VerifyDocument, error) {
		return e.Push(ctx, daemon, of, all)
	})
}

// Sync compares the time of a peer's newest announcement with this daemon's. It fetches the peer's announcements if
// they are newer, and pushes its own if they are older. It does not block.
func (e *Store) Sync(daemon string, peerTime time.Time) {
	own := e.LastAnnounced()
	if peerTime.Equal(own) || !e.syncing.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer e.syncing.Store(false)
		ctx, cancel := context.WithTimeout(context.Background(), survey.Timeouts[rpc.OfNode].One)
		defer cancel()
		if peerTime.Before(own) {
			_, _ = e.Push(ctx, daemon, rpc.OfNode, e.All())
		} else if all, err := e.Fetch(ctx, daemon); err == nil {
			_ = e.Merge(all)
		}
	}()
}
