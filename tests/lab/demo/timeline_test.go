package demo

import (
	"bytes"
	"strings"
	"testing"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

func exampleRemoval() *cluster.Removal {
	r := &cluster.Removal{
		Fault: 1_000_000,
		Record: publish.EventDocument{
			Instance: 1, From: 3, To: 4, Hash: "00000000000000aa", Ballot: "0.1.0", Leader: "n01", Removed: []string{"n04"},
			Why: "5 rounds unanswered", RoundsUsed: 1, LastEvidenceNS: 4_000_000, VerdictNS: 52_000_000, CommitNS: 52_250_000,
		},
		Installs: []cluster.Install{{Node: "n01", At: 52_300_000}, {Node: "n02", At: 53_000_000}},
	}
	r.Epoch = r.Record
	return r
}

func TestTimeline(t *testing.T) {
	var b bytes.Buffer
	must.Do(t, printTimeline(&b, exampleRemoval(), cluster.Exchange{Rounds: 1, Heartbeats: 2, Replies: 2}))
	const want = `  failure               0.00 ms  link cut and daemon halted
  first missed round    3.00 ms  no reply to n01
  declared failed      51.00 ms  5 rounds unanswered
  new view committed   51.25 ms  epoch 4 replaces epoch 3
  first node updated   51.30 ms  n01
  last node updated    52.00 ms  n02; all 2 survivors have view hash 00000000000000aa
  consensus rounds            1  2 heartbeats with the proposal, 2 replies with a vote
`
	if b.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &b, want)
	}
}

func TestGroupsTimeline(t *testing.T) {
	r := exampleRemoval()
	r.Record.Group, r.Record.Top = 3, false
	r.Epoch = publish.EventDocument{
		Instance: 1, Level: 1, Top: true, From: 8, To: 9, Hash: "00000000000000bb", Ballot: "0.2.249", Leader: "n09",
		Removed: []string{"n04"}, Why: "group 3 removed members", RoundsUsed: 1, VerdictNS: 52_260_000, CommitNS: 52_290_000,
	}
	var b bytes.Buffer
	must.Do(t, printGroupsTimeline(&b, r))
	const want = `  failure                   0.00 ms  link cut and daemon halted
  first missed round        3.00 ms  no reply to n01
  declared failed          51.00 ms  5 rounds unanswered
  group view committed     51.25 ms  view 4 of group 3 replaces view 3
  cluster view committed   51.29 ms  epoch 9 replaces epoch 8, led by n09
  first node updated       51.30 ms  n01
  last node updated        52.00 ms  n02; all 2 survivors have view hash 00000000000000bb
  consensus rounds                1  at the top level, after 1 in the group
`
	if b.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &b, want)
	}
	r.Record = r.Epoch // The whole group has failed.
	b.Reset()
	must.Do(t, printGroupsTimeline(&b, r))
	if got := b.String(); strings.Contains(got, "group view") || !strings.Contains(got, "1  at the top level\n") {
		t.Errorf("got\n%s", got)
	}
}
