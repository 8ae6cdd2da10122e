package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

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
