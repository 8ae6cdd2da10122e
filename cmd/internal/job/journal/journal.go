package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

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

// Journal keeps the evidence of a job's losses in places that outlive the job: a file, and the Comment of a Slurm job.
// The job's output is no such place, because a requeue overwrites it, and because a guard's output ends with the batch
// host. All writes run in the background. Its methods accept a nil receiver, and must not run concurrently.
type Journal struct {
	Log   *Logger
	Path  string     // Path names the file. If it is empty, the journal writes no file.
	Host  string     // Host is the name of the writer's node.
	Slurm *slurm.Job // Slurm is nil outside a Slurm job.
	// CommentDelay spreads the requests to Slurm if several nodes record the same loss.
	CommentDelay time.Duration

	// written and commented are closed when the last entry is in the file and in Slurm. They are nil before the first.
	written, commented chan struct{}
	costs
}

// ReportEarlierRun points to the losses before a requeue, whose messages Slurm has overwritten by default.
func (j *Journal) ReportEarlierRun() {
	if info, err := os.Stat(j.Path); err == nil {
		j.hasEarlierRun = true
		j.Log.Printf("the job was requeued, and %s lists the losses of its earlier runs; the last entry is %v old",
			j.Path, time.Since(info.ModTime()).Round(time.Second))
	}
}

// Record stores the events of a step. It returns when they are in the file, or after signalDelayMax.
func (j *Journal) Record(events []policy.Event) {
	if j == nil || events == nil {
		return
	}
	for _, e := range events {
		j.count(e, time.Now())
		j.add(e.Message, j.commentFor(e))
	}
	awaitDone(j.written, signalDelayMax)
}

// RecordAction stores a message about the next action, and waits for all entries.
func (j *Journal) RecordAction(message string) {
	if j != nil {
		j.add(message, "")
		j.Flush()
	}
}

// commentFor returns the job's comment after an event, or "" if that does not change.
func (j *Journal) commentFor(e policy.Event) string {
	switch now := time.Now().Format(time.DateTime); {
	case e.Nodes == nil || j.Slurm == nil:
		return ""
	case len(j.failed()) == 0:
		return fmt.Sprintf("outage of %.300s until %s; see %s", hostlist.Fold(e.Nodes), now, j.Path)
	default:
		return fmt.Sprintf("node failure of %.300s at %s; see %s", hostlist.Fold(j.failed()), now, j.Path)
	}
}

// add queues an entry and a comment, which may be empty.
func (j *Journal) add(message, comment string) {
	line := fmt.Sprintf("%s %s: %s\n", time.Now().Format(time.RFC3339), j.Host, message)
	lastWrite, lastComment := j.written, j.commented
	written, commented := make(chan struct{}), make(chan struct{})
	j.written, j.commented = written, commented
	go func() {
		defer close(commented)
		awaitDone(lastWrite, commentTimeout)
		isRepeated, err := j.write(line, message)
		close(written)
		if err != nil {
			j.Log.Printf("warning: record the loss: %v; start the job in a writable directory that all nodes share", err)
		}
		awaitDone(lastComment, commentTimeout)
		if comment != "" && !isRepeated {
			time.Sleep(j.CommentDelay)
			ctx, cancel := context.WithTimeout(context.Background(), commentTimeout)
			defer cancel()
			j.Slurm.SetComment(ctx, comment)
		}
	}()
}

// write appends a line to the file, unless another node has just stored the same message.
func (j *Journal) write(line, message string) (isRepeated bool, err error) {
	if j.Path == "" {
		return false, nil
	}
	f, err := OpenOwnFile(j.Path, os.O_RDWR|os.O_CREATE|os.O_APPEND)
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

// Flush waits until all entries are stored, or until journalTimeout is over.
func (j *Journal) Flush() {
	if j != nil {
		awaitDone(j.commented, journalTimeout)
	}
}

// NoteStart records that the command starts with a plan.
func (j *Journal) NoteStart(p *policy.Plan) {
	if j != nil && p.Restarts > 0 {
		j.restarts = p.Restarts
		j.endInterruption(time.Now())
	}
}

// Interruption returns the length of the job's current interruption, or 0.
func (j *Journal) Interruption() time.Duration {
	if j == nil || j.interruptedAt.IsZero() {
		return 0
	}
	return time.Since(j.interruptedAt)
}

// Summarize logs and stores what the job's losses have cost. It does that only once, and only after a loss or a wait.
func (j *Journal) Summarize() {
	if j == nil || j.isSummarized || j.written == nil && !j.hasEarlierRun {
		return
	}
	j.isSummarized = true
	summary := j.summary(time.Now())
	j.Log.Printf("%s; see %s", summary, cmp.Or(j.Path, "the messages above"))
	j.RecordAction(summary)
}
