package hierarchy

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// host2 is one of a cluster of two levels, a follower at level 0, in the middle of a step.
func host2(name string) *Host {
	h := NewHost(protocol.HostConfig{
		Config: protocol.Config{Cluster: "story", Self: peer(name, 1), Interval: 100 * time.Millisecond, Rounds: 5},
		Top:    1,
	})
	h.now, h.in = rules.Time(time.Hour), &protocol.HostInput{Registers: new([rules.Places]rules.Register), Tallies: new([rules.Levels]*rules.Tally)}
	h.in.Registers[0].State, h.in.Registers[0].Instance = rules.RegisterMember, 3
	return h
}

// largest is the content of as many groups as two levels have.
func largest(seq uint64) *view.Group { return full(rules.PerBranch, seq) }

// messages are those that a host would send, as they arrive.
func messages(t *testing.T, h *Host) (arrived []*protocol.Message) {
	t.Helper()
	for i := range h.out.Messages {
		b, err := json.Marshal(&h.out.Messages[i].Message)
		if err != nil {
			t.Fatal(err)
		}
		if len(b) > protocol.MessageMax {
			t.Errorf("message %d has %d bytes, at most %d", i, len(b), protocol.MessageMax)
		}
		m := new(protocol.Message)
		if err := json.Unmarshal(b, m); err != nil {
			t.Fatal(err)
		}
		if err := m.Validate(); err != nil {
			t.Error(err)
		}
		arrived = append(arrived, m)
	}
	h.out = protocol.HostOutput{}
	return arrived
}

// TestLargestContent: what 248 groups of 256 nodes decided goes in messages of which none is too
// long, one that is lost is made up for, and what changed later goes in one.
func TestLargestContent(t *testing.T) {
	root, follower := host2("a"), host2("b")
	before := largest(7)
	root.content.send(root.places, nil, before, "b:7746")
	sent := messages(t, root)
	if len(sent) < 2 || len(sent) > protocol.PartsMax {
		t.Fatalf("%d messages", len(sent))
	}
	for _, m := range sent[:len(sent)-1] { // the last is lost
		follower.content.arrived(follower.places, m)
	}
	if follower.content.current != nil {
		t.Fatal("took what is not complete")
	}
	follower.in.Registers[0].Epoch, follower.in.Registers[0].BeatBallot = 7, rules.NewBallot(1, 1, 0)
	follower.nodes[0].ForTest().Rosters = []member.HeldRoster{{Roster: rosterOf("a", "b"), Hash: 1}}
	follower.content.wants.behind = true
	follower.content.catchUp(follower.places)
	if len(follower.out.Messages) != 0 {
		t.Error("asked for the rest while it was on its way")
	}
	follower.now = follower.now.Add(wantEvery)
	follower.content.catchUp(follower.places)
	if len(follower.out.Messages) != 1 || follower.out.Messages[0].Message.Kind != protocol.MessageWant {
		t.Fatalf("sent %+v, and not one message that asks for the rest", follower.out.Messages)
	}
	follower.out = protocol.HostOutput{}
	for _, m := range sent {
		follower.content.arrived(follower.places, m)
	}
	if c := follower.content.current; c == nil || c.Top.Digest != before.Digest || c.Top.Len() != rules.PerBranch*rules.Slots {
		t.Fatalf("took %+v", c)
	}

	groups := append([]*view.Group(nil), before.Below...)
	v := &view.View{Cluster: "story", Instance: 3, Group: 5, Generation: 1, Epoch: 10, Members: groups[5].Members[1:]}
	groups[5] = view.Leaf(v)
	after := view.Compose("story", 3, 1, 0, 1, 8, groups)
	root.content.send(root.places, before, after, "b:7746")
	sent = messages(t, root)
	if len(sent) != 1 || len(sent[0].Content.Body) > 1<<10 {
		t.Fatalf("%d messages, the first of %d bytes, for one node that is gone", len(sent), len(sent[0].Content.Body))
	}
	follower.content.arrived(follower.places, sent[0])
	if c := follower.content.current; c.Top.Digest != after.Digest || c.Top.Of(4) != before.Of(4) && c.Top.Of(4).Digest != before.Of(4).Digest {
		t.Errorf("took epoch %d", c.Epoch())
	}
}

