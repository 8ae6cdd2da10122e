package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/view/publish"
)

// TestPowerSavingRecipe runs the SuspendProgram of docs/slurm.md on the head node. Of three suspended nodes, one fails
// to boot, one crashes after its return, and one is suspended again. The daemon of another node misses the returns.
func TestPowerSavingRecipe(t *testing.T) { retryOnStall(testPowerSavingRecipe)(t) }

func testPowerSavingRecipe(t T) {
	t.Parallel()
	o := newOperator(t, cluster.Options{Heads: 1, Groups: 2, PerGroup: 7, Interval: defaultInterval, NoQuarantine: true})
	o.start(o.on)
	o.agreed(o.on...)
	o.waitForSeats()
	const head, crashing, idle, broken = "n01", "n06", "n07", "n08"
	sleeper := o.follower("n02", "n03", "n04", "n05").Name
	allShow := func(want string, observers ...string) {
		t.Helper()
		for _, name := range observers {
			labtest.Poll(t, waitTimeout, name+" shows "+want, func() string {
				d := ask[publish.Document](o.rig, name, "view")
				if got := fmt.Sprint(state(&d, crashing), " ", state(&d, idle), " ", state(&d, broken)); got != want {
					return got
				}
				return ""
			})
		}
	}
	o.suspend(crashing, idle, broken)
	allShow("planned planned planned", head, sleeper)

	o.must(o.Terminate(syscall.SIGTERM, sleeper))
	o.must(o.Boot(crashing, idle))
	o.run(0, head, "wait", crashing+","+idle, "alive", "-t", "60s")
	o.must(o.Kill(crashing))
	allShow("gone alive planned", head, idle)
	o.must(o.Start(sleeper))
	allShow("gone alive planned", sleeper)
	o.suspend(idle)
	allShow("gone planned planned", head, sleeper)

	o.run(1, head, "check", "--warning", "0")
	o.run(0, head, "expect", "down", crashing, "--until-back", "--reason", "terminated")
	o.must(o.Kill(head))
	o.must(o.Boot(head))
	allShow("planned planned planned", head, sleeper)
	o.must(o.Boot(crashing, idle, broken))
	allShow("alive alive alive", head)
	for _, name := range o.Names() {
		labtest.Poll(t, waitTimeout, name+" has no announcements", func() string { return o.run(0, name, "expect", "-o", "nodeset") })
	}
}

// suspend runs the manual's SuspendProgram on the head node. The lab takes the place of wwctl.
func (o *operator) suspend(nodes ...string) {
	o.Helper()
	page, err := os.ReadFile("../../docs/slurm.md")
	o.must(err)
	recipe := regexp.MustCompile("```sh\n([^`]*wwctl power off[^`]*)```").FindSubmatch(page)
	if recipe == nil {
		o.Fatal("docs/slurm.md has no SuspendProgram")
	}
	script := filepath.Join(o.TempDir(), "suspend")
	o.must(os.WriteFile(script, append([]byte("wwctl() { :; }\n"), recipe[1]...), 0o644))
	if err := o.shell(o.named(o.Heads()[0]), "sh -e "+script+" "+strings.Join(nodes, ",")); err != nil {
		o.Fatalf("SuspendProgram: %v: %s", err, o.output)
	}
	o.must(o.Kill(nodes...))
}

// TestPowerSavingWhileHeadStarts runs the SuspendProgram before the rebooted head node has a view. The node is still
// running when the cluster is back, which must not count as its return.
func TestPowerSavingWhileHeadStarts(t *testing.T) { retryOnStall(testPowerSavingWhileHeadStarts)(t) }

func testPowerSavingWhileHeadStarts(t T) {
	t.Parallel()
	o := newOperator(t, cluster.Options{Heads: 1, Groups: 3, PerGroup: 3, Interval: defaultInterval, NoQuarantine: true})
	o.start(o.on)
	o.agreed(o.on...)
	const head, idle = "n01", "n07"
	o.must(o.Kill(head))
	labtest.Poll(t, waitTimeout, "the cluster is away", func() string {
		if status := ask[publish.StatusDocument](o.rig, idle, "status"); status.Valid {
			return "the view is valid"
		}
		return ""
	})
	o.must(o.Boot(head))
	o.must(o.WaitForAPI(labtest.Within(t, waitTimeout), head))
	o.run(0, head, "expect", "down", idle, "--until-back", "--reason", "power saving")
	o.agreed(o.on...)
	o.must(o.Kill(idle))
	o.run(0, head, "wait", idle, "planned", "-t", "20s")

	o.must(o.Boot(idle))
	o.agreed(o.on...)
	o.must(o.Kill(idle))
	o.run(0, head, "wait", idle, "gone", "-t", "20s")
}

// TestStoppedDaemonLearnsOfReturn lets an announced node return and crash while another node's daemon is stopped.
func TestStoppedDaemonLearnsOfReturn(t *testing.T) { retryOnStall(testStoppedDaemonLearnsOfReturn)(t) }

func testStoppedDaemonLearnsOfReturn(t T) {
	t.Parallel()
	o := newOperator(t, cluster.Options{Heads: 1, Groups: 3, PerGroup: 4, Interval: defaultInterval, NoQuarantine: true})
	o.start(o.on)
	o.agreed(o.on...)
	const head, crashing, idle = "n01", "n08", "n09"
	sleeper := o.follower("n02", "n03", "n04", "n05").Name
	for _, name := range []string{crashing, idle} {
		o.suspend(name)
		o.run(0, sleeper, "wait", name, "planned", "-t", "60s")
	}
	o.must(o.Signal(syscall.SIGSTOP, sleeper))
	o.must(o.Boot(crashing))
	o.run(0, head, "wait", crashing, "alive", "-t", "60s")
	o.must(o.Kill(crashing))
	o.run(0, head, "wait", crashing, "gone", "-t", "60s")
	time.Sleep(12 * time.Second) // A shorter pause looks like the sleep of an idle daemon. A real boot takes longer.
	o.must(o.Signal(syscall.SIGCONT, sleeper))
	o.run(0, sleeper, "wait", crashing, "gone", "-t", "20s")
	o.run(0, sleeper, "wait", idle, "planned", "-t", "20s")
}
