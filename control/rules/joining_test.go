package rules

import "testing"

// TestJoinSetsMinimumEpoch checks that a joining register records the first epoch that it may trust. Earlier epochs can
// contain the host's previous incarnation.
func TestJoinSetsMinimumEpoch(t *testing.T) {
	r := &Register{Incarnation: 7}
	if r.Apply(&Operation{Kind: OperationJoin, Cluster: 5, Instance: 2, Slot: 1, Seq: 9}); r.Epoch != 9 {
		t.Errorf("joined with minimum epoch 9, but the register has epoch %d", r.Epoch)
	}
}
