package api

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/rules"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// An outage can be announced for all nodes although they are more than a quorum. A removed node is planned until the
// announcement ends, and its grace period starts only then.
func TestAnnouncedOutagePostponesTheGracePeriod(t *testing.T) {
	s, _, _ := newSource()
	s.Maintenance.Push = func(context.Context, string, rpc.Scope, *rpc.Announcements) (*publish.VerifyDocument, error) {
		return peerAnswer(), nil
	}
	host := *s.Host()
	host.Register.Committed.Members = rules.Of(0, 1)
	host.Status.Group.Past = nil
	s.SetHost(&host)
	in := s.Installed()
	s.Install(in.WithHistory(in.Since(),
		[]snapshot.Departed{{Identity: view.Identity{Name: "cn006", Group: 4, Slot: 5}, At: time.Now().Add(-time.Hour)}}))
	removed := func() publish.Member { d := s.View(); return d.Members[len(d.Members)-1] }
	if m := removed(); m.State != view.Gone || time.Since(m.Since) < time.Hour {
		t.Fatalf("before the announcement: %+v", m)
	}

	all := []string{"cn001", "cn002", "cn003", "cn004", "cn005", "cn006"}
	_, err := s.Expect(t.Context(), publish.Expectation{Nodes: all, For: time.Hour, Why: "spine", Outage: true})
	must.Do(t, err)
	if m := removed(); m.State != view.Planned || m.Outage == nil || m.Expected != nil {
		t.Errorf("during the announced outage: %+v", m)
	}
	if list := s.Expected(); len(list) != 1 || !list[0].Outage {
		t.Errorf("announcements: %+v", list)
	}
	if _, err := s.Expect(t.Context(), publish.Expectation{Nodes: all}); err == nil || !strings.Contains(err.Error(), "--outage") {
		t.Errorf("ending an announcement of the other kind: %v", err)
	}

	ended := time.Now().Truncate(time.Millisecond)
	_, err = s.Expect(t.Context(), publish.Expectation{Nodes: all, Outage: true})
	must.Do(t, err)
	if m := removed(); m.State != view.Gone || m.Outage != nil || m.Since.Before(ended) {
		t.Errorf("after the announcement ended at %v: %+v", ended, m)
	}
}

func peerAnswer() *publish.VerifyDocument {
	return &publish.VerifyDocument{Views: []publish.Verdict{{Nodes: []string{"cn002"}}}}
}

// An announcement survives a restart if it is on disk or on a peer. Otherwise the operator gets an error.
func TestAnnouncementThatARestartWouldUndoIsAnError(t *testing.T) {
	for _, c := range []struct{ isWritable, hasPeers bool }{{false, false}, {false, true}, {true, false}} {
		s, _, _ := newSource()
		if s.Config.StateDir = t.TempDir(); !c.isWritable {
			s.Config.StateDir += "/missing"
		}
		s.Maintenance = maintenance.New(s.Survey, nil, zerolog.Nop(), func(_, _ []string) {})
		s.Maintenance.Push = func(context.Context, string, rpc.Scope, *rpc.Announcements) (*publish.VerifyDocument, error) {
			if c.hasPeers {
				return peerAnswer(), nil
			}
			return nil, errors.New("unreachable")
		}
		_, err := s.Expect(t.Context(), publish.Expectation{Nodes: []string{"cn002"}, For: time.Hour, Why: "spine", Outage: true})
		if isKept := c.isWritable || c.hasPeers; isKept != (err == nil) || err != nil && !strings.Contains(err.Error(), "make it writable") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// The cluster returns in two steps: the first view after 2 s, and cn003 after 4 s. A node that was running all the time
// must be recorded with its boot, because its announcement would otherwise end when it rejoins.
func TestDowntimeWaitsForTheClusterToReturn(t *testing.T) {
	for name, c := range map[string]struct {
		steps   int
		took    time.Duration
		wantErr error
	}{
		"no view":            {0, membersWait, snapshot.ErrNoView},
		"the node stays out": {1, membersWait, nil},
		"the node rejoins":   {2, 4 * time.Second, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, _, _ := newSource()
			s.Maintenance.Push = func(context.Context, string, rpc.Scope, *rpc.Announcements) (*publish.VerifyDocument, error) {
				return peerAnswer(), nil
			}
			start, full := time.Now(), s.Installed()
			late := snapshot.Departed{Identity: view.Identity{Name: "cn003", Group: 4}, Presumed: &snapshot.Presumption{Until: start.Add(time.Hour)}}
			views := []*snapshot.View{full.WithHistory(full.Since(), []snapshot.Departed{late}), full}
			s.Install(nil)
			go func() {
				for _, in := range views[:c.steps] {
					time.Sleep(2 * time.Second)
					s.Install(in)
					s.Raise()
				}
			}()
			_, err := s.Expect(t.Context(), publish.Expectation{Nodes: []string{"cn003"}, UntilBack: true, Why: "power saving"})
			if took := time.Since(start); !errors.Is(err, c.wantErr) || took != c.took {
				t.Errorf("%s: got %v after %v, want %v after %v", name, err, took, c.wantErr, c.took)
			}
		})
	}
}

// The operator gets an error after Ctrl-C or --timeout, so no announcement may remain that hides a later crash.
func TestAbortedDowntimeIsNotAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := newSource()
		s.Maintenance.Push = func(ctx context.Context, _ string, _ rpc.Scope, _ *rpc.Announcements) (*publish.VerifyDocument, error) {
			return nil, ctx.Err()
		}
		full := s.Installed()
		late := snapshot.Departed{Identity: view.Identity{Name: "cn003", Group: 4}, Presumed: &snapshot.Presumption{Until: time.Now().Add(time.Hour)}}
		s.Install(full.WithHistory(full.Since(), []snapshot.Departed{late}))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := s.Expect(ctx, publish.Expectation{Nodes: []string{"cn003"}, UntilBack: true, Why: "power saving"})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the aborted request returned %v, want %v", err, context.DeadlineExceeded)
		}
		if list := s.Expected(); len(list) > 0 {
			t.Errorf("the aborted request left the announcements %+v", list)
		}
	})
}
