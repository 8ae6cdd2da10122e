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
		fakeCommands(t, map[string]string{"squeue": "echo '" + status + "'", "scontrol": "echo NodeName=n1 State=IDLE"})
		g := &guard{job: &handoff.Handoff{InScript: true}, slurm: slurmJob(t, "7")}
		if diff := cmp.Diff(want, g.readAllocation(t.Context(), "n2")); diff != "" {
			t.Errorf("%s (-want +got):\n%s", status, diff)
		}
	}
}

// TestGuardBlamesBatchHostThatIsDown covers a job without --no-kill, which Slurm requeues as soon as it sets n1 DOWN.
// A guard without a view has no other evidence of that loss.
func TestGuardBlamesBatchHostThatIsDown(t *testing.T) {
	for answer, isBlamed := range map[string]bool{
		"echo NodeName=n1 State=DOWN+NOT_RESPONDING": true,
		"echo NodeName=n1 State=IDLE+COMPLETING":     false,
		"echo NodeName=n1 State=IDLE+POWER_DOWN":     false,
		"echo Access denied >&2; exit 1":             false,
	} {
		fakeCommands(t, map[string]string{"squeue": "echo COMPLETING 1 1 1 n1 n2", "scontrol": `case "$*" in *"node n1") ` + answer + "; esac"})
		g := &guard{job: &handoff.Handoff{InScript: true}, slurm: slurmJob(t, "7")}
		want := policy.Allocation{HoldsNode: true, IsEnding: true, Removed: []int{outerIndex}, WasRequeued: !isBlamed}
		if diff := cmp.Diff(want, g.readAllocation(t.Context(), "n2")); diff != "" {
			t.Errorf("%s (-want +got):\n%s", answer, diff)
		}
	}
}
