package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// An epoch of several groups says by itself which of them changed. Why they did their leaders know, and who has a place
// above them only those who have one. The root gathers both for its own record. Others are told when somebody asks them
// for events: so an epoch costs nobody a call.

const (
	explainMax    = 64              // epochs at a time, the newest
	explainWithin = 2 * time.Second // all of them
	explainTries  = 2               // for each, lest an old daemon above be asked for ever
)

// ofSeveral reports whether a record is of an epoch of several groups.
func ofSeveral(e *publish.EventDocument) bool {
	return e.Top && e.Level > 0 && e.Kind == control.EventInstalled.String()
}

// Placed are those who have places above the groups, by slot.
type Placed map[uint16]string

// PlacedIn are those of a roster who have the slots of members.
func PlacedIn(r *control.Roster, members control.Bitmap) Placed {
	p := Placed{}
	for _, seat := range snapshot.SeatsOf(r, members) {
		p[seat.Slot] = seat.Name
	}
	return p
}

// since tells in words who has which place now and had not before; nothing where either is not known.
func (p Placed) since(before Placed) string {
	if p == nil || before == nil {
		return ""
	}
	var given, gone, led []string
	for slot := range uint16(control.Slots) {
		now, was := p[slot], before[slot]
		switch {
		case now == was:
		case slot < control.FirstSeat && now != "":
			led = append(led, fmt.Sprintf("group %d led by %s", slot, now))
		case slot >= control.FirstSeat:
			given, gone = append(given, now), append(gone, was)
		}
	}
	var parts []string
	for _, of := range []struct {
		what  string
		names []string
	}{{"seat given to ", given}, {"seat taken from ", gone}} {
		if names := slices.DeleteFunc(of.names, func(name string) bool { return name == "" }); len(names) > 0 {
			parts = append(parts, of.what+hostlist.Fold(names))
		}
	}
	return strings.Join(append(parts, led...), "; ")
}

const firstEpoch = "the first epoch that this node has"

// became says what an epoch changed, where the record says at most why. Places is who got or lost places above.
func (s *Records) became(e *publish.EventDocument, places string) string {
	if e.From == 0 {
		return cmp.Or(e.Why, firstEpoch)
	}
	what := places
	if from, to := s.Epochs.View(e.From), s.Epochs.View(e.To); from != nil && to != nil {
		if groups := control.GroupChanges(from.Top, to.Top).Why; groups != "" {
			what = groups
		}
	}
	what = cmp.Or(what, "places above the groups changed")
	if e.Why == "" || e.Why == what {
		return what
	}
	return what + ": " + e.Why
}

// askGroups completes the root's record of an epoch by those of the groups that removed members.
func (s *Records) askGroups(ctx context.Context, e *publish.EventDocument) (*publish.EventDocument, error) {
	from, to, at := s.Epochs.View(e.From), s.Epochs.View(e.To), s.Seen().Above()
	if from == nil || to == nil || at == nil {
		return e, nil
	}
	leaders, changed := PlacedIn(at.Roster, at.Members), without(e.Removed, from.Top, to.Top)
	records := make([]*publish.EventDocument, len(changed))
	var asked errgroup.Group
	asked.SetLimit(survey.AsksAtOnce)
	for i, g := range changed {
		asked.Go(func() (err error) {
			c := rpc.Change{Instance: e.Instance, To: g.Seq, Hash: publish.Hex(g.Digest)}
			if leader := at.Roster.Named(leaders[g.Number]); leader != nil && leader.Name != s.Config.Node {
				records[i], err = s.AskChange(ctx, leader.RPC, c)
			} else {
				records[i], err = s.Led(ctx, c)
			}
			return err
		})
	}
	err := asked.Wait()
	full := *e
	var reasons []string
	for _, r := range records {
		if r != nil && r.Why != "" {
			full.Evidence = append(slices.Clip(full.Evidence), r.Evidence...)
			if !slices.Contains(reasons, r.Why) {
				reasons = append(reasons, r.Why)
			}
		}
	}
	if len(reasons) > 0 {
		full.Why += ": " + strings.Join(reasons, ", ")
	}
	if len(reasons) == 0 && err != nil {
		return nil, err
	}
	return &full, nil
}

// without are the groups of an epoch that go on without some of these nodes.
func without(removed []string, from, to *view.Group) (changed []*view.Group) {
	among := map[string]bool{}
	for _, name := range removed {
		among[name] = true
	}
	for _, g := range to.Below {
		was := from.Of(g.Number)
		if was != nil && was.Generation == g.Generation && was.Digest != g.Digest &&
			slices.ContainsFunc(was.Members, func(m view.Identity) bool { return among[m.Name] }) {
			changed = append(changed, g)
		}
	}
	return changed
}

