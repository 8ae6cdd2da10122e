package api

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control/protocol"
	"rollcall/view"
)

// validityOf lists the documents that report whether the view is valid.
var validityOf = map[string]func(*testing.T, *Source) bool{
	"view":     func(_ *testing.T, s *Source) bool { return s.View().Valid },
	"tree":     func(t *testing.T, s *Source) bool { return s.Tree(t.Context()).Valid },
	"status":   func(t *testing.T, s *Source) bool { return s.Status(t.Context()).Valid },
	"findings": func(_ *testing.T, s *Source) bool { return reporterOf(s).Findings().Valid },
}

// A heartbeat may announce a new view between a request's refresh and the building of its document.
func TestDocumentWaitsForViewDecidedAfterRefresh(t *testing.T) {
	for name, isValid := range validityOf {
		s, r, _ := newSource()
		old := s.Installed()
		next := *old.Flat()
		next.Epoch++
		s.Daemon.(*fakeDaemon).onOrder = func(protocol.HostInput) error {
			s.Install(snapshot.NewView(&view.ClusterView{Cluster: next.Cluster, Instance: next.Instance, Top: view.Leaf(&next)}).After(old))
			return nil
		}
		s.Refresh(t.Context())
		r.Committed.Seq = next.Epoch
		if !isValid(t, s) {
			t.Errorf("the %s document reports an invalid view during a view change", name)
		}
	}
}

// If the new view does not arrive, a request waits for it only once, and then reports an invalid view.
func TestRequestWaitsOnceForMissingView(t *testing.T) {
	for name, isValid := range validityOf {
		for _, isRefreshed := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				s, r, _ := newSource()
				s.Daemon.(*fakeDaemon).onOrder = func(protocol.HostInput) error { return errors.New("too busy") }
				r.Committed.Seq++
				began := time.Now()
				if isRefreshed {
					s.Refresh(t.Context())
				}
				if valid := isValid(t, s); valid || time.Since(began) != refreshTimeout {
					t.Errorf("the %s document reports valid = %v after %v, want false after %v", name, valid, time.Since(began), refreshTimeout)
				}
			})
		}
	}
}
