package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control"
)

// startCluster starts a cluster of several groups and waits until it is stable.
func startCluster(t *testing.T, o Options) scenario {
	t.Helper()
	w := newScenario(t, o)
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	// Wait until all seats are filled.
	w.Until(10*time.Second, func() bool { return w.seats() == min(len(w.hosts), 7) })
	w.Run(2 * time.Second)
	w.agree(w.hosts, 5*time.Second)
	return w
}

// startWithLeaders starts a cluster of groups of four in which the named hosts are the preferred leaders. RPCs take up
// to half a millisecond.
func startWithLeaders(t *testing.T, groups int, interval time.Duration, leaders ...string) scenario {
	t.Helper()
	o := multiGroup(groups, 4)
	o.Prefer = leaders
	o.setTiming(interval, time.Millisecond/2)
	return startCluster(t, o)
}

// within advances time until the condition holds, by at most d, and reports whether it holds. It polls sixteen times
// per interval, because scenarios measure fractions of an interval.
func (s scenario) within(d time.Duration, holds func() bool) bool {
	for end := s.Now + d; s.Now < end && s.failure == nil; s.until(min(end, s.Now+max(s.Interval/16, 1)), nil) {
		if holds() {
			return true
		}
	}
	return s.failure == nil && holds()
}

// agree waits until the hosts share one valid view that contains exactly these hosts.
func (s scenario) agree(hosts []*host, within time.Duration) {
	s.t.Helper()
	if !s.within(within, func() bool { return s.agreed(hosts) }) && s.failure == nil {
		s.t.Fatalf("seed %d, at %v: %d hosts do not agree within %v\n%s", s.Seed, s.Now, len(hosts), within, s.Describe())
	}
}

// hostsIn returns the hosts of a group.
func (s scenario) hostsIn(group uint16) (l []*host) {
	for _, h := range s.hosts {
		if h.group == group {
			l = append(l, h)
		}
	}
	return l
}

// mute cuts or restores all outgoing links of a host.
func (s scenario) mute(h *host, cut bool) {
	for _, other := range s.except(h) {
		s.cut(h.id, other.id, cut)
	}
}

// awaitRemoval advances time until all the given hosts publish a view that lacks one host of the cluster. It returns
// the number of intervals that have passed after since.
func (s scenario) awaitRemoval(since time.Duration, all []*host) float64 {
	s.within(time.Minute, func() bool { return allShowSize(all, len(s.hosts)-1) })
	return float64(s.Now-since) / float64(s.Interval)
}

// allShowSize reports whether all the hosts publish a view with the given number of members.
func allShowSize(by []*host, members int) bool {
	return !slices.ContainsFunc(by, func(h *host) bool { return h.daemon.view == nil || h.daemon.view.Top.Len() != members })
}

// incarnations returns the current incarnations of the hosts.
func incarnations(hosts []*host) (l []uint64) {
	for _, h := range hosts {
		l = append(l, h.reg.Incarnation)
	}
	return l
}

// voterSlots returns the slots of the voters at the top level, according to the root.
func (s scenario) voterSlots() (seats control.Bitmap) {
	if root := s.leaderOf(s.Top, 0); root != nil {
		seats = control.Voters(s.Top, root.kernel.Registers[control.SeatAt(s.Top)].Committed.Members)
	}
	return seats
}

func (s scenario) seats() int { return s.voterSlots().Len() }

// expectNoLiveRemoved fails the test if an epoch lacks a live node that an earlier epoch contained.
func (s scenario) expectNoLiveRemoved(format string, args ...any) {
	s.t.Helper()
	if all := s.ledger.epochs.liveRemoved; len(all) > 0 {
		s.t.Errorf(format+"live nodes were removed (count by epoch): %v", append(args, all)...)
	}
}

// crash powers off the hosts simultaneously and waits for the epoch without them. It returns the number of intervals
// and of epochs that this took.
func (s scenario) crash(within time.Duration, gone ...*host) (intervals float64, epochs int) {
	s.t.Helper()
	clear(s.ledger.epochs.liveRemoved)
	before, at := s.Epochs, s.Now
	each(gone, (*host).powerOff)
	s.agree(s.except(gone...), within)
	return float64(s.Now-at) / float64(s.Interval), s.Epochs - before
}

