package policy

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// bench drives one machine of a job with three nodes, of which the last is a spare. The machine runs on the first node.
type bench struct {
	*Machine
	registry   *Registry
	in         Input
	valid      bool
	finding    Finding    // finding answers every inquiry.
	allocation Allocation // allocation answers every request for one.
	steps      int
	events     []Event
}

func newBench(role Role) *bench {
	c := Config{
		Timing: Timing{Grace: 10 * time.Second, Interval: 100 * time.Millisecond, Rounds: 5}, Role: role,
		Nodes: []Node{{"a", true}, {"b", true}, {"c", true}}, Candidates: 3, MinNodes: 1, MaxNodes: 2, Outer: 1,
	}
	b := &bench{Machine: New(c, 0), registry: NewRegistry(c), valid: true, finding: Silent}
	b.in.View = View{Epoch: 1, Incarnations: []uint64{1, 1, 1}}
	b.run(time.Second)
	b.run(time.Second)
	return b
}

// show installs the next view.
func (b *bench) show(incarnations ...uint64) {
	b.in.View.Epoch, b.in.View.Incarnations = b.in.View.Epoch+1, incarnations
}

// run returns the first output within d that starts, pauses or ends something, or the zero value.
func (b *bench) run(d time.Duration) Output {
	for end := b.in.Now + d; b.in.Now < end; b.steps++ {
		if b.valid {
			b.in.View.LeaseEnd = b.in.Now + 350*time.Millisecond
		}
		out := b.Step(b.in)
		b.answer(out)
		if out.Terminate || out.Kill || out.Pause || out.Start != nil || out.Exit != Continue {
			return out
		}
		if b.in.Report == nil && b.in.Ledger == nil && b.in.Allocation == nil {
			b.in.Now = min(out.Wake, end)
		}
	}
	return Output{}
}

func (b *bench) answer(out Output) {
	b.events = append(b.events, out.Events...)
	if b.in.Report, b.in.Ledger, b.in.Allocation = nil, nil, nil; out.Inquire != nil {
		b.in.Report = &Report{AskedAt: b.in.Now, Findings: map[int]Finding{}}
	}
	for _, q := range out.Inquire {
		b.in.Report.Findings[q.Node] = b.finding
	}
	if out.Sync != nil && (b.valid || b.Role == Launcher) {
		b.registry.Observe(b.in.View, b.in.Now)
		b.in.Ledger = b.registry.Sync(*out.Sync, b.in.Now)
		b.in.Ledger.ReadAt = b.in.Now
	}
	if out.ReadAllocation {
		b.in.Allocation = new(b.allocation)
		b.in.Allocation.AskedAt = b.in.Now
	}
}

// awaitOutcome lets the processes die when they are signaled, and returns the next start or exit.
func (b *bench) awaitOutcome() Output {
	out := b.run(time.Minute)
	if out.Terminate {
		b.in.Process = Process{Exited: true, Failed: true, Empty: true}
		return b.run(time.Minute)
	}
	return out
}

func TestExcusedNodeIsLostOnlyAfterItsExcuseEnds(t *testing.T) {
	for _, excuse := range []Finding{Reachable, Refused, Announced} {
		b := newBench(Launcher)
		b.finding = excuse
		if b.show(1, 0, 1); b.run(time.Hour).Terminate {
			t.Errorf("finding %d: the job ended during the excuse", excuse)
		}
		b.finding = Silent
		if b.run(b.Grace-b.Recheck()).Terminate || !b.run(b.Recheck()+time.Second).Terminate {
			t.Errorf("finding %d: the job did not end about one grace period later", excuse)
		}
	}
}

