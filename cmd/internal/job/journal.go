package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view/hostlist"
)

const (
	// signalDelayMax limits how long a signal waits for the journal. It is well within the margin of a pause.
	signalDelayMax = 50 * time.Millisecond
	// journalTimeout limits the wait for the journal before a requeue or an exit.
	journalTimeout = 5 * time.Second
	// commentTimeout limits the requests that store one comment in Slurm.
	commentTimeout = time.Minute
	// entryMax is the number of bytes at the end of the journal's file in which a writer looks for the last entry.
	entryMax = 64 << 10
)

// journal keeps the evidence of a job's losses in places that outlive the job: a file, and the Comment of a Slurm job.
// The job's output is no such place, because a requeue overwrites it, and because a guard's output ends with the batch
// host. All writes run in the background. Its methods accept a nil receiver, and must not run concurrently.
type journal struct {
	log   *logger
	path  string
	host  string     // host is the name of the writer's node.
	slurm *slurm.Job // slurm is nil outside a Slurm job.
	// commentDelay spreads the requests to Slurm if several nodes record the same loss.
	commentDelay time.Duration

	// written and commented are closed when the last entry is in the file and in Slurm. They are nil before the first.
	written, commented chan struct{}
	costs
}

// journalPath returns the file for the losses of the wrapper's job, or "" if the wrapper knows no job. It prefers
// directories that all nodes are likely to share. A script can change to a local one before it starts a wrapper.
func (s *setup) journalPath() string {
	id := batchID(s.Getenv)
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
	s.journal = &journal{log: s.log, path: s.journalPath(), host: s.cluster.self, slurm: s.slurm}
	if c.Role != policy.Launcher {
		s.journal.commentDelay = requeueDelay(c.Self)
	}
	if first := c.FirstPlan(); s.Getenv("SLURM_RESTART_COUNT") != "" && c.Role != policy.Rank && s.speaksForJob(&first) {
		s.journal.reportEarlierRun()
	}
}

// reportEarlierRun points to the losses before a requeue, whose messages Slurm has overwritten by default.
func (j *journal) reportEarlierRun() {
	if info, err := os.Stat(j.path); err == nil {
		j.hasEarlierRun = true
		j.log.printf("the job was requeued, and %s lists the losses of its earlier runs; the last entry is %v old",
			j.path, time.Since(info.ModTime()).Round(time.Second))
	}
}

// record stores the events of a step. It returns when they are in the file, or after signalDelayMax.
func (j *journal) record(events []policy.Event) {
	if j == nil || events == nil {
		return
	}
	for _, e := range events {
		j.count(e, time.Now())
		j.add(e.Message, j.commentFor(e))
	}
	awaitDone(j.written, signalDelayMax)
}

// recordAction stores a message about the next action, and waits for all entries.
func (j *journal) recordAction(message string) {
	if j != nil {
		j.add(message, "")
		j.flush()
	}
}

// commentFor returns the job's comment after an event, or "" if that does not change.
func (j *journal) commentFor(e policy.Event) string {
	switch now := time.Now().Format(time.DateTime); {
	case e.Nodes == nil || j.slurm == nil:
		return ""
	case len(j.failed()) == 0:
		return fmt.Sprintf("outage of %.300s until %s; see %s", hostlist.Fold(e.Nodes), now, j.path)
	default:
		return fmt.Sprintf("node failure of %.300s at %s; see %s", hostlist.Fold(j.failed()), now, j.path)
	}
}

// add queues an entry and a comment, which may be empty.
func (j *journal) add(message, comment string) {
	line := fmt.Sprintf("%s %s: %s\n", time.Now().Format(time.RFC3339), j.host, message)
	lastWrite, lastComment := j.written, j.commented
	written, commented := make(chan struct{}), make(chan struct{})
	j.written, j.commented = written, commented
	go func() {
		defer close(commented)
		awaitDone(lastWrite, commentTimeout)
		isRepeated, err := j.write(line, message)
		close(written)
		if err != nil {
			j.log.printf("warning: record the loss: %v; start the job in a writable directory that all nodes share", err)
		}
		awaitDone(lastComment, commentTimeout)
		if comment != "" && !isRepeated {
			time.Sleep(j.commentDelay)
			ctx, cancel := context.WithTimeout(context.Background(), commentTimeout)
			defer cancel()
			j.slurm.SetComment(ctx, comment)
		}
	}()
}