// expectRemoval crashes the hosts. It requires all other hosts to have the new view within the given numbers of
// intervals and epochs, and no live node to be removed.
func (s scenario) expectRemoval(intervals float64, epochs int, gone ...*host) {
	s.t.Helper()
	took, n := s.crash(30*time.Second, gone...)
	if took > intervals || n > epochs {
		s.t.Errorf("the view reached all nodes after %.2f intervals and %d epochs, want at most %v and %d", took, n, intervals, epochs)
	}
	s.expectNoLiveRemoved("")
}

func TestBootstrapFillsSeats(t *testing.T) {
	w := startCluster(t, multiGroup(3, 4))
	if w.seats() != 7 {
		t.Errorf("%d seats, want 7", w.seats())
	}
	for _, h := range w.hosts {
		if r := h.reg; r.Epoch != h.daemon.view.Epoch() || r.EpochDigest != h.daemon.view.Hash() {
			t.Errorf("heartbeats to %s announce epoch %d, digest %x, but it publishes %d, %x",
				h.name, r.Epoch, r.EpochDigest, h.daemon.view.Epoch(), h.daemon.view.Hash())
		}
	}
	t.Logf("stable after %v: epoch %d, %d frames, %d messages", w.Now, w.hosts[0].daemon.view.Epoch(), w.Frames, w.Messages)
}

// TestIdleClusterIsQuiet checks that the daemons of an idle cluster, including the root, step only for housekeeping and
// send no messages.
func TestIdleClusterIsQuiet(t *testing.T) {
	const seconds = 10
	w := startCluster(t, multiGroup(3, 4))
	before := w.Steps
	w.Run(seconds * time.Second)
	if n := w.Steps - before; n > seconds*len(w.hosts)*5/4 {
		t.Errorf("%d hosts took %d steps in %d s", len(w.hosts), n, seconds)
	}
	w.expectNoMessages(seconds * time.Second)
}

// expectNoMessages advances time by d and fails the test if a daemon sends a message.
func (s scenario) expectNoMessages(d time.Duration) {
	s.t.Helper()
	sent := map[string]int{}
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		for i := range out.Messages {
			sent[h.name+": "+string(out.Messages[i].Message.Kind)]++
		}
	}
	s.Run(d)
	if s.afterStep = nil; len(sent) > 0 {
		s.t.Errorf("messages in an idle cluster: %v", sent)
	}
}

// TestBootsWithoutSpinning checks that daemons do not step much more often than they receive messages while a cluster
// boots. This includes the time in which the root has yet to form its own group.
func TestBootsWithoutSpinning(t *testing.T) {
	w := newScenario(t, multiGroup(3, 4))
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	seconds := int(w.Now/time.Second) + 1
	t.Logf("%d steps, %d messages, %d s", w.Steps, w.Messages, seconds)
	if most := 3*w.Messages + 5*seconds*len(w.hosts); w.Steps > most {
		t.Errorf("%d hosts took %d steps for %d messages in %d s, want at most %d", len(w.hosts), w.Steps, w.Messages, seconds, most)
	}
}

// TestBootstrapInReverseOrder starts the hosts several seconds apart, with the founders last.
func TestBootstrapInReverseOrder(t *testing.T) {
	w := newScenario(t, multiGroup(3, 4))
	for _, h := range slices.Backward(w.hosts) {
		h.powerOn()
		w.Run(7 * time.Second)
	}
	w.agree(w.hosts, 60*time.Second)
}

