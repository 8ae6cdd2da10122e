package hierarchy

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/internal/fixture"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// listeningFounder is the only founder of a cluster, on a transport with multicast.
type listeningFounder struct {
	*Host
	now       rules.Time
	overheard uint64
	registers [rules.Places]rules.Register
}

func newListeningFounder() *listeningFounder {
	f := &listeningFounder{now: rules.Time(time.Hour), Host: NewHost(protocol.HostConfig{Config: protocol.Config{
		Cluster: "tofu", Self: rules.Peer{Name: "a", RPC: "a:7746"}, Founders: []string{"a"}, Inventory: [][]string{{"a"}},
		Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: time.Second,
	}})}
	f.registers[0].Incarnation = 1
	return f
}

// bootstrapsWithin runs the founder until it bootstraps, or for the given time. If beats is set, the founder overhears
// a heartbeat once per interval. It receives the given input in every step.
func (f *listeningFounder) bootstrapsWithin(d time.Duration, heartbeats bool, in protocol.HostInput) bool {
	in.Registers, in.Tallies = &f.registers, new([rules.Levels]*rules.Tally)
	for step, end := 1, f.now.Add(d); f.now.Before(end); step, f.now = step+1, f.now.Add(protocol.OverhearEvery) {
		if heartbeats && step%2 == 0 {
			f.overheard++
		}
		f.Overhear(f.now, f.overheard)
		if slices.ContainsFunc(f.Step(f.now, in).Events, func(e protocol.Event) bool { return e.Kind == protocol.EventBootstrapped }) {
			return true
		}
	}
	return false
}

func TestFounderWaitsForDuplicateToStop(t *testing.T) {
	f := newListeningFounder()
	if f.bootstrapsWithin(time.Minute, true, protocol.HostInput{}) {
		t.Fatal("the founder bootstraps next to a duplicate")
	}
	if s := f.Status(f.now, &f.registers).Group; s.AwaitingCode != awaiting.DuplicateCluster {
		t.Errorf("the founder awaits %q, with the code %q", s.Awaiting, s.AwaitingCode)
	}
	if !f.bootstrapsWithin(3*time.Second, false, protocol.HostInput{}) {
		t.Error("the founder still waits after the duplicate has stopped")
	}
}

func TestFounderBootstrapsWithoutDuplicate(t *testing.T) {
	member := &protocol.Message{
		Kind: protocol.MessageJoin, Cluster: "tofu", From: rules.Peer{Name: "b", RPC: "b:7746", Incarnation: 2},
		Instance: 1, Holds: true,
	}
	for name, c := range map[string]struct {
		heartbeats bool
		in         protocol.HostInput
	}{
		"the network is quiet":                 {false, protocol.HostInput{}},
		"the frames are from its own cluster":  {true, protocol.HostInput{Message: member}},
		"the operator abandons the other side": {true, protocol.HostInput{Command: protocol.CommandAbandon, Abandon: 1}},
	} {
		if !newListeningFounder().bootstrapsWithin(3*time.Second, c.heartbeats, c.in) {
			t.Errorf("%s, but the founder does not bootstrap", name)
		}
	}
}

// TestLiveGroupPreventsBootstrap checks that a founder does not bootstrap while a member of its own group answers, even
// if a majority of the founders is ready and no seat answers. That member shows that the previous instance is still
// running.
func TestLiveGroupPreventsBootstrap(t *testing.T) {
	for _, heard := range []bool{false, true} {
		c := protocol.Config{
			Cluster: "story", Self: fixture.Peer("a", 0), Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 2 * time.Second,
			Founders: []string{"a", "b", "c"}, Contacts: []string{"b:7746", "m:7746"},
		}
		h := NewHost(protocol.HostConfig{Config: c, Top: 1})
		var registers [rules.Places]rules.Register
		for p := range registers {
			registers[p].Incarnation = uint64(1 + p)
		}
		ready := &protocol.Message{
			Kind: protocol.MessageState, Cluster: "story", Level: 1, From: fixture.Peer("b", 9), State: &record.BootstrapState{QuietMS: 60_000},
		}
		member := &protocol.Message{
			Kind: protocol.MessageAnswer, Cluster: "story", Instance: 3, From: fixture.Peer("m", 8),
			Answer: &protocol.Answer{Status: protocol.AnswerWaiting},
		}
		proposed := false
		for since := time.Duration(0); since < 3*c.FoundWait; since += c.Interval {
			messages := []*protocol.Message{ready}
			if heard {
				messages = append(messages, member)
			}
			for _, m := range messages {
				out := h.Step(rules.Time(time.Hour+since),
					protocol.HostInput{Registers: &registers, Tallies: new([rules.Levels]*rules.Tally), Message: m})
				for i := range out.Messages {
					proposed = proposed || out.Messages[i].Message.Kind == protocol.MessagePropose
				}
			}
		}
		if proposed == heard {
			t.Errorf("a member of the group answers: %v; the founder proposes an instance: %v", heard, proposed)
		}
	}
}

