package sim

import (
	"strings"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/view"
)

// This file breaks the guarantees of the class "always" on purpose, to show that their checkers can fail.

// corruption alters the input or output of a daemon's step. The tests in this file use corruptions to verify that the
// checkers can fail.
type corruption = func(h *host, in *protocol.HostInput, out *protocol.HostOutput)

// runCorrupted runs a group in which every daemon is corrupted, and returns the violation that the checkers find.
func runCorrupted(only string, corrupt corruption) *Violation {
	o := defaults(7)
	o.Hosts, o.Contacts, o.StepDelay, o.Only, o.afterStep = 5, 5, time.Microsecond, only, corrupt
	w := New(o, nil)
	each(w.hosts, (*host).powerOn)
	w.Run(30 * time.Second)
	return w.failure
}

func TestCheckersDetectCorruptDaemons(t *testing.T) {
	for _, c := range []struct {
		name, guarantee, want string
		corrupt               corruption
	}{
		{"a view that omits a member", "G1", "the decided members are", func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
			if out.Group != nil && len(out.Group.Members) > 3 {
				v := *out.Group
				v.Members = v.Members[1:]
				out.Group = &v
			}
		}},
		{"an undecided view", "G1", "not decided", func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
			if out.Group != nil && len(out.Group.Members) > 3 {
				v := *out.Group
				v.Epoch++
				out.Group = &v
			}
		}},
		{"two values for one sequence number", "G1", "two proposals", func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
			for _, c := range out.Operations {
				if c.Kind != rules.OperationHeartbeat || c.New.Len() < 5 || c.Heartbeats.Committed != c.Seq {
					continue
				}
				self := rules.Of(c.Ballot.Slot())
				c.Seq, c.Now = c.Seq+1, 1
				other := c
				c.New, c.Old = self, self
				out.Operations = append(out.Operations, c, other)
			}
		}},
		{"an old view published again", "G2", "after", republishFirstView()},
		{"a view whose anchor was never decided", "G3", "not an earlier view", func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
			for i := range out.Operations {
				if c := &out.Operations[i]; c.Kind == rules.OperationHeartbeat && c.Seq > 1 && c.Old.Len() > 1 {
					c.Old.Clear(c.Old.First())
				}
			}
		}},
		{"a live member removed", "G5", "missed rounds", removeLiveMember()},
		{"a member removed during its lease", "G4", "lease", removeLiveMember()},
		{"a daemon in a busy loop", "contract", "stepped",
			func(h *host, _ *protocol.HostInput, _ *protocol.HostOutput) { h.daemon.stepRequested = true }},
		{"a message of an unknown kind", "contract", "not valid", func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
			for i := range out.Messages {
				out.Messages[i].Message.Kind = "gossip"
			}
		}},
		{"a daemon that modifies its input", "contract", "wrote to the register",
			func(_ *host, in *protocol.HostInput, _ *protocol.HostOutput) { in.Registers[0].Promised++ }},
	} {
		v := runCorrupted(c.guarantee, c.corrupt)
		if v == nil || v.Guarantee != c.guarantee || !strings.Contains(v.What, c.want) {
			t.Errorf("%s: %v", c.name, v)
		}
	}
}

// removeLiveMember proposes a view without the highest member, although there is no evidence against it.
func removeLiveMember() corruption {
	type proposed struct {
		last  rules.Operation
		steps int
	}
	by := map[*host]*proposed{}
	return func(h *host, in *protocol.HostInput, out *protocol.HostOutput) {
		p := by[h]
		if p == nil {
			p = new(proposed)
			by[h] = p
		}
		for _, c := range out.Operations {
			if c.Kind == rules.OperationHeartbeat && c.Heartbeats.Committed == c.Seq && c.New.Len() >= 5 {
				*p = proposed{last: c}
			}
		}
		if p.steps++; p.steps != 3 || p.last.Ballot == 0 || in.Tallies[0].Ballot != p.last.Ballot {
			return
		}
		c := p.last
		c.Old, c.Seq, c.Now = c.New, c.Seq+1, 1
		c.New.Clear(c.New.Next(4))
		out.Operations = append(out.Operations, c)
	}
}