// TestEpochsWhileBooting checks that the root admits groups in batches for any order of starts. An epoch that removes
// no member must come at least 100 ms after the previous one, unless that was empty.
func TestEpochsWhileBooting(t *testing.T) {
	for seed := range uint64(4) {
		o := multiGroup(12, 4)
		o.Seed = seed
		w := newScenario(t, o)
		random := rand.New(rand.NewPCG(seed, 1))
		epochs, last := 0, -time.Second
		w.afterDecision = func(level uint8, p control.Proposal) {
			if level == 0 {
				return
			}
			epochs++
			if p.Old.Minus(p.New).Empty() && w.Epochs > 0 && w.Now-last < 100*time.Millisecond {
				t.Errorf("seed %d: epoch %d at %v, the previous one at %v", seed, p.Seq, w.Now, last)
			}
			last = w.Now
		}
		for _, i := range random.Perm(len(w.hosts)) {
			w.hosts[i].powerOn()
			w.Run(time.Duration(random.Int64N(int64(time.Second))))
		}
		w.agree(w.hosts, 60*time.Second)
		w.Run(15 * time.Second) // Wait until all seats are filled.
		t.Logf("seed %d: %d epochs, the last after %v; %d seats", seed, epochs, last, w.seats())
		if w.seats() != 7 {
			t.Errorf("seed %d: %d seats of 7", seed, w.seats())
		}
	}
}

func TestMemberCrash(t *testing.T) {
	w := startCluster(t, multiGroup(3, 4))
	victim := w.followerIn(1)
	w.expectRemoval(6.2, 1, victim)
	victim.powerOn()
	w.agree(w.hosts, 20*time.Second)
}

func TestLeaderCrash(t *testing.T) {
	w := startCluster(t, multiGroup(3, 4))
	root := w.leaderOf(1, 0)
	victim := w.leaderOf(0, (root.group+1)%3)
	// The limit allows for the timing of the crash within a round, and for leases that wait for the next heartbeat.
	w.expectRemoval(7.2, 2, victim)
	victim.powerOn()
	w.agree(w.hosts, 20*time.Second)
}

func TestRootCrash(t *testing.T) {
	w := startCluster(t, multiGroup(3, 4))
	root := w.leaderOf(1, 0)
	w.expectRemoval(9, 3, root)
	root.powerOn()
	w.agree(w.hosts, 20*time.Second)
}

// TestOneNodeSucceedsRootAtBothLevels covers a node that is next in line both in the root's group and at the top level.
// It asks for its group's slot before it leads the top level, and is redirected to itself.
func TestOneNodeSucceedsRootAtBothLevels(t *testing.T) {
	w := startWithLeaders(t, 3, 10*time.Millisecond, "g0n0", "g0n1")
	root, successor := w.hostsIn(0)[0], w.hostsIn(0)[1]
	if w.leaderOf(1, 0) != root || w.leaderOf(0, 0) != root || !slices.Contains(w.voters(), successor) {
		t.Fatalf("want %s to lead, and %s to have a seat:\n%s", root.name, successor.name, w.Describe())
	}
	w.expectRemoval(10, 3, root)
	if w.leaderOf(1, 0) != successor || w.leaderOf(0, 0) != successor {
		t.Errorf("want %s to lead its group and the cluster:\n%s", successor.name, w.Describe())
	}
}

// TestStateDistributionWaitsForSlot delays a group's new leader while it asks for its slot at level 1. The root must
// not distribute group state meanwhile, because each of these optional messages costs a TLS handshake and takes CPU
// time from the messages that the group waits for.
func TestStateDistributionWaitsForSlot(t *testing.T) {
	o := multiGroup(3, 4)
	o.setTiming(10*time.Millisecond, time.Millisecond/2)
	w := startCluster(t, o)
	root := w.leaderOf(1, 0)
	var heldUp bool
	var early, late int
	w.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		out.Messages = slices.DeleteFunc(out.Messages, func(e control.Envelope) bool {
			switch m := &e.Message; {
			case m.Kind == control.MessageContent && m.Level == 1 && heldUp:
				early++
			case m.Kind == control.MessageContent && m.Level == 1:
				late++
			}
			return heldUp && e.Message.Kind == control.MessageJoin
		})
	}
	heldUp = true
	root.powerOff()
	w.Run(200 * time.Millisecond)
	heldUp = false
	w.agree(w.except(root), time.Second)
	w.Run(time.Second)
	if early > 0 || late == 0 {
		t.Errorf("%d group states were distributed while a group waited, and %d afterward", early, late)
	}
	for _, h := range w.except(root) {
		if got, want := h.daemon.view.Leader, w.leaderOf(1, 0).name; got != want {
			t.Errorf("%s reports %q as the leader, want %s", h.name, got, want)
		}
	}
}

