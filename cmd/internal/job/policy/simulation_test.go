package policy

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
)

var (
	seeds     = flag.Uint64("seeds", 200, "the number of simulated jobs for each test and role")
	firstSeed = flag.Uint64("from", 0, "the first seed of the tests that run with a launcher and with peers")
)

// simulate runs a scenario for many seeds, with a launcher and with peers. Every run checks that each restart has one
// list, and that two copies of the job never run simultaneously.
func simulate(t *testing.T, scenario func(w *world) error, options ...func(*world)) {
	for name, role := range map[string]Role{"launcher": Launcher, "peers": Peer} {
		t.Run(name, func(t *testing.T) {
			restarts, pauses, requeues := 0, 0, 0
			for i := range *seeds {
				w := play(t, *firstSeed+i, role, scenario, options...)
				restarts, pauses = restarts+len(w.lists)-1, pauses+w.pauses
				if w.isRequeued {
					requeues++
				}
			}
			t.Logf("%d restarts, %d pauses, %d requeues", restarts, pauses, requeues)
		})
	}
}

// play runs a scenario for one seed, and returns the world at its end.
func play(t *testing.T, seed uint64, role Role, scenario func(w *world) error, options ...func(*world)) *world {
	w := newWorld(seed, role, options...)
	w.runFor(time.Second)
	if err := scenario(w); err != nil || w.err != nil {
		t.Fatalf("seed %d, grace %v: %v\n%s", seed, w.Grace, cmp.Or(w.err, err), strings.Join(w.log, "\n"))
	}
	return w
}

// nearDeadline returns a duration that is close to one of the wrappers' deadlines.
func (w *world) nearDeadline() time.Duration {
	deadlines := []time.Duration{0, w.Grace, w.Grace, w.Term(), w.Fence(), w.permitFence(), 2 * w.Fence()}
	return max(tick, deadlines[w.rand.IntN(len(deadlines))]-200*time.Millisecond+w.upTo(500*time.Millisecond))
}

func TestRandomFaultsNeverStartTwoCopies(t *testing.T) { simulate(t, injectRandomFaults) }

func TestRandomFaultsNeverRequeueBesideOldCopy(t *testing.T) {
	simulate(t, injectRandomFaults, withScheduler)
}

func withOwnCluster(w *world) { w.HasOwnCluster = w.Role == Launcher }

func TestRandomFaultsNeverStartTwoCopiesInOwnCluster(t *testing.T) {
	simulate(t, injectRandomFaults, withOwnCluster)
}

// TestCrashWithoutQuorumCostsNoMoreThanWithoutOwnCluster lets the quorum end with the crash, and never return. A plain
// job continues on its other nodes, unless a scheduler removes the dead one.
func TestCrashWithoutQuorumCostsNoMoreThanWithoutOwnCluster(t *testing.T) {
	crash := func(w *world) {
		w.crash(1)
		w.stall(time.Hour)
		w.runFor(3 * w.permitFence())
	}
	for seed := range uint64(10) {
		play(t, seed, Launcher, func(w *world) error {
			if crash(w); w.harmed || len(w.running()) != w.MaxNodes-1 {
				return fmt.Errorf("the job runs on %v", w.running())
			}
			return nil
		}, withOwnCluster)
		play(t, seed, Launcher, func(w *world) error {
			crash(w)
			w.removed = []int{1}
			if w.runFor(2 * giveUpTime); !w.isRequeued {
				return errors.New("the job was not requeued")
			}
			return nil
		}, withOwnCluster, withScheduler)
	}
}

func TestSeedsThatOnceFailedRunOneCopy(t *testing.T) {
	must.Suite(t, "long")
	play(t, 11505, Launcher, injectRandomFaults)
	play(t, 3055, Launcher, injectFindingsAndFaults, withAvoidance, withScheduler)
	for _, seed := range []uint64{1088, 1281, 2558, 4570, 9393, 16320, 17053, 20200, 21017, 21189, 24913, 26100, 29527, 30729, 32887, 33427} {
		play(t, seed, Launcher, injectRandomFaults, withScheduler)
	}
}

