package job

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"rollcall/cmd/internal/job/ledger"
	"rollcall/cmd/internal/job/policy"
	"rollcall/tests/must"
)

// TestLaunchersOutlastTheirRanks runs an srun and an mpirun with a local rank, which saves until the test lets it end.
func TestLaunchersOutlastTheirRanks(t *testing.T) {
	t.Chdir(t.TempDir())
	const wait = `while :; do read -t 0.1 <>idle; done`
	check(t, os.WriteFile("rank", []byte(`trap ': >saving; until [ -e saved ]; do read -t 0.1 <>idle; done; exit' TERM; : >rank.runs; `+wait), 0o600))
	check(t, os.WriteFile("launcher", []byte(`trap ": >$1.signaled; exit" TERM; [ $1 = srun ] || PMI_RANK=0 bash rank & : >$1.runs; `+wait), 0o600))
	w := startScript(t, `mkfifo idle; (exec -a srun bash launcher srun) & srun=$!; (exec -a mpirun bash launcher mpirun) &
		trap 'kill $srun; : >trapped; exit' TERM; until [ -e rank.runs -a -e srun.runs -a -e mpirun.runs ]; do :; done; : >ready; `+wait)
	w.server = &ledger.Server{}
	_, err := w.SignalAll(syscall.SIGTERM, syscall.SIGCONT)
	check(t, err)
	must.Await(t, time.Minute, "the rank and the script have their signals", func() bool { return exists("saving") && exists("trapped") })
	expectSpared := func(awaitsRanks bool) {
		w.endLaunchers(&policy.Output{AwaitsRanks: awaitsRanks})
		signaled, _ := filepath.Glob("*.signaled")
		if isReleased := !w.ending.terminatedAt.IsZero(); isReleased || signaled != nil {
			t.Fatalf("with ranks on other nodes: %t, the launchers were released: %t, and %q exist", awaitsRanks, isReleased, signaled)
		}
	}
	expectSpared(false)
	check(t, os.WriteFile("saved", nil, 0o600))
	must.Await(t, time.Minute, "the rank has ended", func() bool { return !w.hasLocalRanks() })
	expectSpared(true)
	w.endLaunchers(&policy.Output{})
	must.Await(t, time.Minute, "both launchers have their signals", func() bool { return exists("srun.signaled") && exists("mpirun.signaled") })
}

// TestRemainsOfCommandDoNotDelayRestart leaves a process behind that ignores SIGTERM, as the guard of a local rank
// does.
func TestRemainsOfCommandDoNotDelayRestart(t *testing.T) {
	t.Chdir(t.TempDir())
	w := startScript(t, `(trap '' TERM; `+idle+`) & wait`)
	w.plan.Script, w.server = false, &ledger.Server{}
	_, err := w.SignalAll(syscall.SIGTERM, syscall.SIGCONT)
	check(t, err)
	must.Await(t, time.Minute, "no process is left", func() bool {
		w.endLaunchers(&policy.Output{})
		w.tree.Reap()
		return w.tree.Empty
	})
}
