package flood

import (
	"time"

	"rollcall/control/rules"
)

// drainTimeout limits the wait for frames that are still queued when a flood ends.
const drainTimeout = 200 * time.Millisecond

// Result is the outcome of a flood.
type Result struct {
	// Kind is one of Kinds.
	Kind string `json:"kind"`
	Sent uint64 `json:"sent"`
	// Dropped is the number of frames that the veth driver dropped on the way to the target, including regular traffic.
	Dropped uint64 `json:"dropped"`
	// Packets is the number of distinct packets, which were sent in rotation.
	Packets int           `json:"packets"`
	Took    time.Duration `json:"took_ns"`
	// Counted holds the increase of the target's frame counters by reason, including regular traffic.
	Counted map[string]uint64 `json:"counted"`
}

// Refused returns the number of frames that the target rejected.
func (r *Result) Refused() (n uint64) {
	for reason := range rules.Reasons {
		if reason.Refuses() {
			n += r.Counted[reason.String()]
		}
	}
	return n
}

// Missing returns the number of sent frames that the veth driver did not drop and that the target did not count under
// the right reason. It assumes one group and one rail. With more groups, foreign frames can count as not_member. With
// two rails, regular heartbeats count as repeated and hide missing replays.
func (r *Result) Missing() uint64 {
	var counted uint64
	switch r.Kind {
	case "garbage":
		counted = r.Refused()
	case "forged":
		counted = r.Counted[rules.ReasonBadTag.String()]
	case "foreign":
		counted = r.Counted[rules.ReasonBadCluster.String()]
	case "replayed":
		// A replayed heartbeat of the current round is answered again, which is harmless.
		counted = r.Refused() + r.Counted[rules.ReasonHeartbeatRepeated.String()]
	}
	return r.Sent - min(r.Sent, counted+r.Dropped)
}

// counters holds the target's frame counters by reason, and the number of frames that the links to it have dropped.
type counters struct {
	frames  map[string]uint64
	dropped uint64
}

// collect records the increase of the counters. It reads them until no frame is missing or drainTimeout has passed.
func (r *Result) collect(before counters, read func() (counters, error)) error {
	for deadline := time.Now().Add(drainTimeout); ; time.Sleep(time.Millisecond) {
		expired := time.Now().After(deadline)
		after, err := read()
		if err != nil {
			return err
		}
		r.Dropped = after.dropped - min(after.dropped, before.dropped)
		r.Counted = map[string]uint64{}
		for reason, n := range after.frames {
			if n > before.frames[reason] {
				r.Counted[reason] = n - before.frames[reason]
			}
		}
		if r.Missing() == 0 || expired {
			return nil
		}
	}
}