// TestCutOffLauncherHostPausesBeforeRequeue cuts off the first host, alone or with a second one. The hosts return after
// the job has started again.
func TestCutOffLauncherHostPausesBeforeRequeue(t *testing.T) {
	simulate(t, func(w *world) error {
		d := 3*w.permitFence() + 2*time.Second
		w.split(1+w.rand.IntN(2), d)
		if w.runFor(d); w.Role == Launcher && !w.hasRunAgain {
			return errors.New("the job was not requeued")
		}
		w.runFor(2 * w.permitFence())
		if w.Role == Launcher && slices.ContainsFunc(w.wrappers, func(x *wrapper) bool { return x.alive && x.Role == Guard }) {
			return errors.New("ranks of the old run are left")
		}
		return nil
	}, withScheduler)
}

func injectRandomFaults(w *world) error {
	i := 0
	for range 1 + w.rand.IntN(6) {
		if w.rand.IntN(2) == 0 {
			i = w.rand.IntN(len(w.hosts))
		}
		switch w.rand.IntN(15) {
		case 0:
			w.crash(i)
		case 1:
			w.reboot(i, w.nearDeadline())
		case 2:
			w.stall(w.nearDeadline())
		case 3:
			w.hosts[i].behindUntil = w.now + w.nearDeadline()
		case 4:
			w.cut(i, w.nearDeadline())
			w.after(w.nearDeadline(), w.failCommands)
		case 5:
			w.quarantine(i, 3*w.nearDeadline())
		case 6:
			w.suspend(w.nearDeadline())
		case 7:
			w.cutAll(w.nearDeadline())
		case 8:
			w.split(1+i%2, w.nearDeadline())
		case 9:
			w.split(1+i%2, w.permitFence()+w.nearDeadline())
		default:
			w.cut(i, w.nearDeadline())
		}
		w.runFor(w.nearDeadline())
	}
	w.runFor(3 * w.Fence())
	return nil
}

// TestSkippedReturnIsNoProof lets a node have two outages that are each shorter than the grace period. One wrapper
// misses the return in between, so it sees a single long outage that the other wrappers do not see.
func TestSkippedReturnIsNoProof(t *testing.T) {
	simulate(t, func(w *world) error {
		w.cut(1, w.Grace*8/10)
		w.runFor(w.Grace * 7 / 10)
		w.hosts[0].behindUntil = w.now + w.Grace/10 + 400*time.Millisecond
		w.runFor(w.Grace/10 + 100*time.Millisecond)
		w.cut(1, w.Grace*8/10)
		w.runFor(3 * w.Fence())
		return nil
	})
}

func TestShortOutagesEndNothing(t *testing.T) {
	simulate(t, func(w *world) error {
		for range 5 {
			switch fault := w.rand.IntN(3); {
			case fault == 0 || w.Grace == 0:
				w.stall(w.upTo(w.Recovery() - 2*latenessMax)) // This is a change of leader.
			case fault == 1:
				w.stall(w.Grace - w.upTo(w.Grace/10) + w.upTo(w.Recovery()/2))
			default:
				w.cut(w.rand.IntN(len(w.hosts)), w.Grace-2*latenessMax-w.upTo(w.Grace/2))
			}
			w.runFor(w.Grace + w.Recovery() + w.slack() + w.upTo(time.Second))
		}
		return w.expectUnharmed()
	})
}

func (w *world) expectUnharmed() error {
	if w.runFor(time.Second); w.harmed || len(w.running()) != w.MaxNodes {
		return fmt.Errorf("the job was harmed, and runs on %v", w.running())
	}
	return nil
}

// TestJobOutlastsFaultsOfRollcall lets each fault last far beyond every timer. A job without a wrapper would continue
// after each of them, and would not even slow down unless the network fails.
func TestJobOutlastsFaultsOfRollcall(t *testing.T) {
	for name, fault := range map[string]func(w *world, i int, d time.Duration){
		"lost quorum": func(w *world, _ int, d time.Duration) { w.stall(d) },
		"quarantine":  (*world).quarantine,
		"stuck daemon": func(w *world, i int, d time.Duration) {
			w.hosts[i].behindUntil = w.now + d
			w.decide(i, w.members[i]) // The view changes for a reason that does not concern the job.
		},
		"outage of the whole network": func(w *world, _ int, d time.Duration) { w.cutAll(d) },
		"outage during a suspension": func(w *world, i int, d time.Duration) {
			w.suspend(d)
			w.after(w.upTo(d/2), func() { w.cut(i, d/4) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) error {
				d := 3 * w.permitFence()
				fault(w, w.rand.IntN(len(w.hosts)), d)
				if w.runFor(d - tick); w.pauses > 0 && w.Grace >= time.Second && !strings.HasPrefix(name, "outage") {
					return errors.New("the job was paused")
				}
				return w.expectUnharmed()
			})
		})
	}
}

