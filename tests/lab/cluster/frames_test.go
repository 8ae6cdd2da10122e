package cluster

import (
	"slices"
	"testing"

	"rollcall/control/rules"
)

// TestExchangeCountsRounds checks the counts for a group of five in which slot 0 leads and proposes view 8 without slot
// 4. The leader needs two votes besides its own.
func TestExchangeCountsRounds(t *testing.T) {
	ballot := rules.NewBallot(0, 2, 0)
	frame := func(m rules.Frame) []CapturedFrame { return []CapturedFrame{{Frame: m}} }
	beat := func(round, seq, committed uint64) []CapturedFrame {
		ask := rules.Ask{Seq: seq, Committed: committed, New: rules.Of(0, 1, 2, 3), Old: rules.Of(0, 1, 2, 3, 4)}
		return frame(rules.Frame{Kind: rules.KindHeartbeat, Ballot: ballot, Round: round, Ask: ask})
	}
	echoes := func(round, seq uint64, from ...uint16) (all []CapturedFrame) {
		for _, slot := range from {
			reply := rules.Reply{Accepted: rules.Proposal{Ballot: ballot, Seq: seq}}
			all = append(all, frame(rules.Frame{Kind: rules.KindReply, Ballot: ballot, Round: round, From: slot, Reply: reply})...)
		}
		return all
	}
	before := slices.Concat(beat(3, 7, 7), echoes(3, 7, 1, 2, 3))
	committed := slices.Concat(beat(9, 8, 8), echoes(9, 8, 1, 2, 3))
	for name, tc := range map[string]struct {
		seen []CapturedFrame
		want Exchange
	}{
		"quorum in the first round": {slices.Concat(beat(4, 8, 7), echoes(4, 8, 1, 2, 3)), Exchange{Rounds: 1, Heartbeats: 1, Replies: 3}},
		"the daemon announces the commit late": {
			slices.Concat(beat(4, 8, 7), echoes(4, 8, 1, 2, 3), beat(5, 8, 7), echoes(5, 8, 1, 2, 3)),
			Exchange{Rounds: 1, Heartbeats: 1, Replies: 3},
		},
		"the next heartbeat overtakes the replies": {
			slices.Concat(beat(4, 8, 7), beat(5, 8, 7), echoes(4, 8, 1, 2), echoes(5, 8, 1, 2, 3)),
			Exchange{Rounds: 1, Heartbeats: 1, Replies: 2},
		},
		"replies are lost": {
			slices.Concat(beat(4, 8, 7), echoes(4, 8, 1), beat(5, 8, 7), echoes(5, 8, 1, 2)),
			Exchange{Rounds: 2, Heartbeats: 2, Replies: 3},
		},
		"heartbeat of another ballot": {
			slices.Concat(frame(rules.Frame{Kind: rules.KindHeartbeat, Ballot: rules.NewBallot(0, 1, 4), Round: 2, Ask: rules.Ask{Seq: 8}}),
				beat(4, 8, 7), echoes(4, 8, 1, 2)),
			Exchange{Rounds: 1, Heartbeats: 1, Replies: 2},
		},
		"after an election": {
			slices.Concat(frame(rules.Frame{Kind: rules.KindPrepare, Ballot: ballot, Round: 99}),
				frame(rules.Frame{Kind: rules.KindPromise, Ballot: ballot, Round: 99}), beat(4, 8, 7), echoes(4, 8, 1, 2)),
			Exchange{Rounds: 2, Prepares: 1, Promises: 1, Heartbeats: 1, Replies: 2},
		},
	} {
		f := Frames{seen: slices.Concat(before, tc.seen, committed)}
		if got := f.Exchange(ballot.String(), 8); got != tc.want {
			t.Errorf("%s: got %#v, want %#v", name, got, tc.want)
		}
	}
}
