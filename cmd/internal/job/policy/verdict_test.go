package policy

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// withVerdicts puts the job into the allocation of a scheduler that notices silent hosts after several fences.
func withVerdicts(w *world) {
	withScheduler(w)
	w.timeout = 4*w.permitFence() + 2*time.Second
	w.VerdictTime = 2 * w.timeout
	w.IsFinal = w.Restarts == 0
}

// withFixedSize is like withVerdicts, for a job that needs all of its nodes.
func withFixedSize(w *world) {
	withVerdicts(w)
	w.MinNodes, w.MaxNodes, w.IsFinal = w.Candidates, w.Candidates, true
}

// withSlowRanks gives the ranks time after SIGTERM, of which they need more than any fence lasts.
func withSlowRanks(w *world) {
	w.saveTime = 2*w.permitFence() + KillWaitMin
	w.KillWait = w.saveTime + time.Second
}

func withLongGrace(w *world) { w.Grace = schedulerPermitMin }

// playSome runs a scenario with one role, for a twentieth of the seeds.
func playSome(t *testing.T, role Role, scenario func(w *world) error, options ...func(*world)) {
	for seed := range *seeds / 20 {
		play(t, *firstSeed+seed, role, scenario, options...)
	}
}

// playBoth is like playSome, with a launcher and with peers.
func playBoth(t *testing.T, scenario func(w *world) error, options ...func(*world)) {
	playSome(t, Launcher, scenario, options...)
	playSome(t, Peer, scenario, options...)
}

// simulateSome is like simulate, for a quarter of the seeds.
func simulateSome(t *testing.T, scenario func(w *world) error, options ...func(*world)) {
	for seed := range *seeds / 4 {
		play(t, *firstSeed+seed, Launcher, scenario, options...)
		play(t, *firstSeed+seed, Peer, scenario, options...)
	}
}

func TestRandomFaultsNeverRunSavingRanksBesideRestart(t *testing.T) {
	simulateSome(t, injectRandomFaults, withSlowRanks)
}

func TestRandomFaultsNeverRunWaitingJobBesideRequeue(t *testing.T) {
	simulateSome(t, func(w *world) error {
		i := w.rand.IntN(len(w.hosts))
		w.hosts[i].hasSecondNetwork, w.noKill = w.IsFinal && w.rand.IntN(2) == 0, w.rand.IntN(3) == 0
		if w.rand.IntN(2) == 0 {
			w.cut(i, w.upTo(w.VerdictTime))
			w.after(w.upTo(w.timeout), func() { w.hosts[i].hasSecondNetwork = false })
		}
		err := injectRandomFaults(w)
		w.runFor(w.timeout)
		return err
	}, withVerdicts, withSlowRanks)
}

func TestRanksSaveBeforeRestart(t *testing.T) {
	playBoth(t, func(w *world) error {
		want := slices.DeleteFunc(w.running(), func(i int) bool { return i == 1 })
		w.crash(1)
		w.runFor(w.Grace + w.saveTime + 3*time.Second)
		if slices.Sort(w.saved); !slices.Equal(w.saved, want) || !w.hasRestarted() {
			return fmt.Errorf("the ranks on %v have saved, want %v and a restart", w.saved, want)
		}
		return nil
	}, withSlowRanks)
}

// TestRanksSaveBeforeLossIsReported has a script that handles the loss, and could start its next step immediately.
func TestRanksSaveBeforeLossIsReported(t *testing.T) {
	playSome(t, Launcher, func(w *world) error {
		w.isHandled = true
		w.crash(1)
		if err := w.expectExit(ExitLost, w.timeout+w.KillWait); err != nil || len(w.saved) == len(w.hosts)-1 {
			return err
		}
		return fmt.Errorf("the launcher has exited when only %v had saved", w.saved)
	}, withFixedSize, withSlowRanks, func(w *world) { w.timeout += w.KillWait })
}

func TestRanksThatIgnoreSIGTERMAreKilledAfterKillWait(t *testing.T) {
	playBoth(t, func(w *world) error {
		w.saveTime = time.Hour
		w.crash(1)
		if w.runFor(w.KillWait); w.hasRestarted() {
			return errors.New("the job has restarted early")
		}
		if w.runFor(w.Grace + 3*time.Second); !w.hasRestarted() {
			return errors.New("the job has not restarted")
		}
		return nil
	}, withSlowRanks)
}

