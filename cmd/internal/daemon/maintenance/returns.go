package maintenance

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/rpc"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// An announcement with UntilBack ends for each node when that node is back. All daemons see the same views, so each one
// ends it by itself and sends no message. It stores the end like a newer announcement, which therefore also reaches
// the daemons that fetch the announcements later.

// TimeToGoDown is how long an announced node may remain a member without a reboot. Afterwards it counts as back,
// because an announcement would otherwise hide every crash of a node that was never switched off.
const TimeToGoDown = 15 * time.Minute

// returnWatch holds the state of the search for nodes that are back.
type returnWatch struct {
	due     chan struct{}              // due gets a token if Run must check the view.
	settled atomic.Pointer[checkInput] // settled is the last input in which no announced node was a member.

	// knownSince holds when this daemon learned of each announcement, by its At in ns. Only Run uses it.
	knownSince map[int64]time.Time
}

// checkInput holds the values on which the result of a check depends.
type checkInput struct {
	view          *view.ClusterView
	announcements *Snapshot
}

// BootsOf returns the boot identity of each named node that is a member, for rpc.Announcement.Boots. Any other node is
// down already, so it is back as soon as it joins, even without a reboot.
func BootsOf(in *snapshot.View, names []string) map[string]uint32 {
	known := map[string]uint32{}
	for m := range in.Cluster.Top.All() {
		known[m.Name] = m.Boot()
	}
	return selectBoots(known, names)
}

// selectBoots returns the entries of boots for the named nodes, or nil if there are none.
func selectBoots(boots map[string]uint32, names []string) (selected map[string]uint32) {
	for _, name := range names {
		if boot, isKnown := boots[name]; isKnown {
			if selected == nil {
				selected = map[string]uint32{}
			}
			selected[name] = boot
		}
	}
	return selected
}

// awaitsReturns reports whether any announcement lasts until its nodes are back.
func (a Announcements) awaitsReturns() bool {
	for _, entry := range a {
		if entry.UntilBack {
			return true
		}
	}
	return false
}

// CheckReturns makes Run end the announcements of the nodes that are back. It does not block.
func (s *Store) CheckReturns() {
	s.noteRejoin()
	announcements := s.Snapshot()
	if !announcements.awaitsReturns {
		return
	}
	in, settled := s.survey.Installed(), s.returns.settled.Load()
	if in == nil || (settled != nil && *settled == checkInput{in.Cluster, announcements}) {
		return
	}
	select {
	case s.returns.due <- struct{}{}:
	default:
	}
}

// Run does the work of CheckReturns until ctx ends.
func (s *Store) Run(ctx context.Context) {
	var fetcher sync.WaitGroup
	defer fetcher.Wait()
	fetcher.Go(func() { s.keepFetchingEnds(ctx) })
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.returns.due:
		}
		current := s.survey.Installed().Cluster
		if isValid, _ := s.survey.Lease(current); !isValid { // An outdated view may list a node that is off.
			continue
		}
		s.endReturned(current, time.Now())
	}
}

// endReturned ends the announcements of the members of a valid view that are back.
func (s *Store) endReturned(current *view.ClusterView, now time.Time) {
	announcements, isSettled := s.Snapshot(), true
	s.returns.noteAnnouncements(announcements.Down, now)
	returned := map[*rpc.Announcement][]string{}
	for m := range current.Top.All() {
		entry := announcements.Down[m.Name]
		if entry == nil || !entry.UntilBack {
			continue
		}
		isSettled = false
		if hasBooted(entry, m) || now.Sub(s.returns.knownSince[entry.At.UnixNano()]) >= TimeToGoDown {
			returned[entry] = append(returned[entry], m.Name)
		}
	}
	if isSettled {
		s.returns.settled.Store(&checkInput{current, announcements})
	}
	var ends []rpc.Announcement
	for entry, names := range returned {
		ends = append(ends, endOf(entry, names))
	}
	if len(ends) > 0 {
		_ = s.Merge(&rpc.Announcements{Down: ends}) // The names are valid, because they come from a view.
	}
}

// noteAnnouncements updates knownSince. TimeToGoDown counts from then, because the clocks of hosts may differ.
func (w *returnWatch) noteAnnouncements(all Announcements, now time.Time) {
	knownSince := map[int64]time.Time{}
	for _, entry := range all {
		if at := entry.At.UnixNano(); entry.UntilBack {
			knownSince[at] = w.knownSince[at]
			if knownSince[at].IsZero() {
				knownSince[at] = now
			}
		}
	}
	w.knownSince = knownSince
}

// hasBooted reports whether a member has booted since an announcement. A new incarnation does not prove that, because
// the nodes of a group rejoin if most of them lose power, even those that are about to lose it too.
func hasBooted(entry *rpc.Announcement, m view.Identity) bool {
	before, wasKnown := entry.Boots[m.Name]
	return !wasKnown || (before != 0 && m.Boot() != 0 && m.Boot() != before)
}

// endOf returns the record that ends an announcement for some nodes. It is the same on every daemon. It is newer than
// that announcement, but older than the next one, because operators' announcements are a millisecond apart.
func endOf(entry *rpc.Announcement, names []string) rpc.Announcement {
	return rpc.Announcement{Nodes: hostlist.Fold(names), Expected: publish.Expected{At: entry.At.Add(time.Nanosecond)}, Forget: entry.Forget}
}

// isEnd reports whether endOf has returned the record.
func isEnd(entry *rpc.Announcement) bool { return entry.Until.IsZero() }
