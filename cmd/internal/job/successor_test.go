package job

import (
	"syscall"
	"testing"
	"time"

	"rollcall/cmd/internal/job/policy"
	"rollcall/tests/must"
)

// TestWarnedRestartIsNotRequeuedBesideItsSuccessor ends a restarted script with 138, which is the code of a wait that
// SIGUSR1 has interrupted. A job that got no warning, or has no successor, must still be requeued. So must a job
// without a successor whose script hides that a launcher has failed after the warning.
func TestWarnedRestartIsNotRequeuedBesideItsSuccessor(t *testing.T) {
	for name, c := range map[string]struct {
		line, code         string
		isWarned, requeues bool
	}{
		"successor":                     {"ssh login sbatch next.sh", "138", true, false},
		"no successor":                  {"srun app", "138", true, true},
		"no warning":                    {"ssh login sbatch next.sh", "138", false, true},
		"hidden failure":                {"srun app", "0", true, true},
		"hidden failure with successor": {"ssh login sbatch next.sh", "0", true, false},
	} {
		t.Run(name, func(t *testing.T) {
			fakeCommands(t, map[string]string{
				"squeue":   `case "$*" in *AllocSID*) ;; *) echo 'RUNNING 1 1 0 n1 n1' ;; esac`,
				"scontrol": `if [ "$1" = requeue ]; then : >requeued; kill $PPID; else echo ` + c.line + `; fi`,
			})
			w := startScript(t, `trap 'exit `+c.code+`' USR1; `+idle)
			w.trial = &trial{launchers: &launcherWatch{hasUnclear: c.code == "0"}}
			w.plan.config.IsBatchJob, w.plan.hasBatchHost, w.plan.slurmNames = true, true, map[int]string{0: "n1"}
			if c.isWarned {
				w.forward(syscall.SIGUSR1)
			} else {
				w.tree.Forward(syscall.SIGUSR1)
			}
			must.Await(t, time.Minute, "the script has ended", func() bool { w.tree.Reap(); return w.tree.Exited })
			w.finish(policy.ExitAsCommand)
			if exists("requeued") != c.requeues {
				t.Errorf("the job was requeued: %t", !c.requeues)
			}
		})
	}
}

// TestSignalDuringSearchForSuccessorPreventsRequeue sends SIGTERM while the wrapper waits for slurmctld.
func TestSignalDuringSearchForSuccessorPreventsRequeue(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue": `[ -e up ] || { : >up; kill $PPID; exec sleep 600; }; echo 'RUNNING 1 1 0 n1 n1'`,
		"scontrol": `[ -e up ] || { echo 'Socket timed out' >&2; exit 1; }
			if [ "$1" = requeue ]; then : >requeued; kill $PPID; else echo ssh login sbatch next.sh; fi`,
	})
	w := startScript(t, `trap 'exit 138' USR1; `+idle)
	w.trial = &trial{}
	w.plan.config.IsBatchJob, w.plan.hasBatchHost, w.plan.slurmNames = true, true, map[int]string{0: "n1"}
	w.forward(syscall.SIGUSR1)
	must.Await(t, time.Minute, "the script has ended", func() bool { w.tree.Reap(); return w.tree.Exited })
	w.finish(policy.ExitAsCommand)
	if exists("requeued") {
		t.Error("the job was requeued beside its successor")
	}
}