// TestSavingRankEndsBeforeRestartIfItIsCutOff cuts a second node off while its ranks use their time after SIGTERM.
func TestSavingRankEndsBeforeRestartIfItIsCutOff(t *testing.T) {
	playBoth(t, func(w *world) error {
		w.crash(1)
		w.runUntil(func() bool { return w.harmed })
		w.runFor(time.Second / 2)
		w.cut(2, time.Hour)
		for _, x := range w.wrappers {
			if x.host != 2 {
				w.endProcesses(x)
			}
		}
		w.runUntil(w.hasRestarted)
		w.runFor(time.Second)
		return nil
	}, func(w *world) { w.saveTime, w.KillWait = time.Hour, time.Hour })
}

// TestJobThatCannotRestartOutlastsWhatSchedulerTolerates cuts off any node, which may be the launcher's.
func TestJobThatCannotRestartOutlastsWhatSchedulerTolerates(t *testing.T) {
	playBoth(t, func(w *world) error {
		d := w.timeout - time.Second/2
		w.cut(w.rand.IntN(len(w.hosts)), d)
		w.runFor(d + w.Term())
		kinds := []EventKind{w.reported[0].Kind, w.reported[len(w.reported)-1].Kind}
		if diff := cmp.Diff([]EventKind{Awaited, Returned}, kinds); diff != "" && !w.harmed {
			return errors.New(diff)
		}
		return w.expectUnharmed()
	}, withFixedSize)
}

// TestJobThatCannotRestartFollowsVerdict lets the scheduler keep the job, as Slurm does with --no-kill.
func TestJobThatCannotRestartFollowsVerdict(t *testing.T) {
	scenario := func(w *world) error {
		w.noKill = true
		w.crash(w.rand.IntN(2))
		if w.HasOwnCluster {
			w.stall(time.Hour)
		}
		if w.runFor(w.timeout - tick); w.harmed {
			return errors.New("the job was ended before the verdict")
		}
		if w.runFor(w.timeout + 2*w.permitFence()); !w.isRequeued {
			return errors.New("the job hangs after the verdict")
		}
		return nil
	}
	withLateDeadline := func(w *world) { w.VerdictTime = time.Hour }
	playBoth(t, scenario, withFixedSize, withLateDeadline)
	t.Run("without a view", func(t *testing.T) { playSome(t, Launcher, scenario, withFixedSize, withLateDeadline, withOwnCluster) })
}

func TestProofEndsTheWaitForTheVerdict(t *testing.T) {
	for name, prove := range map[string]func(w *world){
		"reboot":                        func(w *world) { w.reboot(1, 0) },
		"reboot of the launcher's host": func(w *world) { w.reboot(0, w.Grace+time.Second) },
		"failed command":                func(w *world) { w.crash(1); w.after(w.Grace+time.Second, w.failCommands) },
		"failed launcher in a script that succeeds": func(w *world) {
			w.crash(1)
			w.after(w.Grace+time.Second, func() { w.succeed(); w.wrappers[0].in.Process.HidesFailure = true })
		},
		"script that handles the loss": func(w *world) { w.crash(1); w.isHandled = true },
	} {
		t.Run(name, func(t *testing.T) {
			playSome(t, Launcher, func(w *world) error {
				w.timeout = 0
				prove(w)
				if w.runFor(3*w.permitFence() + 3*time.Second); !w.isRequeued {
					return errors.New("the job still waits")
				}
				return nil
			}, withFixedSize, func(w *world) { w.VerdictTime = time.Hour })
		})
	}
}

func TestJobThatCanRestartDoesNotWaitForVerdict(t *testing.T) {
	playBoth(t, func(w *world) error {
		w.crash(1)
		if w.runFor(w.Grace + 2*time.Second); !w.hasRestarted() {
			return errors.New("the job has not restarted")
		}
		return nil
	}, withVerdicts, func(w *world) { w.Restarts, w.IsFinal = 1, false })
}

