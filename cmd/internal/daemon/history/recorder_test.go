package history

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/view/publish"
)

func installedBy(leader string, to uint64) publish.EventDocument {
	return publish.EventDocument{Kind: "installed", Node: "cn002", Leader: leader, Instance: 1, To: to, Hash: publish.Hex(to), InstallNS: 50}
}

// record passes events through a recorder whose queries are answered by ask. It returns the published events and the
// delay of each.
func record(
	t *testing.T, events []publish.EventDocument, ask func(int, *publish.EventDocument) (*publish.EventDocument, error),
) (shown []publish.EventDocument, at []time.Duration) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		var asked atomic.Int32
		ctx, cancel := context.WithCancel(t.Context())
		r := newRecorder(func(e publish.EventDocument) {
			shown, at = append(shown, e), append(at, time.Since(start))
			if len(shown) == len(events) {
				cancel()
			}
		}, func(_ context.Context, e *publish.EventDocument) (*publish.EventDocument, error) {
			return ask(int(asked.Add(1)), e)
		}, func() int { return 3 })
		for _, e := range events {
			r.add(e)
		}
		r.run(ctx)
	})
	return shown, at
}

func TestEventIsCompletedByLeader(t *testing.T) {
	leaderEvent := &publish.EventDocument{
		Why: "5 rounds unanswered", RoundsUsed: 1, LastEvidenceNS: 10, VerdictNS: 20, CommitNS: 30, InstallNS: 31, Node: "cn001",
		Evidence: []publish.Evidence{{Name: "cn003", Missed: 5}},
	}
	shown, at := record(t, []publish.EventDocument{installedBy("cn001", 8), {Kind: "suspect", Node: "cn002"}},
		func(n int, e *publish.EventDocument) (*publish.EventDocument, error) {
			if n == 1 {
				return nil, errors.New("not yet")
			}
			return leaderEvent, nil
		})
	e := shown[0]
	if e.Why != leaderEvent.Why || e.RoundsUsed != 1 || e.LastEvidenceNS != 10 || e.VerdictNS != 20 || e.CommitNS != 30 || len(e.Evidence) != 1 {
		t.Errorf("the event lacks the leader's details: %+v", e)
	}
	if e.Node != "cn002" || e.InstallNS != 50 {
		t.Errorf("the event lost its local fields: %+v", e)
	}
	if at[0] != queryDelay+3*queryStagger+queryRetryDelay || shown[1].Kind != "suspect" || at[1] != at[0] {
		t.Errorf("published %v after %v, want the change once the leader answered, followed by the suspicion", shown, at)
	}
}

// The first view of a restarted daemon lists all members as joined. The leader's reason, which is about one node, must
// not be attached to it.
func TestFirstViewDoesNotAdoptLeadersReason(t *testing.T) {
	for from, want := range map[uint64]string{0: firstEpoch, 7: "asked to join"} {
		e := installedBy("cn001", 8)
		e.From = from
		shown, _ := record(t, []publish.EventDocument{e}, func(int, *publish.EventDocument) (*publish.EventDocument, error) {
			return &publish.EventDocument{From: 7, Why: "asked to join", CommitNS: 30}, nil
		})
		if shown[0].Why != want || shown[0].CommitNS != 30 {
			t.Errorf("after view %d: %+v, want %q", from, shown[0], want)
		}
	}
}

func TestSilentLeaderDelaysEventsBriefly(t *testing.T) {
	events := []publish.EventDocument{installedBy("cn001", 8), installedBy("cn001", 9), installedBy("cn001", 10)}
	var asked atomic.Int32
	shown, at := record(t, events, func(int, *publish.EventDocument) (*publish.EventDocument, error) {
		asked.Add(1)
		return nil, errors.New("connection refused")
	})
	for i := range events {
		if want := queryDelay + 3*queryStagger + queryRetryDelay; shown[i].To != events[i].To || shown[i].CommitNS != 0 || at[i] != want {
			t.Errorf("event %d: %+v after %v, want it unchanged after %v", i, shown[i], at[i], want)
		}
	}
	if n := int(asked.Load()); n != queryTries*len(events) {
		t.Errorf("asked %d times about %d changes, want %d times each", n, len(events), queryTries)
	}
}

func TestCompleteEventsCauseNoQuery(t *testing.T) {
	own, known := installedBy("cn002", 8), installedBy("cn001", 9)
	known.CommitNS = 1
	_, at := record(t, []publish.EventDocument{own, known, installedBy("", 10), {Kind: "removed", Leader: "cn001"}},
		func(_ int, e *publish.EventDocument) (*publish.EventDocument, error) {
			t.Errorf("asked about %+v", e)
			return nil, errors.New("unexpected query")
		})
	if at[3] != 0 {
		t.Errorf("published after %v", at)
	}
}

// A leader answers queries about its change even while the event is still queued behind another one.
func TestChangeFindsQueuedEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Records{Survey: &survey.Survey{State: &snapshot.State{}}}
		dead := func(context.Context, *publish.EventDocument) (*publish.EventDocument, error) {
			return nil, errors.New("connection refused")
		}
		s.recorder = newRecorder(s.Add, dead, func() int { return 0 })
		change := func(of uint64) rpc.Change { return rpc.Change{Instance: 1, To: of, Hash: publish.Hex(of)} }
		for _, to := range []uint64{7, 8} {
			e := installedBy("cn002", to)
			e.CommitNS = to
			s.recorder.add(e)
			s.recorder.add(installedBy("cn001", 10*to)) // This incomplete event blocks the ones after it.
		}
		for _, to := range []uint64{7, 8} {
			if e, err := s.Change(t.Context(), change(to)); err != nil || e.CommitNS != to {
				t.Errorf("got %+v, %v", e, err)
			}
		}
		if shown := s.events.since(0); len(shown) != 1 {
			t.Errorf("shown: %+v", shown)
		}
		other := change(7)
		other.Instance = 2
		wrong := change(8)
		wrong.Hash = publish.Hex(7)
		for _, c := range []rpc.Change{change(70), change(9), other, wrong} {
			if e, err := s.Change(t.Context(), c); err == nil {
				t.Errorf("%+v: got %+v", c, e)
			}
		}
		early := make(chan error)
		go func() {
			_, err := s.Change(t.Context(), change(9))
			early <- err
		}()
		synctest.Wait()
		e := installedBy("cn002", 9)
		e.CommitNS = 9
		s.recorder.add(e)
		if err := <-early; err != nil {
			t.Errorf("query before the event was recorded: %v", err)
		}
	})
}