// TestFounderEndsGroupOfEarlierInstance covers a group whose daemons were down for all of instance 3. If the founder
// stayed in that group, it could neither restart instance 3 nor begin another.
func TestFounderEndsGroupOfEarlierInstance(t *testing.T) {
	for held, want := range map[uint32]bool{2: true, 3: false} {
		h := NewHost(protocol.HostConfig{Top: 1, Config: protocol.Config{
			Cluster: "story", Self: fixture.Peer("a", 0), Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 2 * time.Second,
			Founders: []string{"a", "b", "c"}, Record: record.InstanceRecord{Instance: 3, Generation: 1, Epoch: 5},
		}})
		registers := [rules.Places]rules.Register{{State: rules.RegisterJoining, Instance: held, Incarnation: 1}}
		step := func(after time.Duration, m *protocol.Message) protocol.HostOutput {
			in := protocol.HostInput{Registers: &registers, Tallies: new([rules.Levels]*rules.Tally), Message: m}
			return h.Step(rules.Time(time.Hour+after), in)
		}
		step(0, nil)
		out := step(h.cfg.FoundWait, &protocol.Message{
			Kind: protocol.MessageAnswer, Cluster: "story", Instance: held, From: fixture.Peer("m", 8),
			Answer: &protocol.Answer{Status: protocol.AnswerWaiting},
		})
		vacates := slices.ContainsFunc(out.Operations, func(c rules.Operation) bool { return c.Kind == rules.OperationVacate })
		tells := slices.ContainsFunc(step(h.cfg.FoundWait, nil).Messages, func(e protocol.Envelope) bool {
			return e.To == "m:7746" && e.Message.Kind == protocol.MessageState && e.Message.State.Record.Instance == 3
		})
		if vacates != want || tells != want {
			t.Errorf("in instance %d, the founder gives up its register: %v, and tells the group of instance 3: %v", held, vacates, tells)
		}
	}
}

// TestStatusCountsWaitingNodes checks that a founder without a cluster counts each waiting node once, until the node
// stops asking. A node that the founder answers shows the same count. Missing founders are listed by name instead.
func TestStatusCountsWaitingNodes(t *testing.T) {
	for top := range uint8(2) {
		host := func(name string) *waitingHost {
			w := &waitingHost{h: NewHost(protocol.HostConfig{Top: top, Config: protocol.Config{
				Cluster: "story", Self: fixture.Peer(name, 0), Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: 10 * time.Second,
				Founders: []string{"a", "b", "c"}, Contacts: []string{"a:7746", "b:7746", "c:7746"},
			}})}
			for p := range w.registers {
				w.registers[p].Incarnation = uint64(1 + p)
			}
			return w
		}
		founder, other := host("a"), host("m")
		now := rules.Time(time.Hour)
		ask := func(name string) {
			m := &protocol.Message{Kind: protocol.MessageJoin, Cluster: "story", From: fixture.Peer(name, 7)}
			for _, l := range founder.step(now, m) {
				if l.Message.Kind == protocol.MessageAnswer && name == "m" {
					other.step(now, &l.Message)
				}
			}
		}
		want := func(n int, suffix string) {
			t.Helper()
			for _, w := range []*waitingHost{founder, other} {
				s := w.h.Status(now, &w.registers)
				text := "no cluster yet: 1 of 3 founders have answered, 2 missing: b,c" + suffix
				if s.Waiting != n || s.Group.Reason() != awaiting.Founders.Reason(text) {
					t.Errorf("top level %d: %s reports %d waiting nodes and %q, want %d and %q",
						top, w.h.cfg.Self.Name, s.Waiting, s.Group.Awaiting, n, text)
				}
			}
		}
		period := founder.h.cfg.ContactCycle()
		for range 3 {
			for i := range 611 {
				ask(fmt.Sprintf("n%03d", i))
			}
			ask("b")
			ask("m")
			now = now.Add(period / 2)
		}
		ask("m")
		want(612, "; nodes waiting: 612")
		now = now.Add(2 * period)
		ask("m") // The other nodes' requests have expired.
		want(1, "; nodes waiting: 1")
		ask("n001")
		now = now.Add(period)
		ask("n002")
		ask("m")
		want(3, "; nodes waiting: 3")
	}
}

