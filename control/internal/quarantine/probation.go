package quarantine

import (
	"fmt"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// A node with a very lossy link stays in the view as long as any reply arrives (G5), but eventually it misses k rounds.
// It could rejoin immediately, because TCP retransmits its messages, and would soon be removed again. Each such cycle
// costs two view changes.
//
// A node that was removed recently must therefore pass a probation. It gets a slot and a register, but is not in a view
// yet. The leader probes that register directly, without retries. The node is admitted once it has answered
// AnswersNeeded probes. If it can no longer reach that number, it must wait before the next attempt, and longer after
// each failure. A node whose host has rebooted is exempt, unless it has already failed a probation. If its link is
// lossy as well, the node is removed once more and is tested then.
//
// A node that loses 10% of its frames in each direction passes 14 of 15 probations. A node that loses 80% of the frames
// that it sends passes two in a million. After repairing a link, the operator can end the wait with the readmit
// command. Only the leader knows about failed probations, so a new leader starts with the shortest pause.
const (
	// Probes is the largest number of probes in one probation.
	Probes = 20
	// AnswersNeeded is how many of them the node must answer.
	AnswersNeeded = Probes - Probes/3
	// ProbeInterval is the time between two probes, unless the heartbeat interval is shorter.
	ProbeInterval = 100 * time.Millisecond
	// probationPause is the first pause after the quick retries. It doubles with each further failure.
	probationPause    = 10 * time.Second
	maxPauseDoublings = 5 // maxPauseDoublings limits how often the pause doubles.
	// probationShownFor is how long after its last join request a node is still shown as on probation.
	probationShownFor = 2 * protocol.MaxRetryInterval
)

// The outage that removed a node may return and make it fail its probation, and a few probes cannot tell that from a
// lossy link. The first quickRetries failures therefore cost only quickRetryPause each.
const (
	quickRetries    = 5
	quickRetryPause = time.Second
)

// Probation is the progress of one joining node's probation.
type Probation struct {
	Slot           uint16
	Sent, Answered int
	// SentAt is when the last probe was sent.
	SentAt rules.Time
	// Pending is set while the last probe has no answer.
	Pending bool
}

// pause returns how long the node must wait after its latest failed probation.
func (h *ProbationHistory) pause() time.Duration {
	if h.failures <= quickRetries {
		return quickRetryPause
	}
	return probationPause << min(h.failures-quickRetries-1, maxPauseDoublings)
}

// HasFailedProbation reports whether the node has failed a probation and has not passed one since.
func (r *removalHistory) HasFailedProbation() bool { return r.Probations.failures > 0 }

// FailProbation records a failed probation, and sets the pause before the next one.
func (r *removalHistory) FailProbation(now rules.Time, p *Probation) {
	r.Probations.failures++
	pause := r.Probations.pause()
	r.Probations.until = now.Add(pause)
	r.Probations.Reason = fmt.Sprintf("%s was removed and its link is still unreliable: %d of %d probes were answered; probing again in %v",
		r.Name, p.Answered, p.Sent, pause)
}