// elected has a host of two levels lead its group of these.
func elected(h *Host, names ...string) {
	n := h.nodes[0].ForTest()
	n.Role, n.Leader.Proposer.Decided, n.Leader.Proposer.Roster = member.Leader, true, rosterOf(names...)
	for s := range names {
		n.Leader.Proposer.View.New.Set(uint16(s))
	}
}

// TestNoWholeContentUnasked: a leader whose daemon was just started knows only one content, and sends it to
// nobody who has it: who has none asks, once, and gets all of it, and who has an earlier one gets it too.
func TestNoWholeContentUnasked(t *testing.T) {
	before, now := full(50, 6), full(50, 7)
	leader := host2("a")
	elected(leader, "a", "b", "c", "d")
	leader.content.learn(leader.places, 3, now, nil)
	leader.content.inform(leader.places)
	sent := messages(t, leader)
	if len(sent) != 3 {
		t.Fatalf("%d messages to three members", len(sent))
	}
	for _, m := range sent {
		if m.Kind != protocol.MessageContent || len(m.Content.Body) > 1<<8 {
			t.Errorf("a message of kind %s with %d bytes of content", m.Kind, len(m.Content.Body))
		}
	}
	for name, has := range map[string]*view.Group{"b": now, "c": before, "d": nil} {
		follower := host2(name)
		if has != nil {
			follower.content.learn(follower.places, 3, has, nil)
		}
		follower.content.arrived(follower.places, sent[0])
		asked := messages(t, follower)
		if has == now {
			if len(asked) != 0 {
				t.Errorf("who has the content sends %+v", asked)
			}
			continue
		}
		if len(asked) != 1 || asked[0].Kind != protocol.MessageWant {
			t.Fatalf("%s sends %+v, and not one message that asks", name, asked)
		}
		leader.content.requested(leader.places, asked[0], nil)
		for _, m := range messages(t, leader) {
			follower.content.arrived(follower.places, m)
		}
		if c := follower.content.current; c == nil || c.Top.Digest != now.Digest || len(follower.out.Messages) != 0 {
			t.Errorf("%s has %+v, and sends %+v", name, c, follower.out.Messages)
		}
	}

	// Elected once more, it does not tell from what its members had then.
	leader.nodes[0].ForTest().Role = member.Follower
	for seq := uint64(8); seq < 10; seq++ {
		leader.content.learn(leader.places, 3, full(50, seq), nil)
		leader.content.inform(leader.places)
	}
	elected(leader, "a", "b")
	leader.content.inform(leader.places)
	d, err := view.ParseDelta(messages(t, leader)[0].Content.Body)
	if want := leader.content.past[1].Digest; err != nil || d.Base != want {
		t.Errorf("tells what changed since %x, want since the content before, %x: %v", d.Base, want, err)
	}
}

// TestWrongWholeContent: all of a content that is not what its digest says is not asked for again at once.
func TestWrongWholeContent(t *testing.T) {
	d := view.Between("story", 3, nil, full(2, 7))
	d.Digest++
	body, err := d.AppendBinary(nil)
	if err != nil {
		t.Fatal(err)
	}
	follower := host2("b")
	follower.content.arrived(follower.places, &protocol.Message{
		Kind: protocol.MessageContent, Cluster: "story", Level: 1, Instance: 3, From: peer("a", 1),
		Content: &protocol.Content{Seq: 7, Parts: 1, Body: body},
	})
	if follower.content.current != nil || len(follower.out.Messages) != 0 {
		t.Errorf("has %+v, and sends %+v", follower.content.current, follower.out.Messages)
	}
}

