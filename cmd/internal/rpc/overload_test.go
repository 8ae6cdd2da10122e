package rpc

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/tests/must"
)

func (in *inbound) size(p pool) int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.pools[p].len()
}

// exhaust makes a rate limit reject everything for the rest of the test, as if a crowd used it up.
func (r *rateLimit) exhaust() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next = time.Now().Add(time.Hour)
}

// releasedClient behaves like the sender of release 0.3: it asks for no priority and keeps its connection.
func releasedClient(t *testing.T, id *Identity, from string) *http.Client {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	transport := &http.Transport{TLSClientConfig: id.clientTLS(), DialContext: d.DialContext}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: time.Minute}
}

func postJoin(c *http.Client, address string) error {
	r, err := http.NewRequest(http.MethodPost, "https://"+address+Path, strings.NewReader(join(hello("cn002"))))
	if err != nil {
		return err
	}
	r.Header.Set(inlineHeader, ownVersion)
	answer, err := c.Do(r)
	if err != nil {
		return err
	}
	return answer.Body.Close()
}

func TestRateLimitAdmitsABurstAndThenTheRate(t *testing.T) {
	var r rateLimit
	now := time.Now()
	count := func() (immediate, delayed int) {
		for {
			switch wait, ok := r.reserve(now); {
			case !ok:
				return immediate, delayed
			case wait > 0:
				delayed++
			default:
				immediate++
			}
		}
	}
	if immediate, delayed := count(); immediate != handshakeBurst || delayed != handshakeRate/2 {
		t.Errorf("admitted %d immediately and %d with a delay", immediate, delayed)
	}
	now = now.Add(time.Second)
	if immediate, delayed := count(); immediate+delayed != handshakeRate {
		t.Errorf("admitted %d in the next second, want %d", immediate+delayed, handshakeRate)
	}
}

func TestPriorityHandshakesBypassTheRateLimit(t *testing.T) {
	k := key.Generate()
	founder, other := newTestPeer(t, k, "cn001"), newTestPeer(t, k, "cn002")
	founder.SetContacts([]string{"127.0.0.3:7746"})
	founder.SetRosters(protocol.PlaceRosters{Rosters: []*rules.Roster{{Entries: []rules.Entry{{Peer: rules.Peer{
		RPC:   "127.0.0.4:7746",
		Rails: []rules.Endpoint{{UDP: netip.MustParseAddrPort("127.0.0.4:1")}, {UDP: netip.MustParseAddrPort("127.0.0.5:1")}},
	}}}}}})
	founder.server.rate.exhaust()

	err := other.call(t.Context(), founder.address, &payload{message: hello("cn002")})
	if _, needsOperator := explain(err); !errors.Is(err, syscall.ECONNRESET) || needsOperator {
		t.Errorf("a waiting node got %v, want a reset that blames neither keys nor clocks", err)
	}
	ask := hello("cn002")
	ask.Kind = protocol.MessageAsk
	if err := other.call(t.Context(), founder.address, &payload{message: ask}); err != nil {
		t.Fatalf("a founder at an unknown address: %v", err)
	}
	<-founder.taken
	for role, from := range map[string]string{"contact": "127.0.0.3", "member": "127.0.0.4", "member on its second rail": "127.0.0.5"} {
		if err := postJoin(releasedClient(t, other.identity, from), founder.address); err != nil {
			t.Fatalf("a released %s: %v", role, err)
		}
		<-founder.taken
	}
	founder.SetRosters(protocol.PlaceRosters{})
	if err := postJoin(releasedClient(t, other.identity, "127.0.0.4"), founder.address); err == nil {
		t.Error("a former member still has priority")
	}
}

func TestContactConfiguredByNameGetsPriority(t *testing.T) {
	k := key.Generate()
	founder, other := newTestPeer(t, k, "cn001"), newTestPeer(t, k, "cn002")
	founder.server.rate.exhaust()
	ask := hello("cn001")
	ask.Kind = protocol.MessageAsk
	must.Do(t, founder.call(t.Context(), strings.Replace(other.address, "127.0.0.1", "localhost", 1), &payload{message: ask}))
	must.Do(t, postJoin(releasedClient(t, other.identity, "127.0.0.1"), founder.address))
}

