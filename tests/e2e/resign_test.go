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

// A leader whose daemon is told to stop, or can write no record any more, has another node lead: who comes back then
// does not wait until its kernel gives the lead up, which takes as long as the daemon's grace.
func TestLeaderResigns(t *testing.T) {
	r := stand(t, cluster.Options{Nodes: 5})
	for _, what := range []string{"told to stop", "its disk fails"} {
		old, victim := r.first.Leader, r.members(1)[0]
		_, err := r.Crash(victim)
		r.must(err)
		r.agreed(r.without(victim)...)
		n, err := r.Node(old)
		r.must(err)
		record := filepath.Join(n.Dir, "state", "instance")
		if what == "told to stop" {
			r.must(r.Terminate(syscall.SIGTERM, old))
		} else { // nothing can take the place of a folder that is not empty
			for err := errors.New("the daemon may write it anew"); err != nil; { // until the folder was quicker
				r.must(os.RemoveAll(record))
				err = os.MkdirAll(filepath.Join(record, "full"), 0o700)
			}
		}
		r.must(r.Clear(victim))
		r.must(r.Boot(victim))
		began := time.Now()
		r.until("the crashed node is back", r.without(old), func(s cluster.NodeState) bool {
			return s.View != nil && s.View.Valid && s.View.Leader != old && incarnations(s.View)[victim] != ""
		})
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("%s: the crashed node is back after %v", what, took)
		}
		if what == "told to stop" {
			r.must(r.Start(old))
		} else { // it tries again until it can write
			r.must(os.RemoveAll(record))
		}
		r.first = r.agreed(r.Names()...)
	}
}
