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

// journalPath returns the file for the losses of the wrapper's job, or "" if the wrapper knows no job. It prefers
// directories that all nodes are likely to share. A script can change to a local one before it starts a wrapper.
func (s *setup) journalPath() string {
	id := handoff.BatchID(s.Getenv)
	dirs := []string{s.Getenv("SLURM_SUBMIT_DIR"), s.Getenv("PBS_O_WORKDIR"), ".", s.Getenv("HOME")}
	switch {
	case s.outer != nil:
		return s.outer.Journal
	case s.Script: // The line runs in the directory that has the job's output by default.
		dirs = slices.Insert(dirs, 0, ".")
	case id != "":
	case s.Dir != "":
		id, dirs = "job", []string{s.Dir}
	case s.config.Role == policy.Launcher:
		id = fmt.Sprintf("%s-%d", time.Now().Format("20060102-150405"), os.Getpid())
	default:
		return ""
	}
	i := slices.IndexFunc(dirs, func(dir string) bool { return unix.Access(dir, unix.W_OK) == nil })
	path, _ := filepath.Abs(filepath.Join(dirs[max(i, 0)], "rollcall-"+filepath.Base(id)+".log"))
	return path
}

// openJournal prepares the wrapper's journal. The file is created only after a loss.
func (s *setup) openJournal() {
	c := &s.config
	if s.cluster == nil {
		return
	}
	s.journal = &journal.Journal{Log: s.log, Path: s.journalPath(), Host: s.cluster.Self, Slurm: s.slurm}
	if c.Role != policy.Launcher {
		s.journal.CommentDelay = policy.RequeueDelay(c.Self)
	}
	if first := c.FirstPlan(); s.Getenv("SLURM_RESTART_COUNT") != "" && c.Role != policy.Rank && s.speaksForJob(&first) {
		s.journal.ReportEarlierRun()
	}
}
