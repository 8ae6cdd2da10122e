package rules

// Reason is the outcome of handling a frame. The data plane has a counter for each reason. The values match enum
// rc_reason in bpf/state/maps.h.
type Reason uint32

// These are the reasons.
const (
	ReasonNone              Reason = iota
	ReasonHeartbeatTaken           // a heartbeat was answered, and its proposal is accepted
	ReasonPromised                 // a prepare was answered with a promise
	ReasonProbeAnswered            // a probe was answered
	ReasonHandOverTaken            // a leadership transfer was accepted
	ReasonReplyTaken               // a heartbeat reply was counted
	ReasonPromiseTaken             // a reply to a prepare was counted
	ReasonAnswerTaken              // a reply to a probe was counted
	ReasonRosterMissing            // a heartbeat was answered without a vote, because its roster is unknown
	ReasonOldBallot                // the frame's ballot is lower than the promised one
	ReasonRefused                  // a prepare was refused, because the last heartbeat is recent
	ReasonOldRound                 // the heartbeat is late or replayed
	ReasonOut                      // the register has been removed from its group
	ReasonNotMember                // the host has no register for this level and group
	ReasonFrozen                   // the register is being migrated to a new layout
	ReasonBadLength                // the frame has the wrong length
	ReasonBadVersion               // the frame's version is not supported
	ReasonBadKind                  // the frame's kind is unknown or unexpected
	ReasonUnknownKey               // the host holds no key with the frame's key index
	ReasonBadTag                   // the authentication tag is wrong
	ReasonBadCluster               // the frame belongs to another cluster
	ReasonBadInstance              // the frame belongs to an earlier instance of the cluster
	ReasonHigherInstance           // the frame belongs to a later instance, so this node must leave its own
	ReasonBadDestination           // the frame is addressed to another host
	ReasonBadSlot                  // the source or destination slot is wrong
	ReasonNotAsking                // a reply arrived although no such request is outstanding
	ReasonStale                    // the reply is too old, or is for another ballot or an unsent round
	ReasonReplayed                 // the frame is a duplicate
	ReasonStranger                 // the reply's incarnation differs from the one in the roster
	ReasonVLANTagged               // the frame is in a VLAN of another device, and was passed to the stack
	ReasonHeartbeatRepeated        // a retry or another rail's copy of the latest heartbeat was answered
	ReasonRelayed                  // the frame was relayed to another member
	ReasonNoWay                    // the frame should be relayed, but the receiver's address is unknown
	ReasonReplyRepeated            // the reply has already arrived on another rail
	ReasonRelayedReply             // a heartbeat reply arrived through another member
	Reasons                        // the number of reasons
)

var reasonNames = [Reasons]string{
	"none", "beat_taken", "promised", "probe_answered", "hand_over_taken", "echo_taken", "promise_taken",
	"answer_taken", "roster_missing", "old_ballot", "refused", "old_round", "out", "not_member", "frozen",
	"bad_length", "bad_version", "bad_kind", "unknown_key", "bad_tag", "bad_cluster", "bad_instance", "higher_instance",
	"bad_destination", "bad_slot", "not_asking", "stale", "replayed", "stranger", "vlan_tagged",
	"beat_repeated", "relayed", "no_way", "echo_repeated", "relayed_echo",
}

// Refuses reports whether the reason means that a frame for this host was rejected, as opposed to being processed,
// answered normally or relayed.
func (r Reason) Refuses() bool {
	switch r {
	case ReasonVLANTagged, ReasonHeartbeatRepeated, ReasonRelayed, ReasonReplyRepeated, ReasonRelayedReply:
		return false
	}
	return ReasonRosterMissing < r && r < Reasons
}

// String returns the name of the reason's counter.
func (r Reason) String() string {
	if r < Reasons {
		return reasonNames[r]
	}
	return "unknown"
}