func TestRootAndSuccessorCrash(t *testing.T) {
	w := startCluster(t, multiGroup(5, 3))
	root := w.leaderOf(1, 0)
	var next *host
	for _, h := range w.hosts {
		if r := h.kernel.Registers[3]; h != root && r.State != 0 && (next == nil || r.Slot < next.kernel.Registers[3].Slot) {
			next = h
		}
	}
	w.expectRemoval(10.5, 3, root, next) // The election takes up to 9.1 intervals, and a second epoch takes one more.
	root.powerOn()
	next.powerOn()
	w.agree(w.hosts, 20*time.Second)
}

// TestOnlyVotersDecidePartition checks that the side with a majority of the seats continues, even if the root and most
// groups are on the other side. Group leaders do not vote at level 1.
func TestOnlyVotersDecidePartition(t *testing.T) {
	const groups = 12
	w := startCluster(t, multiGroup(groups, 3))
	root := w.leaderOf(1, 0)
	seats, voters := w.seats(), 0
	there := map[uint16]bool{}
	for _, h := range w.hosts {
		if h.kernel.Registers[3].State != 0 && h.group != root.group && !there[h.group] && 2*voters <= seats {
			there[h.group] = true
			voters++
		}
	}
	if 2*voters <= seats || 2*(voters+len(there)) >= seats+groups {
		t.Fatalf("invalid test setup: one side has %d of %d seats and %d of %d groups", voters, seats, len(there), groups)
	}
	var rest, gone []*host
	for _, h := range w.hosts {
		if there[h.group] {
			rest = append(rest, h)
		} else {
			gone = append(gone, h)
		}
	}
	w.partition(rest...)
	w.agree(rest, 60*time.Second)
	for _, h := range gone {
		if h.reg.Valid(h.Clock()) {
			t.Errorf("%s has a valid view on the side with a minority of the seats", h.name)
		}
	}
	w.net.heal()
	w.agree(w.hosts, 60*time.Second)
}

func TestGroupCrash(t *testing.T) {
	w := startCluster(t, multiGroup(4, 3))
	root := w.leaderOf(1, 0)
	group := w.hostsIn((root.group + 1) % 4)
	w.expectRemoval(8.5, 1, group...)
	each(group, (*host).powerOn)
	w.agree(w.hosts, 30*time.Second)
}

// TestHalfTheGroupsCrash crashes two of four groups, with half of the seats, so most members of level 1 stop answering
// the root. The root must not transfer the leadership before it is allowed to remove them.
func TestHalfTheGroupsCrash(t *testing.T) {
	w := startCluster(t, multiGroup(4, 2))
	root := w.leaderOf(1, 0)
	var gone, rest []*host
	for _, h := range w.hosts {
		if (h.group-root.group+4)%4 >= 2 {
			gone = append(gone, h)
		} else {
			rest = append(rest, h)
		}
	}
	each(gone, (*host).powerOff)
	w.agree(rest, 10*time.Second)
}

// TestRootsGroupCrash crashes the root together with its whole group.
func TestRootsGroupCrash(t *testing.T) {
	w := startCluster(t, multiGroup(4, 3))
	group := w.hostsIn(w.leaderOf(1, 0).group)
	w.expectRemoval(12.5, 1, group...)
	each(group, (*host).powerOn)
	w.agree(w.hosts, 30*time.Second)
}

