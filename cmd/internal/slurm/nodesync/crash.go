package nodesync

import (
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/view/publish"
)

// Slurm sets a node DOWN by itself if it notices a crash first. This file finds that crash, so that the node can be
// resumed. An epoch records an ordinary crash. For all others, the rule for a cluster that was away applies (see
// protocol.ReturnTime): a node that is missing afterwards has crashed, unless it is known to have left.

// comebackTime is the time that a node gets to boot after the cluster was away. Slurm may notice the node's crash that
// long before or after the cluster's return.
const comebackTime = config.BootTime

// epochsPerGeneration is the size of the range of epoch numbers that each generation of a cluster uses.
const epochsPerGeneration = 1_000_000_000_000

// absence describes a period in which the service saw that a node was not in the view.
type absence struct {
	seenAt     time.Time // seenAt is when the service first saw it. It is zero if there was no such period.
	isGraceful bool      // isGraceful is true if the node had left, or was expected to be down.
}

// crashFinder finds the crashes for which Slurm has set nodes DOWN.
type crashFinder struct {
	*removals
	epoch uint64 // epoch is the current epoch.
	// returnedAt is when the daemon's own node joined, if the cluster has ever been away. Otherwise it is zero.
	returnedAt time.Time
}

func newCrashFinder(r *removals, d *publish.Document) *crashFinder {
	f := &crashFinder{removals: r, epoch: d.Epoch}
	own := slices.IndexFunc(d.Members, func(m publish.Member) bool { return m.Name == r.self })
	if wasAway := d.Instance > 1 || d.Epoch > epochsPerGeneration; wasAway && own >= 0 {
		f.returnedAt = d.Members[own].Since
	}
	return f
}

// find returns the crash for which Slurm has set a node DOWN, or nil if there is none. The node must be in the view,
// and last is the absence that preceded its membership.
func (f *crashFinder) find(j *JudgedNode, last absence) *publish.EventDocument {
	crash, earliest := f.lastCrash(j, last)
	switch {
	case crash == nil:
		return nil
	case j.Set.Before(earliest.Truncate(time.Second)): // An administrator has left the node DOWN since an earlier fault.
		return nil
	case parseSlurmCause(j.Reason) == notResponding && j.Set.After(j.since): // Only its slurmd has failed.
		return nil
	}
	return crash
}

// lastCrash returns the node's last departure, and the time from which Slurm may have noticed it. It returns nil unless
// that departure counts as a crash.
func (f *crashFinder) lastCrash(j *JudgedNode, last absence) (crash *publish.EventDocument, earliest time.Time) {
	out := f.byNode[j.Member]
	if e := out.event; e != nil {
		switch {
		case !out.isBack, isGraceful(e, j.Member):
			return nil, time.Time{}
		case e.From/epochsPerGeneration == e.To/epochsPerGeneration:
			return e, e.At
		}
		return e, f.earliestBefore(e.At, out)
	}
	missedAt := last.seenAt
	switch {
	case f.returnedAt.IsZero(), last.isGraceful:
		return nil, time.Time{}
	case !j.Set.After(f.returnedAt.Add(comebackTime)): // The node may have returned before the service could miss it.
		missedAt = f.returnedAt
	case missedAt.IsZero(): // Newer events may have displaced a graceful departure.
		return nil, time.Time{}
	}
	return &publish.EventDocument{At: missedAt, To: f.epoch, Why: "missing after the cluster was away"}, f.earliestBefore(missedAt, out)
}

// earliestBefore returns the time from which Slurm may have noticed a crash that Rollcall found only at the given time.
func (f *crashFinder) earliestBefore(found time.Time, out removal) time.Time {
	earliest := found.Add(-comebackTime)
	switch {
	case out.leftUntil.After(earliest): // Slurm may have set the node DOWN for its graceful reboot.
		return found
	case f.bootedAt.After(earliest): // The events cannot show a graceful reboot before then.
		return f.bootedAt
	}
	return earliest
}