// TestRefutedContent: what is not the content whose digest the beats tell is not taken, and if it was taken
// before they did, it is fetched again, all of it.
func TestRefutedContent(t *testing.T) {
	compose := func(seq uint64, names ...string) *view.Group {
		v := &view.View{Cluster: "story", Instance: 3, Epoch: 4}
		for s, name := range names {
			v.Members = append(v.Members, view.Identity{Name: name, Slot: uint16(s), Incarnation: 9})
		}
		return view.Compose("story", 3, 1, 0, 1, seq, []*view.Group{view.Leaf(v)})
	}
	right, wrong := compose(7, "a", "b"), compose(7, "a", "b", "c")
	follower := host2("b")
	r := &follower.in.Registers[0]
	r.BeatBallot, follower.nodes[0].ForTest().Rosters = rules.NewBallot(1, 1, 0), []member.HeldRoster{{Roster: rosterOf("a", "b"), Hash: 1}}
	follower.content.learn(follower.places, 3, wrong, nil)
	r.Epoch = 7 // of which no digest is known yet
	follower.content.inform(follower.places)
	if c := follower.content.current; c == nil || c.Top != wrong || len(follower.out.Events) != 0 {
		t.Fatalf("has %+v; events %+v", c, follower.out.Events)
	}
	r.EpochDigest = right.Digest
	follower.content.inform(follower.places)
	if e := follower.out.Events; follower.content.current != nil || len(e) != 1 || e[0].Kind != protocol.EventMismatch {
		t.Fatalf("has %+v; events %+v", follower.content.current, e)
	}
	follower.now = follower.now.Add(wantAfter)
	follower.content.inform(follower.places)
	if m := follower.out.Messages; len(m) != 1 || m[0].Message.Kind != protocol.MessageWant || m[0].Message.Version != 0 {
		t.Fatalf("sent %+v, and not one message that asks for all", m)
	}
	follower.content.learn(follower.places, 3, wrong, nil)
	if follower.content.current != nil || len(follower.out.Events) != 2 {
		t.Errorf("takes what beats refute; events %+v", follower.out.Events)
	}
	follower.content.learn(follower.places, 3, right, nil)
	follower.content.inform(follower.places)
	if c := follower.content.current; c == nil || c.Top != right || len(follower.out.Events) != 2 {
		t.Errorf("has %+v; events %+v", c, follower.out.Events)
	}
}

// TestOtherInstanceIsNoWitness: a host that comes into an instance above, and has a register of an earlier one
// below, is told nothing by that of the epochs of the new one.
func TestOtherInstanceIsNoWitness(t *testing.T) {
	h := host2("b")
	r := &h.in.Registers[0]
	g := full(2, 7)
	r.Instance, r.Epoch, r.EpochDigest = 2, g.Seq, g.Digest+1
	for instance, want := range map[uint32]uint64{3: 0, 2: g.Seq} {
		if epoch := h.knownEpoch(instance); epoch != want || h.refuted(instance, g) != (want != 0) {
			t.Errorf("of instance %d, refuted: %v; epoch %d is known of, want %d", instance, h.refuted(instance, g), epoch, want)
		}
	}
}

// TestSpoiledContent: of a content that comes in parts one part has a bit turned over, or is lost. Nothing of it is
// installed, and what was sent again is, whole.
func TestSpoiledContent(t *testing.T) {
	root, right := host2("a"), full(50, 7)
	root.content.send(root.places, nil, right, "b:7746")
	sent := messages(t, root)
	if len(sent) < 3 {
		t.Fatalf("%d parts", len(sent))
	}
	random := rand.New(rand.NewPCG(4, 4))
	for i := range 3 * len(sent) {
		follower := host2("b")
		r := &follower.in.Registers[0]
		r.Epoch, r.BeatBallot = 7, rules.NewBallot(1, 1, 0)
		follower.nodes[0].ForTest().Rosters = []member.HeldRoster{{Roster: rosterOf("a", "b"), Hash: 1}}
		follower.content.inform(follower.places) // an epoch is known that is not here
		spoiled := i % len(sent)
		body := sent[spoiled].Content.Body
		bit := random.IntN(8 * len(body))
		for part, m := range sent {
			if part != spoiled {
				follower.content.arrived(follower.places, m)
				continue
			}
			if i < len(sent) {
				continue // lost
			}
			m, c := *m, *m.Content
			c.Body = slices.Clone(body)
			c.Body[bit/8] ^= 1 << (bit % 8)
			m.Content = &c
			follower.content.arrived(follower.places, &m)
		}
		if follower.content.current != nil {
			t.Fatalf("bit %d of part %d: installed", bit, spoiled)
		}
		follower.now = follower.now.Add(wantEvery)
		follower.content.inform(follower.places)
		if m := follower.out.Messages; len(m) == 0 || m[len(m)-1].Message.Kind != protocol.MessageWant || m[len(m)-1].Message.Version != 0 {
			t.Fatalf("bit %d of part %d: sent %+v, and no message that asks for all", bit, spoiled, m)
		}
		for _, m := range sent {
			follower.content.arrived(follower.places, m)
		}
		if c := follower.content.current; c == nil || c.Top.Digest != right.Digest || c.Top.Len() != right.Len() {
			t.Fatalf("bit %d of part %d: has %+v after all came again", bit, spoiled, c)
		}
	}
}

