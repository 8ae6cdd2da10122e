package api

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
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
	host.Register.Committed.Members = control.Of(0, 1)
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
