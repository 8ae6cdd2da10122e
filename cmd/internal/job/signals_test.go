package job

import (
	"cmp"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/policy"
	"rollcall/tests/must"
)

// These are the requests to Slurm during which a test sends its signal, in the order in which a restart makes them.
const (
	duringShrink       = "shrink"
	duringRegistration = "registration"
	duringStepCheck    = "stepcheck" // duringStepCheck is the request of isBlocked, which follows both waits.
)

// TestSignalBeforeRestartRequeuesJob runs the wrapper's loop from the restart on n1 until the wrapper ends.
func TestSignalBeforeRestartRequeuesJob(t *testing.T) {
	const remoteChain = "ssh login sbatch next.sh"
	for name, c := range map[string]struct {
		signal, moment string
		line           string // line is the text of the batch script.
		state          string // state is the job's state after the signal. The default is RUNNING.
		isOneLine      bool
		requeues       int
	}{
		"shrink USR1":                 {signal: "USR1", moment: duringShrink, line: remoteChain, requeues: 1},
		"shrink TERM":                 {signal: "TERM", moment: duringShrink, requeues: 1},
		"shrink scancel":              {signal: "TERM", moment: duringShrink, state: "COMPLETING"},
		"shrink HUP":                  {signal: "HUP", moment: duringShrink, requeues: 1},
		"registration USR1":           {signal: "USR1", moment: duringRegistration, line: remoteChain, requeues: 1},
		"registration USR2":           {signal: "USR2", moment: duringRegistration, requeues: 1},
		"registration TERM":           {signal: "TERM", moment: duringRegistration, requeues: 1},
		"registration scancel":        {signal: "TERM", moment: duringRegistration, state: "COMPLETING"},
		"registration HUP":            {signal: "HUP", moment: duringRegistration, requeues: 1},
		"step check USR1":             {signal: "USR1", moment: duringStepCheck, requeues: 1},
		"step check USR1 chain":       {signal: "USR1", moment: duringStepCheck, line: remoteChain, requeues: 1},
		"step check TERM":             {signal: "TERM", moment: duringStepCheck, requeues: 1},
		"step check scancel":          {signal: "TERM", moment: duringStepCheck, state: "COMPLETING"},
		"line shrink TERM":            {signal: "TERM", moment: duringShrink, isOneLine: true, requeues: 1},
		"line registration TERM":      {signal: "TERM", moment: duringRegistration, isOneLine: true, requeues: 1},
		"line registration scancel":   {signal: "TERM", moment: duringRegistration, isOneLine: true, state: "COMPLETING"},
		"line registration successor": {signal: "TERM", moment: duringRegistration, isOneLine: true, line: remoteChain},
	} {
		t.Run(name, func(t *testing.T) {
			if proctree.WasIgnored(unix.SignalNum("SIG" + c.signal)) {
				t.Skipf("the test has inherited SIG%s as ignored, as below nohup", c.signal)
			}
			send := func(moment string) string {
				if moment != c.moment {
					return ":"
				}
				return `[ -e sent ] || { : >sent; kill -` + c.signal + ` $PPID; sleep 0.2; }`
			}
			fakeCommands(t, map[string]string{
				"squeue": `case "$*" in *AllocSID*) exit ;; *%L*) echo 1:00; exit ;; esac
					state=RUNNING nodes='n[1-2]'
					[ ! -e sent ] || state=` + cmp.Or(c.state, "RUNNING") + `
					[ ! -e shrunk ] || nodes=n1
					echo "$state 1 1 0 n1 $nodes"`,
				"sinfo": `case "$*" in *%v*) ` + send(duringRegistration) + `; echo 24.11.5 ;; *) echo down ;; esac`,
				"scontrol": `case "$*" in
					requeue*) echo >>requeues; kill $PPID ;;
					update*) ` + send(duringShrink) + `; : >shrunk ;;
					*"show step"*) if [ -e shrunk ]; then ` + send(duringStepCheck) + `; fi ;;
					write*) echo ` + cmp.Or(c.line, "srun app") + ` ;;
					esac`,
			})
			signals := make(chan os.Signal, 8)
			signal.Notify(signals, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2)
			defer signal.Stop(signals)
			defer runtime.UnlockOSThread()
			defer unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)
			plan, messages := scriptPlan(t), new(strings.Builder)
			plan.Script, plan.Command, plan.Restarts = !c.isOneLine, []string{"sleep", "5"}, 2
			log := journal.NewLogger(messages)
			plan.hasBatchHost, plan.slurmNames = true, map[int]string{0: "n1", 1: "n2"}
			plan.config.Role, plan.config.Scheduled, plan.config.IsBatchJob = policy.Launcher, true, true
			plan.config.First, plan.config.Restarts, plan.config.MinNodes, plan.config.Removed = 1, 2, 1, []int{1}
			if c.isOneLine { // The wrapper has recorded the loss of n2 as handled.
				t.Setenv("TMPDIR", t.TempDir())
				session, _ := unix.Getsid(0)
				check(t, os.WriteFile(os.TempDir()+"/rollcall-handled-7."+strconv.Itoa(session), []byte("n2\n"), 0o600))
			}
			result, err := runPlan(t.Context(), chooseWaits(t.Context(), plan), connections{}, log, signals)
			check(t, err)
			log.Flush()
			if requeues, _ := os.ReadFile("requeues"); len(requeues) != c.requeues || !exists("sent") {
				t.Errorf("got %d requeues, want %d; sent: %t; result: %+v; log:\n%s", len(requeues), c.requeues, exists("sent"), result, messages)
			}
		})
	}
}

// TestWarningBetweenTwoRunsCausesRequeue expects no restart, because Slurm sends its warning only once. A restarted
// script would run into its time limit without its trap.
func TestWarningBetweenTwoRunsCausesRequeue(t *testing.T) {
	if err := restartAfterWarning(t); !preventsRestart(err) {
		t.Errorf("the script has restarted without its warning; start returned %v", err)
	}
}

// TestIgnoredWarningAllowsRestart runs itself below a shell that ignores SIGUSR1.
func TestIgnoredWarningAllowsRestart(t *testing.T) {
	if os.Getenv("TEST_IGNORES_USR1") != "" {
		check(t, restartAfterWarning(t))
		return
	}
	self, err := os.Executable()
	check(t, err)
	const script = `trap '' USR1; TEST_IGNORES_USR1=1 "$0" -test.run="^$1\$"; exit $?`
	if output, err := exec.Command("bash", "-c", script, self, t.Name()).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, output)
	}
}

// restartAfterWarning sends SIGUSR1 after the old shell has exited, and returns the result of the next start.
func restartAfterWarning(t *testing.T) error {
	t.Chdir(t.TempDir())
	w := startScript(t, idle)
	w.plan.Command = []string{"true"}
	w.plan.config.IsBatchJob = true
	_, err := w.SignalAll(syscall.SIGTERM)
	check(t, err)
	must.Await(t, time.Minute, "the script has ended", func() bool { w.tree.Reap(); return w.tree.Empty })
	w.forward(syscall.SIGUSR1)
	return w.Start(&policy.Plan{Restarts: 1, Nodes: []int{0}})
}
