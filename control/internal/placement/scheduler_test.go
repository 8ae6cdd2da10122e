package placement

import (
	"fmt"
	"testing"

	"rollcall/control/internal/consensus"
	"rollcall/control/virtual"
)

// TestOrderedIsBounded: a leader that forgets which clusters orders were about takes copies of none that is older.
func TestOrderedIsBounded(t *testing.T) {
	s := NewScheduler(&consensus.Proposer{StartSeq: 3}, nil)
	v := &s.State
	for i := range 3 * virtual.ClustersMax {
		v.note([]string{fmt.Sprintf("vc%dx", i)}, uint64(10+i))
		if len(v.ordered) > virtual.ClustersMax {
			t.Fatalf("%d clusters are remembered", len(v.ordered))
		}
	}
	for _, test := range []struct {
		about string
		epoch uint64
		late  bool
	}{
		{"vc0x", 10, true}, {"vc0x", uint64(10 + 3*virtual.ClustersMax), false}, {"never", 4, true},
	} {
		if late := s.overtaken(&PendingRequest{about: []string{test.about}, epoch: test.epoch}); late != test.late {
			t.Errorf("%s in epoch %d: overtaken %v", test.about, test.epoch, late)
		}
	}
}
