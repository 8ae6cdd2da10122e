package history

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// Records holds the events of this node and its cluster, and the times at which nodes joined and left. Both survive a
// restart of the daemon.
type Records struct {
	*survey.Survey
	log              zerolog.Logger
	QueryChange      func(ctx context.Context, leader string, c rpc.Change) (*publish.EventDocument, error)
	QueryMemberTimes func(ctx context.Context, daemon string) (*rpc.MemberTimes, error)

	recorder *recorder
	events   eventLog
	// topMembers is the top level as of the last installed view. It is nil if this node is not a member of that level.
	topMembers         TopMembers
	recordedTopMembers TopMembers // recordedTopMembers is the top level as of the last recorded epoch.

	// saved is the last view that a previous daemon saved. It is zero once this daemon has installed a view.
	saved pastView
	// leftAt is the snapshot.Moment at which this node last left the cluster, or 0.
	leftAt atomic.Int64
	// isBehind gets a token if catchUp must ask the groups, and isUnsaved gets one whenever the history changes.
	isBehind, isUnsaved chan struct{}
	// lacksTimes gets a token if keepFetching must query peers.
	lacksTimes chan struct{}
	// missedChanges is the difference between previousView and this daemon's first view.
	missedChanges *publish.DiffDocument
	// leavers holds the argument of NoteLeavers until the next view is installed.
	leavers []protocol.Leaver

	// lacksHistory is set until keepFetching ends, if the first view lacks a join time or if the cluster has had views
	// between the previous daemon's last and that one.
	lacksHistory  atomic.Bool
	isCatchingUp  atomic.Bool // whether catchUp is running or due
	explaining    atomic.Bool // whether explainRemovals is running
	askedForTimes atomic.Bool // whether keepFetching has finished its first fetch
}

// New returns Records with the state that the previous daemon saved.
func New(s *survey.Survey, sender *rpc.Sender, log zerolog.Logger) *Records {
	r := &Records{
		Survey: s, log: log, QueryChange: sender.QueryChange, QueryMemberTimes: sender.QueryMemberTimes,
		saved: loadMemberTimes(s.Config), isBehind: make(chan struct{}, 1), isUnsaved: make(chan struct{}, 1),
		lacksTimes: make(chan struct{}, 1),
	}
	r.recorder = newRecorder(r.Add, r.queryLeader, r.Rank)
	r.events.load(s.Config.StateDir, s.Config.Cluster, time.Now())
	return r
}

// Run completes the events and the history, and writes them to disk until ctx ends.
func (rs *Records) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { rs.recorder.run(ctx) })
	tasks.Go(func() { rs.keepCatchingUp(ctx) })
	tasks.Go(func() { rs.keepFetching(ctx) })
	tasks.Go(func() { rs.keepSaving(ctx) })
	rs.events.runWriter(ctx, rs.logSaveError)
}

// Close writes the remaining events and the member times to disk.
func (rs *Records) Close() {
	rs.recorder.flush()
	if err := rs.events.flush(); err != nil {
		rs.logSaveError(err)
	}
	if err := rs.saveMemberTimes(true); err != nil {
		rs.log.Warn().Err(err).Msg("failed to save the times at which nodes joined")
	}
}

func (rs *Records) logSaveError(err error) {
	rs.log.Warn().Err(err).Msg("failed to save events; they will be lost when the daemon restarts")
}

// InstallView adds the join and leave times to a view and publishes it, with the top-level members as of that view. For
// a daemon's first view it returns the nodes that were removed since the previous daemon's last view.
//
// The protocol reports all members of a daemon's first view as having just joined, even if the host has held that view
// for a long time. InstallView corrects that from the saved state.
func (rs *Records) InstallView(next *snapshot.View, topMembers TopMembers) (removed []string) {
	rs.topMembers = topMembers
	in := rs.withHistory(next).WithLeavers(rs.leavers)
	rs.leavers = nil
	if rs.Installed() == nil {
		in = rs.withOriginalTime(in)
		rs.Epochs.Resume(rs.previousView())
		if rs.missedChanges = in.ChangesSince(rs.previousView()); rs.missedChanges != nil {
			removed = rs.missedChanges.Removed
		}
		hasMissedViews := rs.missedChanges != nil || (rs.saved.View != nil && in.WasAwaySince(rs.saved.View))
		rs.lacksHistory.Store(hasMissedViews || in.HasUnknownJoinTimes())
		if rs.mustCatchUp(in) {
			rs.startCatchUp()
		}
	} else if rs.hasRejoined(in) {
		rs.startCatchUp()
	}
	rs.Install(in)
	rs.saved = pastView{}
	rs.Epochs.Add(in.Cluster)
	rs.scheduleSave()
	return removed
}

// previousView returns the last view of the previous daemon, or nil unless that daemon stopped gracefully in this boot.
func (rs *Records) previousView() *snapshot.View {
	if rs.saved.hasGap {
		return nil
	}
	return rs.saved.View
}