// write appends a line to the file, unless another node has just stored the same message.
func (j *journal) write(line, message string) (isRepeated bool, err error) {
	if j.path == "" {
		return false, nil
	}
	f, err := openOwnFile(j.path, os.O_RDWR|os.O_CREATE|os.O_APPEND)
	if err != nil {
		return false, err
	}
	defer f.Close()
	if size, err := f.Seek(0, io.SeekEnd); err == nil {
		tail, _ := io.ReadAll(io.NewSectionReader(f, max(size-entryMax, 0), entryMax))
		earlier, isSame := strings.CutSuffix(string(tail), ": "+message+"\n")
		stamp, _, _ := strings.Cut(earlier[strings.LastIndexByte(earlier, '\n')+1:], " ")
		if at, err := time.Parse(time.RFC3339, stamp); isSame && err == nil && time.Since(at) < time.Minute {
			return true, nil
		}
	}
	_, err = f.WriteString(line)
	return false, errors.Join(err, f.Sync())
}

// flush waits until all entries are stored, or until journalTimeout is over.
func (j *journal) flush() {
	if j != nil {
		awaitDone(j.commented, journalTimeout)
	}
}

// noteStart records that the command starts with a plan.
func (j *journal) noteStart(p *policy.Plan) {
	if j != nil && p.Restarts > 0 {
		j.restarts = p.Restarts
		j.endInterruption(time.Now())
	}
}

// interruption returns the length of the job's current interruption, or 0.
func (j *journal) interruption() time.Duration {
	if j == nil || j.interruptedAt.IsZero() {
		return 0
	}
	return time.Since(j.interruptedAt)
}

// summarize logs and stores what the job's losses have cost. It does that only once, and only after a loss or a wait.
func (j *journal) summarize() {
	if j == nil || j.isSummarized || j.written == nil && !j.hasEarlierRun {
		return
	}
	j.isSummarized = true
	summary := j.summary(time.Now())
	j.log.printf("%s; see %s", summary, cmp.Or(j.path, "the messages above"))
	j.recordAction(summary)
}

// costs adds up the losses of one wrapper.
type costs struct {
	lost, awaited []string
	restarts      int
	interrupted   time.Duration // interrupted is the length of all interruptions that have ended.
	// interruptedAt is when the first node of the current interruption went missing. It is zero while the job is whole.
	interruptedAt time.Time
	isStopped     bool // isStopped is true from a decision to end the command until its next start.
	hasEarlierRun bool // hasEarlierRun is true if the job had a loss before its last requeue.
	isSummarized  bool
}

func (c *costs) count(e policy.Event, now time.Time) {
	if c.interruptedAt.IsZero() {
		c.interruptedAt = now.Add(-e.MissingFor)
	}
	c.awaited = slices.DeleteFunc(c.awaited, func(node string) bool { return slices.Contains(e.Nodes, node) })
	switch e.Kind {
	case policy.Awaited:
		c.awaited = append(c.awaited, e.Nodes...)
	case policy.Returned:
		if len(c.awaited) == 0 && !c.isStopped {
			c.endInterruption(now)
		}
	default:
		c.lost, c.isStopped = append(c.lost, e.Nodes...), true
	}
}

func (c *costs) endInterruption(now time.Time) {
	if !c.interruptedAt.IsZero() {
		c.interrupted += now.Sub(c.interruptedAt)
	}
	c.interruptedAt, c.isStopped = time.Time{}, false
}

// failed returns the nodes that are lost or still silent.
func (c *costs) failed() []string { return slices.Concat(c.lost, c.awaited) }

func (c *costs) summary(now time.Time) string {
	c.endInterruption(now)
	title := "summary"
	if c.hasEarlierRun {
		title = "summary: the job was requeued after a loss; since then"
	}
	return fmt.Sprintf("%s: lost nodes: %s; restarts: %d; interrupted for %v, not counting repeated work",
		title, cmp.Or(hostlist.Fold(c.failed()), "none"), c.restarts, c.interrupted.Round(time.Second))
}
