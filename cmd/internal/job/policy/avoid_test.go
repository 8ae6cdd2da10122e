package policy

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// findingDelayMax is the longest time until a simulated wrapper learns that a finding has appeared or cleared.
const findingDelayMax = time.Second

// avoidTime is long enough for a restart without a degraded node.
const avoidTime = findingDelayMax + KillWaitMin + 2*time.Second

func withAvoidance(w *world) { w.AvoidsDegraded = true }

// degrade blames a host for d. Each host learns of both changes at its own time.
func (w *world) degrade(i int, d time.Duration) {
	w.logf("degrade n%d for %v", i, d)
	for k, h := range w.hosts {
		change := func(edit func([]int) []int) func() {
			return func() {
				h.degraded = edit(slices.Clone(h.degraded))
				w.wakeHost(k)
			}
		}
		delay := w.upTo(findingDelayMax)
		w.after(delay, change(func(list []int) []int { return slices.Sorted(slices.Values(append(list, i))) }))
		w.after(delay+d, change(func(list []int) []int { return slices.DeleteFunc(list, func(n int) bool { return n == i }) }))
	}
}

func (w *world) countMessages(text string) int { return strings.Count(strings.Join(w.log, "\n"), text) }

// expectRunsWithout checks that the job runs on the first hosts other than the given ones, after that many restarts.
func (w *world) expectRunsWithout(restarts int, hosts ...int) error {
	if want := w.FirstNodesExcept(hosts); !slices.Equal(w.running(), want) || len(w.lists) != restarts+1 {
		return fmt.Errorf("the job runs on %v after %d restarts, want %v after %d", w.running(), len(w.lists)-1, want, restarts)
	}
	return nil
}

// injectFindingsAndFaults lets findings and stalls of the ledger overlap with the other random faults.
func injectFindingsAndFaults(w *world) error {
	w.MinNodes = 1 + w.rand.IntN(w.MaxNodes)
	for _, x := range w.wrappers {
		if x.Role != Guard {
			x.MinNodes = w.MinNodes
		}
	}
	for range 1 + w.rand.IntN(3) {
		i, at := w.rand.IntN(len(w.hosts)), w.upTo(3*time.Second)
		w.after(at, func() { w.degrade(i, 4*w.nearDeadline()) })
		if w.rand.IntN(3) == 0 {
			w.after(at+w.upTo(2*findingDelayMax), func() { w.hosts[i].ledgerHangsUntil = w.now + 2*w.nearDeadline() })
		}
	}
	w.runFor(w.upTo(2 * time.Second))
	return injectRandomFaults(w)
}

func TestRandomFindingsNeverStartTwoCopies(t *testing.T) {
	simulate(t, injectFindingsAndFaults, withAvoidance)
}

func TestRandomFindingsNeverRequeueBesideOldCopy(t *testing.T) {
	simulate(t, injectFindingsAndFaults, withAvoidance, withScheduler)
}

func TestDegradedNodeEndsNothingByDefault(t *testing.T) {
	simulate(t, func(w *world) error {
		w.degrade(1, time.Hour)
		w.runFor(avoidTime)
		return w.expectUnharmed()
	})
}

// TestJobRestartsWithoutDegradedNode then crashes nodes until the job needs the degraded node again.
func TestJobRestartsWithoutDegradedNode(t *testing.T) {
	simulate(t, func(w *world) error {
		w.degrade(1, time.Hour)
		w.runFor(avoidTime)
		if err := w.expectRunsWithout(1, 1); err != nil {
			return err
		}
		for i := 2; i < len(w.hosts); i++ {
			w.crash(i)
		}
		if w.runFor(w.permitFence() + avoidTime); !slices.Equal(w.running(), []int{0, 1}) {
			return fmt.Errorf("the job runs on %v instead of using the degraded node", w.running())
		}
		return nil
	}, withAvoidance, func(w *world) { w.MinNodes = 2 })
}

// TestRestartWaitsForRanksOnDegradedNode lets those ranks outlast SIGKILL and every timer of a lost node.
func TestRestartWaitsForRanksOnDegradedNode(t *testing.T) {
	simulate(t, func(w *world) error {
		d := avoidTime + 2*w.permitFence()
		w.hosts[1].unkillableUntil = w.now + d
		w.degrade(1, time.Hour)
		w.runFor(d + time.Second)
		return w.expectRunsWithout(1, 1)
	}, withAvoidance)
}

