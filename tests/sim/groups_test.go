package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control"
)

// cluster is a world in which a whole cluster stands.
func cluster(t *testing.T, o Options) stage {
	t.Helper()
	w := set(t, o)
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	// until the seats are filled
	w.Until(10*time.Second, func() bool { return w.seats() == min(len(w.hosts), 7) })
	w.Run(2 * time.Second)
	w.agree(w.hosts, 5*time.Second)
	return w
}

// preferring is a cluster of groups of four whose calls take half a millisecond, and in which these should lead.
func preferring(t *testing.T, groups int, interval time.Duration, leaders ...string) stage {
	t.Helper()
	o := several(groups, 4)
	o.Prefer = leaders
	o.timed(interval, time.Millisecond/2)
	return cluster(t, o)
}

// within lets time pass until something is so, at most d, and reports whether it was. It looks sixteen times an
// interval, since stories count these.
func (s stage) within(d time.Duration, is func() bool) bool {
	for end := s.Now + d; s.Now < end && s.failure == nil; s.until(min(end, s.Now+max(s.Interval/16, 1)), nil) {
		if is() {
			return true
		}
	}
	return s.failure == nil && is()
}

// agree waits until these hosts, and no others, are in one view that all of them trust.
func (s stage) agree(hosts []*host, within time.Duration) {
	s.t.Helper()
	if !s.within(within, func() bool { return s.agreed(hosts) }) && s.failure == nil {
		s.t.Fatalf("seed %d, at %v: %d hosts do not agree within %v\n%s", s.Seed, s.Now, len(hosts), within, s.Describe())
	}
}

// in lists the hosts of a group.
func (s stage) in(group uint16) (l []*host) {
	for _, h := range s.hosts {
		if h.group == group {
			l = append(l, h)
		}
	}
	return l
}

// mute cuts or restores all that a host sends.
func (s stage) mute(h *host, cut bool) {
	for _, other := range s.but(h) {
		s.cut(h.id, other.id, cut)
	}
}

// told lets time pass until all these show a view that lacks one host, and gives the intervals since then.
func (s stage) told(since time.Duration, all []*host) float64 {
	s.within(time.Minute, func() bool { return shown(all, len(s.hosts)-1) })
	return float64(s.Now-since) / float64(s.Interval)
}

// shown reports whether all these show a view of so many.
func shown(by []*host, members int) bool {
	return !slices.ContainsFunc(by, func(h *host) bool { return h.daemon.view == nil || h.daemon.view.Top.Len() != members })
}

// incarnations are those of hosts as they are now.
func incarnations(hosts []*host) (l []uint64) {
	for _, h := range hosts {
		l = append(l, h.reg.Incarnation)
	}
	return l
}

// seated are the slots of those who vote at the top, as its leader sees it.
func (s stage) seated() (seats control.Bitmap) {
	if root := s.leaderOf(s.Top, 0); root != nil {
		seats = control.Voters(s.Top, root.kernel.Registers[control.SeatAt(s.Top)].Committed.Members)
	}
	return seats
}

func (s stage) seats() int { return s.seated().Len() }

// noneLeftOut fails where an epoch is without somebody who was in the one before, and lives.
func (s stage) noneLeftOut(format string, args ...any) {
	s.t.Helper()
	if all := s.ledger.epochs.leftOut; len(all) > 0 {
		s.t.Errorf(format+"left out that live, by epoch: %v", append(args, all)...)
	}
}

// crash switches hosts off at once, and waits for the epoch without them; it tells after how many
// intervals, and how many epochs were installed meanwhile.
func (s stage) crash(within time.Duration, gone ...*host) (intervals float64, epochs int) {
	s.t.Helper()
	clear(s.ledger.epochs.leftOut)
	before, at := s.Epochs, s.Now
	each(gone, (*host).powerOff)
	s.agree(s.but(gone...), within)
	return float64(s.Now-at) / float64(s.Interval), s.Epochs - before
}