// TestTrustedEpoch: a host that comes in again knows up to which epoch programs there may have trusted its view.
func TestTrustedEpoch(t *testing.T) {
	h := &Host{places: &places{in: &protocol.HostInput{Registers: new([rules.Places]rules.Register)}}}
	for _, c := range []struct {
		what  string
		r     rules.Register
		shown uint64
		want  member.TrustedEpoch
	}{
		{"told of epoch 4", rules.Register{
			State: rules.RegisterMember, Instance: 1, Epoch: 4, UpperUntil: 9,
		}, 0, member.TrustedEpoch{Instance: 1, Epoch: 4}},
		{"removed as soon as epoch 5 was shown", rules.Register{
			State: rules.RegisterOut, Instance: 1, Epoch: 4, UpperUntil: 9,
		}, 5, member.TrustedEpoch{Instance: 1, Epoch: 5}},
		{"out of all groups", rules.Register{}, 0, member.TrustedEpoch{Instance: 1, Epoch: 5}},
		{"let in again", rules.Register{State: rules.RegisterJoining, Instance: 1, Epoch: 6}, 0, member.TrustedEpoch{Instance: 1, Epoch: 5}},
		{"in the view, and not in an epoch yet", rules.Register{State: rules.RegisterMember, Instance: 1, Epoch: 6}, 0, member.TrustedEpoch{Instance: 1, Epoch: 5}},
		{"in another instance", rules.Register{
			State: rules.RegisterMember, Instance: 2, Epoch: 1, UpperUntil: 9,
		}, 0, member.TrustedEpoch{Instance: 2, Epoch: 1}},
	} {
		h.in.Registers[0], h.content.shown = c.r, nil
		if c.shown != 0 {
			h.content.shown = &view.ClusterView{Instance: 1, Top: &view.Group{Level: 1, Seq: c.shown}}
		}
		if got := h.content.noteTrusted(h.places); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.what, got, c.want)
		}
	}
	started := &Host{places: &places{in: &protocol.HostInput{Registers: new([rules.Places]rules.Register)}}}
	started.cfg.Top = 1
	started.in.Registers[0] = rules.Register{State: rules.RegisterMember, Instance: 1, Epoch: 6, UpperUntil: 9}
	started.in.Registers[rules.SeatAt(1)] = rules.Register{State: rules.RegisterMember, Instance: 1, Level: 1, Committed: rules.Commit{Seq: 7}}
	if got, want := started.content.noteTrusted(started.places), (member.TrustedEpoch{Instance: 1, Epoch: 7}); got != want {
		t.Errorf("started anew, and the seat knows of an epoch that the last daemon has shown: %+v, want %+v", got, want)
	}
}

