package calls

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"rollcall/control"
)

// What sending may take.
const (
	dialTimeout  = time.Second
	sendTimeout  = 5 * time.Second  // of one message, all told
	keepAlive    = 20 * time.Second // shorter than any server's idleTimeout, so that it never hangs up first
	outboxMax    = 32               // messages that wait for one destination
	outboxesMax  = 2 * control.Slots
	parallel     = 32 // calls at once
	complaintMax = 256
)

// Sender sends messages, each once and without a promise that it arrives: those for one
// destination in the order given, while a destination that does not answer holds up no
// other. What does not fit its queue is dropped.
type Sender struct {
	// Heard is told when a daemon that answered heard last which nodes are expected to be down. Set it before the first
	// call; nil: nobody wants to know.
	Heard func(from string, at time.Time)

	client   http.Client
	lasting  http.Client // for messages to daemons to which connections stand
	standing standing
	context  context.Context
	cancel   context.CancelFunc
	log      zerolog.Logger
	slots    chan struct{}
	done     sync.WaitGroup
	ways     ways
	attempts attempts
	failing  failing
	deaf     failing // this daemon is to them

	mu       sync.Mutex
	outboxes map[string]*outbox

	sent   atomic.Uint64
	failed atomic.Uint64
	knocks atomic.Int64 // sockets that they may have open
}

// outbox holds the messages for one destination.
type outbox struct{ messages []control.Message }

// NewSender returns a sender that shows the identity. Close ends it.
func NewSender(id *Identity, log zerolog.Logger) *Sender {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Sender{
		context:  ctx,
		cancel:   cancel,
		log:      log.Sample(&zerolog.LevelSampler{WarnSampler: &zerolog.BurstSampler{Burst: 5, Period: time.Minute}}),
		slots:    make(chan struct{}, parallel),
		outboxes: map[string]*outbox{},
	}
	s.client, s.lasting = s.connect(id, keepAlive), s.connect(id, standingFor)
	return s
}

// connect returns a client whose connections are let go of that long after their last use.
func (s *Sender) connect(id *Identity, idle time.Duration) http.Client {
	return http.Client{
		Timeout: sendTimeout,
		Transport: &listening{s, &http.Transport{
			DialTLSContext:      s.dial(id),
			IdleConnTimeout:     idle,
			MaxIdleConnsPerHost: 1,
			MaxIdleConns:        outboxesMax,
			DisableCompression:  true,
		}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// Know takes in by which rails a peer's daemon can be called: where its address does not answer, the
// others are tried.
func (s *Sender) Know(p *control.Peer) { s.ways.know(p) }

// CalledBy is Know for a peer whose message has just come: what waits for its host to answer waits no longer.
func (s *Sender) CalledBy(p *control.Peer) {
	s.Know(p)
	s.attempts.calledBy(p.RPC, time.Now())
}

// dial opens connections with the keys held at that moment, by the first way that leads anywhere.
func (s *Sender) dial(id *Identity) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := s.attempts.connect(ctx, address, func(ctx context.Context) (net.Conn, error) {
			return s.ways.dial(ctx, network, address)
		})
		if err != nil {
			return nil, err
		}
		secured := tls.Client(c, id.clientTLS())
		if err := secured.HandshakeContext(ctx); err != nil {
			c.Close()
			return nil, err
		}
		return secured, nil
	}
}

// Reconnect lets go of connections that stand, for after a change of the keys.
func (s *Sender) Reconnect() {
	s.client.CloseIdleConnections()
	s.lasting.CloseIdleConnections()
}

// Counts tells how many messages got through and how many did not.
func (s *Sender) Counts() (sent, failed uint64) { return s.sent.Load(), s.failed.Load() }

// Failing lists the addresses that cannot be called of late.
func (s *Sender) Failing() []Failing { return s.failing.list() }

// Send queues a message and returns at once. The roster it may point to must not change.
func (s *Sender) Send(l control.Envelope) {
	s.mu.Lock()
	defer s.mu.Unlock()
	box := s.outboxes[l.To]
	switch {
	case s.context.Err() != nil:
		return
	case box == nil && len(s.outboxes) >= outboxesMax, box != nil && len(box.messages) >= outboxMax:
		s.failed.Add(1)
		return
	case box == nil:
		box = &outbox{}
		s.outboxes[l.To] = box
		s.done.Go(func() { s.deliver(l.To, box) })
	}
	box.messages = append(box.messages, l.Message)
}

// Finish returns when all that was sent has arrived, or failed to.
func (s *Sender) Finish() { s.done.Wait() }

// Close gives up what is queued and under way.
func (s *Sender) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.done.Wait()
	s.Reconnect()
}