// republishFirstView publishes the first view again after a later one.
func republishFirstView() corruption {
	shown := map[*host][]*view.View{}
	return func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		switch all := shown[h]; {
		case out.Group != nil:
			shown[h] = append(all, out.Group)
		case len(all) > 0 && all[len(all)-1].Epoch > all[0].Epoch:
			out.Group = all[0]
		}
	}
}

// TestCheckerDetectsRegisterRollback checks that a register which forgets a promise, a vote or a decision violates G9.
func TestCheckerDetectsRegisterRollback(t *testing.T) {
	s := startGroup(t, 3, 3)
	for _, forget := range []func(r *rules.Register){
		func(r *rules.Register) { r.Promised-- },
		func(r *rules.Register) { r.Accepted.Seq-- },
		func(r *rules.Register) { r.Committed.Seq-- },
	} {
		h := s.hosts[1]
		before, kept := h.marks(0), *h.reg
		forget(h.reg)
		h.checkChanges(0, before)
		*h.reg = kept
		if v := s.takeViolation(); v == nil || v.Guarantee != "G9" {
			t.Errorf("%v", v)
		}
	}
}

// TestCheckerDetectsRecordRollback checks that a founder which writes an older record violates G9.
func TestCheckerDetectsRecordRollback(t *testing.T) {
	s := startGroup(t, 3, 3)
	known := record.InstanceRecord{Instance: 2, Epoch: 5, Closed: true}
	s.hosts[0].daemon.recordOfJoin = false // Recording the shutdown does the same.
	for _, less := range []record.InstanceRecord{{Instance: 1, Epoch: 9}, {Instance: 2, Epoch: 4, Closed: true}, {Instance: 2, Epoch: 5}} {
		s.hosts[0].checkRecord(&known, &less)
		if v := s.takeViolation(); v == nil || v.Guarantee != "G9" {
			t.Errorf("%+v: %v", less, v)
		}
	}
}

// TestCheckerDetectsOldInstance checks that an earlier instance which still decides views violates G3.
func TestCheckerDetectsOldInstance(t *testing.T) {
	s := startGroup(t, 3, 3)
	later := *s.ledger.head
	later.instance++
	s.ledger.head = &later
	s.followers(1)[0].powerOff()
	s.Run(s.timeout())
	if v := s.takeViolation(); v == nil || v.Guarantee != "G3" {
		t.Errorf("%v", v)
	}
}

// TestCheckerDetectsUnsafeLeases disables the rules that make leases safe, and expects random runs to violate G3 or G4.
func TestCheckerDetectsUnsafeLeases(t *testing.T) {
	for name, breakRule := range map[string]func(h *host, f *rules.Frame){
		"prepares are never refused": func(h *host, f *rules.Frame) {
			if f.Kind == rules.KindPrepare {
				f.Flags, f.Ask.Prior = rules.FlagHandOver, h.reg.Promised
			}
		},
		"leases start at the unconfirmed heartbeat": func(h *host, f *rules.Frame) {
			if f.Kind == rules.KindHeartbeat && f.Ballot == h.reg.HeartbeatBallot && f.Ask.New.Has(h.reg.Slot) {
				f.Ask.Heard1.Set(h.reg.Slot)
				h.reg.Replied[0] = rules.Replied{Round: f.Round - 1, At: h.Clock()}
			}
		},
	} {
		seed := uint64(1)
		for ; seed < 400; seed++ {
			o := Draw(seed)
			if seed%2 == 0 { // Frequent one-way cuts make followers campaign while their leader still has a quorum.
				o = defaults(seed)
				o.Safety, o.FaultEvery, o.Loss = 300, 3*o.Interval, 0.1
				o.Faults[faultOneWay], o.Faults[faultIsolate], o.Faults[faultHeal] = 3, 0.5, 0.5
			}
			if o.Class != Chaos {
				continue
			}
			o.beforeRequest, o.NoRetries = breakRule, true
			if r := Run(o, nil); r.Violation != nil && (r.Violation.Guarantee == "G4" || r.Violation.Guarantee == "G3") {
				break
			}
		}
		if seed == 400 {
			t.Errorf("no checker detected that %s", name)
		}
	}
}