// TestRestartBeginsSoonAfterGracePeriod allows for the removal, one probe, SIGKILL and the messages in between.
func TestRestartBeginsSoonAfterGracePeriod(t *testing.T) {
	simulate(t, func(w *world) error {
		w.crash(1)
		if w.runFor(w.Grace + 2*time.Second); len(w.lists) != 2 {
			return errors.New("the job has not restarted")
		}
		return nil
	})
}

// TestNodeWithPermitIsFenced cuts off a node that has been running without a lease.
func TestNodeWithPermitIsFenced(t *testing.T) {
	simulate(t, func(w *world) error {
		w.quarantine(1, time.Hour)
		w.hosts[1].deaf = w.rand.IntN(2) == 0
		w.runFor(w.upTo(w.Fence() + w.Term()))
		w.cut(1, time.Hour)
		if w.runFor(3*w.permitFence() + 2*time.Second); len(w.lists) != 2 {
			return errors.New("the job has not restarted")
		}
		return nil
	})
}

// TestGuardPreparesPauseOnlyIfRenewalsFail runs a job on permits, and then cuts a node off. To prepare a pause, a guard
// searches all processes of its host, and many such searches can delay the renewals until healthy jobs are paused.
func TestGuardPreparesPauseOnlyIfRenewalsFail(t *testing.T) {
	terms := []func(w *world){ // Both give permits of 10 s.
		func(w *world) { w.Grace = 10 * time.Second },
		func(w *world) { w.Grace, w.Interval = 2*time.Second, 250*time.Millisecond },
	}
	for name, outage := range map[string]func(w *world){
		"the launcher has a lease": func(w *world) { w.quarantine(1, time.Hour) },
		"no node has a lease":      func(w *world) { w.stall(time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(30) {
				play(t, seed, Launcher, func(w *world) error {
					outage(w)
					return w.expectPreparationAfterCut(1)
				}, terms[seed%2])
			}
		})
	}
}

func (w *world) expectPreparationAfterCut(host int) error {
	x := w.wrappers[slices.IndexFunc(w.wrappers, func(x *wrapper) bool { return x.host == host })]
	if w.runFor(w.Term()); x.preparations == nil {
		return errors.New("the guard prepared no pause before its first permit")
	}
	x.preparations = nil
	if w.runFor(2*w.Term() + w.upTo(w.Term())); x.preparations != nil {
		return fmt.Errorf("the guard prepared a pause at %v, although its permit was being renewed", x.preparations)
	}
	w.cut(host, time.Hour)
	for end := w.now + w.permitFence(); !x.paused && w.now < end; {
		w.runFor(tick)
	}
	if !x.paused || x.preparations == nil || w.now-x.preparations[0] < 3*time.Second {
		return fmt.Errorf("got paused=%v at %v after preparations at %v, want 3 s to prepare", x.paused, w.now, x.preparations)
	}
	return nil
}

// TestRanksStartedAfterRebootEndBeforeRestart reboots a host before the launcher's command has reached it. The reboot
// ends the plan, but does not end the ranks that start afterwards.
func TestRanksStartedAfterRebootEndBeforeRestart(t *testing.T) {
	for seed := range *seeds / 4 {
		w := newWorld(seed, Launcher, func(w *world) { w.Grace = 2 * time.Second })
		w.runUntil(func() bool { return len(w.lists) == 1 })
		w.reboot(1, 0)
		w.quarantine(1, w.upTo(time.Second))
		w.runUntil(func() bool { return !w.hosts[1].down })
		w.hosts[0].behindUntil = w.now + w.upTo(time.Second)
		w.runUntil(w.hasRestarted)
		if w.runFor(KillWaitMin); w.err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, w.err, strings.Join(w.log, "\n"))
		}
	}
}

// TestRebootOfNodeWithPermitRestartsJob reboots a host that runs without a lease. A peer's record of its permit
// outlasts the reboot.
func TestRebootOfNodeWithPermitRestartsJob(t *testing.T) {
	simulate(t, func(w *world) error {
		d := w.Grace + time.Second
		w.quarantine(1, d)
		w.runFor(d - tick)
		w.reboot(1, 0)
		if w.runFor(2*w.permitFence() + 2*time.Second); !w.hasRestarted() {
			return errors.New("the job has not restarted")
		}
		return nil
	})
}

