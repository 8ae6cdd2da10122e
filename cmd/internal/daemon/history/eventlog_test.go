package history

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

func TestEventsFileHoldsLittleMoreThanADaemonLoads(t *testing.T) {
	dir := t.TempDir()
	for range 3 { // The count must survive a restart.
		var h eventLog
		h.load(dir, "tofu", time.Now())
		for i := range 3 * eventsInMemoryMax / 2 {
			if h.add(publish.EventDocument{}); i%64 == 63 {
				must.Do(t, h.flush())
			}
		}
		content, err := os.ReadFile(h.file)
		must.Do(t, err)
		if n := strings.Count(string(content), "\n"); n < len(h.events) || n > 2*eventsInMemoryMax {
			t.Fatalf("the file has %d lines, and the daemon holds %d events", n, len(h.events))
		}
	}
}

func TestHistoryKeepsTheNewest(t *testing.T) {
	var h eventLog
	if got := h.since(0); len(got) != 0 {
		t.Errorf("an empty history has %d events", len(got))
	}
	for range 3*eventsInMemoryMax + 7 {
		h.add(publish.EventDocument{})
	}
	const last = 3*eventsInMemoryMax + 7
	all := h.since(0)
	if n := len(all); n > eventsInMemoryMax || n < eventsInMemoryMax/2 || all[n-1].Number != last {
		t.Errorf("kept %d events, the newest number %d", n, all[n-1].Number)
	}
	for i, e := range all {
		if e.Number != all[0].Number+uint64(i) {
			t.Fatalf("event %d has number %d", i, e.Number)
		}
	}
	if got := h.since(last - 2); len(got) != 2 || got[0].Number != last-1 {
		t.Errorf("since %d: %d events", last-2, len(got))
	}
	if got := h.since(last); len(got) != 0 {
		t.Errorf("after the last: %d events", len(got))
	}
	if got := h.since(last + 100); len(got) != len(all) {
		t.Errorf("after an unassigned number: got %d events, want all", len(got))
	}
}

// A client that requests the events after the last one it saw gets each available event exactly once, whatever happened
// to the daemon, its disk or its clock.
func TestEventLogSurvivesRestart(t *testing.T) {
	boot := statedir.BootID
	defer func() { statedir.BootID = boot }()
	now, cluster := time.Now(), "tofu"
	for _, c := range []struct {
		what  string
		after func(file string)
		want  string // the Why of each event that the next daemon returns after the first
	}{
		{"a restart", func(string) {}, "b+ c d"},
		{"a clock that was set back", func(string) { now = now.Add(-time.Hour) }, "b+ c d"},
		{"a lost file", func(file string) { os.Remove(file) }, "d"},
		{"half a line", func(file string) { truncateLastLine(t, file) }, "b+ d"},
		{"a move to another cluster", func(string) { cluster = "miso" }, "d"},
		{"a reboot", func(string) { statedir.BootID = func() string { return "another" } }, "d"},
	} {
		dir := t.TempDir()
		var h eventLog
		h.load(dir, cluster, now)
		for _, why := range []string{"a", "b", "c"} {
			h.add(publish.EventDocument{Why: why})
			now = now.Add(10 * time.Millisecond)
		}
		all := h.since(0)
		b := all[1]
		b.Why = "b+"
		must.Do(t, h.flush())
		h.complete(b)
		if c.what == "half a line" {
			h.unsaved = append(h.unsaved, all[2])
		}
		must.Do(t, h.flush())
		c.after(h.file)

		var next eventLog
		next.load(dir, cluster, now)
		next.add(publish.EventDocument{Why: "d"})
		var reported []string
		for _, e := range next.since(all[0].Number) {
			reported = append(reported, e.Why)
		}
		if got := strings.Join(reported, " "); got != c.want {
			t.Errorf("after %s: got %q, want %q", c.what, got, c.want)
		}
		if got := next.since(all[2].Number); len(got) != 1 || got[0].Why != "d" {
			t.Errorf("after %s: the events after the last known one are %+v", c.what, got)
		}
		must.Do(t, next.flush())
		var third eventLog
		third.load(dir, cluster, now)
		if diff := cmp.Diff(next.since(0), third.since(0)); diff != "" {
			t.Errorf("after %s, and another restart (-want +got):\n%s", c.what, diff)
		}
		statedir.BootID, cluster = boot, "tofu"
	}
}

// truncateLastLine truncates the last line of the file, and deletes the earlier line for the same event.
func truncateLastLine(t *testing.T, file string) {
	b, err := os.ReadFile(file)
	must.Do(t, err)
	lines := strings.SplitAfter(string(b), "\n")
	last := lines[4]
	must.Do(t, os.WriteFile(file, []byte(lines[0]+lines[1]+lines[3]+last[:len(last)/2]), 0o600))
}

// The events file stays within its size limit, and keeps the newest events when it is rewritten.
func TestHistoryOnDiskIsBounded(t *testing.T) {
	const cluster = "tofu"
	var h eventLog
	h.load(t.TempDir(), cluster, time.Now())
	long := strings.Repeat("x", 10<<10)
	for range 2 * eventsMax / len(long) {
		h.add(publish.EventDocument{Why: long})
		must.Do(t, h.flush())
	}
	info, err := os.Stat(h.file)
	if err != nil || info.Size() > eventsMax+2*int64(len(long)) {
		t.Errorf("%d bytes, %v", info.Size(), err)
	}
	var next eventLog
	next.load(filepath.Dir(h.file), cluster, time.Now())
	if got := next.since(0); len(got) < 100 || got[len(got)-1].Number != h.last {
		t.Errorf("%d events are left", len(got))
	}
}
