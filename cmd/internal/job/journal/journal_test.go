package journal

import (
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/tests/must"
)

var lossOfN2 = []policy.Event{{Kind: policy.Lost, Nodes: []string{"n2"}, Message: "lost n2"}}

// recordLoss records one loss as the given node would, and waits without a limit.
func recordLoss(j *Journal, host string) {
	j.Host = host
	j.Record(lossOfN2)
	<-j.commented
}

func TestJournalStoresLossOfSeveralWritersOnce(t *testing.T) {
	t.Chdir(t.TempDir())
	must.Do(t, os.WriteFile("log", []byte("2020-01-01T00:00:00Z n1: lost n2\n"), 0o600))
	recordLoss(&Journal{Path: "log"}, "n3")
	recordLoss(&Journal{Path: "log"}, "n4")
	text, err := os.ReadFile("log")
	must.Do(t, err)
	if !regexp.MustCompile(`^2020\S+ n1: lost n2\n\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\S+ n3: lost n2\n$`).Match(text) {
		t.Errorf("got %q, want the old entry and one new entry", text)
	}
}

// fakeCommands puts shell scripts into PATH, and changes to their directory.
func fakeCommands(t *testing.T, scripts map[string]string) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for name, script := range scripts {
		must.Do(t, os.WriteFile(name, []byte("#!/bin/sh\n"+script), 0o700))
	}
}

func TestJournalReplacesOnlyItsOwnComment(t *testing.T) {
	job, err := slurm.FromEnvironment(func(name string) string {
		return map[string]string{"SLURM_JOB_ID": "7", "SLURM_JOB_NODELIST": "n[1-2]"}[name]
	})
	must.Do(t, err)
	for before, isReplaced := range map[string]bool{"(null)\n": true, "rollcall: outage\n": true, "project 7\n": false, "": false} {
		fakeCommands(t, map[string]string{"squeue": "cat comment", "scontrol": `echo "${3#Comment=}" >comment`})
		must.Do(t, os.WriteFile("comment", []byte(before), 0o600))
		recordLoss(&Journal{Path: "log", Slurm: job}, "n1")
		after, err := os.ReadFile("comment")
		must.Do(t, err)
		if strings.HasPrefix(string(after), "rollcall: node failure of n2 at ") != isReplaced {
			t.Errorf("the comment %q has become %q", before, after)
		}
	}
}

// TestHungJournalDelaysNoSignal lets an earlier write hang, as on a file server that does not answer.
func TestHungJournalDelaysNoSignal(t *testing.T) {
	j := &Journal{Log: NewLogger(io.Discard), written: make(chan struct{})}
	defer j.Log.Flush()
	defer close(j.written)
	j.Record(lossOfN2)
	select {
	case <-j.written:
		t.Error("the wrapper has waited for the write")
	default:
	}
}

func TestSummaryAddsUpTheInterruptions(t *testing.T) {
	at := func(seconds time.Duration) time.Time { return time.Unix(0, 0).Add(seconds * time.Second) }
	event := func(kind policy.EventKind, node string) policy.Event {
		return policy.Event{Kind: kind, Nodes: []string{node}, MissingFor: 10 * time.Second}
	}
	c := costs{restarts: 1}
	c.count(event(policy.Lost, "n2"), at(110))
	c.endInterruption(at(114))
	c.count(event(policy.Awaited, "n3"), at(210))
	c.count(event(policy.Returned, "n3"), at(225))
	c.count(event(policy.Awaited, "n4"), at(310))
	want := "summary: lost nodes: n[2,4]; restarts: 1; interrupted for 5m39s, not counting repeated work"
	if diff := cmp.Diff(want, c.summary(at(600))); diff != "" {
		t.Error(diff)
	}
}

func TestMessagesHaveTheTimeOfDay(t *testing.T) {
	var out strings.Builder
	l := NewLogger(&out)
	l.Printf("lost %s", "n2")
	l.Flush()
	<-l.done
	l.Printf("too late")
	if !regexp.MustCompile(`^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d rollcall run: lost n2\n$`).MatchString(out.String()) {
		t.Errorf("got %q", &out)
	}
}