// Explain implements publish.Explainer: epochs that others decided are told by the root, which a node without a place
// above the groups asks through its group's leader.
func (s *Records) Explain(ctx context.Context, since uint64) {
	ctx, cancel := context.WithTimeout(ctx, explainWithin)
	defer cancel()
	forgot := map[string]bool{} // roots whose daemons do not know an epoch, nor then those before it
	asked := 0
	for _, e := range slices.Backward(s.history.since(since)) {
		if !s.unexplained(&e) {
			continue
		}
		if asked++; asked > explainMax || ctx.Err() != nil {
			return
		}
		s.history.tries(e.Number, 1)
		forgot[e.Leader] = forgot[e.Leader] || !s.explain(ctx, e)
	}
}

func (s *Records) unexplained(e *publish.EventDocument) bool {
	return ofSeveral(e) && e.CommitNS == 0 && e.Leader != "" && e.Leader != e.Node && s.history.tries(e.Number, 0) < explainTries
}

// explain asks for one record, and reports whether it completed this node's own.
func (s *Records) explain(ctx context.Context, e publish.EventDocument) bool {
	from, leader := s.Own(), s.Own().Leader
	if at := s.Seen().Above(); at != nil {
		from, leader = at, e.Leader
	}
	if from.Roster == nil || leader == s.Config.Node {
		return false
	}
	peer := from.Roster.Named(leader)
	if peer == nil {
		return false
	}
	led, err := s.AskChange(ctx, peer.RPC, rpc.Change{Instance: e.Instance, To: e.To, Hash: e.Hash})
	if err != nil {
		return false
	}
	why := e.Why
	adopt(&e, led)
	if led.From == 0 { // its daemon began with this epoch, and cannot tell what became different
		e.Why = why
	}
	s.history.complete(e)
	return true
}

// passOn has the root's record of an epoch for a member of this node's group that asks, where this node has none yet.
func (s *Records) passOn(ctx context.Context, c rpc.Change) {
	if s.Seen().Above() == nil {
		return
	}
	list := s.history.since(0)
	i := slices.IndexFunc(list, func(e publish.EventDocument) bool {
		return e.Instance == c.Instance && e.To == c.To && e.Hash == c.Hash && s.unexplained(&e)
	})
	if i >= 0 {
		s.explain(ctx, list[i])
	}
}

// Led finds the record of a change that this node led or was told of, or waits a moment until there is one.
func (s *Records) Led(ctx context.Context, c rpc.Change) (*publish.EventDocument, error) {
	ctx, cancel := context.WithTimeout(ctx, noteWithin)
	defer cancel()
	s.passOn(ctx, c)
	for {
		noted := s.recorder.noted.Changed()
		if e := s.ledSoFar(c); e != nil {
			return e, nil
		}
		select {
		case <-noted:
		case <-ctx.Done():
			return nil, errors.New("this node did not lead that change, or has forgotten it")
		}
	}
}

// ledSoFar looks also among the records that another one keeps from being shown.
func (s *Records) ledSoFar(c rpc.Change) *publish.EventDocument {
	for _, list := range [][]publish.EventDocument{s.recorder.own(), s.history.since(0)} {
		for i := len(list) - 1; i >= 0; i-- {
			if e := &list[i]; e.Kind == control.EventInstalled.String() && e.CommitNS != 0 &&
				e.Instance == c.Instance && e.To == c.To && e.Hash == c.Hash {
				return e
			}
		}
	}
	return nil
}

// askLeader asks the leader that a record names for its own of the same change.
func (s *Records) askLeader(ctx context.Context, e *publish.EventDocument) (*publish.EventDocument, error) {
	if ofSeveral(e) {
		return s.askGroups(ctx, e)
	}
	leader := s.Seat(e.Leader)
	if leader == nil {
		return nil, fmt.Errorf("no roster names %s yet", e.Leader)
	}
	return s.AskChange(ctx, leader.RPC, rpc.Change{Instance: e.Instance, To: e.To, Hash: e.Hash})
}

// Members of a group know who left it by order: they heard the goodbye. Others learn it from the records of epochs,
// which are asked for when somebody looks at a view that lacks nodes.

// leftByOrder are those of whom the newest record says that they said goodbye.
func (s *Records) leftByOrder() map[string]bool {
	left := map[string]bool{}
	for _, e := range s.history.since(0) {
		for _, w := range e.Evidence {
			left[w.Name] = w.Left
		}
	}
	return left
}

// WhoLeft are those of whom it is known that they left by order. Where records lack that, others are asked, and those
// who watch are told.
func (s *Records) WhoLeft() map[string]bool {
	s.askWhoLeft()
	return s.leftByOrder()
}

// askWhoLeft completes the records of removals in the background, and tells those who watch.
func (s *Records) askWhoLeft() {
	lacks := func(e publish.EventDocument) bool { return len(e.Removed) > 0 && s.unexplained(&e) }
	if !slices.ContainsFunc(s.history.since(0), lacks) || !s.asking.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer s.asking.Store(false)
		time.Sleep(time.Duration(s.Rank()) * askApart) // lest all of a group ask at once
		s.Explain(context.Background(), 0)
		s.Raise()
	}()
}
