package job

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/policy"
)

// This file connects a wrapper to the job's journal.

// journalPath returns the file for the losses of the wrapper's job, or "" if the wrapper knows no job. It prefers
// directories that all nodes are likely to share. A script can change to a local one before it starts a wrapper.
func (j jobPlan) journalPath() string {
	id := handoff.BatchID(j.Getenv)
	dirs := []string{j.Getenv("SLURM_SUBMIT_DIR"), j.Getenv("PBS_O_WORKDIR"), ".", j.Getenv("HOME")}
	switch {
	case j.outer != nil:
		return j.outer.Journal
	case j.Script: // The line runs in the directory that has the job's output by default.
		dirs = slices.Insert(dirs, 0, ".")
	case id != "":
	case j.Dir != "":
		id, dirs = "job", []string{j.Dir}
	case j.config.Role == policy.Launcher:
		id = fmt.Sprintf("%s-%d", time.Now().Format("20060102-150405"), os.Getpid())
	default:
		return ""
	}
	i := slices.IndexFunc(dirs, func(dir string) bool { return unix.Access(dir, unix.W_OK) == nil })
	path, _ := filepath.Abs(filepath.Join(dirs[max(i, 0)], "rollcall-"+filepath.Base(id)+".log"))
	return path
}

// openJournal prepares the journal of a wrapper that watches its nodes. The file is created only after a loss.
func (w *wrapper) openJournal() {
	w.journal = &journal.Journal{Log: w.log, Path: w.plan.journalPath(), Host: w.cluster.Self, Slurm: w.plan.slurm, CommentDelay: w.requeueRule.delay}
}

// reportEarlierRun points to the losses before a requeue, unless another peer does that.
func (w *wrapper) reportEarlierRun() {
	first := w.plan.config.FirstPlan()
	if w.journal != nil && w.plan.Getenv("SLURM_RESTART_COUNT") != "" && w.plan.speaksForJob(&first) {
		w.journal.ReportEarlierRun()
	}
}

// summarize prints the summary of the job's losses, unless the wrapper is one of several that would print it.
func (w *wrapper) summarize() {
	if w.printsSummary {
		w.journal.Summarize()
	}
	w.journal.Flush()
}
