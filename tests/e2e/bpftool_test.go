package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
)

var (
	// pageExample matches a command of docs/reference/bpftool.md, which may have a second line, and its output.
	pageExample = regexp.MustCompile(`(?m)^\$ (.*\|\n.*|.*)\n(.*)$`)
	// variableText matches the parts of an output that differ between runs.
	variableText = regexp.MustCompile(`tag \w+|\d+|(\{"key":\d+,"value":\d+\},)+`)
	counterRow   = regexp.MustCompile("(?m)^\\| ([0-9, ]+) \\| (`.*`) \\|")
)

func readBpftoolPage(t testing.TB) string {
	page, err := os.ReadFile("../../docs/reference/bpftool.md")
	must.Do(t, err)
	return string(page)
}

func TestBpftoolPageNamesTheCounters(t *testing.T) {
	rows := counterRow.FindAllStringSubmatch(readBpftoolPage(t), -1)
	if len(rows) == 0 {
		t.Fatal("the page has no table of counters")
	}
	for _, row := range rows {
		var names []string
		for key := range strings.SplitSeq(row[1], ", ") {
			reason, err := strconv.Atoi(key)
			must.Do(t, err)
			names = append(names, fmt.Sprintf("`%s`", rules.Reason(reason)))
		}
		if want := strings.Join(names, ", "); row[2] != want {
			t.Errorf("the page calls the keys %s %s, want %s", row[1], row[2], want)
		}
	}
}

// TestBpftoolPage runs the commands of the page, and runs them again after the daemons of a member and of the
// leader have stopped.
func TestBpftoolPage(t *testing.T) { retryOnStall(testBpftoolPage)(t) }

func testBpftoolPage(t T) {
	t.Parallel()
	for _, tool := range []string{"bpftool", "jq"} {
		_, err := exec.LookPath(tool)
		must.Need(t, "the page needs "+tool, err)
	}
	r := startCluster(t, cluster.Options{Nodes: 4, Interval: defaultInterval, Attach: "tc"})
	member := r.memberInSlotOne()
	r.runBpftoolExamples(member)
	r.must(r.Terminate(syscall.SIGTERM, member))
	r.must(r.Terminate(syscall.SIGKILL, r.first.Leader))
	field := func(output, name string) string { return regexp.MustCompile(`"` + name + `":\d+`).FindString(output) }
	stopped := r.runBpftoolExamples(member)
	must.Await(t, 10*time.Second, "the kernels exchange heartbeats without their daemons", func() bool {
		now := r.runBpftoolExamples(member)
		return field(now, "beat_round") != field(stopped, "beat_round") && field(now, "lease_until") != field(stopped, "lease_until") &&
			field(now, "round") != field(stopped, "round") && strings.Contains(now, `"orphaned":1`)
	})
}

func (r *rig) memberInSlotOne() string {
	for _, n := range r.Nodes() {
		if r.status(n.Name).Slot == 1 && n.Name != r.first.Leader {
			return n.Name
		}
	}
	r.Fatal("no follower has slot 1")
	return ""
}

// runBpftoolExamples runs each example on the member, or on the leader if it reads the tally. The outputs must have the
// same form as on the page. The result contains all of them.
func (r *rig) runBpftoolExamples(member string) (all string) {
	form := strings.NewReplacer("RC_NODE_STALE", "RC_NODE_ALIVE")
	examples := pageExample.FindAllStringSubmatch(readBpftoolPage(r), -1)
	for _, example := range examples {
		command, shown, n := example[1], example[2], r.named(member)
		if strings.Contains(command, "rc_tally") || strings.Contains(command, "rc_member") {
			n = r.named(r.first.Leader)
		}
		c := exec.Command("bash", "-o", "pipefail", "-c", command)
		c.Dir = filepath.Join(n.PinDir(), n.Lab)
		if _, err := os.Stat(filepath.Join(c.Dir, "rc_tcx_link")); err != nil && strings.Contains(command, "rc_tcx_link") {
			r.Logf("this kernel has no TC links: %v", err)
			continue
		}
		out, err := c.CombinedOutput()
		got := form.Replace(strings.TrimSpace(string(out)))
		if err != nil || variableText.ReplaceAllString(got, "") != variableText.ReplaceAllString(shown, "") {
			r.Fatalf("%s: %v, printed:\n%s\nbut the page shows:\n%s", command, err, out, shown)
		}
		all += string(out)
	}
	return all
}
