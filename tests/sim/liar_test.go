package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/view"
)

// spoils changes what a daemon decides, or what it was shown: every checker must notice its kind of lie.
type spoils = func(h *host, in *control.HostInput, out *control.HostOutput)

// caught runs a group of which every node lies and returns what the checkers say.
func caught(only string, lie spoils) *Violation {
	o := defaults(7)
	o.Hosts, o.Contacts, o.Nap, o.Only, o.lie = 5, 5, time.Microsecond, only, lie
	w := New(o, nil)
	each(w.hosts, (*host).powerOn)
	w.Run(30 * time.Second)
	return w.failure
}

func TestCheckersCatchLies(t *testing.T) {
	for _, c := range []struct {
		name, guarantee, says string
		lie                   spoils
	}{
		{"a view with a member left out", "G1", "decided were", func(_ *host, _ *control.HostInput, out *control.HostOutput) {
			if out.Group != nil && len(out.Group.Members) > 3 {
				v := *out.Group
				v.Members = v.Members[1:]
				out.Group = &v
			}
		}},
		{"a view nobody decided", "G1", "not decided", func(_ *host, _ *control.HostInput, out *control.HostOutput) {
			if out.Group != nil && len(out.Group.Members) > 3 {
				v := *out.Group
				v.Epoch++
				out.Group = &v
			}
		}},
		{"two contents under one number", "G1", "two proposals", func(_ *host, _ *control.HostInput, out *control.HostOutput) {
			for _, c := range out.Commands {
				if c.Kind != control.CommandBeat || c.New.Len() < 5 || c.Beats.Committed != c.Seq {
					continue
				}
				self := control.Of(c.Ballot.Slot())
				c.Seq, c.Now = c.Seq+1, 1
				other := c
				c.New, c.Old = self, self
				out.Commands = append(out.Commands, c, other)
			}
		}},
		{"a view again that was succeeded", "G2", "after", repeat()},
		{"a view that rests on another than was decided", "G3", "were no members before", func(_ *host, _ *control.HostInput, out *control.HostOutput) {
			for i := range out.Commands {
				if c := &out.Commands[i]; c.Kind == control.CommandBeat && c.Seq > 1 && c.Old.Len() > 1 {
					c.Old.Clear(c.Old.First())
				}
			}
		}},
		{"a live member thrown out", "G5", "missed rounds", throwOut()},
		{"a member thrown out whose lease runs", "G4", "lease", throwOut()},
		{"a node that never rests", "contract", "stepped", func(h *host, _ *control.HostInput, _ *control.HostOutput) { h.daemon.poked = true }},
		{"a message that nobody may send", "contract", "not valid", func(_ *host, _ *control.HostInput, out *control.HostOutput) {
			for i := range out.Messages {
				out.Messages[i].Message.Kind = "gossip"
			}
		}},
		{"a hand in the register", "contract", "wrote to the register", func(_ *host, in *control.HostInput, _ *control.HostOutput) { in.Registers[0].Promised++ }},
	} {
		v := caught(c.guarantee, c.lie)
		if v == nil || v.Guarantee != c.guarantee || !strings.Contains(v.What, c.says) {
			t.Errorf("%s: %v", c.name, v)
		}
	}
}

// repeat publishes the first view again once it was succeeded.
func repeat() spoils {
	shown := map[*host][]*view.View{}
	return func(h *host, _ *control.HostInput, out *control.HostOutput) {
		switch all := shown[h]; {
		case out.Group != nil:
			shown[h] = append(all, out.Group)
		case len(all) > 0 && all[len(all)-1].Epoch > all[0].Epoch:
			out.Group = all[0]
		}
	}
}

// throwOut proposes a view without the highest member, for no reason at all.
func throwOut() spoils {
	type proposed struct {
		last  control.Command
		steps int
	}
	by := map[*host]*proposed{}
	return func(h *host, in *control.HostInput, out *control.HostOutput) {
		p := by[h]
		if p == nil {
			p = new(proposed)
			by[h] = p
		}
		for _, c := range out.Commands {
			if c.Kind == control.CommandBeat && c.Beats.Committed == c.Seq && c.New.Len() >= 5 {
				*p = proposed{last: c}
			}
		}
		if p.steps++; p.steps != 3 || p.last.Ballot == 0 || in.Tallies[0].Ballot != p.last.Ballot {
			return
		}
		c := p.last
		c.Old, c.Seq, c.Now = c.New, c.Seq+1, 1
		c.New.Clear(c.New.Next(4))
		out.Commands = append(out.Commands, c)
	}
}