// TestGroupWithoutQuorumIsReformed crashes half of a group, so the survivors have no quorum. The root must re-form the
// group, and the survivors must keep their incarnations.
func TestGroupWithoutQuorumIsReformed(t *testing.T) {
	w := startCluster(t, multiGroup(3, 4))
	root := w.leaderOf(1, 0)
	group := w.hostsIn((root.group + 1) % 3)
	var gone []*host
	lead := w.leaderOf(0, group[0].group)
	gone = append(gone, lead)
	for _, h := range group {
		// The replacement of a seat would be one more epoch.
		if h != lead && len(gone) < 2 && (h.reg.Slot == 0 || lead.reg.Slot == 0 && h.kernel.Registers[3].State == control.RegisterVacant) {
			gone = append(gone, h)
		}
	}
	left := slices.DeleteFunc(slices.Clone(group), func(h *host) bool { return slices.Contains(gone, h) })
	before := incarnations(left)
	intervals, epochs := w.crash(60*time.Second, gone...)
	t.Logf("the view reached all nodes after %.2f intervals and %d epochs; live nodes missing from each epoch: %v",
		intervals, epochs, w.ledger.epochs.liveRemoved)
	// The epochs remove the group, admit the node that re-forms it, and add its members. Only the last contains all
	// survivors.
	if epochs != 3 || intervals > 50 || len(w.ledger.epochs.liveRemoved) != 2 {
		t.Errorf("%.2f intervals, %d epochs, live nodes removed %v", intervals, epochs, w.ledger.epochs.liveRemoved)
	}
	for i, h := range left {
		if h.reg.Incarnation != before[i] || h.reg.Promised.Generation() != 2 {
			t.Errorf("%s has ballot %v and incarnation %x, want generation 2 and %x", h.name, h.reg.Promised, h.reg.Incarnation, before[i])
		}
	}
	each(gone, (*host).powerOn)
	w.agree(w.hosts, 30*time.Second)
}

// TestGroupCutOff checks that an isolated group keeps running without a valid view, and returns with the same
// incarnations when the network is repaired.
func TestGroupCutOff(t *testing.T) {
	w := startCluster(t, multiGroup(4, 3))
	root := w.leaderOf(1, 0)
	group := w.hostsIn((root.group + 1) % 4)
	before := incarnations(group)
	w.partition(group...)
	w.agree(w.except(group...), 30*time.Second)
	for _, h := range group {
		if h.reg.Valid(h.Clock()) || h.reg.LeaseUntil < h.Clock() {
			t.Errorf("a node of the isolated group has a valid view or has lost its group's lease: %s", h.describe())
		}
		if h.status().AwaitingCode != "isolated" {
			t.Errorf("%s does not report that it is isolated", h.name)
		}
	}
	w.net.heal()
	w.agree(w.hosts, 30*time.Second)
	if after := incarnations(group); !slices.Equal(after, before) {
		t.Errorf("got incarnations %x, want %x", after, before)
	}
}

// TestSplitGroup cuts off a group's leader with a majority of the group, so the root re-forms the group from the rest.
// After the network is repaired, there must be one group again.
func TestSplitGroup(t *testing.T) {
	w := startCluster(t, multiGroup(3, 5))
	root := w.leaderOf(1, 0)
	group := w.hostsIn((root.group + 1) % 3)
	lead := w.leaderOf(0, group[0].group)
	away := []*host{lead}
	for _, h := range group {
		if h != lead && len(away) < 3 {
			away = append(away, h)
		}
	}
	w.partition(away...)
	w.agree(w.except(away...), 60*time.Second)
	w.net.heal()
	w.agree(w.hosts, 60*time.Second)
}

func TestDaemonsOfGroupsRestarted(t *testing.T) {
	w := startCluster(t, multiGroup(3, 3))
	epoch := w.hosts[0].daemon.view.Epoch()
	for _, h := range w.hosts {
		h.killDaemon()
		h.startDaemon()
	}
	w.agree(w.hosts, 20*time.Second)
	t.Logf("epoch %d, then %d", epoch, w.hosts[0].daemon.view.Epoch())
}