// TestCheckersDetectCorruptEpochs corrupts the daemons of a cluster with several groups, and expects the checker of the
// affected guarantee to fail.
func TestCheckersDetectCorruptEpochs(t *testing.T) {
	for _, c := range []struct {
		name, guarantee, want string
		corrupt               corruption
		then                  func(w scenario)
	}{
		{"an undecided epoch", "G1", "which is not decided", corruptView(func(g *view.Group) { g.Seq++ }), nil},
		{"two views for one epoch", "G1", "a different view for epoch", func(h *host, in *protocol.HostInput, out *protocol.HostOutput) {
			if h.id == 1 {
				corruptView(func(g *view.Group) { g.Below, g.Digest = g.Below[1:], g.Digest+1 })(h, in, out)
			}
		}, nil},
		{"an old epoch published again", "G2", "back to", republishFirstEpoch(), crashMember},
		{"two values for one sequence number", "G1", "has two proposals", func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
			for _, c := range out.Operations {
				if c.Kind == rules.OperationHeartbeat && c.Level == 1 && c.Heartbeats.Committed < c.Seq {
					h.w.Loss = 0.5 // Some members must receive only the second proposal.
					c.Heartbeats.Digest++
					out.Operations = append(out.Operations, c)
					return
				}
			}
		}, nil},
		{"an epoch whose anchor was never decided", "G3", "not an earlier view", func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
			for i := range out.Operations {
				if c := &out.Operations[i]; c.Kind == rules.OperationHeartbeat && c.Level == 1 && c.Heartbeats.Committed < c.Seq && c.Seq > 3 {
					c.Old = c.New.Minus(rules.Of(c.New.First()))
				}
			}
		}, crashMember},
		{"a second instance during the leases of the first", "G3", "has a valid view of {Instance:1 Generation:1}", nil, forgeShutdown},
		{"two instances that decide", "G3", "while {Instance:2 Generation:1} is active",
			func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
				for i := range out.Operations {
					out.Operations[i].Heartbeats.LeaseUS = 0
				}
			}, forgeShutdown},
		{"leases that never expire", "G4", "its view is valid", nil, cutGroupWithLongLeases},
	} {
		o := multiGroup(5, 3)
		o.afterStep, o.Only = c.corrupt, c.guarantee
		w := scenario{New(o, tracer()), t}
		each(w.hosts, (*host).powerOn)
		w.Run(20 * time.Second)
		if c.then != nil {
			c.then(w)
			w.Run(20 * time.Second)
		}
		if w.failure == nil || w.failure.Guarantee != c.guarantee || !strings.Contains(w.failure.What, c.want) {
			t.Errorf("%s: %v", c.name, w.failure)
		}
	}
}

func corruptView(corrupt func(g *view.Group)) corruption {
	return func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		if out.View == nil || len(out.View.Top.Below) < 2 {
			return
		}
		v, g := *out.View, *out.View.Top
		corrupt(&g)
		v.Top = &g
		out.View = &v
	}
}

// republishFirstEpoch publishes the first epoch again after a later one.
func republishFirstEpoch() corruption {
	shown := map[*host]*view.ClusterView{}
	return func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		switch first := shown[h]; {
		case out.View != nil && first == nil:
			shown[h] = out.View
		case out.View == nil && first != nil && h.daemon.view.Epoch() > first.Epoch():
			out.View = first
		}
	}
}

