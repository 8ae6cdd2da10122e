package guard

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/policy"
)

// TestGuardDistinguishesRequeueFromLossOfBatchHost asks Slurm for the guard on n2, in a job whose script runs on n1.
func TestGuardDistinguishesRequeueFromLossOfBatchHost(t *testing.T) {
	for status, want := range map[string]policy.Allocation{
		"RUNNING 1 1 0 n1 n[1-2]":    {HoldsNode: true},
		"RUNNING 1 1 0 n1 n2":        {HoldsNode: true, Removed: []int{outerIndex}},
		"COMPLETING 1 1 0 n1 n2":     {HoldsNode: true, IsEnding: true},
		"COMPLETING 1 1 1 n1 n[1-2]": {HoldsNode: true, IsEnding: true, Removed: []int{outerIndex}, WasRequeued: true},
	} {
		fakeCommands(t, map[string]string{"squeue": "echo '" + status + "'"})
		g := &guard{job: &handoff.Handoff{InScript: true}, slurm: slurmJob(t, "7")}
		if diff := cmp.Diff(want, g.readAllocation(t.Context(), "n2")); diff != "" {
			t.Errorf("%s (-want +got):\n%s", status, diff)
		}
	}
}
