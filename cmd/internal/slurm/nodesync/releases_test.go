package nodesync

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/must"
	"rollcall/tests/stored"
)

func TestLedgerOfPreviousReleaseOpensWhole(t *testing.T) {
	limits, got := Limits{StateDir: t.TempDir()}, ledger{}
	stored.Copy(t, "0.8/crash/rollcall-slurm", limits.StateDir)
	must.Do(t, got.load(ledgerPath(limits, "lab")))
	if diff := cmp.Diff(ledger{"n03": time.Date(2027, 1, 9, 14, 46, 1, 661393573, time.UTC)}, got); diff != "" {
		t.Errorf("ledger (-want +loaded):\n%s", diff)
	}
}
