package nodesync

import (
	"cmp"
	"time"

	"rollcall/view"
	"rollcall/view/publish"
)

// history is what the service has learned about one node from the views so far.
type history struct {
	// boot is the boot identity in the last view that listed the node, or empty if it is unknown.
	boot     string
	outSince time.Time // outSince is the start of the node's grace period. It is zero unless the node is removed.
	outEpoch uint64    // outEpoch is the first epoch seen without the node, or 0 while the node is in the view.
	graceful bool      // graceful is true if the node left gracefully or was expected to be down.
	// incarnation is the node's incarnation in the last view that listed it.
	incarnation string
	// missedAt is when the service first saw the node's current absence. It is zero while the node is in the view.
	missedAt time.Time
	// lastAbsence is the absence that preceded incarnation.
	lastAbsence absence
	// answered is true if the node's slurmd answered the last probe although the node was removed.
	answered bool
	// answersSince is the time since which the slurmd of a node that Rollcall keeps DOWN has answered all probes, or zero.
	answersSince time.Time
	// reboot is the epoch at which the node lost its jobs to a reboot that Slurm may not know about, or 0.
	reboot uint64
	// healthySince is the time since which the node has certainly had no finding, or zero.
	healthySince time.Time
	// isDaemonSilent is true if the node's daemon did not answer when its drain was last due to end.
	isDaemonSilent bool
}

// histories holds the history of each node, by its name in Rollcall. It starts empty when the service starts, which can
// only postpone setting a node DOWN or ending a drain.
type histories map[string]*history

// observe records a view, and reports whether it reveals a reboot.
func (all histories) observe(d *publish.Document) (rebooted bool) {
	now := time.Now()
	for i := range d.Members {
		m := &d.Members[i]
		h := all[m.Name]
		if h == nil {
			h = &history{}
			all[m.Name] = h
		}
		h.observeAbsence(m, now)
		rebooted = h.observeBoot(m, d.Epoch) || rebooted
		h.observeHealth(m, d, now)
		switch {
		case !m.State.Removed():
			h.outSince, h.answered = time.Time{}, false
		case h.outSince.IsZero() && m.Since.IsZero(): // The daemon did not see the removal, but this view lacks the node.
			h.outSince = d.At
		case m.Since.After(h.outSince):
			h.outSince = m.Since
		}
	}
	return rebooted
}

// observeAbsence records the absence from which the node returns. It must precede observeBoot, which resets graceful.
func (h *history) observeAbsence(m *publish.Member, now time.Time) {
	if m.Incarnation == "" {
		h.missedAt = cmp.Or(h.missedAt, now)
		return
	}
	if m.Incarnation != h.incarnation {
		h.lastAbsence = absence{seenAt: h.missedAt, isGraceful: h.graceful}
	}
	h.incarnation, h.missedAt = m.Incarnation, time.Time{}
}

// observeBoot reports whether the node is back from a reboot that was neither graceful nor announced.
func (h *history) observeBoot(m *publish.Member, epoch uint64) (rebooted bool) {
	h.graceful = h.graceful || m.State == view.Left || m.State == view.Planned && m.Expected != nil
	if m.Incarnation == "" {
		h.outEpoch = cmp.Or(h.outEpoch, epoch)
		return false
	}
	if rebooted = m.Rebooted(h.boot) && !h.graceful && m.Expected == nil; rebooted {
		h.reboot = cmp.Or(h.outEpoch, epoch)
	}
	h.boot, h.outEpoch, h.graceful = m.Boot, 0, m.State == view.Left
	return rebooted
}

// noteAnswer records whether the node's slurmd answered a probe. A removed node can keep running jobs for a long time,
// for example in quarantine. If its slurmd then falls silent, that silence gets a grace period of its own.
func (h *history) noteAnswer(answers bool, now time.Time) {
	if h.outSince.IsZero() {
		return
	}
	if h.answered && !answers {
		h.outSince = now
	}
	h.answered = answers
}

// rejoinTime is the time for which a DOWN node whose slurmd answers may rejoin before it is resumed regardless. If the
// node rejoins, the view decides, which may keep it in quarantine.
const rejoinTime = time.Minute

// noteReturn records a probe of the node's slurmd in answersSince, and reports whether rejoinTime has passed.
func (h *history) noteReturn(j *JudgedNode, a probeResult, now time.Time) bool {
	if !j.mayReturnAlone() || !a.answers {
		h.answersSince = time.Time{}
		return false
	}
	h.answersSince = cmp.Or(h.answersSince, now)
	return now.Sub(h.answersSince) >= rejoinTime
}

// apply sets what the history implies for a node of Slurm. A known reboot needs no grace period.
// The argument siteGrace is Limits.GracePeriod.
func (h *history) apply(j *JudgedNode, grace time.Duration, siteGrace *time.Duration, now time.Time) {
	j.reboot = h.reboot
	if h.reboot != 0 {
		j.mayEndJobs = true
		return
	}
	if siteGrace != nil && !h.outSince.IsZero() {
		grace = min(grace, *siteGrace)
		if end := h.outSince.Add(*siteGrace); now.Before(end) {
			j.delayEnds = end
		} else {
			j.mayEndJobs = true
		}
	}
	if end := h.outSince.Add(grace); now.Before(end) {
		j.GraceEnds = end
	}
}

// forgetReboots forgets the reboots that need no more action, because the node is out of use, or because its slurmd
// runs again and reports the reboot to Slurm itself.
func (all histories) forgetReboots(assessment *Assessment) {
	for i := range assessment.Nodes {
		switch j := &assessment.Nodes[i]; j.Verdict {
		case SetDown, Held, Unprobed, InOutage:
		default:
			if j.reboot != 0 && assessment.View.Valid {
				all[j.Member].reboot = 0
			}
		}
	}
}

// untilDelayEnds returns the time until the first grace period or other delay ends, or limit if that is shorter.
func (as *Assessment) untilDelayEnds(limit time.Duration) time.Duration {
	if len(as.WithVerdict(Busy))+len(as.WithVerdict(SetDown)) > 0 || as.isStale {
		limit = min(limit, pollBusy)
	}
	for _, j := range as.WithVerdict(InGrace) {
		limit = min(limit, time.Until(j.GraceEnds))
	}
	for i := range as.Nodes {
		if end := as.Nodes[i].delayEnds; !end.IsZero() {
			limit = min(limit, time.Until(end))
		}
	}
	return limit
}