// TestWaitEndsIfSchedulerKeepsPausedNode fails only the network that the wrappers use.
func TestWaitEndsIfSchedulerKeepsPausedNode(t *testing.T) {
	playSome(t, Launcher, func(w *world) error {
		w.hosts[1].hasSecondNetwork = true
		w.cut(1, time.Hour)
		if w.runFor(w.VerdictTime + 3*w.permitFence() + 2*time.Second); !w.isRequeued {
			return errors.New("the job hangs")
		}
		return nil
	}, withFixedSize, func(w *world) { w.IsFinal = false })
}

func TestFinalJobRunsWhileSchedulerKeepsItsNode(t *testing.T) {
	playSome(t, Launcher, func(w *world) error {
		i := w.rand.IntN(2)
		w.hosts[i].hasSecondNetwork = true
		w.cut(i, time.Hour)
		if w.runFor(2 * w.VerdictTime); w.pauses > 0 {
			return errors.New("the job was paused")
		}
		return w.expectUnharmed()
	}, withLongGrace, withFixedSize)
}

// TestRanksWithoutViewSaveAfterVerdict crashes the launcher's host together with the quorum of the job's own cluster.
func TestRanksWithoutViewSaveAfterVerdict(t *testing.T) {
	playSome(t, Launcher, func(w *world) error {
		w.crash(0)
		w.stall(time.Hour)
		w.runFor(w.timeout + w.saveTime + time.Second/2)
		if len(w.saved) != len(w.hosts)-1 || slices.ContainsFunc(w.wrappers, func(x *wrapper) bool { return !x.gone }) {
			return fmt.Errorf("only the ranks on %v have saved, or a guard keeps the scheduler waiting", w.saved)
		}
		return nil
	}, withLongGrace, withFixedSize, withOwnCluster, withSlowRanks)
}

// TestDroppedRanksIgnoreSchedulerThatKeepsTheirNode restarts a job without a node that the scheduler still lists.
func TestDroppedRanksIgnoreSchedulerThatKeepsTheirNode(t *testing.T) {
	playSome(t, Launcher, func(w *world) error {
		w.hosts[1].hasSecondNetwork = true
		w.cut(1, time.Hour)
		w.runUntil(w.hasRestarted)
		w.runFor(w.timeout)
		return nil
	}, withLongGrace, withVerdicts, func(w *world) { w.Restarts, w.IsFinal = 1, false })
}

func TestHealthyJobAsksSchedulerNothing(t *testing.T) {
	playBoth(t, func(w *world) error {
		if w.runFor(w.timeout); w.questions > 0 || w.reported != nil {
			return fmt.Errorf("got %d requests, and the events %v", w.questions, w.reported)
		}
		return nil
	}, withFixedSize)
}

// TestFinalJobPausesOnNodeThatSchedulerCannotReach keeps a node cut off until the job has started again.
func TestFinalJobPausesOnNodeThatSchedulerCannotReach(t *testing.T) {
	playSome(t, Launcher, func(w *world) error {
		w.cut(w.rand.IntN(2), time.Hour)
		w.runUntil(func() bool { return w.hasRunAgain })
		w.runFor(w.permitFence())
		return nil
	}, withLongGrace, withFixedSize)
}

// TestRanksSaveBeforeFailedRestartIsReported fails a start while all its nodes are healthy.
func TestRanksSaveBeforeFailedRestartIsReported(t *testing.T) {
	playSome(t, Launcher, func(w *world) error {
		w.wrappers[0].in.Process = Process{Exited: true, Failed: true, RestartFailure: "srun did not succeed"}
		w.wakeSoon(w.wrappers[0])
		if err := w.expectExit(ExitLost, giveUpTime+w.KillWait); err != nil || len(w.saved) == len(w.hosts) {
			return err
		}
		return fmt.Errorf("the launcher has exited when only %v had saved", w.saved)
	}, withFixedSize, withSlowRanks, func(w *world) { w.Restarts = 3 })
}

func TestBatchJobRestartsOnlyWhenSchedulerAnswers(t *testing.T) {
	b := newBench(Launcher)
	b.Scheduled, b.IsBatchJob, b.Restarts, b.VerdictTime = true, true, 1, time.Hour
	b.allocation.Unanswered = true
	b.show(1, 0, 1)
	if b.run(time.Minute).Terminate {
		t.Fatal("a launcher that may be cut off has ended its job")
	}
	b.allocation.Unanswered = false
	if !b.run(time.Minute).Terminate {
		t.Error("the job still waits after the scheduler has answered")
	}
}
