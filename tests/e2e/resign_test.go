package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
)

// TestLeaderResigns checks that a leader transfers leadership when its daemon is stopped gracefully or cannot write its
// record. Otherwise a rejoining node would have to wait for the whole grace period, until the leader's kernel gives up
// leadership.
func TestLeaderResigns(t *testing.T) {
	r := startCluster(t, cluster.Options{Nodes: 5})
	for _, what := range []string{"graceful stop", "disk failure"} {
		old, victim := r.first.Leader, r.members(1)[0]
		_, err := r.Crash(victim)
		r.must(err)
		r.agreed(r.without(victim)...)
		n := r.named(old)
		record := filepath.Join(n.Dir, "state", "record.json")
		if what == "graceful stop" {
			r.must(r.Terminate(syscall.SIGTERM, old))
		} else { // A rename cannot replace a directory that is not empty.
			// Retry if the daemon rewrites the record in between.
			for err := errors.New("not tried yet"); err != nil; {
				r.must(os.RemoveAll(record))
				err = os.MkdirAll(filepath.Join(record, "full"), 0o700)
			}
		}
		r.must(r.Clear(victim))
		r.must(r.Boot(victim))
		began := time.Now()
		r.until("the crashed node has rejoined", r.without(old), func(s cluster.NodeState) bool {
			return s.View != nil && s.View.Valid && s.View.Leader != old && incarnations(s.View)[victim] != ""
		})
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("%s: the crashed node took %v to rejoin", what, took)
		}
		if what == "graceful stop" {
			r.must(r.Start(old))
		} else { // The daemon retries until the write succeeds.
			r.must(os.RemoveAll(record))
		}
		r.first = r.agreed(r.Names()...)
	}
}
