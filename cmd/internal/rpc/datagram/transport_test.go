package datagram

import (
	"bytes"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	"rollcall/cmd/internal/config/key"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// network connects transports, and delivers their datagrams and replies immediately.
type network struct {
	t     *testing.T
	now   time.Time
	keys  key.Ring
	nodes []*node
	mtu   int      // mtu is the length of the longest datagram that arrives.
	wire  [][]byte // wire holds every datagram that was sent, except for replies.
}

// node is one daemon. It has two rails, so each datagram arrives twice.
type node struct {
	*Transport
	peer      *rules.Peer
	delivered []*protocol.Message
	isDeaf    bool // isDeaf is set if the node drops all datagrams, as a firewall does.
	isQueued  bool // isQueued is the result of Config.IsQueued.
}

// newNetwork returns a leader and two members.
func newNetwork(t *testing.T) (w *network, leader, a, b *node) {
	w = &network{t: t, now: time.Now(), keys: key.Ring{key.Generate()}, mtu: plane.DatagramMax}
	for i := range byte(3) {
		n := &node{peer: &rules.Peer{Name: fmt.Sprint("node", i), RPC: fmt.Sprintf("10.0.0.%d:7746", i), Incarnation: 7}}
		for rail := range byte(2) {
			n.peer.Rails = append(n.peer.Rails, rules.Endpoint{UDP: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, rail, 0, i}), 7746)})
		}
		w.nodes = append(w.nodes, n)
		w.start(n, "test")
	}
	return w, w.nodes[0], w.nodes[1], w.nodes[2]
}

// start starts or restarts the daemon of a node.
func (w *network) start(n *node, cluster string) {
	n.delivered, n.Transport = nil, New(Config{
		Cluster: cluster, Node: n.peer.Name, Keys: w.keys,
		Deliver:  func(m *protocol.Message) { n.delivered = append(n.delivered, m) },
		IsQueued: func(string) bool { return n.isQueued },
		Send: func(all []plane.Datagram) {
			for _, d := range all {
				w.wire = append(w.wire, d.Bytes)
				for range d.To {
					w.deliver(n, w.nodes[d.To[0].UDP.Addr().As4()[3]], d.Bytes)
				}
			}
		},
	})
}

func (w *network) deliver(from, to *node, b []byte) {
	if to.isDeaf || len(b) > w.mtu {
		return
	}
	if reply, _ := to.Handle(b); reply != nil {
		w.deliver(to, from, reply)
	}
}

// maintain advances the clock, calls the leader's Maintain, and returns its result.
func (w *network) maintain(after time.Duration) []string {
	w.now = w.now.Add(after)
	return w.nodes[0].Maintain([]*rules.Peer{w.nodes[1].peer, w.nodes[2].peer}, w.now)
}

func epochFrom(p *rules.Peer, seq uint64) protocol.Message {
	return protocol.Message{
		Kind: protocol.MessageGroupState, Cluster: "test", Level: 1, Group: 2, Instance: 3, Identity: 4, Running: true,
		From:       rules.Peer{Name: p.Name, RPC: p.RPC, Incarnation: p.Incarnation},
		Left:       []protocol.Leaver{{Group: 5, Slot: 6, Incarnation: 1 << 60}},
		GroupState: &protocol.GroupState{Seq: seq, Parts: 1, Root: "the-root", Table: 2, Body: []byte("the-name-of-a-node")},
	}
}

// send offers an epoch to the leader's transport, and reports whether it was sent as a datagram.
func (w *network) send(to *node, seq uint64) bool {
	defer w.nodes[0].Flush()
	return w.nodes[0].Queue(&protocol.Envelope{To: to.peer.RPC, Message: epochFrom(w.nodes[0].peer, seq)})
}

// expect fails the test unless a node has received exactly the given epochs since its start.
func (w *network) expect(n *node, want ...uint64) {
	w.t.Helper()
	var got []uint64
	for _, m := range n.delivered {
		if got = append(got, m.GroupState.Seq); !reflect.DeepEqual(*m, epochFrom(w.nodes[0].peer, m.GroupState.Seq)) {
			w.t.Errorf("%s received %+v, which differs from the epoch that was sent", n.peer.Name, m)
		}
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("%s received the epochs %v, want %v", n.peer.Name, got, want)
	}
}

