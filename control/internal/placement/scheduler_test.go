package placement

import (
	"fmt"
	"testing"

	"rollcall/control/virtual"
)

type startedAtThree struct{ Proposer }

func (startedAtThree) StartSeq() uint64 { return 3 }

// TestChangeHistoryIsBounded checks that the root limits its record of changed clusters, and still rejects requests
// that are older than the entries it has discarded.
func TestChangeHistoryIsBounded(t *testing.T) {
	s := NewScheduler(startedAtThree{}, nil)
	v := &s.State
	for i := range 3 * virtual.ClustersMax {
		v.noteChanged([]string{fmt.Sprintf("vc%dx", i)}, uint64(10+i))
		if len(v.changedIn) > virtual.ClustersMax {
			t.Fatalf("the root remembers %d clusters, which exceeds the limit", len(v.changedIn))
		}
	}
	for _, test := range []struct {
		about string
		epoch uint64
		late  bool
	}{
		{"vc0x", 10, true}, {"vc0x", uint64(10 + 3*virtual.ClustersMax), false}, {"never", 4, true},
	} {
		if late := s.isOutdated(&PendingRequest{about: []string{test.about}, epoch: test.epoch}); late != test.late {
			t.Errorf("for a request about %s from epoch %d, isOutdated = %v", test.about, test.epoch, late)
		}
	}
}
