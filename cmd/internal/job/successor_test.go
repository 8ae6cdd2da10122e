package job

import (
	"io"
	"syscall"
	"testing"

	"rollcall/cmd/internal/job/policy"
)

// TestSignalDuringSearchForSuccessorPreventsRequeue sends SIGTERM while the wrapper waits for slurmctld.
func TestSignalDuringSearchForSuccessorPreventsRequeue(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue": `[ -e up ] || { : >up; kill $PPID; exec sleep 600; }; echo 'RUNNING 1 1 0 n1 n1'`,
		"scontrol": `[ -e up ] || { echo 'Socket timed out' >&2; exit 1; }
			if [ "$1" = requeue ]; then : >requeued; kill $PPID; else echo ssh login sbatch next.sh; fi`,
	})
	w := startScript(t, idle)
	w.ctx, w.log, w.canceled = t.Context(), newLogger(io.Discard), syscall.SIGTERM
	w.config.Role, w.config.IsBatchJob, w.hasBatchHost, w.slurmNames = policy.Launcher, true, true, map[int]string{0: "n1"}
	w.finish(policy.ExitLost)
	if w.log.flush(); exists("requeued") {
		t.Error("the job was requeued beside its successor")
	}
}