// lose is a crash that everybody has to know of after at most so many intervals and epochs, none of
// them without somebody who lives.
func (s stage) lose(intervals float64, epochs int, gone ...*host) {
	s.t.Helper()
	took, n := s.crash(30*time.Second, gone...)
	if took > intervals || n > epochs {
		s.t.Errorf("told everywhere after %.2f intervals, in %d epochs; want at most %v and %d", took, n, intervals, epochs)
	}
	s.noneLeftOut("")
}

func TestFound(t *testing.T) {
	w := cluster(t, several(3, 4))
	if w.seats() != 7 {
		t.Errorf("%d seats, want 7", w.seats())
	}
	for _, h := range w.hosts {
		if r := h.reg; r.Epoch != h.daemon.view.Epoch() || r.EpochDigest != h.daemon.view.Hash() {
			t.Errorf("%s is told of epoch %d, digest %x; it shows %d, %x", h.name, r.Epoch, r.EpochDigest, h.daemon.view.Epoch(), h.daemon.view.Hash())
		}
	}
	t.Logf("stands after %v: epoch %d, %d frames, %d messages", w.Now, w.hosts[0].daemon.view.Epoch(), w.Frames, w.Messages)
}

// TestRests: where nothing happens nobody steps but for housekeeping, the root no more than others.
func TestRests(t *testing.T) {
	const seconds = 10
	w := cluster(t, several(3, 4))
	before := w.Steps
	w.Run(seconds * time.Second)
	if n := w.Steps - before; n > seconds*len(w.hosts)*5/4 {
		t.Errorf("%d hosts took %d steps in %d s", len(w.hosts), n, seconds)
	}
	w.noMessages(seconds * time.Second)
}

// noMessages lets time pass, in which no daemon is to send a message.
func (s stage) noMessages(d time.Duration) {
	s.t.Helper()
	sent := map[string]int{}
	s.lie = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		for i := range out.Messages {
			sent[h.name+": "+string(out.Messages[i].Message.Kind)]++
		}
	}
	s.Run(d)
	if s.lie = nil; len(sent) > 0 {
		s.t.Errorf("messages at rest: %v", sent)
	}
}

// TestBootsWithoutSpinning: while a cluster boots nobody steps much more often than it is told
// something, though the root has no group yet and is the one to form it.
func TestBootsWithoutSpinning(t *testing.T) {
	w := set(t, several(3, 4))
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	seconds := int(w.Now/time.Second) + 1
	t.Logf("%d steps, %d messages, %d s", w.Steps, w.Messages, seconds)
	if most := 3*w.Messages + 5*seconds*len(w.hosts); w.Steps > most {
		t.Errorf("%d hosts took %d steps for %d messages in %d s, want at most %d", len(w.hosts), w.Steps, w.Messages, seconds, most)
	}
}

// TestFoundInAnyOrder: hosts that come long after each other, founders last.
func TestFoundInAnyOrder(t *testing.T) {
	w := set(t, several(3, 4))
	for _, h := range slices.Backward(w.hosts) {
		h.powerOn()
		w.Run(7 * time.Second)
	}
	w.agree(w.hosts, 60*time.Second)
}

// TestEpochsWhileBooting: whatever the order of starts, the root lets in at once all who asked within a while: an epoch
// that nobody leaves comes no sooner than 100 ms after the one before, if anybody was in that.
func TestEpochsWhileBooting(t *testing.T) {
	for seed := range uint64(4) {
		o := several(12, 4)
		o.Seed = seed
		w := set(t, o)
		random := rand.New(rand.NewPCG(seed, 1))
		epochs, last := 0, -time.Second
		w.decided = func(level uint8, p control.Proposal) {
			if level == 0 {
				return
			}
			epochs++
			if p.Old.Minus(p.New).Empty() && w.Epochs > 0 && w.Now-last < 100*time.Millisecond {
				t.Errorf("seed %d: epoch %d at %v, the one before at %v", seed, p.Seq, w.Now, last)
			}
			last = w.Now
		}
		for _, i := range random.Perm(len(w.hosts)) {
			w.hosts[i].powerOn()
			w.Run(time.Duration(random.Int64N(int64(time.Second))))
		}
		w.agree(w.hosts, 60*time.Second)
		w.Run(15 * time.Second) // until the seats are filled
		t.Logf("seed %d: %d epochs, the last after %v; %d seats", seed, epochs, last, w.seats())
		if w.seats() != 7 {
			t.Errorf("seed %d: %d seats of 7", seed, w.seats())
		}
	}
}

