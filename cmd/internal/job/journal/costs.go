package journal

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"rollcall/cmd/internal/job/policy"
	"rollcall/view/hostlist"
)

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