// TestRanksThatNeverEndPreventRestart outlasts the guard on their node. To the machine, ranks that cannot be listed
// look the same as ranks that outlast SIGKILL.
func TestRanksThatNeverEndPreventRestart(t *testing.T) {
	play(t, 0, Launcher, func(w *world) error {
		w.hosts[1].unkillableUntil = never
		w.crash(2)
		if w.runFor(4 * giveUpTime); len(w.lists) > 1 || slices.ContainsFunc(w.wrappers, func(x *wrapper) bool { return !x.gone }) {
			t.Errorf("the job was started %d times, or a wrapper still waits", len(w.lists))
		}
		return nil
	})
}

func TestJobThatCannotAvoidDegradedNodeKeepsRunning(t *testing.T) {
	type obstacle struct {
		reason string // reason must be logged once. It is empty if nothing is logged.
		option func(*world)
	}
	for name, c := range map[string]obstacle{
		"too few nodes":    {"nodes and has only", func(w *world) { w.MinNodes, w.MaxNodes = w.Candidates, w.Candidates }},
		"no restart left":  {"it has reached --restart 0", func(w *world) { w.Restarts = 0 }},
		"lost input":       {"standard input", func(w *world) { w.hosts[0].isInputLost = true }},
		"silent node":      {"have not confirmed", func(w *world) { w.after(time.Second, func() { w.hosts[1].ledgerHangsUntil = never }) }},
		"silent scheduler": {"", func(w *world) { withScheduler(w); w.Restarts, w.isSilent = 1, true }},
		"removed spare": {"nodes and has only", func(w *world) {
			withScheduler(w)
			w.Restarts, w.MinNodes, w.MaxNodes, w.removed = 1, w.Candidates-1, w.Candidates-1, []int{w.Candidates - 1}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range *seeds / 10 {
				play(t, *firstSeed+seed, []Role{Launcher, Peer}[seed%2], func(w *world) error {
					w.degrade(1, time.Hour)
					if w.runFor(joinTime + avoidTime); c.reason != "" && w.countMessages(c.reason) != 1 {
						return errors.New("the reason was not logged exactly once")
					}
					return w.expectUnharmed()
				}, withAvoidance, c.option)
			}
		})
	}
}

// TestOnlyPeersAvoidFirstNode covers a launcher, which would have to start the new command on a degraded host.
func TestOnlyPeersAvoidFirstNode(t *testing.T) {
	simulate(t, func(w *world) error {
		w.degrade(0, time.Hour)
		if w.runFor(avoidTime); w.Role == Launcher {
			return w.expectUnharmed()
		}
		return w.expectRunsWithout(1, 0)
	}, withAvoidance)
}

// TestPeerWhoseCommandFailsFirstJoinsRestart lets the runtime fail as soon as one peer has ended its command, while the
// directory is slow.
func TestPeerWhoseCommandFailsFirstJoinsRestart(t *testing.T) {
	for seed := range *seeds / 4 {
		play(t, *firstSeed+seed, Peer, func(w *world) error {
			w.degrade(1, time.Hour)
			w.runUntil(func() bool { return w.stopping[0] })
			for _, h := range w.hosts {
				h.ledgerHangsUntil = w.now + 2*w.Term()
			}
			w.runUntil(func() bool { return w.harmed || w.now > w.hosts[0].ledgerHangsUntil })
			w.failCommands()
			w.runFor(2*w.Term() + avoidTime)
			return w.expectRunsWithout(1, 1)
		}, withAvoidance)
	}
}

func TestCanceledJobIsNotEndedForDegradedNode(t *testing.T) {
	simulate(t, func(w *world) error {
		for _, x := range w.wrappers {
			x.in.Canceled = x.Role != Guard && x.alive // The command writes a last checkpoint.
		}
		w.degrade(1, time.Hour)
		w.runFor(avoidTime)
		return w.expectUnharmed()
	}, withAvoidance)
}