// TestThreeLevels runs a cluster of three levels. A branch is a group of level 1 together with the groups below it.
func TestThreeLevels(t *testing.T) {
	o := multiGroup(5, 2)
	o.Groups, o.Founders, o.Top = []uint16{0, 1, 248, 249, 500}, 3, 2
	w := startCluster(t, o)
	w.expectRemoval(8, 1, w.followerIn(249))
	w.Run(20 * time.Second)
	w.expectNoMessages(5 * time.Second)
}

// TestBranchLeaderCrash crashes the leader of a branch, which also leads one of the branch's groups. The two successors
// must learn of each other before the branch can decide anything.
func TestBranchLeaderCrash(t *testing.T) {
	o := multiGroup(5, 3)
	o.Groups, o.Founders, o.Top = []uint16{0, 1, 248, 249, 250}, 2, 2
	w := startCluster(t, o)
	victim := w.leaderOf(1, 1)
	if victim == w.leaderOf(2, 0) {
		victim = w.leaderOf(1, 0)
	}
	w.expectRemoval(30, 4, victim)
}

// branches returns the options of a cluster with three levels.
func branches(groups int) Options {
	o := multiGroup(groups, 3)
	o.Founders = 2
	o.Top, o.Groups = 2, []uint16{0, 248, 1, 249}[:groups]
	return o
}

// TestBranchLosesOnlyVoter crashes a branch's leader, which holds its only seat. The new leader of the group below must
// re-form the branch.
func TestBranchLosesOnlyVoter(t *testing.T) {
	w := startCluster(t, branches(3))
	victim := w.leaderOf(1, 1)
	if victim == nil {
		t.Fatal("the branch has no leader")
	}
	victim.powerOff()
	w.agree(w.except(victim), 60*time.Second)
	victim.powerOn()
	w.agree(w.hosts, 60*time.Second)
}