func TestLossMessageSaysWhetherARestartMayFollow(t *testing.T) {
	for _, c := range []struct {
		role     Role
		restarts int
		want     string
	}{
		{Launcher, 0, "; ending the job"},
		{Launcher, 1, "; stopping the job to restart it if possible"},
		{Guard, 0, "; stopping the job's processes here"},
	} {
		b := newBench(c.role)
		b.Restarts = c.restarts
		b.in.Allocation = &Allocation{Removed: []int{1}}
		if got := b.Step(b.in).Messages; len(got) != 1 || !strings.HasSuffix(got[0], c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// TestRefusalAfterSilenceIsNoEvidence lets the address of a crashed host answer again, as it does in a crash kernel.
func TestRefusalAfterSilenceIsNoEvidence(t *testing.T) {
	b := newBench(Launcher)
	b.show(1, 0, 1)
	b.run(b.Grace / 2)
	if b.finding = Refused; !b.run(b.Grace/2 + time.Second).Terminate {
		t.Error("the job still waits for the crashed host")
	}
}

func TestAnnouncementPostponesThePause(t *testing.T) {
	b := newBench(Guard)
	if b.valid, b.finding = false, Announced; b.run(time.Hour).Pause {
		t.Error("the ranks were paused during the announced outage")
	}
	if b.finding = Silent; !b.run(b.Grace + time.Second).Pause {
		t.Error("the ranks still run after the announcement has expired")
	}
}

func TestRankWithoutLedgerEndsOnlyIfItWasRemovedAndIsolated(t *testing.T) {
	for _, c := range []struct {
		witnesses   Finding
		incarnation uint64
		pause, end  bool
	}{{Reachable, 2, false, false}, {Silent, 1, true, false}, {Silent, 2, true, true}} {
		b := newBench(Rank)
		b.valid, b.finding = false, c.witnesses
		paused := b.run(time.Minute).Pause
		b.valid = true
		b.show(c.incarnation, 1, 1)
		if out := b.run(time.Minute); paused != c.pause || out.Kill != c.end || out.Terminate || out.Pause {
			t.Errorf("%+v: paused %t, and then got %+v", c, paused, out)
		}
	}
}

func TestResultWithoutLossPassesThrough(t *testing.T) {
	for _, failed := range []bool{false, true} {
		b := newBench(Launcher)
		b.in.Process = Process{Exited: true, Failed: failed}
		if out := b.run(b.Recovery()); out.Exit != ExitAsCommand {
			t.Errorf("got %+v, want the command's exit code", out)
		}
	}
}

// TestSuccessWaitsForMissingNode covers a script such as "srun ./app | tee log".
func TestSuccessWaitsForMissingNode(t *testing.T) {
	for trusted, want := range map[bool]Exit{false: ExitLost, true: ExitAsCommand} {
		b := newBench(Launcher)
		b.show(1, 0, 1)
		b.TrustsSuccess, b.in.Process = trusted, Process{Exited: true, Empty: true}
		if out := b.awaitOutcome(); out.Exit != want {
			t.Errorf("trusted %t: got %+v, want the exit %d", trusted, out, want)
		}
	}
}

func TestUnaffectedScriptNeedNotWaitAfterItsSuccess(t *testing.T) {
	for failed, want := range map[bool]Exit{true: ExitLost, false: ExitAsCommand} {
		b := newBench(Launcher)
		b.show(1, 0, 1)
		b.in.Process = Process{Exited: true, Failed: failed, Empty: true, IsUnaffected: true}
		if out := b.awaitOutcome(); out.Exit != want {
			t.Errorf("failed %t: got %+v, want the exit %d", failed, out, want)
		}
	}
}

// TestLossDoesNotRepeatFinishedScript lets a script exit in the step in which a node turns out to have rebooted.
func TestLossDoesNotRepeatFinishedScript(t *testing.T) {
	for isUnaffected, want := range map[bool]Exit{false: ExitLost, true: ExitAsCommand} {
		b := newBench(Launcher)
		b.show(1, 1<<32, 1)
		b.run(time.Second)
		b.show(1, 2<<32, 1)
		b.in.Process = Process{Exited: true, Empty: true, IsUnaffected: isUnaffected}
		if out := b.awaitOutcome(); out.Exit != want {
			t.Errorf("unaffected %t: got %+v, want the exit %d", isUnaffected, out, want)
		}
	}
}

func TestReleasedNodeIsLostOnlyIfItWasMissing(t *testing.T) {
	for incarnation, isLost := range map[uint64]bool{1: false, 0: true} {
		b := newBench(Launcher)
		b.show(1, incarnation, 1)
		b.in.Released = []int{1}
		endsImmediately := b.run(time.Second).Terminate
		if b.show(1, 0, 1); endsImmediately != isLost || !isLost && b.run(time.Hour).Terminate {
			t.Errorf("incarnation %d: the job ended immediately: %t, or after the released node had failed", incarnation, endsImmediately)
		}
	}
}

func TestRestartFollowsTheAllocation(t *testing.T) {
	for _, c := range []struct {
		name    string
		view    []uint64
		removed []int
		want    []int
	}{
		{"the scheduler has removed a node that is in the view", []uint64{1, 2, 1}, []int{1}, []int{0, 2}},
		{"the scheduler has removed the spare", []uint64{1, 0, 1}, []int{2}, []int{0}},
	} {
		b := newBench(Launcher)
		b.Restarts, b.Scheduled, b.allocation.Removed, b.in.Process = 1, true, c.removed, Process{Exited: true, Failed: true, Empty: true}
		b.show(c.view...)
		if out := b.awaitOutcome(); out.Start == nil || !slices.Equal(out.Start.Nodes, c.want) {
			t.Errorf("%s: got %+v, want a start on %v", c.name, out, c.want)
		}
	}
}

func TestRequeueBlamesNoHealthyNode(t *testing.T) {
	b := newBench(Launcher)
	b.Restarts, b.Scheduled, b.allocation = 1, true, Allocation{Removed: []int{0, 1, 2}, WasRequeued: true}
	b.show(1, 0, 1)
	var lost []string
	for end := b.in.Now + time.Minute; b.in.Now < end; {
		out := b.run(time.Minute)
		if out.Start != nil {
			t.Fatal("the job has restarted without nodes")
		}
		if out.Terminate {
			b.in.Process = Process{Exited: true, Failed: true, Empty: true}
		}
		if out.Exit != Continue {
			break
		}
	}
	for _, e := range b.events {
		lost = append(lost, e.Nodes...)
	}
	if want := []string{b.Nodes[1].Name}; !slices.Equal(lost, want) {
		t.Errorf("the events name %v, want %v", lost, want)
	}
}

// TestGuardNamesOnlyMissingLauncherAfterRequeue lets a guard learn of a requeue from the scheduler. Its launcher runs
// on the node b.
func TestGuardNamesOnlyMissingLauncherAfterRequeue(t *testing.T) {
	type outcome struct {
		Messages []string
		Ends     bool
	}
	requeued := outcome{[]string{"the scheduler has requeued the job; ending this run"}, true}
	lost := outcome{[]string{"lost b: the scheduler has removed it from the job; stopping the job's processes here"}, true}
	for name, c := range map[string]struct {
		view     []uint64 // view is the last valid view, or nil if there was none.
		finding  Finding
		hasLease bool
		want     outcome
	}{
		"in the view":             {[]uint64{1, 1, 1}, Silent, true, requeued},
		"missing":                 {[]uint64{1, 0, 1}, Silent, true, lost},
		"missing, but answers":    {[]uint64{1, 0, 1}, Reachable, true, requeued},
		"in an expired view":      {[]uint64{1, 1, 1}, Silent, false, requeued},
		"missing in expired view": {[]uint64{1, 0, 1}, Silent, false, lost},
		"no view":                 {nil, Silent, false, requeued},
	} {
		t.Run(name, func(t *testing.T) {
			config := newBench(Guard).Config
			config.Scheduled = true
			b := &bench{Machine: New(config, 0), registry: NewRegistry(config), valid: c.view != nil, finding: c.finding}
			b.show(c.view...)
			b.run(time.Second)
			b.run(time.Second)
			b.valid = c.hasLease
			b.run(time.Second)
			b.in.Allocation = &Allocation{AskedAt: b.in.Now, Removed: []int{config.Outer}, WasRequeued: true}
			out := b.run(time.Second)
			got := outcome{Ends: out.Terminate || out.Kill}
			for _, e := range b.events {
				got.Messages = append(got.Messages, e.Message)
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// TestFirstStartLeavesOutRemovedNodes starts a launcher late in a job that has already lost its second node.
func TestFirstStartLeavesOutRemovedNodes(t *testing.T) {
	for minNodes, want := range map[int][]int{2: {0, 2}, 3: nil} {
		b := newBench(Launcher)
		c := b.Config
		c.Scheduled, c.Removed, c.MinNodes, c.MaxNodes = true, []int{1}, minNodes, 3
		b.Machine, b.registry = New(c, b.in.Now), NewRegistry(c)
		out := b.run(time.Minute)
		if want == nil && out.Exit != ExitLost || want != nil && (out.Start == nil || !slices.Equal(out.Start.Nodes, want)) {
			t.Errorf("at least %d nodes: got %+v, want a start on %v", minNodes, out, want)
		}
		if b.show(1, 0, 1); want != nil && b.run(time.Minute).Terminate {
			t.Error("the crash of the removed node has ended the job")
		}
	}
}

func TestStepOnSubsetEndsOnlyForItsOwnNodes(t *testing.T) {
	for _, used := range [][]int{nil, {0}, {1}} {
		b := newBench(Launcher)
		c := b.Config
		c.Scheduled, c.UsesSubset = true, true
		b.Machine, b.allocation.Used = New(c, b.in.Now), used
		b.run(time.Second)
		b.show(1, 0, 1)
		if ends := b.run(b.Grace + time.Second).Terminate; ends != slices.Contains(used, 1) {
			t.Errorf("a step on %v: ended %t", used, ends)
		}
	}
}

// TestStepOnSubsetPollsEveryGuardThatCanRequeue runs a step on the launcher's node. The guard on another node can lose
// the launcher and requeue the job, so the launcher must wait for it, unless that node has failed.
func TestStepOnSubsetPollsEveryGuardThatCanRequeue(t *testing.T) {
	const returned, rebooted = 1 << 32, 2 << 32
	b := newBench(Launcher)
	c := b.Config
	c.Scheduled, c.UsesSubset = true, true
	b.Machine, b.allocation.Used = New(c, b.in.Now), []int{0}
	b.run(time.Second)
	for _, second := range []uint64{0, returned, 0, rebooted} {
		b.show(1, second, 1)
		b.run(time.Second)
		if polled := b.registry.plan.Nodes; !slices.Contains(polled, 0) || slices.Contains(polled, 1) != (second == returned) {
			t.Errorf("with the incarnation %x of node 1, the launcher polls the guards on %v", second, polled)
		}
	}
}

func TestJobInPlaceWithoutViewStopsPollingNodesThatSchedulerRemoved(t *testing.T) {
	b := newBench(Launcher)
	c := b.Config
	c.Scheduled, c.SurvivesLosses = true, true
	b.Machine = New(c, b.in.Now)
	b.run(time.Second)
	b.allocation.Removed = []int{1}
	b.run(time.Minute)
	if diff := cmp.Diff([]int{0, 1, 2}, b.registry.plan.Nodes); diff != "" {
		t.Errorf("a job with a valid view has asked the scheduler:\n%s", diff)
	}
	b.valid = false
	if out := b.run(b.Term()); out.Terminate {
		t.Error("the job has ended")
	}
	if diff := cmp.Diff([]int{0, 2}, b.registry.plan.Nodes); diff != "" {
		t.Error(diff)
	}
}

func TestLauncherReportsLongLapseOfItsOwnCluster(t *testing.T) {
	b := newBench(Launcher)
	b.HasOwnCluster = true
	messagesAfter := func(d, lease time.Duration) (messages []string) {
		b.in.Now += d
		b.in.View.LeaseEnd = b.in.Now + lease
		for _, message := range b.Step(b.in).Messages {
			messages = append(messages, strings.Split(message, ",")[0])
		}
		return messages
	}
	got := [][]string{
		messagesAfter(time.Hour, 0), messagesAfter(time.Second, time.Second), // The job resumes after a suspension.
		messagesAfter(time.Second, 0), messagesAfter(b.Term(), 0), messagesAfter(b.Term(), 0), messagesAfter(time.Second, time.Second),
	}
	want := [][]string{
		nil, nil,
		nil, {"warning: the private cluster has had no valid view on this node for 10s"}, nil, {"the private cluster has a valid view again"},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// TestRestartWaitsForInnerWrappersWithoutGuard runs the launcher on a node that the job does not use. An inner wrapper
// of release 0.4 ends its rank only after the grace period and Recovery.
func TestRestartWaitsForInnerWrappersWithoutGuard(t *testing.T) {
	b := newBench(Launcher)
	b.Restarts, b.Self = 1, 2
	removed := b.in.Now
	b.show(1, 0, 1)
	if out := b.awaitOutcome(); out.Start == nil || b.in.Now < removed+b.Fence()+b.Recovery() {
		t.Errorf("got %+v %v after the removal", out, b.in.Now-removed)
	}
}

func TestGuardLeavesRanksOfKilledLauncherToScheduler(t *testing.T) {
	for _, scheduled := range []bool{true, false} {
		b := newBench(Guard)
		b.Scheduled, b.in.Ledger = scheduled, &Ledger{Unasked: true, Gone: true}
		if out := b.run(time.Second); out.Terminate == scheduled || (out.Exit == ExitUnused) != scheduled {
			t.Errorf("scheduled %t: got %+v", scheduled, out)
		}
	}
}

// TestCanceledJobIsNotRestarted expects a batch job to report its loss, because the signal may have been a warning.
func TestCanceledJobIsNotRestarted(t *testing.T) {
	for isBatchJob, want := range map[bool]Exit{false: ExitCanceled, true: ExitLost} {
		b := newBench(Launcher)
		b.Restarts, b.Scheduled, b.IsBatchJob = 1, isBatchJob, isBatchJob
		b.show(1, 0, 1)
		b.run(time.Minute)
		b.in.Canceled, b.in.Process = true, Process{Exited: true, Failed: true, Empty: true}
		if out := b.run(time.Minute); out.Exit != want {
			t.Errorf("batch job %t: got %+v, want the exit %d", isBatchJob, out, want)
		}
	}
}

// TestBatchJobCanceledBeforeItsStart expects a loss only if the start is a restart.
func TestBatchJobCanceledBeforeItsStart(t *testing.T) {
	for restarts, want := range []Exit{ExitCanceled, ExitLost} {
		c := newBench(Launcher).Config
		c.First, c.Restarts, c.Scheduled, c.IsBatchJob = restarts, 1, true, true
		m := New(c, 0)
		out := m.Step(Input{Canceled: true})
		if out.Exit == Continue {
			out = m.Step(Input{Now: time.Hour, Canceled: true})
		}
		if out.Exit != want {
			t.Errorf("after %d restarts: got %+v, want the exit %d", restarts, out, want)
		}
	}
}

func TestRestartNeedsMinNodes(t *testing.T) {
	b := newBench(Launcher)
	b.Restarts, b.MinNodes = 1, 2
	b.show(1, 0, 0)
	if out := b.awaitOutcome(); out.Exit != ExitLost {
		t.Errorf("got %+v, want the job to end", out)
	}
}

// TestNewGuardNeitherPausesNorAdmits covers the time until the launcher answers. Even a short pause can break a rank
// that is initializing MPI.
func TestNewGuardNeitherPausesNorAdmits(t *testing.T) {
	for _, v := range []View{{Epoch: 1, LeaseEnd: time.Hour, Incarnations: []uint64{1, 1, 1}}, {}} {
		m := New(newBench(Guard).Config, 0)
		first, second := m.Step(Input{View: v}), m.Step(Input{Now: 500 * time.Millisecond, View: v})
		if first.Sync == nil || first.Pause || second.Pause || second.Admit {
			t.Errorf("got %+v and then %+v", first, second)
		}
	}
}

func TestWaitingGuardSleepsLongerThanItsLease(t *testing.T) {
	b := newBench(Guard)
	if b.run(time.Minute); b.steps > 110 {
		t.Errorf("the guard made %d steps in a minute", b.steps)
	}
}

// TestPeerReadsLedgerAgainAfterOutage delays the peer's first snapshot until its node has been removed and has
// rejoined. The other peers may have replaced the plan in the meantime.
func TestPeerReadsLedgerAgainAfterOutage(t *testing.T) {
	m := New(newBench(Peer).Config, 0)
	m.Step(Input{View: View{Epoch: 1, LeaseEnd: time.Second, Incarnations: []uint64{1, 1, 1}}})
	in := Input{Now: time.Minute, View: View{Epoch: 3, LeaseEnd: time.Hour, Incarnations: []uint64{2, 1, 1}}, Ledger: &Ledger{ReadAt: 0}}
	if out := m.Step(in); out.Start != nil || out.Sync == nil {
		t.Errorf("got %+v after an outdated snapshot, want another Sync and no start", out)
	}
	in.Ledger = &Ledger{ReadAt: in.Now}
	if out := m.Step(in); out.Start == nil {
		t.Errorf("got %+v after a current snapshot, want a start", out)
	}
}

// TestStuckProcessesOfReplacedNodeLoseNoJob lets the processes of a returning node outlast SIGKILL, as they do in a
// hung file system or driver. ExitLost would make Slurm requeue the job, which runs well on other nodes.
func TestStuckProcessesOfReplacedNodeLoseNoJob(t *testing.T) {
	next := &Plan{Restarts: 1, Nodes: []int{1, 2}, Lost: []int{0}}
	for _, c := range []struct {
		role   Role
		ledger Ledger
		want   Exit
	}{
		{Guard, Ledger{Plan: next}, ExitUnused},
		{Guard, Ledger{Gone: true}, ExitUnused},
		{Peer, Ledger{Plan: next}, ExitReplaced},
		{Guard, Ledger{Stopping: true}, ExitLost},
		{Peer, Ledger{Stopping: true}, ExitLost},
	} {
		b := newBench(c.role)
		c.ledger.Unasked, b.in.Ledger = true, &c.ledger
		b.valid = false // The ledger answers no further request.
		out := b.run(time.Hour)
		for out.Exit == Continue && b.in.Now < time.Hour {
			b.in.Now += time.Second
			out = b.run(time.Hour)
		}
		if out.Exit != c.want {
			t.Errorf("role %d with the ledger %+v: got the exit %d, want %d", c.role, c.ledger, out.Exit, c.want)
		}
	}
}

func TestPauseIsPreparedWhenLeaseEnds(t *testing.T) {
	b := newBench(Guard)
	if b.in.View.LeaseEnd = b.in.Now + time.Second; b.Step(b.in).MayPause {
		t.Error("a guard with a lease expects a pause")
	}
	b.valid = false
	if b.run(2 * time.Second); !b.Step(b.in).MayPause {
		t.Error("a guard without a lease does not prepare its pause")
	}
}

// TestLateAnswerDoesNotShortenPermit answers a renewal late, and with old evidence. The earlier permit lasts longer.
func TestLateAnswerDoesNotShortenPermit(t *testing.T) {
	b := newBench(Guard)
	b.valid = false
	b.run(b.Grace/2 + time.Second) // The guard asks for a permit.
	grantedAt := b.in.Now
	b.in.Ledger = &Ledger{ReadAt: grantedAt}
	b.run(b.Recheck() + 4*time.Second) // It asks for a renewal, and waits.
	b.in.Ledger = &Ledger{ReadAt: grantedAt + b.Recheck(), Shortfall: 5 * time.Second}
	if !b.run(time.Minute).Pause || b.in.Now != grantedAt+b.Term() {
		t.Errorf("the guard ran for %v after its first permit, want a pause after %v", b.in.Now-grantedAt, b.Term())
	}
}
