package policy

import (
	"testing"
	"time"
)

// bench drives one machine of a job with two nodes. The machine runs on the first node.
type bench struct {
	*Machine
	in      Input
	valid   bool
	finding Finding // finding answers every inquiry.
	steps   int
}

func newBench(role Role) *bench {
	c := Config{
		Timing: Timing{Grace: 10 * time.Second, Interval: 100 * time.Millisecond, Rounds: 5}, Role: role,
		Nodes: []Node{{"a", true}, {"b", true}}, Candidates: 2, MinNodes: 1, MaxNodes: 2,
	}
	b := &bench{Machine: New(c, 0), valid: true}
	b.in.View = View{Epoch: 1, Incarnations: []uint64{1, 1}}
	b.run(time.Second)
	return b
}

// run returns the first output that ends something within d, or the zero value.
func (b *bench) run(d time.Duration) Output {
	for end := b.in.Now + d; b.in.Now < end; b.steps++ {
		if b.valid {
			b.in.View.LeaseEnd = b.in.Now + 350*time.Millisecond
		}
		out := b.Step(b.in)
		if b.in.Report = nil; out.Terminate || out.Exit != Continue {
			return out
		}
		if out.Inquire != nil {
			b.in.Report = &Report{AskedAt: b.in.Now, Findings: map[int]Finding{out.Inquire[0].Node: b.finding}}
		} else {
			b.in.Now = min(out.Wake, end)
		}
	}
	return Output{}
}

func TestExcusedNodeIsLostOnlyAfterItsExcuseEnds(t *testing.T) {
	for _, c := range []struct {
		name          string
		local         bool
		excuse, after Finding
	}{
		{"a node leaves and then dies", false, Reachable, Silent},
		{"an announcement expires", false, Announced, Removed},
		{"the local node leaves and is then cut off", true, Reachable, Silent},
		{"the local node's announcement expires", true, Announced, Unexplained},
	} {
		b := newBench(Follower)
		b.valid, b.finding, b.in.View.Epoch, b.in.View.Incarnations = !c.local, c.excuse, 2, []uint64{1, 0}
		if out := b.run(time.Hour); out.Terminate {
			t.Errorf("%s: the job ended during the excuse: %q", c.name, out.Messages)
		}
		b.finding = c.after
		if b.run(b.Grace-b.Recheck()).Terminate || !b.run(b.Recheck()+b.Recovery()).Terminate {
			t.Errorf("%s: the job did not end about one grace period later", c.name)
		}
	}
}

func TestFailureWithoutLossPassesThrough(t *testing.T) {
	b := newBench(Launcher)
	b.in.Process = Process{Exited: true, Failed: true}
	if out := b.run(b.Recovery()); out.Exit != ExitAsCommand {
		t.Errorf("got %+v, want the command's exit code", out)
	}
}

func TestFailedRankLeavesNothingBehind(t *testing.T) {
	b := newBench(Follower)
	b.in.Process = Process{Exited: true, Failed: true}
	first := b.run(time.Millisecond)
	b.in.Process.Empty = true
	if second := b.run(time.Millisecond); !first.Terminate || second.Exit != ExitAsCommand {
		t.Errorf("got %+v and then %+v, want SIGTERM and then the command's exit code", first, second)
	}
}

func TestCanceledJobIsNotRestarted(t *testing.T) {
	b := newBench(Launcher)
	b.Restarts, b.finding, b.in.View.Epoch, b.in.View.Incarnations = 1, Removed, 2, []uint64{1, 0}
	b.run(time.Minute)
	b.in.Canceled, b.in.Process = true, Process{Exited: true, Failed: true, Empty: true}
	if out := b.run(time.Minute); out.Exit != ExitCanceled {
		t.Errorf("got %+v, want the wrapper to end", out)
	}
}

func TestRestartNeedsMinNodes(t *testing.T) {
	b := newBench(Launcher)
	b.Restarts, b.MinNodes, b.finding, b.in.View.Epoch, b.in.View.Incarnations = 1, 2, Removed, 2, []uint64{1, 0}
	b.run(time.Minute)
	b.in.Process = Process{Exited: true, Failed: true, Empty: true}
	if out := b.run(time.Minute); out.Exit != ExitLost {
		t.Errorf("got %+v, want the job to end", out)
	}
}

func TestWaitingWrapperSleepsLongerThanItsLease(t *testing.T) {
	b := newBench(Follower)
	if b.run(time.Minute); b.steps > 100 {
		t.Errorf("the wrapper made %d steps in a minute", b.steps)
	}
}

// TestReturnAfterBlindPeriodIsNoLoss lets a node leave and rejoin while the local daemon is missing. The daemon is back
// just before the node is, so there is no time for an inquiry.
func TestReturnAfterBlindPeriodIsNoLoss(t *testing.T) {
	b := newBench(Follower)
	b.Grace, b.valid, b.finding = 0, false, Reachable
	b.run(time.Minute)
	for epoch, incarnation := range []uint64{0, 2} {
		b.in.View = View{Epoch: uint64(2 + epoch), LeaseEnd: b.in.Now + time.Second, Incarnations: []uint64{1, incarnation}}
		if out := b.Step(b.in); out.Terminate {
			t.Errorf("the job ended: %q", out.Messages)
		}
	}
}

// TestPeerReadsLedgerAgainAfterOutage delays the peer's first snapshot until after an outage of its node. The other
// peers may have replaced the plan in the meantime.
func TestPeerReadsLedgerAgainAfterOutage(t *testing.T) {
	b := newBench(Peer)
	b.valid = false
	b.run(time.Second)
	b.in.View.LeaseEnd, b.in.Ledger = time.Hour, &Ledger{ReadAt: 0}
	if out := b.Step(b.in); out.Start != nil || out.Sync == nil {
		t.Errorf("got %+v after an outdated snapshot, want another Sync and no start", out)
	}
	b.in.Ledger = &Ledger{ReadAt: b.in.Now}
	if out := b.Step(b.in); out.Start == nil {
		t.Errorf("got %+v after a current snapshot, want a start", out)
	}
}