func TestMemberCrash(t *testing.T) {
	w := cluster(t, several(3, 4))
	victim := w.other(1)
	w.lose(6.2, 1, victim)
	victim.powerOn()
	w.agree(w.hosts, 20*time.Second)
}

func TestLeaderCrash(t *testing.T) {
	w := cluster(t, several(3, 4))
	root := w.leaderOf(1, 0)
	victim := w.leaderOf(0, (root.group+1)%3)
	w.lose(7.2, 2, victim) // where in a round it happens, and whether leases have to wait for the next beat
	victim.powerOn()
	w.agree(w.hosts, 20*time.Second)
}

func TestRootCrash(t *testing.T) {
	w := cluster(t, several(3, 4))
	root := w.leaderOf(1, 0)
	w.lose(9, 3, root)
	root.powerOn()
	w.agree(w.hosts, 20*time.Second)
}

// TestOneHeirToBoth: who comes next in the root's group comes next at the top as well. It asks for the group's slot
// before it leads there, and is sent to itself.
func TestOneHeirToBoth(t *testing.T) {
	w := preferring(t, 3, 10*time.Millisecond, "g0n0", "g0n1")
	root, heir := w.in(0)[0], w.in(0)[1]
	if w.leaderOf(1, 0) != root || w.leaderOf(0, 0) != root || !slices.Contains(w.voters(), heir) {
		t.Fatalf("want %s to lead, and %s to have a seat:\n%s", root.name, heir.name, w.Describe())
	}
	w.lose(10, 3, root)
	if w.leaderOf(1, 0) != heir || w.leaderOf(0, 0) != heir {
		t.Errorf("want %s to lead its group and the cluster:\n%s", heir.name, w.Describe())
	}
}

// TestContentsWaitForTheSlot: a group's next leader waits long for its slot above. Messages that all can do without
// would take a handshake each, and the processor from those that the group waits for.
func TestContentsWaitForTheSlot(t *testing.T) {
	o := several(3, 4)
	o.timed(10*time.Millisecond, time.Millisecond/2)
	w := cluster(t, o)
	root := w.leaderOf(1, 0)
	var heldUp bool
	var early, late int
	w.lie = func(h *host, _ *control.HostInput, out *control.HostOutput) {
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
	w.agree(w.but(root), time.Second)
	w.Run(time.Second)
	if early > 0 || late == 0 {
		t.Errorf("%d contents were handed down while a group waited, %d after", early, late)
	}
	for _, h := range w.but(root) {
		if got, want := h.daemon.view.Leader, w.leaderOf(1, 0).name; got != want {
			t.Errorf("%s says that %q leads, want %s", h.name, got, want)
		}
	}
}

func TestRootAndDeputyCrash(t *testing.T) {
	w := cluster(t, several(5, 3))
	root := w.leaderOf(1, 0)
	var deputy *host
	for _, h := range w.hosts {
		if r := h.kernel.Registers[3]; h != root && r.State != 0 && (deputy == nil || r.Slot < deputy.kernel.Registers[3].Slot) {
			deputy = h
		}
	}
	w.lose(10, 3, root, deputy)
	root.powerOn()
	deputy.powerOn()
	w.agree(w.hosts, 20*time.Second)
}

// TestSeatsDecide: of two sides the one with most seats goes on, though most groups, and the root,
// are on the other: leaders of groups do not vote.
func TestSeatsDecide(t *testing.T) {
	const groups = 12
	w := cluster(t, several(groups, 3))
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
		t.Fatalf("%d of %d seats and %d of %d groups", voters, seats, len(there), groups)
	}
	var rest, gone []*host
	for _, h := range w.hosts {
		if there[h.group] {
			rest = append(rest, h)
		} else {
			gone = append(gone, h)
		}
	}
	w.divide(rest...)
	w.agree(rest, 60*time.Second)
	for _, h := range gone {
		if h.reg.Valid(h.Clock()) {
			t.Errorf("%s trusts its view on the side of few seats", h.name)
		}
	}
	w.net.heal()
	w.agree(w.hosts, 60*time.Second)
}

