// Package maintenance stores what operators have announced about nodes: that they will be down, or that their network
// will have an outage.
package maintenance

import (
	"context"
	"encoding/json"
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
	Writer  *statedir.Writer[*Snapshot]  // saves the announcements; the daemon runs and closes it
	changed func(down, outages []string) // receives the nodes to which announcements apply now
	survey  *survey.Survey
	Fetch   func(ctx context.Context, daemon string) (*rpc.Announcements, error)
	Push    func(ctx context.Context, daemon string, of rpc.Scope, all *rpc.Announcements) (*publish.VerifyDocument, error)

	skew    time.Duration // added to the wall clock; only tests set it
	syncing atomic.Bool   // whether a synchronization with a peer is in progress

	returns returnWatch
	missed  missedEnds

	disk    sync.Mutex // serializes writes, which may be slow
	mu      sync.Mutex // serializes updates
	current atomic.Pointer[Snapshot]
}

// Snapshot is an immutable copy of the announcements. The kinds are independent, so that an outage announced for the
// whole cluster does not replace the announcement that one node is down for repair.
type Snapshot struct {
	LastAnnounced time.Time     // when the last announcement was made, in whole milliseconds; 1970 if there was none
	Down          Announcements // of nodes that are expected to be down
	Outages       Announcements // of network outages
	Findings      Announcements // of acknowledged findings, by ID
	Until         time.Time     // when the next announcement ends; zero if none applies
	from          time.Time     // the reading of the wall clock for which Until was computed
	awaitsReturns bool          // whether any announcement lasts until its nodes are back
}

// New returns an empty set of announcements. It calls changed whenever the set may have changed.
func New(s *survey.Survey, sender *rpc.Sender, log zerolog.Logger, changed func(down, outages []string)) *Store {
	store := newStore(s.Config.StateDir, log, changed)
	store.survey, store.Fetch, store.Push = s, sender.FetchAnnouncements, sender.PushAnnouncements
	return store
}

func newStore(dir string, log zerolog.Logger, changed func(down, outages []string)) *Store {
	s := &Store{dir: dir, changed: changed, returns: returnWatch{due: make(chan struct{}, 1)}}
	s.missed.due = make(chan struct{}, 1)
	s.Writer = statedir.NewWriter(func(*Snapshot) error { return s.save() }, func(err error) {
		log.Warn().Err(err).Msg("failed to save the maintenance announcements; after a restart the daemon must fetch them from its peers")
	})
	return s
}

// save writes the current announcements.
func (s *Store) save() error {
	s.disk.Lock()
	defer s.disk.Unlock()
	return statedir.Save(s.dir, statedir.ExpectedFile, s.All())
}

// AwaitSaved returns an error for the operator unless the current announcements reach the disk in time.
func (s *Store) AwaitSaved(ctx context.Context) error {
	written := make(chan error, 1)
	go func() { written <- s.save() }()
	return statedir.AwaitWrite(ctx, s.dir, written)
}

// Load reads the announcements from disk. If that fails, the daemon later gets them from its peers.
func (s *Store) Load() {
	b, err := statedir.Read(s.dir, statedir.ExpectedFile)
	var all rpc.Announcements
	if err == nil && json.Unmarshal(b, &all) == nil {
		_ = s.Merge(&all)
	}
}

// Merge adds announcements from a peer or an operator, and saves the result in the background.
func (s *Store) Merge(all *rpc.Announcements) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, previous := s.now(), s.Snapshot()
	last := previous.LastAnnounced
	if all.LastAnnounced.After(last) {
		last = all.LastAnnounced
	}
	horizon := horizonOf(now, last)
	down, err := previous.Down.merge(all.Down, horizon)
	if err != nil {
		return err
	}
	outages, err := previous.Outages.merge(all.Outages, horizon)
	if err != nil {
		return err
	}
	findings, err := previous.Findings.merge(all.Findings, horizon)
	if err != nil {
		return err
	}
	next := &Snapshot{
		LastAnnounced: last, Down: down, Outages: outages, Findings: findings, from: now, awaitsReturns: down.awaitsReturns(),
		Until: down.nextEnd(now, outages.nextEnd(now, findings.nextEnd(now, time.Time{}))),
	}
	s.current.Store(next)
	s.changed(down.active(now), outages.active(now))
	s.Writer.Put(next)
	return nil
}

// now reads the wall clock. It omits the monotonic reading, which would hide a step of the clock from comparisons.
func (s *Store) now() time.Time { return time.Now().Add(s.skew).Round(0) }

// Tick expires announcements, and revives them if the clock has been set back. It does not block.
func (s *Store) Tick() {
	if current, now := s.Snapshot(), s.now(); now.Before(current.from) || !current.Until.IsZero() && !now.Before(current.Until) {
		go func() { _ = s.Merge(&rpc.Announcements{}) }()
	}
}

// Snapshot returns the current announcements.
func (s *Store) Snapshot() *Snapshot {
	if w := s.current.Load(); w != nil {
		return w
	}
	return &Snapshot{LastAnnounced: time.UnixMilli(0)}
}

// LastAnnounced returns the time of the newest announcement.
func (s *Store) LastAnnounced() time.Time { return s.Snapshot().LastAnnounced }

// All returns the announcements in the form that daemons exchange and store.
func (s *Store) All() *rpc.Announcements { return s.Snapshot().all() }

func (s *Snapshot) all() *rpc.Announcements {
	return &rpc.Announcements{LastAnnounced: s.LastAnnounced, Down: s.Down.list(), Outages: s.Outages.list(), Findings: s.Findings.list()}
}

// Spread merges announcements from a peer and forwards them to all nodes of a scope.
func (s *Store) Spread(ctx context.Context, of rpc.Scope, all *rpc.Announcements) (*publish.VerifyDocument, error) {
	if err := s.Merge(all); err != nil {
		return nil, err
	}
	return s.survey.FanOut(ctx, of, func(ctx context.Context, daemon string, of rpc.Scope) (*publish.VerifyDocument, error) {
		return s.Push(ctx, daemon, of, all)
	})
}

// Sync compares the time of a peer's newest announcement with this daemon's. It fetches the peer's announcements if
// they are newer, and pushes its own if they are older. It does not block.
func (s *Store) Sync(daemon string, peerTime time.Time) {
	own := s.LastAnnounced()
	if peerTime.Equal(own) || !s.syncing.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer s.syncing.Store(false)
		ctx, cancel := context.WithTimeout(context.Background(), survey.Timeouts[rpc.ScopeNode].One)
		defer cancel()
		if peerTime.Before(own) {
			_, _ = s.Push(ctx, daemon, rpc.ScopeNode, s.All())
		} else if s.fetchFrom(ctx, daemon) == survey.Provisional {
			s.requestEnds()
		}
	}()
}
