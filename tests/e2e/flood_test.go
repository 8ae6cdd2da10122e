package e2e

import (
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/flood"
)

// TestFloodIsOnlyCounted floods a member and the leader with invalid and replayed frames. Every frame that arrives
// must be counted under the right reason, and the view must not change.
func TestFloodIsOnlyCounted(t *testing.T) { retryOnStall(testFloodIsOnlyCounted)(t) }

func testFloodIsOnlyCounted(t T) {
	r := sharedCluster(t)
	members := r.members(2)
	from, member := members[0], members[1]
	began := plane.Now()
	for _, to := range []string{member, r.first.Leader} {
		for _, kind := range flood.Kinds() {
			result, err := flood.Send(r.waitContext(), r.Cluster, kind, from, to, 150*time.Millisecond)
			r.must(err)
			t.Logf("%s to %s: %d sent, %d dropped, counted %v", kind, to, result.Sent, result.Dropped, result.Counted)
			if 2*result.Dropped >= result.Sent {
				t.Errorf("%s to %s: too few frames reached the node: %+v", kind, to, result)
			}
			if n := result.Missing(); n > 0 {
				t.Errorf("%s to %s: %d frames were not counted under the right reason: %+v", kind, to, n, result)
			}
			if accepted(result) == 0 {
				t.Errorf("%s to %s: no regular frames were accepted during the flood: %v", kind, to, result.Counted)
			}
		}
	}
	r.checkMembersUnchanged()
	r.checkNoRemovals(began)
}

// accepted returns the number of regular frames that the target accepted during a flood.
func accepted(r *flood.Result) (n uint64) {
	for _, reason := range []rules.Reason{
		rules.ReasonHeartbeatTaken, rules.ReasonReplyTaken, rules.ReasonPromised, rules.ReasonPromiseTaken,
		rules.ReasonProbeAnswered, rules.ReasonAnswerTaken, rules.ReasonHandOverTaken,
	} {
		n += r.Counted[reason.String()]
	}
	return n
}
