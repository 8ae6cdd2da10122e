package policy

import (
	"fmt"
	"testing"
	"time"
)

// succeed lets the launcher's command exit with 0.
func (w *world) succeed() {
	w.logf("the command exits with 0")
	launcher := w.wrappers[0]
	launcher.alive, launcher.in.Process = false, Process{Exited: true, Empty: true}
	w.wakeSoon(launcher)
}

// playLauncher runs a scenario for a job without restarts, with both kinds of commands.
func playLauncher(t *testing.T, scenario func(w *world) error) {
	for seed := range *seeds {
		play(t, seed, Launcher, scenario, func(w *world) { w.Restarts, w.TrustsSuccess = 0, seed%2 == 0 })
	}
}

// expectExit waits until the launcher has exited.
func (w *world) expectExit(want Exit, timeout time.Duration) error {
	launcher := w.wrappers[0]
	for end := w.now + timeout; !launcher.gone && w.now < end && w.err == nil; {
		w.runFor(tick)
	}
	if launcher.exit != want {
		return fmt.Errorf("the launcher has the exit %d, want %d", launcher.exit, want)
	}
	return nil
}

// TestJobWhoseRanksWereEndedNeverSucceeds cuts the launcher off until the guards have ended their ranks. The command
// hides that failure, and exits at about the time at which the network returns.
func TestJobWhoseRanksWereEndedNeverSucceeds(t *testing.T) {
	playLauncher(t, func(w *world) error {
		outage := 2*w.permitFence() + 2*KillWaitMin
		w.cut(0, outage)
		w.runFor(outage - w.Term()/2 + w.upTo(w.Term()))
		if !w.wrappers[0].gone {
			w.succeed()
		}
		return w.expectExit(ExitLost, giveUpTime)
	})
}

func TestSuccessNeedsNoQuorum(t *testing.T) {
	playLauncher(t, func(w *world) error {
		w.stall(time.Hour)
		w.runFor(w.upTo(2 * w.Term()))
		w.succeed()
		return w.expectExit(ExitAsCommand, w.Term())
	})
}

// TestOnlyTrustedSuccessCountsWithoutAnswers crashes a node while the cluster has no quorum. The launcher cannot
// distinguish that from a guard that has lost it.
func TestOnlyTrustedSuccessCountsWithoutAnswers(t *testing.T) {
	for trustsSuccess, want := range map[bool]Exit{true: ExitAsCommand, false: ExitLost} {
		play(t, 0, Launcher, func(w *world) error {
			w.stall(time.Hour)
			w.crash(1)
			w.runFor(w.Recovery())
			w.succeed()
			return w.expectExit(want, 5*giveUpTime)
		}, func(w *world) { w.Restarts, w.TrustsSuccess = 0, trustsSuccess })
	}
}

// TestSuspensionDoesNotTurnSuccessIntoLoss suspends the job while its launcher waits for the guards.
func TestSuspensionDoesNotTurnSuccessIntoLoss(t *testing.T) {
	play(t, 0, Launcher, func(w *world) error {
		w.stall(time.Hour)
		w.runFor(w.Recovery())
		w.hosts[1].suspendedUntil = w.now + time.Second
		w.succeed()
		w.runFor(time.Second / 2)
		w.suspend(2 * giveUpTime)
		return w.expectExit(ExitAsCommand, 3*giveUpTime)
	})
}

func withGrace(grace time.Duration) func(*world) {
	return func(w *world) { w.Restarts, w.Grace = 0, grace }
}

// TestSuccessDoesNotWaitForNextPoll ends the command during a long loss of the quorum, just after a regular poll.
func TestSuccessDoesNotWaitForNextPoll(t *testing.T) {
	for _, grace := range []time.Duration{10 * time.Second, time.Minute, 10 * time.Minute} {
		t.Run(grace.String(), func(t *testing.T) {
			play(t, 0, Launcher, func(w *world) error {
				w.stall(time.Hour)
				for w.registry.Summary().Poll == 0 {
					w.runFor(tick)
				}
				w.runFor(time.Second / 4)
				w.succeed()
				began := w.now
				if err := w.expectExit(ExitAsCommand, time.Hour); err != nil || w.now-began < time.Second/2 {
					return err
				}
				return fmt.Errorf("the launcher has exited %v after its command", w.now-began)
			}, withGrace(grace))
		})
	}
}

// TestSuccessSurvivesOutageWithinGracePeriod cuts the launcher off for longer than giveUpTime, which J3 allows.
func TestSuccessSurvivesOutageWithinGracePeriod(t *testing.T) {
	play(t, 0, Launcher, func(w *world) error {
		w.cut(0, 3*time.Minute)
		w.runFor(time.Second)
		w.succeed()
		return w.expectExit(ExitAsCommand, time.Hour)
	}, withGrace(5*time.Minute))
}

// TestSuccessSurvivesGuardThatIsKilledWithoutQuorum kills a guard long before it could have lost the launcher.
func TestSuccessSurvivesGuardThatIsKilledWithoutQuorum(t *testing.T) {
	for _, trustsSuccess := range []bool{false, true} {
		t.Run(fmt.Sprint("trusted=", trustsSuccess), func(t *testing.T) {
			play(t, 0, Launcher, func(w *world) error {
				w.runFor(time.Minute)
				w.stall(time.Hour)
				w.runFor(time.Second)
				w.exit(w.wrappers[len(w.wrappers)-1])
				w.succeed()
				return w.expectExit(ExitAsCommand, 5*giveUpTime)
			}, withGrace(10*time.Second), func(w *world) { w.TrustsSuccess = trustsSuccess })
		})
	}
}