func (w *network) last() []byte { return w.wire[len(w.wire)-1] }

func TestEpochArrivesOnceOnConfirmedPath(t *testing.T) {
	w, leader, a, b := newNetwork(t)
	if w.send(a, 1) {
		t.Error("an epoch was sent before the path was confirmed")
	}
	if unreached := w.maintain(0); unreached != nil || !w.send(a, 2) || !w.send(b, 2) || !w.send(a, 3) {
		t.Errorf("the paths to %v were not confirmed", unreached)
	}
	w.expect(a, 2, 3)
	w.expect(b, 2)
	if leader.Counts().Sent != 3 || a.Counts() != (Counts{Accepted: 2, Repeated: 2}) {
		t.Errorf("the leader counts %+v, and a member %+v", leader.Counts(), a.Counts())
	}
	for _, name := range []string{"node0", "the-root", "the-name-of-a-node"} {
		if bytes.Contains(slices.Concat(w.wire...), []byte(name)) {
			t.Errorf("the datagrams reveal the name %s", name)
		}
	}
}

func TestNodeThatDatagramsDoNotReachUsesRPCs(t *testing.T) {
	for name, breakPath := range map[string]func(w *network, leader, a *node){
		"firewall":      func(_ *network, _, a *node) { a.isDeaf = true },
		"no way back":   func(_ *network, leader, _ *node) { leader.isDeaf = true },
		"small MTU":     func(w *network, _, _ *node) { w.mtu = plane.DatagramMax - 1 },
		"other key":     func(_ *network, _, a *node) { a.UseKeys(key.Ring{key.Generate()}) },
		"other cluster": func(w *network, _, a *node) { w.start(a, "other") },
	} {
		for _, wasConfirmed := range []bool{false, true} {
			w, leader, a, _ := newNetwork(t)
			if wasConfirmed {
				w.maintain(0)
			}
			breakPath(w, leader, a)
			w.maintain(helloEvery)
			for range 20 {
				if !slices.Contains(w.maintain(welcomeWithin), a.peer.RPC) || w.send(a, 1) {
					t.Fatalf("%s, confirmed before = %v: the leader relies on datagrams", name, wasConfirmed)
				}
			}
			if len(w.wire) > 2*6 {
				t.Errorf("%s: %d hellos were sent to two nodes in 20 s, so they do not back off", name, len(w.wire))
			}
			w.mtu, leader.isDeaf, a.isDeaf = plane.DatagramMax, false, false
			w.start(a, "test")
			if w.maintain(helloEvery); !w.send(a, 2) {
				t.Errorf("%s: the repaired path is not used", name)
			}
			w.expect(a, 2)
		}
	}
}

func TestRequestedEpochIsSentByRPC(t *testing.T) {
	w, leader, a, _ := newNetwork(t)
	want := &protocol.Message{Kind: protocol.MessageWant, Level: 1, From: *a.peer}
	w.maintain(0)
	oldWelcome, _ := a.Handle(w.wire[0])
	leader.Observe(want)
	if w.maintain(0); w.send(a, 1) || !w.send(a, 2) {
		t.Error("after a request and a new welcome, exactly the first epoch must be sent by RPC")
	}
	leader.Observe(want)
	if _, isNew := leader.Handle(oldWelcome); isNew || w.send(a, 3) || w.send(a, 4) {
		t.Error("a welcome from before the request has confirmed the path")
	}
	w.expect(a, 2)
}

func TestRestartedDaemonGetsEpochAgain(t *testing.T) {
	w, _, a, _ := newNetwork(t)
	w.maintain(0)
	w.start(a, "test")
	w.send(a, 1)
	w.send(a, 2)
	w.expect(a, 1, 2)
}

