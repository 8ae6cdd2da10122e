package api

import (
	"context"
	"strings"
	"testing"
	"time"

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
		return &publish.VerifyDocument{}, nil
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