// TestWholeBranchReboots crashes the branch that has fewer votes at the top level. It must rejoin, although none of its
// nodes remembers the generations of its groups.
func TestWholeBranchReboots(t *testing.T) {
	w := startCluster(t, branches(4))
	branch, other := slices.Concat(w.hostsIn(248), w.hostsIn(249)), slices.Concat(w.hostsIn(0), w.hostsIn(1))
	votes := 0
	for _, h := range w.voters() {
		if slices.Contains(branch, h) {
			votes++
		}
	}
	if 2*votes > len(w.voters()) {
		branch = other
	}
	w.expectRemoval(48, 1, branch...)
	each(branch, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
}

// TestRootCutOff cuts off the root with its group. Like any leader without replies, it sends heartbeats for k more
// rounds, but it must not extend the leases of the level below. Despite clock drift, no node of the group may have a
// valid view once the first epoch without the group is decided.
func TestRootCutOff(t *testing.T) {
	for s := range uint64(8) {
		o := multiGroup(3, 2)
		o.Seed, o.Drift = s, 100_000
		w := startCluster(t, o)
		cut := w.hostsIn(w.leaderOf(1, 0).group)
		w.partition(cut...)
		w.agree(w.except(cut...), 30*time.Second)
	}
}

// TestRecoverAfterQuorumLoss leaves the top level without a quorum on either side of a partition, and runs "rollcall
// recover" on one node. The old voters that return still have their registers, but they are a minority. None of them
// may lead, and all nodes must form one cluster again.
func TestRecoverAfterQuorumLoss(t *testing.T) {
	w := startCluster(t, multiGroup(5, 2))
	if w.seats() != 7 {
		t.Fatalf("%d seats, want 7", w.seats())
	}
	gone := append(w.hostsIn(1), w.hostsIn(2)...)
	each(gone, (*host).powerOff)
	var here, apart []*host
	for _, h := range w.hosts {
		switch {
		case h.group > 2:
			apart = append(apart, h)
		case h.group == 0:
			here = append(here, h)
		}
	}
	w.partition(apart...)
	seat := control.SeatAt(w.Top)
	var at *host // at is the host that gets the command.
	for _, h := range here {
		if h.kernel.Registers[seat].State == control.RegisterMember {
			at = h
		}
	}
	w.Run(10 * time.Second)
	epochs := w.Epochs
	w.Run(5 * time.Minute)
	if w.Epochs != epochs {
		t.Fatal("invalid test setup: the cluster made progress without a quorum")
	}
	for _, h := range w.hosts {
		if h.up && h.reg.Valid(h.Clock()) {
			t.Errorf("%s has a valid view without a quorum", h.name)
		}
	}
	if awaits := at.status().Awaiting; !strings.Contains(awaits, "rollcall recover") {
		t.Errorf("%s awaits %q", at.name, awaits)
	}

	w.afterDecision = func(level uint8, p control.Proposal) {
		if level == w.Top && p.Ballot.Generation() != 2 {
			t.Errorf("the top level decided %v/%d after the recovery", p.Ballot, p.Seq)
		}
	}
	at.command(control.OrderRecover, 0)
	w.agree(here, 20*w.Interval) // The view excludes both the crashed and the partitioned hosts.
	w.Run(time.Minute)
	for _, h := range apart {
		if h.reg.Valid(h.Clock()) {
			t.Errorf("%s has a valid view although the other side has recovered", h.name)
		}
	}
	w.net.heal()
	w.agree(w.except(gone...), 60*time.Second)
	each(gone, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	if g := at.kernel.Registers[seat].Promised.Generation(); g != 2 {
		t.Errorf("the top level is in generation %d after one recovery, want 2", g)
	}
}

// TestCallees checks that a daemon lists the peers that it would have to contact if a node failed, and that daemons
// without such a role list none.
func TestCallees(t *testing.T) {
	w := startCluster(t, multiGroup(3, 5))
	root := w.leaderOf(1, 0)
	var above []string // above holds the addresses of the members of level 1.
	for _, h := range w.hosts {
		if h.kernel.Registers[2].State != 0 || h.kernel.Registers[3].State != 0 {
			above = append(above, h.name+":7746")
		}
	}
	var successors []string
	for _, g := range w.Groups {
		leader := w.leaderOf(0, g)
		followers := slices.DeleteFunc(w.hostsIn(g), func(h *host) bool { return h == leader })
		successors = append(successors, slices.MinFunc(followers, func(a, b *host) int {
			return int((a.reg.Slot-leader.reg.Slot)%control.Slots) - int((b.reg.Slot-leader.reg.Slot)%control.Slots)
		}).peer.RPC)
	}
	quiet := 0
	for _, h := range w.hosts {
		var own []string
		for _, member := range w.hostsIn(h.reg.Group) {
			own = append(own, member.peer.RPC)
		}
		callees := h.daemon.Callees()
		self := h.name + ":7746"
		lacks := func(rpc string) bool { return rpc != self && !slices.Contains(callees, rpc) }
		switch {
		case h == root && slices.ContainsFunc(above, lacks):
			t.Errorf("the root %s lists %v, want all other members of %v", h.name, callees, above)
		case h == root && slices.ContainsFunc(callees, func(rpc string) bool { return !slices.Contains(slices.Concat(above, successors, own), rpc) }):
			t.Errorf("the root %s lists %v, want only %v, %v and %v", h.name, callees, above, successors, own)
		case (h == w.leaderOf(0, h.reg.Group) || slices.Contains(successors, self)) && slices.ContainsFunc(own, lacks):
			t.Errorf("%s leads its group or is next in line, and lists %v; want it to include %v", h.name, callees, own)
		case slices.Contains(w.voters(), h) && slices.ContainsFunc(successors, lacks):
			t.Errorf("the voter %s lists %v, want it to include the successors of the group leaders, %v", h.name, callees, successors)
		case h != root && slices.Contains(above, self) && !slices.Contains(callees, root.peer.RPC):
			t.Errorf("%s lists %v, want it to include the root", h.name, callees)
		case len(callees) == 0:
			quiet++
		}
		if slices.Contains(callees, self) {
			t.Errorf("%s lists itself", h.name)
		}
	}
	if want := len(w.hosts) - len(above); quiet < want-3 || quiet == 0 {
		t.Errorf("%d hosts list no peer, want all %d hosts outside level 1 except the successors", quiet, want)
	}
}
