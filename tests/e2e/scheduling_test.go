package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
)

// TestSchedulingAppliesToEveryThread starts a daemon as if on a host with 384 CPUs. It must have few threads, all with
// the configured CPU and policy. Its hooks must have that CPU too, but normal priority.
func TestSchedulingAppliesToEveryThread(t *testing.T) {
	var allowed, want unix.CPUSet
	must.Do(t, unix.SchedGetaffinity(0, &allowed))
	cpu := 1023
	for !allowed.IsSet(cpu) {
		cpu--
	}
	want.Set(cpu)
	own, err := unix.SchedGetAttr(0, 0)
	must.Do(t, err)
	for name, c := range map[string]struct {
		attach, setting string
		priority        uint32
		nice            int32
	}{
		"default":     {"native", "", 98, 0},
		"priority 20": {"socket", "priority = 20", 20, 0},
		"priority 0":  {"native", "priority = 0", 0, own.Nice},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			hook, seen := filepath.Join(dir, "hook"), filepath.Join(dir, "seen")
			// Fields 19 and 40 of the file stat are the nice value and the real-time priority.
			script := "#!/bin/sh\ngrep Cpus_allowed_list /proc/$$/status >> %[1]s\necho priority $(cut -d' ' -f19,40 /proc/$$/stat) >> %[1]s\n"
			must.Do(t, os.WriteFile(hook, fmt.Appendf(nil, script, seen), 0o755))
			r := startAsLargeHost(t, c.attach, fmt.Sprintf("cpus = \"%d\"\n%s\nhooks = %q", cpu, c.setting, hook))

			threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", r.Nodes()[0].PID()))
			must.Do(t, err)
			if len(threads) > 12 {
				t.Errorf("the daemon has %d threads", len(threads))
			}
			for _, entry := range threads {
				thread, _ := strconv.Atoi(entry.Name())
				var got unix.CPUSet
				attr, err := unix.SchedGetAttr(thread, 0)
				if err != nil || unix.SchedGetaffinity(thread, &got) != nil {
					continue // The thread has exited.
				}
				if got != want || attr.Priority != c.priority || attr.Nice != c.nice {
					t.Errorf("thread %d has priority %d, nice %d and the CPU mask %x", thread, attr.Priority, attr.Nice, got)
				}
			}
			var text []byte
			for ctx := r.waitContext(); ctx.Err() == nil && !strings.Contains(string(text), "priority"); time.Sleep(20 * time.Millisecond) {
				text, _ = os.ReadFile(seen)
			}
			if !strings.HasPrefix(string(text), fmt.Sprintf("Cpus_allowed_list:\t%d\npriority 0 0\n", cpu)) {
				t.Errorf("the hook reported %q", text)
			}
		})
	}
}

// TestUnusableCPUsAreAWarning checks that a node joins even if its host has none of the configured CPUs.
func TestUnusableCPUsAreAWarning(t *testing.T) {
	r := startAsLargeHost(t, "native", `cpus = "1023"`)
	s, err := r.Nodes()[0].Client().Status(r.waitContext())
	must.Do(t, err)
	if !slices.ContainsFunc(s.Warnings, func(w string) bool { return strings.Contains(w, "CPUs 1023") }) {
		t.Errorf("the warnings are %q", s.Warnings)
	}
}

// startAsLargeHost starts a cluster of one node with additional configuration, and with the GOMAXPROCS of 384 CPUs.
func startAsLargeHost(t *testing.T, attach, extra string) *rig {
	t.Helper()
	r := build(t, cluster.Options{Nodes: 1, Interval: 100 * time.Millisecond, Attach: attach, Extra: extra})
	script := filepath.Join(t.TempDir(), "rollcalld")
	must.Do(t, os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nGOMAXPROCS=384 exec %s \"$@\"\n", labtest.Command("rollcalld")), 0o755))
	r.Nodes()[0].SetBinary(script)
	r.startAll()
	return r
}