// deliver is the courier of one destination; it ends when nothing is left to send.
func (s *Sender) deliver(to string, box *outbox) {
	for {
		m, ok := s.next(to, box)
		if !ok {
			return
		}
		select {
		case s.slots <- struct{}{}:
		case <-s.context.Done():
			return
		}
		err := s.call(to, &m)
		// the connection may be one by a dead rail
		if failed := (*url.Error)(nil); errors.As(err, &failed) && s.ways.several(to) {
			err = s.call(to, &m)
		}
		<-s.slots
		if err == nil {
			s.failing.note(to, nil)
			s.sent.Add(1)
			continue
		}
		s.failed.Add(1)
		if s.context.Err() == nil {
			s.complain(to, &m, err)
		}
	}
}

// notTaken is what a daemon answered to a message that it did not take.
type notTaken struct {
	to, why string
	status  int
}

func (e *notTaken) Error() string {
	return fmt.Sprintf("call %s: %d %s: %s", e.to, e.status, http.StatusText(e.status), e.why)
}

// complain tells of a message that did not get through.
func (s *Sender) complain(to string, m *control.Message, err error) {
	level := zerolog.DebugLevel
	err, wrong := explain(err)
	if wrong {
		level = zerolog.WarnLevel
	}
	s.failing.note(to, err)
	s.log.WithLevel(level).Err(err).Str("to", to).Str("kind", string(m.Kind)).Msg("message not delivered")
}

// next takes the oldest message, or closes the outbox.
func (s *Sender) next(to string, box *outbox) (control.Message, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(box.messages) == 0 {
		delete(s.outboxes, to)
		return control.Message{}, false
	}
	m := box.messages[0]
	box.messages = box.messages[1:]
	return m, true
}

// call sends a message, to a daemon of the first releases in their form.
func (s *Sender) call(to string, m *control.Message) error {
	err := s.post(to, m)
	if refused := (*notTaken)(nil); errors.As(err, &refused) && refused.status == http.StatusBadRequest {
		if first, ok := m.InFirstForm(); ok {
			return s.post(to, &first)
		}
	}
	return err
}

func (s *Sender) post(to string, m *control.Message) error {
	body, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("write message: %w", err)
	}
	body, packed := pack(body)
	r, err := http.NewRequestWithContext(s.context, http.MethodPost, "https://"+to+Path, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("call %s: %w", to, err)
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header["Idempotency-Key"] = nil // is not sent; has the message leave again where the connection was closed meanwhile
	if packed {
		r.Header.Set("Content-Encoding", "gzip")
	}
	client := &s.client
	if s.standing.has(to, time.Now()) {
		client = &s.lasting
	}
	answer, err := client.Do(r)
	if err != nil {
		return err // names method and address
	}
	defer answer.Body.Close()
	s.heedBack(to, answer)
	if answer.StatusCode == http.StatusNoContent {
		return nil
	}
	why, _ := io.ReadAll(io.LimitReader(answer.Body, complaintMax))
	return &notTaken{to, string(bytes.TrimSpace(why)), answer.StatusCode}
}

// packMin is from how many bytes on a message is packed: a content of thousands of names
// shrinks to a fraction.
const packMin = 4 << 10

// errLarge says that a packed message is larger than any may be.
var errLarge = errors.New("message is too long when unpacked")

// pack compresses what is worth it.
func pack(body []byte) (b []byte, packed bool) {
	if len(body) < packMin {
		return body, false
	}
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	_, _ = z.Write(body) // to memory
	_ = z.Close()
	return out.Bytes(), true
}

// unpack reads what pack made, and no more than a message may have, however much is promised by
// few bytes.
func unpack(r io.Reader, encoding string) io.Reader {
	if encoding != "gzip" {
		return r
	}
	return &unpacker{from: r, left: control.MessageMax}
}

type unpacker struct {
	from io.Reader
	z    *gzip.Reader
	left int
}

func (u *unpacker) Read(b []byte) (int, error) {
	if u.z == nil {
		z, err := gzip.NewReader(u.from)
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF // nothing is not what pack makes
		}
		if err != nil {
			return 0, err
		}
		u.z = z
	}
	if u.left < 0 {
		return 0, errLarge
	}
	n, err := u.z.Read(b[:min(len(b), u.left+1)])
	u.left -= n
	return n, err
}
