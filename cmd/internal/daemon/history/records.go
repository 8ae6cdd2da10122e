package history

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// Records are what happened to this node and its cluster, with what other daemons know of it, and since when others are
// here. The next daemon goes on with them.
type Records struct {
	*survey.Survey
	log       zerolog.Logger
	AskChange func(ctx context.Context, leader string, c rpc.Change) (*publish.EventDocument, error)
	AskSince  func(ctx context.Context, daemon string) (*rpc.Since, error)

	recorder *recorder
	history  history
	places   Placed // above the groups, by the view installed last; nil: this node has none there
	placed   Placed // likewise, by the epoch that was recorded last

	earlier   *snapshot.View        // by the daemon before this one, until this one installs a view; nil: not known
	meanwhile *publish.DiffDocument // what changed between the two

	asking      atomic.Bool // for what is lacking in the history
	askingSince atomic.Bool // since when others are here
	sinceAsked  atomic.Int32
}

// New goes on with what the daemon before left on disk.
func New(s *survey.Survey, log zerolog.Logger) *Records {
	r := &Records{Survey: s, log: log, earlier: loadSince(s.Config.StateDir, s.Config.Cluster)}
	r.recorder = newRecorder(r.Add, r.askLeader, r.Rank)
	r.history.begin(s.Config.StateDir, s.Config.Cluster, time.Now())
	return r
}

// Run completes records, and keeps them on disk, until ctx ends.
func (s *Records) Run(ctx context.Context) {
	var completing sync.WaitGroup
	defer completing.Wait()
	completing.Go(func() { s.recorder.run(ctx) })
	s.history.keep(ctx, s.forgets)
}

// End leaves for the next daemon what is not on disk yet.
func (s *Records) End() {
	s.recorder.rest()
	if err := s.history.flush(); err != nil {
		s.forgets(err)
	}
	if err := s.saveSince(); err != nil {
		s.log.Warn().Err(err).Msg("the next daemon will not know since when others are here")
	}
}

func (s *Records) forgets(err error) {
	s.log.Warn().Err(err).Msg("the next daemon will not know what happened before it")
}

// Follow puts a view on the board, with who came and went, and who has places above the groups by it. Of a first view
// it tells who went since the daemon before. That first view is one that the host has had for long, or the first since
// an earlier daemon ended: either way the host reports that all members came, at that moment.
func (s *Records) Follow(next *snapshot.View, places Placed) (removed []string) {
	s.places = places
	before := cmp.Or(s.Installed(), s.earlier)
	if before == nil && s.founded(next.Cluster.Instance) {
		before = snapshot.Recorded(&view.View{Instance: next.Cluster.Instance}, nil, nil) // nobody came before it
	}
	in := next.After(before)
	if s.Installed() == nil {
		in = s.resumed(in)
		s.Epochs.Resume(s.earlier)
		if s.meanwhile = in.Meanwhile(s.earlier); s.meanwhile != nil {
			removed = s.meanwhile.Removed
		}
	}
	s.Install(in)
	s.earlier = nil
	s.Epochs.Add(in.Cluster)
	return removed
}

// resumed is a first view with the moment at which the host installed it, if an earlier daemon recorded that.
func (s *Records) resumed(in *snapshot.View) *snapshot.View {
	was := s.history.installed(in.Cluster.Instance, in.Cluster.Epoch(), publish.Hex(in.Cluster.Hash()))
	if was == nil {
		return in
	}
	since := *in
	since.At = was.At
	if ago := uint64(s.Now().Since(control.Time(was.InstallNS))); ago < in.MonoNS {
		since.MonoNS -= ago
	}
	return &since
}

// Event records what the host tells; hash is that of the view installed, or 0.
func (s *Records) Event(e *control.Event, hash uint64) {
	d := s.eventDocument(e, hash, s.Now(), time.Now())
	if ofSeveral(&d) {
		before := s.placed
		s.placed = s.places
		d.Why = s.became(&d, s.placed.since(before))
	}
	if in := s.Installed(); in != nil && d.Hash == publish.Hex(in.Cluster.Hash()) {
		d.At = in.At
	}
	if s.resume(&d) {
		s.recorder.add(d)
	}
}

// resume has the record of a first view tell what happened, and reports whether anything did.
func (s *Records) resume(d *publish.EventDocument) bool {
	if d.Kind != control.EventInstalled.String() || d.From != 0 || d.Hash == "" {
		return true
	}
	if s.history.installed(d.Instance, d.To, d.Hash) != nil {
		return false
	}
	if c := s.meanwhile; c != nil && d.Top && d.To == c.To {
		d.From, d.Joined, d.Removed = c.From, slices.Concat(c.Joined, c.Restarted), slices.Concat(c.Removed, c.Restarted)
	}
	return true
}

// eventDocument describes an event for users. Now is the time at the wall clock's reading wall; hash
// that of the view installed, or 0.
func (s *Records) eventDocument(e *control.Event, hash uint64, now control.Time, wall time.Time) publish.EventDocument {
	d := publish.EventDocument{
		Kind: e.Kind.String(), At: wall.Add(-now.Since(e.At)), AtNS: uint64(e.At), Node: s.Config.Node,
		Instance: e.Instance, Level: e.Level, Group: e.Group, Top: e.Level > 0 || len(s.Config.Groups) == 1,
		From: e.From, To: e.To, Ballot: e.Ballot.String(), Leader: e.Leader,
		Joined: e.Joined, Removed: e.Removed, Nodes: e.Nodes, Why: e.Why, RoundsUsed: e.Rounds,
		LastEvidenceNS: uint64(e.Missed), VerdictNS: uint64(e.Verdict), CommitNS: uint64(e.Commit), InstallNS: uint64(e.Install),
	}
	if e.Kind == control.EventSuspect {
		d.Removed, d.Suspected = nil, e.Removed // they are members still
	}
	if e.Kind == control.EventRailLost || e.Kind == control.EventRailBack {
		d.Rail = s.Config.Interfaces[e.Rail]
	}
	if hash != 0 {
		d.Hash = publish.Hex(hash)
	}
	for _, w := range e.Evidence {
		d.Evidence = append(d.Evidence, publish.Evidence{
			Name: w.Name, Slot: w.Slot, LastEchoNS: uint64(w.LastEcho), Missed: w.Missed, Left: w.Left, Why: w.Why,
			Round: w.Round, Answered: w.Answered, Rails: w.Rails, Relayed: w.Relayed, Through: hostlist.Fold(w.Through),
		})
	}
	return d
}

// Events implements publish.Source.
func (s *Records) Events(since uint64) []publish.EventDocument { return s.history.since(since) }

// Add adds a record to the history.
func (s *Records) Add(e publish.EventDocument) {
	s.history.add(e)
	s.Raise()
}