// TestCheckerOfRegisters: a register that forgets a promise is noticed.
func TestCheckerOfRegisters(t *testing.T) {
	s := stand(t, 3, 3)
	for _, forget := range []func(r *control.Register){
		func(r *control.Register) { r.Promised-- },
		func(r *control.Register) { r.Accepted.Seq-- },
		func(r *control.Register) { r.Committed.Seq-- },
	} {
		h := s.hosts[1]
		before, kept := h.marks(0), *h.reg
		forget(h.reg)
		h.changed(0, before)
		*h.reg = kept
		if v := s.noticed(); v == nil || v.Guarantee != "G9" {
			t.Errorf("%v", v)
		}
	}
}

// TestCheckerOfRecords: a founder that writes down less than it knew is noticed.
func TestCheckerOfRecords(t *testing.T) {
	s := stand(t, 3, 3)
	known := control.InstanceRecord{Instance: 2, Epoch: 5, Closed: true}
	for _, less := range []control.InstanceRecord{{Instance: 1, Epoch: 9}, {Instance: 2, Epoch: 4, Closed: true}, {Instance: 2, Epoch: 5}} {
		s.hosts[0].recorded(&known, &less)
		if v := s.noticed(); v == nil || v.Guarantee != "G9" {
			t.Errorf("%+v: %v", less, v)
		}
	}
}

// TestCheckerOfInstances: an earlier instance that goes on is noticed.
func TestCheckerOfInstances(t *testing.T) {
	s := stand(t, 3, 3)
	later := *s.ledger.head
	later.instance++
	s.ledger.head = &later
	s.followers(1)[0].powerOff()
	s.Run(s.patience())
	if v := s.noticed(); v == nil || v.Guarantee != "G3" {
		t.Errorf("%v", v)
	}
}

