package node

import (
	"fmt"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// foreignHeartbeats detects that a member follows the leader of another cluster with the same name and key. That can
// happen if the networks of two running clusters are connected (see duplicateWatch): with equal instance numbers, the
// registers cannot tell the two leaders apart. Its zero value means that the heartbeats look genuine.
type foreignHeartbeats struct {
	since    rules.Time   // when a heartbeat first looked foreign
	ballot   rules.Ballot // of that heartbeat
	seq      uint64       // of the node's decided view at that time
	detected bool
}

// foreignFor is how long heartbeats must look foreign. They can look so for a moment when the leadership moves.
const foreignFor = 3 * time.Second

// watch checks the latest heartbeat. A member of level 0 calls it in every step, with the time of the last answer
// to its join requests.
func (f *foreignHeartbeats) watch(n *member.State, answeredAt rules.Time) {
	r := &n.Reg
	switch {
	case !heartbeatLooksForeign(n, answeredAt):
		*f = foreignHeartbeats{}
	case f.since == 0 || f.ballot != r.HeartbeatBallot || f.seq != r.Committed.Seq:
		*f = foreignHeartbeats{since: r.HeartbeatAt, ballot: r.HeartbeatBallot, seq: r.Committed.Seq}
	case !f.detected && r.HeartbeatAt.Since(f.since) >= foreignFor:
		f.detected = true
		n.Emit(protocol.Event{Kind: protocol.EventMismatch, To: f.seq, Why: WhyDuplicate(n.Cfg.Cluster)})
	}
}

// heartbeatLooksForeign reports whether no leader of this node's own group can have sent the latest heartbeat. Either
// the heartbeat comes from this node's own slot although the node sends none, or it announces another view than the
// one that the node knows to be decided.
func heartbeatLooksForeign(n *member.State, answeredAt rules.Time) bool {
	r, c := &n.Reg, &n.Reg.Committed
	switch {
	case n.Role == member.Leader || r.HeartbeatAt == 0 || n.Now.Since(r.HeartbeatAt) >= r.SilentAfter():
		return false
	case r.Leader() == r.Slot: // The slot may have been reassigned, which the node learns only from an answer.
		return n.Tally.Heartbeating == 0 && (n.UnacceptedSince == 0 || answeredAt.Since(n.UnacceptedSince) >= n.MembershipDoubtAfter())
	case n.Cluster.Top > 0: // With several groups, heartbeats announce the cluster's view.
		return false
	}
	digestsDiffer := r.EpochDigest != 0 && c.Digest != 0 && r.EpochDigest != c.Digest
	return r.Epoch < c.Seq || r.Epoch == c.Seq && digestsDiffer
}

// WhyDuplicate explains to the operator that this node follows the leader of another cluster with the given name.
func WhyDuplicate(cluster string) string {
	return fmt.Sprintf("this node follows the leader of another cluster named %s, which runs on this network with the same key; "+
		"it has no valid view until you separate the two or rename one", cluster)
}
