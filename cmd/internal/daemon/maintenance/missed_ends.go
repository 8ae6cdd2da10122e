package maintenance

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
)

// Announced nodes may come and go while this node is out of the cluster. Sync would not notice that, because an end does
// not change LastAnnounced. A node that joins while it awaits returns therefore fetches its leader's announcements.

// fetchPauses holds the pause before each fetch; see survey.CatchUp.
var fetchPauses = []time.Duration{0, 5 * time.Second, 25 * time.Second, time.Minute}

// fetchStagger limits a leader to 50 fetches per second if its whole group returns at once.
const fetchStagger = 20 * time.Millisecond

// fetchesMax is the number of groups that the only head node asks simultaneously.
const fetchesMax = 16

// stallMin is how much longer than its maximum sleep the event loop must pause for the daemon to count as stopped.
const stallMin = 2 * time.Second

// missedEnds holds the state of that fetch.
type missedEnds struct {
	due         chan struct{} // due gets a token if keepFetchingEnds must fetch.
	isPending   atomic.Bool   // isPending is set while a fetch is due or unfinished.
	incarnation atomic.Uint64 // incarnation is this node's incarnation, or 0 while its view is not valid.
	checkedAt   time.Time     // checkedAt is the time of the last call of noteRejoin, which alone uses it.
}

// noteRejoin requests a fetch if this node has joined since the last call, or if its view has become valid again. The
// members of a group that was cut off keep their incarnations. A daemon that was stopped has missed views too, although
// its kernel has kept the node in the cluster.
func (s *Store) noteRejoin() {
	wasStopped := time.Since(s.missed.checkedAt) >= protocol.MaxSleep(s.survey.Config.AgentGrace)+stallMin
	s.missed.checkedAt = time.Now()
	host := s.survey.Host()
	if host == nil || !host.Register.Valid(host.At) {
		s.missed.incarnation.Store(0)
		return
	}
	if current := host.Register.Incarnation; wasStopped || s.missed.incarnation.Load() != current {
		s.requestEnds()
		s.missed.incarnation.Store(current) // Answer must see the request first.
	}
}

// requestEnds requests a fetch, unless no announcement awaits an end. It does not block.
func (s *Store) requestEnds() {
	if !s.Snapshot().awaitsReturns {
		return
	}
	s.missed.isPending.Store(true)
	select {
	case s.missed.due <- struct{}{}:
	default:
	}
}

// keepFetchingEnds serves requestEnds until ctx ends.
func (s *Store) keepFetchingEnds(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.missed.due:
		}
		s.missed.isPending.Store(true)
		s.survey.CatchUp(ctx, fetchPauses, fetchStagger, func() survey.Answer {
			if !s.Snapshot().awaitsReturns {
				return survey.Final
			}
			if len(s.survey.Upstream()) == 0 && s.survey.Host().UpperStatus() != nil {
				return s.fetchFromGroups(ctx)
			}
			return s.survey.AskUpstream(ctx, s.fetchFrom)
		})
		s.missed.isPending.Store(len(s.missed.due) > 0)
	}
}

// fetchFromGroups merges the announcements of the other groups' leaders. The only head node has no daemon upstream, but
// lacks ends if it was restored from a backup. The result is never final, because further groups may rejoin.
func (s *Store) fetchFromGroups(ctx context.Context) survey.Answer {
	var leaders []string
	for _, group := range s.survey.Config.Groups {
		if daemons := s.survey.DaemonsOf(group.ID); len(daemons) > 0 && group.ID != s.survey.Config.OwnGroup().ID {
			leaders = append(leaders, daemons[0].RPC)
		}
	}
	s.fetchFromEach(ctx, leaders)
	return survey.Provisional
}

// fetchFromEach merges the announcements of several peers. It asks them concurrently, because the timeouts of silent
// peers would otherwise add up.
func (s *Store) fetchFromEach(ctx context.Context, daemons []string) {
	var fetches sync.WaitGroup
	slots := make(chan struct{}, fetchesMax)
	for _, daemon := range daemons {
		slots <- struct{}{}
		fetches.Go(func() {
			defer func() { <-slots }()
			limited, cancel := context.WithTimeout(ctx, survey.Timeouts[rpc.ScopeNode].One)
			defer cancel()
			s.fetchFrom(limited, daemon)
		})
	}
	fetches.Wait()
}

// fetchFrom merges the announcements of one peer.
func (s *Store) fetchFrom(ctx context.Context, daemon string) survey.Answer {
	all, err := s.Fetch(ctx, daemon)
	if err == nil {
		err = s.Merge(all)
	}
	switch {
	case err != nil:
		return survey.NoAnswer
	case all.Provisional:
		return survey.Provisional
	}
	return survey.Final
}

// Answer returns the announcements for a peer that fetches them. A founder's answer is always final, because the founders
// would otherwise wait for each other after a restart of the cluster, and all nodes would wait with them.
func (s *Store) Answer() *rpc.Announcements {
	isAway := s.missed.incarnation.Load() == 0 && s.Snapshot().awaitsReturns // Its own fetch has yet to start.
	isProvisional := (isAway || s.missed.isPending.Load()) && !s.survey.Config.Founder()
	all := s.All()
	all.Provisional = isProvisional
	return all
}