func TestOnlySmallEpochsAreSent(t *testing.T) {
	for name, change := range map[string]func(leader *node, m *protocol.Message){
		"other kind":      func(_ *node, m *protocol.Message) { m.Kind, m.GroupState = protocol.MessageLeft, nil },
		"state of group":  func(_ *node, m *protocol.Message) { m.Level = 0 },
		"several parts":   func(_ *node, m *protocol.Message) { m.GroupState.Parts = 2 },
		"many leavers":    func(_ *node, m *protocol.Message) { m.Left = make([]protocol.Leaver, 100) },
		"unknown field":   func(_ *node, m *protocol.Message) { m.Version = 1 },
		"previous name":   func(_ *node, m *protocol.Message) { m.From.Name = "previous" },
		"follows an RPC":  func(leader *node, _ *protocol.Message) { leader.isQueued = true },
		"one byte beyond": func(_ *node, m *protocol.Message) { fill(m, plaintextMax+1) },
	} {
		w, leader, a, _ := newNetwork(t)
		w.maintain(0)
		e := protocol.Envelope{To: a.peer.RPC, Message: epochFrom(leader.peer, 1)}
		if change(leader, &e.Message); leader.Queue(&e) {
			t.Errorf("%s: the message was taken", name)
		}
	}
	w, leader, a, _ := newNetwork(t)
	w.maintain(0)
	e := protocol.Envelope{To: a.peer.RPC, Message: epochFrom(leader.peer, 1)}
	fill(&e.Message, plaintextMax)
	leader.Queue(&e)
	if leader.Flush(); len(a.delivered) != 1 || len(w.last()) != plane.DatagramMax {
		t.Errorf("the largest epoch has %d bytes, and %d epochs have arrived", len(w.last()), len(a.delivered))
	}
}

// fill pads the body of an epoch so that its plaintext has the given length.
func fill(m *protocol.Message, length int) {
	m.GroupState.Body = append(m.GroupState.Body, make([]byte, length-len(encodeEpoch(m)))...)
}

func TestDamagedOrMisdirectedDatagramOnlyCounts(t *testing.T) {
	w, _, a, b := newNetwork(t)
	w.maintain(0)
	a.isDeaf = true
	w.send(a, 1)
	epoch := w.last()
	refuse := func(n *node, what string, datagram []byte) {
		t.Helper()
		before := n.Counts().Refused
		if reply, isNew := n.Handle(datagram); reply != nil || isNew || n.Counts().Refused != before+1 {
			t.Errorf("%s: got a reply of %d bytes, new = %v, and the counts %+v", what, len(reply), isNew, n.Counts())
		}
	}
	for i := range epoch {
		flipped := slices.Clone(epoch)
		flipped[i] ^= 1
		refuse(a, fmt.Sprint("byte ", i, " changed"), flipped)
		refuse(a, fmt.Sprint("cut at ", i), epoch[:i])
	}
	refuse(a, "extended", append(slices.Clone(epoch), 0))
	refuse(b, "for another node", epoch)
	w.expect(a)
	w.expect(b)
	a.Handle(epoch)
	w.expect(a, 1)
}

func TestRepeatedDatagramsChangeNothing(t *testing.T) {
	w, leader, a, _ := newNetwork(t)
	w.maintain(0)
	w.send(a, 1)
	w.send(a, 2)
	repeatAll := func() {
		for _, b := range w.wire {
			reply, isNew := a.Handle(b)
			if _, replyIsNew := leader.Handle(reply); isNew || replyIsNew {
				t.Errorf("a repeated datagram or its reply counts as new")
			}
		}
	}
	repeatAll()
	w.expect(a, 1, 2)
	w.start(a, "test")
	w.maintain(helloEvery)
	repeatAll()
	w.expect(a)
}

func TestForgettingSendersAdmitsNoRepeat(t *testing.T) {
	w, leader, a, _ := newNetwork(t)
	for range sendersMax + 2 {
		w.start(leader, "test")
		w.maintain(0)
		w.send(a, 1)
	}
	for _, b := range w.wire {
		a.Handle(b)
	}
	if len(a.delivered) != sendersMax+2 || len(a.senders) > sendersMax {
		t.Errorf("%d epochs have arrived from %d sessions, of which %d are remembered", len(a.delivered), sendersMax+2, len(a.senders))
	}
}

