package history

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

// A daemon did not see who came before it. The one before it on this host left that on disk, if it stopped in order.
// Else others are asked, once somebody looks; in a small cluster at once, since that is little.

const (
	SmallCluster = control.Slots // nodes of a small cluster
	sinceTries   = 3             // others may know no more
	sinceAsks    = 4             // of them, each time
)

// founded reports whether this daemon saw an instance begin.
func (s *Records) founded(instance uint32) bool {
	return slices.ContainsFunc(s.history.own(), func(e publish.EventDocument) bool {
		return e.Kind == control.EventFounded.String() && e.Top && e.Instance == instance
	})
}

// TellSince is what this daemon tells others, and the next one.
func (s *Records) TellSince() (*rpc.Since, error) {
	in := s.Installed()
	if in == nil {
		return nil, snapshot.ErrNoView
	}
	left := s.leftByOrder()
	b, err := in.Flat().AppendBinary(nil)
	d := &rpc.Since{View: b, Came: make([]int64, in.Len()), Gone: []rpc.Gone{}}
	for i, at := range in.Since() {
		d.Came[i] = int64(at)
	}
	for _, m := range in.Gone() {
		d.Gone = append(d.Gone, rpc.Gone{Identity: m.Identity, At: int64(snapshot.MomentOf(m.At)), Left: m.Left || left[m.Name]})
	}
	return d, err
}

// readSince gives a view that was told; nil: it makes no sense.
func readSince(d *rpc.Since, cluster string) *snapshot.View {
	flat, err := view.Parse(d.View)
	if err != nil || flat.Cluster != cluster || len(flat.Members) != len(d.Came) || len(d.Gone) > snapshot.GoneMax {
		return nil
	}
	var since []snapshot.Moment
	var gone []snapshot.Departed
	for _, at := range d.Came {
		since = append(since, snapshot.Moment(at))
	}
	for _, m := range d.Gone {
		gone = append(gone, snapshot.Departed{Identity: m.Identity, At: snapshot.Moment(m.At).Time(), Left: m.Left})
	}
	return snapshot.Recorded(flat, since, gone)
}

// FindSince asks others in the background, where this daemon does not know since when all are here.
func (s *Records) FindSince(in *snapshot.View) {
	seen := s.Seen()
	if in == nil || !in.LacksSince() || seen == nil || s.sinceAsked.Load() >= sinceTries || !s.askingSince.CompareAndSwap(false, true) {
		return
	}
	s.sinceAsked.Add(1)
	daemons := s.Above()
	go func() {
		defer s.askingSince.Store(false)
		time.Sleep(time.Duration(s.Rank()) * askApart) // lest all of a group ask at once
		ctx, cancel := context.WithTimeout(context.Background(), survey.Patience[rpc.OfGroup].One)
		defer cancel()
		for _, daemon := range daemons[:min(len(daemons), sinceAsks)] {
			now := s.Installed()
			if !now.LacksSince() {
				break
			}
			if told, err := s.AskSince(ctx, daemon.RPC); err == nil {
				s.Learn(now, now.Learn(readSince(told, s.Config.Cluster)))
			}
		}
		s.Raise()
	}()
}

// keptSince is what a daemon that stops leaves for the next one of the same boot.
type keptSince struct {
	Boot string `json:"boot"`
	*rpc.Since
}

func (s *Records) saveSince() error {
	told, err := s.TellSince()
	if errors.Is(err, snapshot.ErrNoView) {
		return nil
	}
	if err == nil {
		err = statedir.Save(s.Config.StateDir, statedir.SinceFile, keptSince{statedir.BootID(), told})
	}
	if err != nil {
		return fmt.Errorf("save since when others are here: %w", err)
	}
	return nil
}

// loadSince reads the newest view that this host had in a cluster, or none.
func loadSince(dir, cluster string) *snapshot.View {
	b, err := statedir.Read(dir, statedir.SinceFile)
	kept := keptSince{Since: &rpc.Since{}}
	if err != nil || json.Unmarshal(b, &kept) != nil || kept.Boot != statedir.BootID() {
		return nil
	}
	return readSince(kept.Since, cluster)
}