func TestGroupCrash(t *testing.T) {
	w := cluster(t, several(4, 3))
	root := w.leaderOf(1, 0)
	group := w.in((root.group + 1) % 4)
	w.lose(8.5, 1, group...)
	each(group, (*host).powerOn)
	w.agree(w.hosts, 30*time.Second)
}

// TestHalfTheGroupsCrash: of four groups two are gone at once, with half of the seats, so that most do not answer the
// leader of the top: it does not pass the lead on before it may remove them, whatever the interval.
func TestHalfTheGroupsCrash(t *testing.T) {
	w := cluster(t, several(4, 2))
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

// TestRootsGroupCrash: the group that the root belongs to dies with it.
func TestRootsGroupCrash(t *testing.T) {
	w := cluster(t, several(4, 3))
	group := w.in(w.leaderOf(1, 0).group)
	w.lose(12.5, 1, group...)
	each(group, (*host).powerOn)
	w.agree(w.hosts, 30*time.Second)
}

// TestHalfGroupCrash: those left have no quorum, and are a group again by decree, as the same
// incarnations.
func TestHalfGroupCrash(t *testing.T) {
	w := cluster(t, several(3, 4))
	root := w.leaderOf(1, 0)
	group := w.in((root.group + 1) % 3)
	var gone []*host
	lead := w.leaderOf(0, group[0].group)
	gone = append(gone, lead)
	for _, h := range group {
		if h != lead && len(gone) < 2 && h.reg.Slot == 0 || h != lead && len(gone) < 2 && lead.reg.Slot == 0 {
			gone = append(gone, h)
		}
	}
	left := slices.DeleteFunc(slices.Clone(group), func(h *host) bool { return slices.Contains(gone, h) })
	was := incarnations(left)
	intervals, epochs := w.crash(60*time.Second, gone...)
	t.Logf("told everywhere after %.2f intervals, in %d epochs; left out, by epoch: %v", intervals, epochs, w.ledger.epochs.leftOut)
	// The epochs remove the group, admit the node that re-forms it, and add its members. Only the last contains all
	// survivors.
	if epochs != 3 || intervals > 50 || len(w.ledger.epochs.leftOut) != 2 {
		t.Errorf("%.2f intervals, %d epochs, left out %v", intervals, epochs, w.ledger.epochs.leftOut)
	}
	for i, h := range left {
		if h.reg.Incarnation != was[i] || h.reg.Promised.Generation() != 2 {
			t.Errorf("%s has ballot %v, incarnation %x, was %x", h.name, h.reg.Promised, h.reg.Incarnation, was[i])
		}
	}
	each(gone, (*host).powerOn)
	w.agree(w.hosts, 30*time.Second)
}

// TestGroupCutOff: it goes on by itself and nothing there is valid; healed, it is back as it was.
func TestGroupCutOff(t *testing.T) {
	w := cluster(t, several(4, 3))
	root := w.leaderOf(1, 0)
	group := w.in((root.group + 1) % 4)
	was := incarnations(group)
	w.divide(group...)
	w.agree(w.but(group...), 30*time.Second)
	for _, h := range group {
		if h.reg.Valid(h.Clock()) || h.reg.LeaseUntil < h.Clock() {
			t.Errorf("cut off: %s", h.describe())
		}
		if h.status().AwaitingCode != "isolated" {
			t.Errorf("%s does not say that it is isolated", h.name)
		}
	}
	w.net.heal()
	w.agree(w.hosts, 30*time.Second)
	if is := incarnations(group); !slices.Equal(is, was) {
		t.Errorf("incarnations %x, were %x", is, was)
	}
}

// TestSplitGroup: half of a group is cut off with its leader, the other half is formed anew; when
// the network is whole again there is one group.
func TestSplitGroup(t *testing.T) {
	w := cluster(t, several(3, 5))
	root := w.leaderOf(1, 0)
	group := w.in((root.group + 1) % 3)
	lead := w.leaderOf(0, group[0].group)
	away := []*host{lead}
	for _, h := range group {
		if h != lead && len(away) < 3 {
			away = append(away, h)
		}
	}
	w.divide(away...)
	w.agree(w.but(away...), 60*time.Second)
	w.net.heal()
	w.agree(w.hosts, 60*time.Second)
}

func TestDaemonsOfGroupsRestarted(t *testing.T) {
	w := cluster(t, several(3, 3))
	epoch := w.hosts[0].daemon.view.Epoch()
	for _, h := range w.hosts {
		h.killDaemon()
		h.startDaemon()
	}
	w.agree(w.hosts, 20*time.Second)
	t.Logf("epoch %d, then %d", epoch, w.hosts[0].daemon.view.Epoch())
}

// TestThreeLevels: groups of two branches.
func TestThreeLevels(t *testing.T) {
	o := several(5, 2)
	o.Groups, o.Founders, o.Top = []uint16{0, 1, 248, 249, 500}, 3, 2
	w := cluster(t, o)
	w.lose(8, 1, w.other(249))
	w.Run(20 * time.Second)
	w.noMessages(5 * time.Second)
}

// TestBranchLeaderCrash: who leads a group of level 1 that is not the top leads one of its groups as
// well. Their next leaders have to know each other before anything can be decided there.
func TestBranchLeaderCrash(t *testing.T) {
	o := several(5, 3)
	o.Groups, o.Founders, o.Top = []uint16{0, 1, 248, 249, 250}, 2, 2
	w := cluster(t, o)
	victim := w.leaderOf(1, 1)
	if victim == w.leaderOf(2, 0) {
		victim = w.leaderOf(1, 0)
	}
	w.lose(30, 4, victim)
}

// branches is a story of three levels.
func branches(groups int) Options {
	o := several(groups, 3)
	o.Founders = 2
	o.Top, o.Groups = 2, []uint16{0, 248, 1, 249}[:groups]
	return o
}

// TestBranchLost: a branch loses its only seat with its leader, while the group below has a new leader, which
// forms the branch anew.
func TestBranchLost(t *testing.T) {
	w := cluster(t, branches(3))
	victim := w.leaderOf(1, 1)
	if victim == nil {
		t.Fatal("nobody leads the branch")
	}
	victim.powerOff()
	w.agree(w.but(victim), 60*time.Second)
	victim.powerOn()
	w.agree(w.hosts, 60*time.Second)
}

// TestBranchForgets: all of a branch is lost at once, and nobody who comes back knows which generations its groups had.
// It has the fewer votes at the top.
func TestBranchForgets(t *testing.T) {
	w := cluster(t, branches(4))
	branch, other := slices.Concat(w.in(248), w.in(249)), slices.Concat(w.in(0), w.in(1))
	votes := 0
	for _, h := range w.voters() {
		if slices.Contains(branch, h) {
			votes++
		}
	}
	if 2*votes > len(w.voters()) {
		branch = other
	}
	w.lose(48, 1, branch...)
	each(branch, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
}

// TestRootCutOff: the root is cut off with its group. It beats on for k rounds, as one does whom nobody answers, but
// hands no lease down meanwhile: by whatever clocks, when the others' first epoch without the group is decided,
// nobody in it trusts its view any more.
func TestRootCutOff(t *testing.T) {
	for s := range uint64(8) {
		o := several(3, 2)
		o.Seed, o.Drift = s, 100_000
		w := cluster(t, o)
		cut := w.in(w.leaderOf(1, 0).group)
		w.divide(cut...)
		w.agree(w.but(cut...), 30*time.Second)
	}
}

// TestRecover: the top has no quorum on either side of a partition, and the operator has one node go
// on without the others. Those of the old view that come back have registers of it, and a minority;
// none of them leads, and all are one cluster again.
func TestRecover(t *testing.T) {
	w := cluster(t, several(5, 2))
	if w.seats() != 7 {
		t.Fatalf("%d seats, want 7", w.seats())
	}
	gone := append(w.in(1), w.in(2)...)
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
	w.divide(apart...)
	seat := control.SeatAt(w.Top)
	var at *host // where the order is given
	for _, h := range here {
		if h.kernel.Registers[seat].State == control.RegisterMember {
			at = h
		}
	}
	w.Run(10 * time.Second)
	epochs := w.Epochs
	w.Run(5 * time.Minute)
	if w.Epochs != epochs {
		t.Fatal("somebody goes on without a quorum: this shows nothing")
	}
	for _, h := range w.hosts {
		if h.up && h.reg.Valid(h.Clock()) {
			t.Errorf("%s trusts its view", h.name)
		}
	}
	if awaits := at.status().Awaiting; !strings.Contains(awaits, "rollcall recover") {
		t.Errorf("%s awaits %q", at.name, awaits)
	}

	w.decided = func(level uint8, p control.Proposal) {
		if level == w.Top && p.Ballot.Generation() != 2 {
			t.Errorf("%v/%d is decided at the top, after the recovery", p.Ballot, p.Seq)
		}
	}
	at.command(control.OrderRecover, 0)
	w.agree(here, 20*w.Interval) // without those who crashed and those cut off
	w.Run(time.Minute)
	for _, h := range apart {
		if h.reg.Valid(h.Clock()) {
			t.Errorf("%s trusts its view while the others went on", h.name)
		}
	}
	w.net.heal()
	w.agree(w.but(gone...), 60*time.Second)
	each(gone, (*host).powerOn)
	w.agree(w.hosts, 60*time.Second)
	if g := at.kernel.Registers[seat].Promised.Generation(); g != 2 {
		t.Errorf("generation %d at the top, recovered once", g)
	}
}

// TestCallees: whoever would have to call others if a leader fell silent names them, and nobody else does.
func TestCallees(t *testing.T) {
	w := cluster(t, several(3, 5))
	root := w.leaderOf(1, 0)
	var above []string // who has a place above the groups
	for _, h := range w.hosts {
		if h.kernel.Registers[2].State != 0 || h.kernel.Registers[3].State != 0 {
			above = append(above, h.name+":7746")
		}
	}
	var heirs []string
	for _, g := range w.Groups {
		leader := w.leaderOf(0, g)
		heirs = append(heirs, slices.MinFunc(slices.DeleteFunc(w.in(g), func(h *host) bool { return h == leader }), func(a, b *host) int {
			return int((a.reg.Slot-leader.reg.Slot)%control.Slots) - int((b.reg.Slot-leader.reg.Slot)%control.Slots)
		}).peer.RPC)
	}
	quiet := 0
	for _, h := range w.hosts {
		callees := h.daemon.Callees()
		self := h.name + ":7746"
		lacks := func(rpc string) bool { return rpc != self && !slices.Contains(callees, rpc) }
		switch {
		case h == root && slices.ContainsFunc(above, lacks):
			t.Errorf("the root %s names %v, want all others of %v", h.name, callees, above)
		case h == root && slices.ContainsFunc(callees, func(rpc string) bool { return !slices.Contains(slices.Concat(above, heirs), rpc) }):
			t.Errorf("the root %s names %v, want none but %v and %v", h.name, callees, above, heirs)
		case slices.Contains(w.voters(), h) && slices.ContainsFunc(heirs, lacks):
			t.Errorf("%s has a seat and names %v, want %v among them, who lead their groups next", h.name, callees, heirs)
		case h != root && slices.Contains(above, self) && !slices.Contains(callees, root.peer.RPC):
			t.Errorf("%s names %v, want the root among them", h.name, callees)
		case len(callees) == 0:
			quiet++
		}
		if slices.Contains(callees, self) {
			t.Errorf("%s names itself", h.name)
		}
	}
	if want := len(w.hosts) - len(above); quiet < want-3 || quiet == 0 {
		t.Errorf("%d hosts name nobody, want all %d without a place above but those who lead next", quiet, want)
	}
}