func TestIdleOutsidersAreEvictedAndPriorityConnectionsStay(t *testing.T) {
	k := key.Generate()
	founder, other := newTestPeer(t, k, "cn001"), newTestPeer(t, k, "cn002")
	other.KeepConnections(other.address, []string{founder.address})
	other.Flush()
	outsiders := poolMax[poolIdle] + 20
	for range outsiders {
		must.Do(t, postJoin(releasedClient(t, other.identity, "127.0.0.2"), founder.address))
		<-founder.taken
	}
	table := &founder.server.inbound
	must.Await(t, time.Minute, "all requests have ended", func() bool { return table.size(poolBusy) == 0 })
	if idle := table.size(poolIdle); idle != poolMax[poolIdle] {
		t.Errorf("%d idle connections, want %d", idle, poolMax[poolIdle])
	}
	must.Await(t, time.Minute, "evicted connections are closed", func() bool { return founder.open.Load() == int64(poolMax[poolIdle]+1) })
	must.Do(t, other.call(t.Context(), founder.address, &payload{message: hello("cn002")}))
	if n := founder.accepted.Load(); n != int64(outsiders+1) {
		t.Errorf("accepted %d connections, want %d: the persistent one was evicted", n, outsiders+1)
	}
}

func TestStalledHandshakesBlockNoCallerAndEnd(t *testing.T) {
	t.Parallel()
	k := key.Generate()
	founder, other := newTestPeer(t, k, "cn001"), newTestPeer(t, k, "cn002")
	for range 5 * poolMax[poolNew] { // more than the 1,024 connections at which release 0.3 stops accepting
		c, err := net.Dial("tcp", founder.address)
		must.Do(t, err)
		defer c.Close()
		_, err = c.Write([]byte{22}) // the first byte of a ClientHello
		must.Do(t, err)
	}
	must.Do(t, other.call(t.Context(), founder.address, &payload{message: hello("cn002")}))
	if n := founder.server.inbound.size(poolNew); n > poolMax[poolNew] {
		t.Errorf("%d connections wait for a ClientHello, want at most %d", n, poolMax[poolNew])
	}
	must.Await(t, time.Minute, "only the working connection is open", func() bool { return founder.open.Load() == 1 })
}

// hungDaemons returns listeners whose kernel accepts connections that nothing reads.
func hungDaemons(t *testing.T, count int) (listeners []net.Listener) {
	for range count {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must.Do(t, err)
		t.Cleanup(func() { l.Close() })
		listeners = append(listeners, l)
	}
	return listeners
}

func TestHungDestinationsDelayNoOther(t *testing.T) {
	k := key.Generate()
	a, b := newTestPeer(t, k, "cn001"), newTestPeer(t, k, "cn002")
	answer := hello("cn001")
	answer.Kind, answer.Answer = protocol.MessageAnswer, &protocol.Answer{Status: protocol.AnswerIdle}
	leave := hello("cn001")
	leave.Kind = protocol.MessageLeave
	const members = 40 // more than the 32 calls that release 0.3 runs at a time
	hung := hungDaemons(t, members+replyOutboxesMax+20)
	for i, l := range hung {
		if i < members {
			a.Send(protocol.Envelope{To: l.Addr().String(), Message: leave})
		} else {
			a.Send(protocol.Envelope{To: l.Addr().String(), Message: answer})
		}
	}
	a.mu.Lock()
	if priority, replies := a.outboxes.priority.len(), a.outboxes.replies.len(); priority != members || replies != replyOutboxesMax {
		t.Errorf("%d priority and %d reply outboxes, want %d and %d", priority, replies, members, replyOutboxesMax)
	}
	a.mu.Unlock()
	a.Send(protocol.Envelope{To: b.address, Message: leave})
	must.Await(t, time.Minute, "the healthy daemon has its message", func() bool { return len(b.taken) > 0 })
	if why, _ := a.LastError(hung[0].Addr().String()); why != "" {
		t.Errorf("the message arrived only after a call to a hung daemon had ended: %s", why)
	}
}