// forgeShutdown reboots two of three founders behind a partition, with records which claim that the cluster was shut
// down. The other side has a majority of the seats and continues.
func forgeShutdown(w scenario) {
	founders := w.ranked[:2]
	for _, f := range founders {
		f.powerOff()
		record := f.record()
		record.Closed = true
		f.write(&record)
	}
	w.partition(founders...)
	each(founders, (*host).powerOn)
	w.Run(20 * time.Second)
	w.hostsIn(4)[2].powerOff()
}

func crashMember(w scenario) { w.hostsIn(1)[2].powerOff() }

// cutGroupWithLongLeases cuts a group off, and extends its leases when the epoch without it is decided.
func cutGroupWithLongLeases(w scenario) {
	root := w.leaderOf(1, 0)
	group := w.hostsIn((root.group + 1) % 5)
	w.partition(group...)
	w.afterDecision = func(level uint8, _ rules.Proposal) {
		for _, h := range group {
			if level == 1 {
				h.reg.LeaseUntil, h.reg.UpperUntil = h.Clock().Add(time.Hour), h.Clock().Add(time.Hour)
			}
		}
	}
}

// TestCheckersDetectBrokenHierarchy breaks one rule of the hierarchy at a time, in a scenario that depends on it, and
// expects a checker to fail. The same scenario must pass with the rule intact.
func TestCheckersDetectBrokenHierarchy(t *testing.T) {
	for _, c := range []struct {
		name, want string
		groups     int
		perGroup   int
		mutate     func(w scenario)
		play       func(w scenario)
	}{
		{"group leaders vote at level 1", "which is not decided", 12, 3, countLeaderVotes, cutOffVoters},
		{"a new root reuses an epoch number", "was decided as", 4, 3, reuseEpoch, rootDies},
		{"a second host forms the generation that the root assigned to another", "was decided as", 3, 4, reformWithoutRoot, halfGroupDies},
	} {
		for _, broken := range []bool{false, true} {
			o := multiGroup(c.groups, c.perGroup)
			o.Only = "G1"
			w := scenario{New(o, tracer()), t}
			each(w.hosts, (*host).powerOn)
			w.agree(w.hosts, 60*time.Second)
			w.Run(12 * time.Second)
			if broken {
				c.mutate(w)
			}
			c.play(w)
			w.Run(20 * time.Second)
			switch {
			case !broken && w.failure != nil:
				t.Errorf("%s: the scenario fails with the rule intact: %v", c.name, w.failure)
			case broken && (w.failure == nil || !strings.Contains(w.failure.What, c.want)):
				t.Errorf("%s: %v", c.name, w.failure)
			}
		}
	}
}

// countLeaderVotes makes the root count the votes of all slots instead of only those of the seats.
func countLeaderVotes(w scenario) {
	w.afterReply = func(h *host, p rules.Place) {
		if t := h.kernel.Tallies[p.Level()]; p.Level() == 1 && t.Quorate == 0 && 2*t.Votes.And(t.New).Len() > t.New.Len() {
			t.Quorate = t.Round
			h.kernel.Wakes[p] |= rules.WakeQuorum
		}
	}
}

// cutOffVoters leaves the root with most groups but few seats, and then crashes a member of the root's group.
func cutOffVoters(w scenario) {
	root := w.leaderOf(1, 0)
	var away []*host
	for g := range w.Groups {
		seated := false
		for _, h := range w.hostsIn(uint16(g)) {
			seated = seated || h.kernel.Registers[3].State != rules.RegisterVacant
		}
		if uint16(g) != root.group && seated && len(away) < 4*w.Hosts/len(w.Groups) {
			away = append(away, w.hostsIn(uint16(g))...)
		}
	}
	w.partition(away...)
	for _, h := range w.hostsIn(root.group) {
		if h != root && h != w.leaderOf(0, root.group) {
			h.powerOff()
			return
		}
	}
}

