package quarantine

import (
	"fmt"
	"time"

	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// A node whose link loses most of what it sends is not removed while anything arrives from it (G5), but one day
// nothing does. Its messages bring it back at once, since TCP repeats what is lost, and soon its echoes are lost
// again: each time everybody's view changes twice. So a node that was removed of late is on probation when it comes
// back: it has its slot and its register, but is in no view yet. The leader probes that register as often as it
// beats, directly and without repeating a probe. A joiner that answered two in three of Probes comes in; one
// that no longer can is sent away for a while, longer each time.
//
// One that loses a tenth of what it sends and of what it is sent passes 14 times in 15, one that loses 80 % of what
// it sends twice in a million. The operator, who knows that a link was mended, readmits it at once. Only the leader
// knows of probations that failed. The next leader knows the removals, which everybody counts, and begins anew.
const (
	// Probes is the largest number of probes in one probation.
	Probes = 20
	// AnswersNeeded is how many of them the node must answer.
	AnswersNeeded = Probes - Probes/3
	// ProbeInterval is the time between two probes, unless the heartbeat interval is shorter.
	ProbeInterval   = 100 * time.Millisecond
	probationPause  = 10 * time.Second                  // after the first that failed; twice as long after each more
	probationPauses = 5                                 // pauses grow no more after so many
	probationShown  = 2 * protocol.MaxJoinRetryInterval // since it asked last
)

// If a node's removal was shared or announced, the same outage may return and make the node fail its probation. So the
// first quickRetries failures cost such a node only quickRetryPause each. The same holds for a node that failed by an
// unbroken run of unanswered probes, because that looks like a stall and not like a lossy link.
const (
	quickRetries    = 5
	quickRetryPause = time.Second
)

// Probation is the progress of one joining node's probation.
type Probation struct {
	Slot           uint16
	Sent, Answered int
	// LastAnswered is the number of the last probe that was answered, counted from 1.
	LastAnswered int
	// SentAt is when the last probe was sent.
	SentAt rules.Time
	// Pending is set while the last probe has no answer.
	Pending bool
}

// nextPause is how long the node must wait after the probation that it has just failed.
func (r *removals) nextPause(p *Probation) time.Duration {
	failed := r.Probations.failed
	if !r.lastCounts() || p.Sent-p.LastAnswered > Probes-AnswersNeeded {
		if failed < quickRetries {
			return quickRetryPause
		}
		failed -= quickRetries
	}
	return probationPause << min(failed, probationPauses)
}

// FailProbation records a failed probation, and sets the pause before the next one.
func (r *removals) FailProbation(now rules.Time, p *Probation) {
	pause := r.nextPause(p)
	r.Probations = ProbationHistory{
		failed: r.Probations.failed + 1, until: now.Add(pause), AskedAt: r.Probations.AskedAt,
		Reason: fmt.Sprintf("%s was removed and its link is still unreliable: %d of %d probes were answered; probing again in %v", r.Name, p.Answered, p.Sent, pause),
	}
}