func TestHandshakeEndsWithItsMessage(t *testing.T) {
	t.Parallel()
	hung := hungDaemons(t, 1)[0]
	sender := NewSender(identity(t, key.Generate(), "tofu", "cn002"), zerolog.Nop())
	defer sender.Close()
	sender.Send(protocol.Envelope{To: hung.Addr().String(), Message: hello("cn002")})
	c, err := hung.Accept()
	must.Do(t, err)
	defer c.Close()
	must.Do(t, c.SetDeadline(time.Now().Add(time.Minute)))
	if _, err := io.Copy(io.Discard, c); err != nil {
		t.Errorf("the sender did not close its socket: %v", err)
	}
}

func TestHeardDestinationIsCalledImmediately(t *testing.T) {
	k := key.Generate()
	a, b := newTestPeer(t, k, "cn001"), newTestPeer(t, k, "cn002")
	box, _ := a.outboxes.open(a.context, b.address, false)
	box.failures, box.began = 1, time.Now().Add(time.Hour)
	a.Send(protocol.Envelope{To: b.address, Message: hello("cn001")})
	if p, wait := a.next(box); p != nil || wait <= 0 {
		t.Fatal("the message does not wait for the backoff")
	}
	a.ReceivedFrom(&rules.Peer{RPC: b.address})
	must.Await(t, time.Minute, "the message has arrived", func() bool { return len(b.taken) > 0 })
}

func TestJoinIsAnsweredWithoutASecondConnection(t *testing.T) {
	k := key.Generate()
	founder, node := newTestPeer(t, k, "cn001"), newTestPeer(t, k, "cn002")
	founder.answers.Store(&protocol.Message{
		Kind: protocol.MessageAnswer, Cluster: "tofu", From: hello("cn001").From, Answer: &protocol.Answer{Why: "wait"},
	})
	m := hello("cn002")
	m.From.RPC = node.address
	node.Send(protocol.Envelope{To: founder.address, Message: m})
	if got := <-node.taken; got.Answer.Why != "wait" || node.accepted.Load() != 0 {
		t.Errorf("got %+v over %d new connections, want none", got.Answer, node.accepted.Load())
	}
}

func TestInlineAnswerIsChecked(t *testing.T) {
	k := key.Generate()
	founder, node := newTestPeer(t, k, "cn001"), newTestPeer(t, k, "cn002")
	for name, change := range map[string]func(*protocol.Message){
		"another sender":  func(m *protocol.Message) { m.From.Name = "cn003" },
		"another cluster": func(m *protocol.Message) { m.Cluster = "miso" },
		"invalid":         func(m *protocol.Message) { m.Answer = nil },
	} {
		answer := protocol.Message{Kind: protocol.MessageAnswer, Cluster: "tofu", From: hello("cn001").From, Answer: &protocol.Answer{}}
		change(&answer)
		founder.answers.Store(&answer)
		if err := node.call(t.Context(), founder.address, &payload{message: hello("cn002")}); err == nil || len(node.taken) > 0 {
			t.Errorf("%s: the answer was accepted", name)
		}
	}
}

// TestSenderWithoutReceiverDropsInlineAnswer covers a renamed node, which leaves through a sender of its own. If it
// hears no heartbeats meanwhile, it sends joins to ask whether it is still a member.
func TestSenderWithoutReceiverDropsInlineAnswer(t *testing.T) {
	k := key.Generate()
	founder := newTestPeer(t, k, "cn001")
	founder.answers.Store(&protocol.Message{
		Kind: protocol.MessageAnswer, Cluster: "tofu", From: hello("cn001").From, Answer: &protocol.Answer{Status: protocol.AnswerRemoved},
	})
	sender := NewSender(identity(t, k, "tofu", "cn002"), zerolog.Nop())
	defer sender.Close()
	must.Do(t, sender.call(t.Context(), founder.address, &payload{message: hello("cn002")}))
}