// waitingHost is a host that never hears from enough founders to bootstrap a cluster.
type waitingHost struct {
	h         *Host
	registers [rules.Places]rules.Register
}

// step delivers m to the host, followed by the messages that the host sends to itself. It returns the messages for
// other hosts.
func (w *waitingHost) step(now rules.Time, m *protocol.Message) (messages []protocol.Envelope) {
	for {
		out := w.h.Step(now, protocol.HostInput{Registers: &w.registers, Tallies: new([rules.Levels]*rules.Tally), Message: m})
		if messages, m = append(messages, out.Messages...), nil; len(w.h.inbox) == 0 {
			return messages
		}
	}
}

// TestRunningInstanceIsNotAbandoned covers a founder that cannot reach a leader that other nodes follow. Its status
// must name that leader, and it must abandon the instance only if the operator forces it.
func TestRunningInstanceIsNotAbandoned(t *testing.T) {
	h := NewHost(protocol.HostConfig{Config: protocol.Config{
		Cluster: "story", Self: fixture.Peer("a", 5), Interval: 100 * time.Millisecond,
		Rounds: 5, FoundWait: 2 * time.Second, Founders: []string{"a", "b"},
	}})
	registers := [rules.Places]rules.Register{{Incarnation: 5}}
	now := rules.Time(time.Hour)
	step := func(in protocol.HostInput) (refused string) {
		in.Registers, in.Tallies = &registers, new([rules.Levels]*rules.Tally)
		now = now.Add(10 * time.Millisecond)
		for _, e := range h.Step(now, in).Events {
			if e.Kind == protocol.EventRefused {
				refused = e.Why
			}
		}
		return refused
	}
	stateWithLeader := func(leader string) *protocol.Message {
		m := &protocol.Message{
			Kind: protocol.MessageState, Cluster: "story", From: fixture.Peer("c", 7), Instance: 3, State: &record.BootstrapState{Register: 3},
		}
		if leader != "" {
			m.Answer = &protocol.Answer{Status: protocol.AnswerMember, Why: leader}
		}
		return m
	}
	const lacks = "an answer from d, the leader of instance 3, followed by c"
	step(protocol.HostInput{})
	step(protocol.HostInput{Message: stateWithLeader("d")})
	status := h.Status(now, &registers)
	if awaits := status.Group.Reason(); awaits != awaiting.LeaderUnreachable.Reason(lacks) {
		t.Errorf("the founder awaits %q, want %q", awaits, lacks)
	}
	if why := step(protocol.HostInput{Command: protocol.CommandAbandon, Abandon: 3}); !strings.Contains(why, lacks) ||
		h.nodes[0].ForTest().Founder.Abandoned != 0 {
		t.Errorf("the founder abandoned instance %d with the refusal %q, want only a refusal that names the leader",
			h.nodes[0].ForTest().Founder.Abandoned, why)
	}
	step(protocol.HostInput{Message: stateWithLeader("")}) // c has lost its leader
	h.nodes[0].ForTest().Founder.Reset()                   // The founder gets a slot, but may never be admitted.
	step(protocol.HostInput{Message: stateWithLeader("")})
	if why := step(protocol.HostInput{Command: protocol.CommandAbandon, Abandon: 3}); !strings.Contains(why, lacks) {
		t.Errorf("the refusal during a possible election is %q, want one that names the leader", why)
	}
	now = now.Add(protocol.FreshFor)
	if why := step(protocol.HostInput{Command: protocol.CommandAbandon, Abandon: 2}); why != "" || h.nodes[0].ForTest().Founder.Abandoned != 2 {
		t.Errorf("the founder abandoned instance %d, want 2; refusal: %q", h.nodes[0].ForTest().Founder.Abandoned, why)
	}
	step(protocol.HostInput{Message: stateWithLeader("d")})
	if why := step(protocol.HostInput{Command: protocol.CommandAbandon, Abandon: 3, Force: true}); why != "" ||
		h.nodes[0].ForTest().Founder.Abandoned != 3 {
		t.Errorf("the founder abandoned instance %d, want 3; refusal: %q", h.nodes[0].ForTest().Founder.Abandoned, why)
	}
}