// TestCheckerOfCuts: removals in several views or rounds are noticed.
func TestCheckerOfCuts(t *testing.T) {
	s := stand(t, 3, 3)
	one := removal{carried: 1, rounds: 1}
	for _, c := range []struct {
		guarantee  string
		cuts       []removal
		withLeader bool
	}{
		{"", []removal{one}, false},
		{"", []removal{{carried: 1, rounds: 2}, one}, true},
		{"G7", []removal{one, one}, false},
		{"G7", []removal{one, one, one}, true},
		{"G6", []removal{{carried: 2, rounds: 1}}, false},
		{"G6", []removal{{carried: 1, rounds: 2}}, false},
		{"G6", []removal{{carried: 1, rounds: 3}}, true},
	} {
		s.judgeCuts(c.cuts, 2, c.withLeader)
		if got := s.noticed(); (got == nil) != (c.guarantee == "") || got != nil && got.Guarantee != c.guarantee {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// TestCheckerCountsProbes: what a deputy's probes that went through others say of a member, they say but once a round,
// and only of those who were asked.
func TestCheckerCountsProbes(t *testing.T) {
	const silent, witness, stranger = 4, 7, 9
	var r record
	direct, relayed := control.Frame{Kind: control.KindProbe}, control.Frame{Kind: control.KindProbe, Flags: control.FlagRelay}
	for at := control.Time(1); at <= 3; at++ {
		r.sent(&direct, control.Of(silent).Or(control.Of(witness)), new(control.Register), 2*at, 0)
		for range 2 * len(r.probes) {
			r.sent(&relayed, control.Of(witness), new(control.Register), 2*at, 0)
		}
		r.heard(control.ReasonAnswerTaken, witness, 0, 2*at+1)
	}
	for m, want := range map[uint16]int{silent: 3, witness: 0, stranger: 0} {
		if n := r.ignored(m); n != want {
			t.Errorf("slot %d left %d probes unanswered, not %d", m, n, want)
		}
	}
}

// TestCheckerOfProgress: nodes of which none ever stands do not succeed a leader that is gone.
func TestCheckerOfProgress(t *testing.T) {
	o := defaults(3)
	o.Plan = []Mishap{{Fault: faultIsolate, A: 0}, {At: 20 * o.Interval, Fault: faultCrash, A: 0}}
	if r := Run(o, nil); r.Outcome != Passed {
		t.Errorf("honest nodes: %s, %v", r.Outcome, r.Violation)
	}
	o.lie = func(_ *host, _ *control.HostInput, out *control.HostOutput) {
		out.Frames = slices.DeleteFunc(out.Frames, func(f control.Outgoing) bool { return f.Frame.Kind == control.KindPrepare })
	}
	if r := Run(o, nil); r.Outcome != Liveness {
		t.Errorf("%s, %v", r.Outcome, r.Violation)
	}
}

// TestLeasesNeedTheRules: without the rules that leases rest on, random runs break G4 soon.
func TestLeasesNeedTheRules(t *testing.T) {
	for name, tamper := range map[string]func(h *host, f *control.Frame){
		"prepares are never refused": func(h *host, f *control.Frame) {
			if f.Kind == control.KindPrepare {
				f.Flags, f.Ask.Prior = control.FlagHandOver, h.reg.Promised
			}
		},
		"leases run from the beat": func(h *host, f *control.Frame) {
			if f.Kind == control.KindBeat && f.Ballot == h.reg.BeatBallot && f.Ask.New.Has(h.reg.Slot) {
				f.Ask.Heard1.Set(h.reg.Slot)
				h.reg.Echoed[0] = control.Echoed{Round: f.Round - 1, At: h.Clock()}
			}
		},
	} {
		seed := uint64(1)
		for ; seed < 400; seed++ {
			o := Draw(seed)
			if seed%2 == 0 { // Frequent one-way cuts make followers stand while their leader still has a quorum.
				o = defaults(seed)
				o.Safety, o.FaultEvery, o.Loss = 300, 3*o.Interval, 0.1
				o.Faults[faultOneWay], o.Faults[faultIsolate], o.Faults[faultHeal] = 3, 0.5, 0.5
			}
			if o.Class != Chaos {
				continue
			}
			o.tamper, o.Unaided = tamper, true
			if r := Run(o, nil); r.Violation != nil && (r.Violation.Guarantee == "G4" || r.Violation.Guarantee == "G3") {
				break
			}
		}
		if seed == 400 {
			t.Errorf("%s, and no checker noticed", name)
		}
	}
}

// TestCheckersOfGroups: hosts say what is not so, and the checker of that guarantee notices.
func TestCheckersOfGroups(t *testing.T) {
	for _, c := range []struct {
		name, guarantee, says string
		lie                   spoils
		then                  func(w stage)
	}{
		{"an epoch nobody decided", "G1", "which is not decided", spoilView(func(g *view.Group) { g.Seq++ }), nil},
		{"another content of an epoch", "G1", "another epoch", func(h *host, in *control.HostInput, out *control.HostOutput) {
			if h.id == 1 {
				spoilView(func(g *view.Group) { g.Below, g.Digest = g.Below[1:], g.Digest+1 })(h, in, out)
			}
		}, nil},
		{"an epoch again that was succeeded", "G2", "back to", repeatEpoch(), crashMember},
		{"two contents under one number", "G1", "is two proposals", func(h *host, _ *control.HostInput, out *control.HostOutput) {
			for _, c := range out.Commands {
				if c.Kind == control.CommandBeat && c.Level == 1 && c.Beats.Committed < c.Seq {
					h.w.Loss = 0.5 // so that some get the second only
					c.Beats.Digest++
					out.Commands = append(out.Commands, c)
					return
				}
			}
		}, nil},
		{"an epoch that follows none", "G3", "were no members before it", func(_ *host, _ *control.HostInput, out *control.HostOutput) {
			for i := range out.Commands {
				if c := &out.Commands[i]; c.Kind == control.CommandBeat && c.Level == 1 && c.Beats.Committed < c.Seq && c.Seq > 3 {
					c.Old = c.New.Minus(control.Of(c.New.First()))
				}
			}
		}, crashMember},
		{"a second instance while leases of the first run", "G3", "trusts a view of {Instance:1 Generation:1}", nil, foundersClosed},
		{"two instances that decide", "G3", "while {Instance:2 Generation:1} lives", func(h *host, _ *control.HostInput, out *control.HostOutput) {
			for i := range out.Commands {
				out.Commands[i].Beats.LeaseUS = 0
			}
		}, foundersClosed},
		{"leases that do not end", "G4", "trusts its view", nil, cutGroup},
	} {
		o := several(5, 3)
		o.lie, o.Only = c.lie, c.guarantee
		w := stage{New(o, tracer()), t}
		each(w.hosts, (*host).powerOn)
		w.Run(20 * time.Second)
		if c.then != nil {
			c.then(w)
			w.Run(20 * time.Second)
		}
		if w.failure == nil || w.failure.Guarantee != c.guarantee || !strings.Contains(w.failure.What, c.says) {
			t.Errorf("%s: %v", c.name, w.failure)
		}
	}
}

func spoilView(spoil func(g *view.Group)) spoils {
	return func(_ *host, _ *control.HostInput, out *control.HostOutput) {
		if out.View == nil || len(out.View.Top.Below) < 2 {
			return
		}
		v, g := *out.View, *out.View.Top
		spoil(&g)
		v.Top = &g
		out.View = &v
	}
}

// repeatEpoch has hosts show an earlier epoch again.
func repeatEpoch() spoils {
	shown := map[*host]*view.ClusterView{}
	return func(h *host, _ *control.HostInput, out *control.HostOutput) {
		switch first := shown[h]; {
		case out.View != nil && first == nil:
			shown[h] = out.View
		case out.View == nil && first != nil && h.daemon.view.Epoch() > first.Epoch():
			out.View = first
		}
	}
}

// foundersClosed has two of three founders boot behind a cut, and their disks say that the cluster was shut down; those
// on the other side, with most of the seats, go on.
func foundersClosed(w stage) {
	founders := w.ranked[:2]
	for _, f := range founders {
		f.powerOff()
		record := f.record()
		record.Closed = true
		f.write(&record)
	}
	w.divide(founders...)
	each(founders, (*host).powerOn)
	w.Run(20 * time.Second)
	w.in(4)[2].powerOff()
}

func crashMember(w stage) { w.in(1)[2].powerOff() }

// cutGroup cuts a group off whose leases run when the epoch without it is decided.
func cutGroup(w stage) {
	root := w.leaderOf(1, 0)
	group := w.in((root.group + 1) % 5)
	w.divide(group...)
	w.decided = func(level uint8, _ control.Proposal) {
		for _, h := range group {
			if level == 1 {
				h.reg.LeaseUntil, h.reg.UpperUntil = h.Clock().Add(time.Hour), h.Clock().Add(time.Hour)
			}
		}
	}
}

// TestMutantsAreCaught: rules of the hierarchy are broken one at a time, in a story where that
// matters, and the checkers notice; unbroken, the same story passes.
func TestMutantsAreCaught(t *testing.T) {
	for _, c := range []struct {
		name, says string
		groups     int
		perGroup   int
		mutate     func(w stage)
		story      func(w stage)
	}{
		{"leaders of groups vote above", "takes", 12, 3, leadersVote, fewSeats},
		{"a new root uses the number of an epoch again", "was decided as", 4, 3, reuseEpoch, rootDies},
		{"a second host forms the generation that was decreed to another", "was decided as", 3, 4, formAnew, halfGroupDies},
	} {
		for _, broken := range []bool{false, true} {
			o := several(c.groups, c.perGroup)
			o.Only = "G1"
			w := stage{New(o, tracer()), t}
			each(w.hosts, (*host).powerOn)
			w.agree(w.hosts, 60*time.Second)
			w.Run(12 * time.Second)
			if broken {
				c.mutate(w)
			}
			c.story(w)
			w.Run(20 * time.Second)
			switch {
			case !broken && w.failure != nil:
				t.Errorf("%s, not broken: %v", c.name, w.failure)
			case broken && (w.failure == nil || !strings.Contains(w.failure.What, c.says)):
				t.Errorf("%s: %v", c.name, w.failure)
			}
		}
	}
}

// leadersVote has a root count every slot's vote.
func leadersVote(w stage) {
	w.counted = func(h *host, p control.Place) {
		if t := h.kernel.Tallies[p.Level()]; p.Level() == 1 && t.Quorate == 0 && 2*t.Votes.And(t.New).Len() > t.New.Len() {
			t.Quorate = t.Round
			h.kernel.Wakes[p] |= control.WakeQuorum
		}
	}
}

// fewSeats leaves the root with most groups and few seats, and a member of a group that it still
// hears dies.
func fewSeats(w stage) {
	root := w.leaderOf(1, 0)
	var away []*host
	for g := range w.Groups {
		seated := false
		for _, h := range w.in(uint16(g)) {
			seated = seated || h.kernel.Registers[3].State != control.RegisterVacant
		}
		if uint16(g) != root.group && seated && len(away) < 4*w.Hosts/len(w.Groups) {
			away = append(away, w.in(uint16(g))...)
		}
	}
	w.divide(away...)
	for _, h := range w.in(root.group) {
		if h != root && h != w.leaderOf(0, root.group) {
			h.powerOff()
			return
		}
	}
}

// reuseEpoch has a root that was elected propose another view under the number that it found decided.
func reuseEpoch(w stage) {
	was := w.leaderOf(1, 0).kernel.Registers[3].Promised
	w.lie = func(_ *host, _ *control.HostInput, out *control.HostOutput) {
		for i := range out.Commands {
			c := &out.Commands[i]
			if c.Kind == control.CommandBeat && c.Level == 1 && c.Ballot > was && c.Beats.Committed == c.Seq {
				c.New.Clear(c.New.First())
				c.Beats.Committed, c.Beats.Epoch, c.Beats.Digest = c.Seq-1, c.Seq-1, c.Beats.Digest+1
			}
		}
	}
}

func rootDies(w stage) { w.leaderOf(1, 0).powerOff() }

// formAnew has a member whose leader fell silent form its group by itself.
func formAnew(w stage) {
	root := w.leaderOf(1, 0)
	group, done := (root.group+1)%3, map[*host]bool{}
	w.lie = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		r := h.reg
		if h.group != group || r.State != control.RegisterMember || done[h] || h.Clock().Since(r.BeatAt) < 3*r.Calm() {
			return
		}
		done[h] = true
		self := control.Of(r.Slot)
		out.Commands = append(out.Commands, control.Command{
			Kind: control.CommandBeat, Now: 1, Ballot: control.NewBallot(r.Promised.Generation()+1, 1, r.Slot), Seq: r.Accepted.Seq + 1, New: self, Old: self,
			Beats: control.Beats{
				Committed: r.Accepted.Seq, Digest: uint64(h.id + 1), Roster: r.Accepted.Roster, GraceNS: uint64(time.Minute),
				IntervalUS: r.IntervalUS, LeaseUS: r.LeaseUS, Rounds: r.Rounds, Upper: 1,
			},
		})
	}
}

func halfGroupDies(w stage) {
	root := w.leaderOf(1, 0)
	lead := w.leaderOf(0, (root.group+1)%3)
	lead.powerOff()
	for _, h := range w.in(lead.group) {
		if h != lead && (h.reg.Slot == 0 || lead.reg.Slot == 0) {
			h.powerOff()
			return
		}
	}
}

// TestOutcomes: each class of a run's end is told from the others, and a panic is told whatever was looked for.
// TestCheckerOfProgress shows the one that is left.
func TestOutcomes(t *testing.T) {
	plain := func() Options {
		o := defaults(3)
		o.Plan = []Mishap{{Fault: faultIsolate, A: 0}}
		return o
	}
	finds := func(guarantee string) Options {
		o := plain()
		o.tamper = func(h *host, _ *control.Frame) { h.w.fail(guarantee, "found by the test") }
		return o
	}
	panics := func(only string) Options {
		o := plain()
		o.Only = only
		o.lie = func(_ *host, in *control.HostInput, _ *control.HostOutput) {
			if in.Registers[0].Committed.Seq > 0 {
				panic("broken")
			}
		}
		return o
	}
	for _, c := range []struct {
		what    string
		options Options
		want    Outcome
		broken  string
	}{
		{"honest nodes", plain(), Passed, ""},
		{"a broken guarantee", finds("G1"), Safety, "G1"},
		{"a panic", panics(""), Crash, panicked},
		{"a panic where G1 is looked for", panics("G1"), Crash, panicked},
	} {
		broken := ""
		r := Run(c.options, nil)
		if r.Violation != nil {
			broken = r.Violation.Guarantee
		}
		if r.Outcome != c.want || broken != c.broken {
			t.Errorf("%s: %s, broken %q; want %s, %q", c.what, r.Outcome, broken, c.want, c.broken)
		}
	}
	for seed := uint64(1); ; seed++ {
		if r := Run(Draw(seed), nil); r.Outcome == Excused {
			if r.Violation != nil || r.Took == 0 {
				t.Errorf("seed %d: no progress was owed, and it ended after %v: %v", seed, r.Took, r.Violation)
			}
			break
		}
		if seed == fixed {
			t.Fatal("progress was owed in every run")
		}
	}
}

// TestReplacedHoldsNoVote: a register of somebody who was invited to a slot that another has now is none of the
// view's, so nobody owes progress on its account.
func TestReplacedHoldsNoVote(t *testing.T) {
	s := stand(t, 5, 3)
	f := s.followers(3)
	gone := make([]bool, 5)
	gone[f[1].id], gone[f[2].id] = true, true
	if !s.quorate(gone) {
		t.Fatal("three of five are a quorum")
	}
	f[0].reg.Incarnation++
	if s.quorate(gone) {
		t.Error("two of five are none, whatever register the third holds")
	}
}