// TestJobRestartsWhenLauncherReturns cuts the launcher off until its guards have ended their ranks.
func TestJobRestartsWhenLauncherReturns(t *testing.T) {
	for seed := range *seeds / 10 {
		w := newWorld(seed, Launcher)
		w.runFor(time.Second)
		w.cut(0, 2*w.permitFence())
		if w.runFor(3*w.permitFence() + 3*time.Second); w.err != nil || len(w.lists) != 2 || len(w.running()) != w.MaxNodes {
			t.Fatalf("seed %d: the job runs on %v: %v\n%s", seed, w.running(), w.err, strings.Join(w.log, "\n"))
		}
	}
}

// TestJobContinuesOnSurvivors fails two nodes. The second failure comes at any time during the first restart.
func TestJobContinuesOnSurvivors(t *testing.T) {
	simulate(t, func(w *world) error {
		first := w.rand.IntN(2)
		if w.Role == Launcher {
			first = 1
		}
		if w.crash(first); w.rand.IntN(2) == 0 {
			w.after(w.upTo(w.Grace+100*time.Millisecond), w.failCommands)
		}
		w.runFor(w.upTo(w.Fence() + time.Second))
		w.cut(2, time.Hour)
		w.runFor(2*w.permitFence() + 4*time.Second)
		var want []int
		for i := range w.hosts {
			if i != first && i != 2 {
				want = append(want, i)
			}
		}
		if !slices.Equal(w.running(), want) {
			return fmt.Errorf("the job runs on %v, want %v", w.running(), want)
		}
		return nil
	})
}

// TestRanksEndWithoutRestart crashes the launcher's host. Peers that are all cut off can only pause.
func TestRanksEndWithoutRestart(t *testing.T) {
	simulate(t, func(w *world) error {
		w.crash(0)
		if w.Role == Peer {
			w.runFor(w.nearDeadline())
			w.cutAll(time.Hour)
		}
		w.runFor(w.permitFence() + KillWaitMin)
		if w.Role == Launcher && slices.ContainsFunc(w.wrappers, func(x *wrapper) bool { return x.alive }) || len(w.running()) > 0 {
			return errors.New("ranks are left")
		}
		return nil
	})
}

// TestUnwatchedPeerIsNeverFenced cuts off a peer that found no daemon at its start, and that therefore keeps running.
func TestUnwatchedPeerIsNeverFenced(t *testing.T) {
	w := newWorld(1, Peer)
	w.runFor(time.Second)
	x := w.wrappers[slices.IndexFunc(w.wrappers, func(x *wrapper) bool { return x.host == 1 })]
	for i := range x.nodes {
		x.nodes[i].Watched, x.nodes[i].needed = false, false
	}
	w.unfenced = []int{1}
	w.cut(1, time.Hour)
	if w.runFor(3 * w.permitFence()); w.err != nil || !slices.Equal(w.running(), []int{1}) {
		t.Errorf("ranks run on %v, want only on the cut-off node: %v", w.running(), w.err)
	}
}

// TestPeerWithOwnDirectoryIsReportedAndNeverFenced cuts off a peer that grants itself permits.
func TestPeerWithOwnDirectoryIsReportedAndNeverFenced(t *testing.T) {
	for seed := range *seeds / 20 {
		w := newWorld(seed, Peer)
		w.isPrivate = true
		w.runFor(joinTime + time.Second)
		warnings := strings.Count(strings.Join(w.log, "\n"), "no wrapper on n1 has joined")
		w.cut(1, time.Hour)
		if w.runFor(3 * w.permitFence()); w.err != nil || warnings != 1 || !slices.Equal(w.running(), []int{1}) {
			t.Fatalf("seed %d: %d warnings, and ranks run on %v: %v", seed, warnings, w.running(), w.err)
		}
	}
}

// TestPeersWithDifferentOpinionsStartOneList lets only the first peer avoid a node, so the proposals differ.
func TestPeersWithDifferentOpinionsStartOneList(t *testing.T) {
	playSome(t, Peer, func(w *world) error {
		for _, x := range w.wrappers {
			x.nodes[2].degraded = x.host == 0
		}
		w.crash(1)
		w.runUntil(w.hasRestarted)
		w.runFor(time.Second)
		return nil
	})
}