func TestKeyRotationLosesNoEpoch(t *testing.T) {
	for _, leaderIsFirst := range []bool{false, true} {
		w, leader, a, _ := newNetwork(t)
		w.maintain(0)
		old, next, order := w.keys[0], key.Generate(), []*node{a, leader}
		if leaderIsFirst {
			slices.Reverse(order)
		}
		for i, ring := range []key.Ring{{old, next}, {next}} {
			for j, n := range order {
				n.UseKeys(ring)
				w.send(a, uint64(2*i+j+1))
			}
		}
		leader.UseKeys(key.Ring{old})
		w.send(a, 5)
		w.expect(a, 1, 2, 3, 4)
	}
}

func TestHellosAreSentInBatches(t *testing.T) {
	w, leader, _, _ := newNetwork(t)
	var peers []*rules.Peer
	for i := range helloBatch + 1 {
		peers = append(peers, &rules.Peer{Name: fmt.Sprint("n", i), RPC: fmt.Sprint("n:", i)})
	}
	for _, want := range []int{helloBatch, helloBatch + 1, helloBatch + 1} {
		if leader.Maintain(slices.Concat(peers, peers), w.now); len(w.wire) != want {
			t.Errorf("%d hellos were sent, want %d", len(w.wire), want)
		}
	}
}

// A restarted daemon answers a recorded epoch with a welcome, which must not make the leader send that epoch again.
func TestEpochReplayedAfterRestartIsNotSentAgain(t *testing.T) {
	w, leader, a, _ := newNetwork(t)
	w.maintain(0)
	w.send(a, 1)
	recorded := w.last()
	w.maintain(time.Second)
	w.start(a, "test")
	w.deliver(leader, a, recorded)
	w.expect(a)
}

// A node that has an epoch never asks for it, so it would show the leavers of a lost datagram as failed (G17).
func TestLateLeaversAreSentByRPC(t *testing.T) {
	w, leader, a, _ := newNetwork(t)
	w.maintain(0)
	if !w.send(a, 1) || w.send(a, 1) {
		t.Error("leavers must travel in a datagram with a new epoch, and by RPC with a repeated one")
	}
	leader.Observe(&protocol.Message{Kind: protocol.MessageWant, Level: 1, From: *a.peer})
	w.send(a, 2)
	if w.maintain(0); w.send(a, 2) {
		t.Error("leavers were sent in a datagram after their epoch was sent by RPC")
	}
	e := protocol.Envelope{To: a.peer.RPC, Message: epochFrom(leader.peer, 2)}
	if e.Message.Left = nil; !leader.Queue(&e) {
		t.Error("a repeated epoch without leavers was not taken")
	}
}

// The epoch that removes a VM host carries the whole VM table, and must not wait for a handshake with each member.
func TestLargeVMTableKeepsConnections(t *testing.T) {
	for role, handle := range map[string]func(*node, *protocol.Envelope){
		"leader":    func(n *node, e *protocol.Envelope) { n.Queue(e) },
		"successor": func(n *node, e *protocol.Envelope) { n.Observe(&e.Message) },
	} {
		w, sender, a, b := newNetwork(t)
		for i, step := range []struct{ table, connections int }{{plaintextMax, 2}, {0, 2}, {100, 0}} {
			e := protocol.Envelope{To: a.peer.RPC, Message: epochFrom(sender.peer, uint64(i+1))}
			e.Message.GroupState.Table, e.Message.GroupState.Body = step.table, make([]byte, step.table+1)
			handle(sender, &e)
			if kept := w.maintain(0); len(kept) != step.connections {
				t.Errorf("after a table of %d bytes, the %s keeps connections to %v", step.table, role, kept)
			}
			if e.To = b.peer.RPC; step.table == 0 && !sender.Queue(&e) {
				t.Errorf("the %s did not take a small epoch", role)
			}
		}
	}
}