// reuseEpoch makes a newly elected root propose a different view under the last decided number.
func reuseEpoch(w scenario) {
	before := w.leaderOf(1, 0).kernel.Registers[3].Promised
	w.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		for i := range out.Operations {
			c := &out.Operations[i]
			if c.Kind == rules.OperationHeartbeat && c.Level == 1 && c.Ballot > before && c.Heartbeats.Committed == c.Seq {
				c.New.Clear(c.New.First())
				c.Heartbeats.Committed, c.Heartbeats.Epoch, c.Heartbeats.Digest = c.Seq-1, c.Seq-1, c.Heartbeats.Digest+1
			}
		}
	}
}

func rootDies(w scenario) { w.leaderOf(1, 0).powerOff() }

// reformWithoutRoot makes a member whose leader is silent re-form its group on its own.
func reformWithoutRoot(w scenario) {
	root := w.leaderOf(1, 0)
	group, done := (root.group+1)%3, map[*host]bool{}
	w.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		r := h.reg
		if h.group != group || r.State != rules.RegisterMember || done[h] || h.Clock().Since(r.HeartbeatAt) < 3*r.Calm() {
			return
		}
		done[h] = true
		self := rules.Of(r.Slot)
		out.Operations = append(out.Operations, rules.Operation{
			Kind: rules.OperationHeartbeat, Now: 1, Ballot: rules.NewBallot(r.Promised.Generation()+1, 1, r.Slot),
			Seq: r.Accepted.Seq + 1, New: self, Old: self,
			Heartbeats: rules.Heartbeats{
				Committed: r.Accepted.Seq, Digest: uint64(h.id + 1), Roster: r.Accepted.Roster, GraceNS: uint64(time.Minute),
				IntervalUS: r.IntervalUS, LeaseUS: r.LeaseUS, Rounds: r.Rounds, Upper: 1,
			},
		})
	}
}

func halfGroupDies(w scenario) {
	root := w.leaderOf(1, 0)
	lead := w.leaderOf(0, (root.group+1)%3)
	lead.powerOff()
	for _, h := range w.hostsIn(lead.group) {
		if h != lead && (h.reg.Slot == 0 || lead.reg.Slot == 0) {
			h.powerOff()
			return
		}
	}
}

// TestCheckerDetectsMessageLoop makes the daemons answer their first messages, and then each such answer.
func TestCheckerDetectsMessageLoop(t *testing.T) {
	o := defaults(1)
	o.afterStep = func(h *host, in *protocol.HostInput, out *protocol.HostOutput) {
		if m := in.Message; m != nil && (h.daemon.steps < 10 || m.Kind == protocol.MessageReadmit) {
			reply := protocol.Message{Kind: protocol.MessageReadmit, Cluster: m.Cluster, From: h.peer, Name: h.name}
			out.Messages = append(out.Messages, protocol.Envelope{To: m.From.RPC, Message: reply})
		}
	}
	if v := Run(o, nil).Violation; v == nil || v.Guarantee != "G15" {
		t.Errorf("an endless exchange gave %v, want a violation of G15", v)
	}
}

// TestCheckerDetectsEarlyUnfencing checks that opening the fence too early after a pause violates V4.
func TestCheckerDetectsEarlyUnfencing(t *testing.T) {
	s := startGroup(t, 5, 3)
	h := s.followers(1)[0]
	h.pauseFor(time.Hour, time.Millisecond)
	s.expectAgreement("the other nodes remove it", s.except(h))
	if h.unpause(); s.failure != nil {
		t.Fatal(s.failure)
	}
	h.pause.fencedUntil = s.Now
	h.checkFencing(markOf(h.reg))
	if v := s.takeViolation(); v == nil || v.Guarantee != "V4" {
		t.Errorf("got violation %v, want V4", v)
	}
}
