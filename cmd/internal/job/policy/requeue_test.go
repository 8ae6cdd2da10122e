package policy

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// playRole runs a scenario with one role, for a quarter of the seeds. The job has a scheduler, and no spare.
func playRole(t *testing.T, role Role, restarts int, scenario func(w *world) error) {
	for seed := range *seeds / 4 {
		play(t, *firstSeed+seed, role, scenario, withScheduler, func(w *world) { w.Restarts, w.MaxNodes = restarts, w.Candidates })
	}
}

// runUntil runs the world until the condition holds. It fails the run if that takes more than a minute.
func (w *world) runUntil(condition func() bool) {
	for end := w.now + time.Minute; w.err == nil && !condition(); w.runFor(tick) {
		if w.now > end {
			w.err = errors.New("the awaited condition did not hold within a minute")
		}
	}
}

func (w *world) hasRestarted() bool { return len(w.lists) > 1 }

// TestGuardOfDroppedNodeDoesNotRequeue restarts the job on the first two hosts, and then cuts both off. Polls keep the
// job running. The other hosts return before or after the cut, so their guards may or may not know the new plan.
// Those guards must not end the job when the cut ends either.
func TestGuardOfDroppedNodeDoesNotRequeue(t *testing.T) {
	playRole(t, Launcher, 1, func(w *world) error {
		for i := 2; i < len(w.hosts); i++ {
			w.cut(i, time.Hour)
		}
		w.runUntil(w.hasRestarted)
		for _, h := range w.hosts[2:] {
			h.cutUntil = w.now + w.upTo(2*time.Second)
		}
		w.runFor(time.Second)
		d := 4*w.permitFence() + time.Second
		w.split(2, d)
		if w.runFor(d + w.permitFence() + KillWaitMin); w.isRequeued || !slices.Equal(w.running(), []int{0, 1}) {
			return errors.New("the job was harmed")
		}
		return nil
	})
}

// TestLauncherLostDuringRestartIsLeftToScheduler cuts the launcher off at the moment of a restart. The guards cannot
// know whether the new plan uses their nodes.
func TestLauncherLostDuringRestartIsLeftToScheduler(t *testing.T) {
	playRole(t, Launcher, 1, func(w *world) error {
		w.crash(1)
		w.runUntil(func() bool { return w.registry.plan.Restarts == 1 })
		w.cut(0, time.Hour)
		if w.runFor(3 * w.permitFence()); w.isRequeued {
			return errors.New("the job was requeued before the scheduler removed the launcher's node")
		}
		w.removed = []int{0}
		w.runUntil(func() bool { return w.hasRunAgain })
		w.runFor(w.permitFence())
		return nil
	})
}

// TestGuardsCanLeaveEndToScheduler crashes the launcher's host of a job that only the scheduler can end properly.
func TestGuardsCanLeaveEndToScheduler(t *testing.T) {
	scenario := func(w *world) error {
		w.crash(0)
		if w.runFor(4*w.permitFence() + KillWaitMin); w.isRequeued || len(w.running()) > 0 {
			return errors.New("a guard has ended the job before the scheduler did, or ranks still run")
		}
		w.removed = []int{0} // The scheduler keeps the job, as Slurm does with --no-kill.
		w.runUntil(func() bool { return w.isRequeued })
		return nil
	}
	for seed := range *seeds / 4 {
		play(t, *firstSeed+seed, Launcher, scenario, withScheduler, func(w *world) { w.LeavesEndToScheduler = true })
	}
}

// TestGuardOutlastsRefusalByLostHost crashes the launcher's host into a crash kernel, which refuses connections. The
// cluster then changes its leader while the guards wait to requeue the job.
func TestGuardOutlastsRefusalByLostHost(t *testing.T) {
	playRole(t, Launcher, 1, func(w *world) error {
		w.crash(0)
		w.runUntil(func() bool { return !slices.ContainsFunc(w.wrappers, func(x *wrapper) bool { return x.alive }) })
		w.quarantine(0, time.Hour)
		w.hosts[0].down, w.hosts[0].deaf = false, true
		w.stall(w.Recovery())
		w.runUntil(func() bool { return w.hasRunAgain })
		return nil
	})
}

// TestPeerRecordsStopBeforeRequeue lets the directory hang for all peers except one that is cut off. That peer would
// continue after its return if the others had requeued the job without a record.
func TestPeerRecordsStopBeforeRequeue(t *testing.T) {
	playRole(t, Peer, 0, func(w *world) error {
		d := 4*w.permitFence() + KillWaitMin
		for _, h := range w.hosts[1:] {
			h.ledgerHangsUntil = w.now + d + time.Second
		}
		w.cut(0, d)
		w.runFor(d + time.Second)
		w.runUntil(func() bool { return w.hasRunAgain })
		return nil
	})
}

// TestPeerRequeuesWithoutDirectoryInTheEnd lets the directory hang permanently.
func TestPeerRequeuesWithoutDirectoryInTheEnd(t *testing.T) {
	play(t, 1, Peer, func(w *world) error {
		for _, h := range w.hosts {
			h.ledgerHangsUntil = never
		}
		w.crash(0)
		w.runFor(giveUpTime)
		w.runUntil(func() bool { return w.hasRunAgain })
		return nil
	}, withScheduler)
}

// TestLauncherThatStartedNoPollNoticesRequeue keeps the guard on the launcher's host from asking until that host has
// returned. The scheduler has ended all other guards by then, so a poll would find none that has lost the launcher.
func TestLauncherThatStartedNoPollNoticesRequeue(t *testing.T) {
	playRole(t, Launcher, 0, func(w *world) error {
		d := 3*w.permitFence() + KillWaitMin
		w.cut(0, d)
		w.hosts[0].ledgerHangsUntil = w.now + d + 10*tick
		w.runFor(d + w.permitFence())
		return nil
	})
}