// TestEpochTellsOfGroups: every node's record of an epoch says what became of which groups.
func TestEpochTellsOfGroups(t *testing.T) {
	group := func(number, generation uint16, seq uint64, names ...string) *view.Group {
		v := &view.View{Cluster: "story", Instance: 3, Group: number, Generation: generation, Epoch: seq}
		for s, name := range names {
			if name != "" {
				v.Members = append(v.Members, view.Identity{Name: name, Group: number, Slot: uint16(s), Incarnation: 9})
			}
		}
		return view.Leaf(v)
	}
	branch := func(number uint16, seq uint64, groups ...*view.Group) *view.Group {
		return view.Compose("story", 3, 1, number, 1, seq, groups)
	}
	top := func(seq uint64, branches ...*view.Group) *view.Group {
		return view.Compose("story", 3, 2, 0, 1, seq, branches)
	}
	own, far := group(0, 1, 4, "a", "b"), rules.PerBranch
	for _, c := range []struct {
		from, to        *view.Group
		joined, removed []string
		why             string
	}{
		{branch(0, 7, own, group(5, 1, 4, "k", "l")), branch(0, 8, own, group(5, 1, 5, "k")), nil, []string{"l"}, "group 5 removed members"},
		{branch(0, 7, own, group(5, 1, 4, "k")), branch(0, 8, own, group(5, 1, 5, "k", "l")), []string{"l"}, nil, "group 5 let members in"},
		{branch(0, 7, own, group(5, 1, 4, "k", "l")), branch(0, 8, own, group(5, 1, 5, "k", "", "m")), []string{"m"}, []string{"l"}, "group 5 removed members; group 5 let members in"},
		{branch(0, 7, own, group(5, 1, 4, "k", "l")), branch(0, 8, own, group(5, 2, 6, "k")), nil, []string{"l"}, "group 5 formed anew"},
		{branch(0, 7, own, group(5, 1, 4, "k"), group(6, 1, 4, "o"), group(8, 1, 4, "q")), branch(0, 8, own), nil, []string{"k", "o", "q"}, "group [5-6,8] out"},
		{branch(0, 7, own), branch(0, 8, own, group(5, 1, 4, "k")), []string{"k"}, nil, "group 5 in"},
		{branch(0, 7, own, group(5, 1, 4, "k")), branch(0, 8, own, group(6, 1, 4, "o")), []string{"o"}, []string{"k"}, "group 5 out; group 6 in"},
		{branch(0, 7, own), branch(0, 8, own), nil, nil, ""},
		{
			top(7, branch(0, 3, own), branch(1, 3, group(uint16(far), 1, 4, "x", "y")), branch(2, 3, group(uint16(2*far), 1, 4, "z"))),
			top(8, branch(0, 3, own), branch(1, 4, group(uint16(far), 1, 5, "x"))), nil, []string{"y", "z"}, "group 496 out; group 248 removed members",
		},
		{nil, branch(0, 8, own), []string{"a", "b"}, nil, ""},
	} {
		h := host2("a")
		h.cfg.Top = c.to.Level
		h.in.Registers[0].Incarnation = 9
		if c.from != nil {
			h.content.learn(h.places, 3, c.from, nil)
			h.content.inform(h.places)
		}
		h.out = protocol.HostOutput{}
		h.content.learn(h.places, 3, c.to, nil)
		h.content.inform(h.places)
		if len(h.out.Events) != 1 {
			t.Fatalf("events %+v", h.out.Events)
		}
		if e := h.out.Events[0]; !slices.Equal(e.Joined, c.joined) || !slices.Equal(e.Removed, c.removed) || e.Why != c.why {
			t.Errorf("joined %v, removed %v, %q; want %v, %v, %q", e.Joined, e.Removed, e.Why, c.joined, c.removed, c.why)
		}
	}
}

// TestNoEarlierEpochAfterRestart: a daemon before this one may have shown the epoch that the register knows of. A late
// message with an earlier one is not what this one begins with.
func TestNoEarlierEpochAfterRestart(t *testing.T) {
	me := full(1, 7).Below[0].Members[0]
	h := host2(me.Name)
	r := &h.in.Registers[0]
	r.Incarnation, r.Epoch = me.Incarnation, 9
	for _, epoch := range []uint64{7, 9} {
		h.content.learn(h.places, 3, full(1, epoch), nil)
		h.content.inform(h.places)
		if shows := h.out.View != nil; shows != (epoch == 9) {
			t.Errorf("whose register knows of epoch 9 shows epoch %d: %v", epoch, shows)
		}
	}
}

// TestRootLearnsItsLastView: the content of the view from which a root goes on reaches it after its election. It need
// not wait for the word of every group then; the content of another view does not spare it that.
func TestRootLearnsItsLastView(t *testing.T) {
	top := view.Compose("story", 3, 1, 0, 1, 7, []*view.Group{leafOf(2, 1, 4, "a", "b")})
	for digest, want := range map[uint64]*view.Group{top.Digest: top, top.Digest + 1: nil} {
		h := newTopHost()
		h.root.Leader.Proposer.View.Digest = digest
		h.content.learn(h.places, 3, top, nil)
		if h.content.remindRoot(h.places); h.root.Children.Decided != want {
			t.Errorf("goes on from %v, want %v", h.root.Children.Decided, want)
		}
	}
}
