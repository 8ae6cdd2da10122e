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

// Nodes holds all announcements of the cluster. Every daemon has a copy and keeps it on disk, so that announcements
// survive restarts and changes of leader.
type Nodes struct {
	dir     string
	log     zerolog.Logger
	changed func(down, outages []string) // receives the nodes to which announcements apply now
	survey  *survey.Survey
	Ask     func(ctx context.Context, daemon string) (*rpc.Expected, error)
	Tell    func(ctx context.Context, daemon string, of rpc.Scope, all *rpc.Expected) (*publish.VerifyDocument, error)

	comparing atomic.Bool // with another daemon

	mu      sync.Mutex // for those who change it
	now     atomic.Pointer[Words]
	unsaved atomic.Bool // it found no room on disk
}

// Words is an immutable snapshot of the announcements. The two kinds are independent, so that an outage announced for
// the whole cluster does not replace the announcement that one node is down for repair.
type Words struct {
	Heard   time.Time     // when the last announcement was made, in whole milliseconds; 1970 if there was none
	Down    Announcements // of nodes that are expected to be down
	Outages Announcements // of network outages
	Until   time.Time     // when the next announcement ends; zero if none applies
}

// New returns an empty set of announcements. It calls changed whenever the set may have changed.
func New(s *survey.Survey, log zerolog.Logger, changed func(down, outages []string)) *Nodes {
	return &Nodes{dir: s.Config.StateDir, log: log, changed: changed, survey: s}
}

// Load reads what an earlier daemon knew, or nothing: then others tell it.
func (e *Nodes) Load() {
	b, err := statedir.Read(e.dir, statedir.ExpectedFile)
	var all rpc.Expected
	if err == nil && json.Unmarshal(b, &all) == nil {
		_ = e.Take(&all)
	}
}

// Take adds what others know, or an operator says.
func (e *Nodes) Take(all *rpc.Expected) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	now, was := time.Now(), e.Words()
	down, err := was.Down.merge(all.Said, now)
	if err != nil {
		return err
	}
	outages, err := was.Outages.merge(all.Outages, now)
	if err != nil {
		return err
	}
	next := &Words{Heard: was.Heard, Down: down, Outages: outages, Until: down.nextEnd(now, outages.nextEnd(now, time.Time{}))}
	if all.Heard.After(next.Heard) {
		next.Heard = all.Heard
	}
	e.now.Store(next)
	e.changed(down.active(now), outages.active(now))
	err = e.save()
	if unsaved := err != nil; e.unsaved.Swap(unsaved) != unsaved && unsaved {
		e.log.Warn().Err(err).Msg("after a restart others have to tell which nodes are expected to be down")
	}
	return nil
}

func (e *Nodes) save() error {
	if err := statedir.Save(e.dir, statedir.ExpectedFile, e.All()); err != nil {
		return fmt.Errorf("save which nodes are expected to be down: %w", err)
	}
	return nil
}

// Pass notes that time goes on, and never waits. What found no room on disk is tried again.
func (e *Nodes) Pass() {
	if until := e.Words().Until; !until.IsZero() && !time.Now().Before(until) || e.unsaved.Load() {
		go func() { _ = e.Take(&rpc.Expected{}) }()
	}
}

// Words are what is known at this moment.
func (e *Nodes) Words() *Words {
	if w := e.now.Load(); w != nil {
		return w
	}
	return &Words{Heard: time.UnixMilli(0)}
}

// Heard is when the last word was said.
func (e *Nodes) Heard() time.Time { return e.Words().Heard }

// All is what this daemon knows, for others.
func (e *Nodes) All() *rpc.Expected {
	w := e.Words()
	return &rpc.Expected{Heard: w.Heard, Said: w.Down.list(), Outages: w.Outages.list()}
}

// Spread has a part of the cluster know what another daemon tells.
func (e *Nodes) Spread(ctx context.Context, of rpc.Scope, all *rpc.Expected) (*publish.VerifyDocument, error) {
	if err := e.Take(all); err != nil {
		return nil, err
	}
	return e.survey.Reach(ctx, of, func(ctx context.Context, daemon string, of rpc.Scope) (*publish.VerifyDocument, error) {
		return e.Tell(ctx, daemon, of, all)
	})
}

// Compare is for a daemon that answered, and said when it heard last: one that heard more than this one is
// asked, and one that heard less is told. It never waits.
func (e *Nodes) Compare(daemon string, heard time.Time) {
	own := e.Heard()
	if heard.Equal(own) || !e.comparing.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer e.comparing.Store(false)
		ctx, cancel := context.WithTimeout(context.Background(), survey.Patience[rpc.OfNode].One)
		defer cancel()
		if heard.Before(own) {
			_, _ = e.Tell(ctx, daemon, rpc.OfNode, e.All())
		} else if all, err := e.Ask(ctx, daemon); err == nil {
			_ = e.Take(all)
		}
	}()
}