// NoteLeavers records that nodes left gracefully. If a view comes with them, call InstallView afterwards, so that no
// reader sees that view without the reason.
func (rs *Records) NoteLeavers(leavers []protocol.Leaver) {
	rs.leavers = leavers
	if in := rs.Installed(); in != nil {
		rs.Install(in.WithLeavers(leavers))
		rs.scheduleSave()
		rs.Raise()
	}
}

// withOriginalTime returns a daemon's first view with the time at which the host originally installed it, if a previous
// daemon recorded that.
func (rs *Records) withOriginalTime(in *snapshot.View) *snapshot.View {
	previous := rs.events.installed(in.Cluster.Instance, in.Cluster.Epoch(), publish.Hex(in.Cluster.Hash()))
	if previous == nil {
		return in
	}
	since := *in
	since.At = previous.At
	if ago := uint64(rs.Now().Since(rules.Time(previous.InstallNS))); ago < in.MonoNS {
		since.MonoNS -= ago
	}
	return &since
}

// Event records a protocol event. hash is the hash of the installed view, or 0 for other kinds of event.
func (rs *Records) Event(e *protocol.Event, hash uint64) {
	d := rs.eventDocument(e, hash, rs.Now(), time.Now())
	if e.Kind == protocol.EventLeft && e.Level == 0 {
		rs.leftAt.Store(int64(snapshot.MomentOf(time.Now())))
		rs.scheduleSave()
	}
	if isMultiGroupEpoch(&d) {
		before := rs.recordedTopMembers
		rs.recordedTopMembers = rs.topMembers
		d.Why = rs.describeEpoch(&d, rs.recordedTopMembers.describeChanges(before))
	}
	if in := rs.Installed(); in != nil && d.Hash == publish.Hex(in.Cluster.Hash()) {
		d.At = in.At
	}
	if rs.adjustFirstView(&d) {
		rs.recorder.add(d)
	}
}

// adjustFirstView rewrites the event for a daemon's first view so that it lists only the changes since the previous
// daemon. It returns false if the view has already been recorded.
func (rs *Records) adjustFirstView(d *publish.EventDocument) bool {
	if d.Kind != protocol.EventInstalled.String() || d.From != 0 || d.Hash == "" {
		return true
	}
	if rs.events.installed(d.Instance, d.To, d.Hash) != nil {
		return false
	}
	if c := rs.missedChanges; c != nil && d.Top && d.To == c.To {
		d.From, d.Joined, d.Removed = c.From, slices.Concat(c.Joined, c.Restarted), slices.Concat(c.Removed, c.Restarted)
	}
	return true
}

// eventDocument converts a protocol event to its API form. now and wall are the same instant on the protocol's clock
// and on the wall clock. hash is the hash of the installed view, or 0.
func (rs *Records) eventDocument(e *protocol.Event, hash uint64, now rules.Time, wall time.Time) publish.EventDocument {
	d := publish.EventDocument{
		Kind: e.Kind.String(), At: wall.Add(-now.Since(e.At)), AtNS: uint64(e.At), Node: rs.Config.Node,
		Instance: e.Instance, Level: e.Level, Group: e.Group, Top: e.Level > 0 || len(rs.Config.Groups) == 1,
		From: e.From, To: e.To, Ballot: e.Ballot.String(), Leader: e.Leader,
		Joined: e.Joined, Removed: e.Removed, Nodes: e.Nodes, Why: e.Why, RoundsUsed: e.Rounds,
		LastEvidenceNS: uint64(e.Missed), VerdictNS: uint64(e.Verdict), CommitNS: uint64(e.Commit), InstallNS: uint64(e.Install),
	}
	if e.Kind == protocol.EventSuspect {
		d.Removed, d.Suspected = nil, e.Removed // Suspected nodes are still members.
	}
	if e.Kind == protocol.EventRailLost || e.Kind == protocol.EventRailBack {
		d.Rail = rs.Config.Interfaces[e.Rail]
	}
	if hash != 0 {
		d.Hash = publish.Hex(hash)
	}
	for _, w := range e.Evidence {
		d.Evidence = append(d.Evidence, publish.Evidence{
			Name: w.Name, Slot: w.Slot, LastEchoNS: uint64(w.LastReply), Missed: w.Missed, Left: w.Left, Why: w.Why,
			Round: w.Round, Answered: w.Answered, Rails: w.Rails, Relayed: w.Relayed, Through: hostlist.Fold(w.Through),
		})
	}
	return d
}

// Events implements apiserver.Source.
func (rs *Records) Events(since uint64) []publish.EventDocument { return rs.events.since(since) }

// NextEvent returns a channel that is closed when the next protocol event is recorded.
func (rs *Records) NextEvent() <-chan struct{} { return rs.recorder.added.Changed() }

// Add appends an event to the log and notifies watchers.
func (rs *Records) Add(e publish.EventDocument) {
	rs.events.add(e)
	rs.Raise()
}
