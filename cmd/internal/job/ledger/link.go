package ledger

import (
	"bufio"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/policy"
)

// Link is the ledger of a guard: its connection to the launcher.
type Link struct {
	addresses []string
	proof     string                      // proof is what each reply must contain.
	timeout   time.Duration               // timeout limits each connection attempt and each request.
	deliver   func(*policy.Ledger)        // deliver receives the snapshots that the guard has not asked for.
	contacted atomic.Bool                 // contacted is true once the launcher has answered.
	own       atomic.Pointer[ownSessions] // own is from the launcher's last reply.

	mutex   sync.Mutex
	request request // request is the last request.
	// current is nil before the first answer. It stays open until another connection has replaced it, because the
	// launcher takes the end of a guard's last connection for the end of the guard.
	current *connection
	// unanswered holds the connections that got no answer before the first one did. They stay open for the same reason,
	// because a launcher that was suspended still reads their requests. AwaitContact limits their number.
	unanswered []*connection
}

type connection struct {
	net.Conn
	address string
	answers chan *policy.Ledger // answers is closed when the connection ends.
	failed  bool                // failed is true if a request got no answer, so a later answer might be outdated.
}

// NewLink returns the link of the guard on a node. It connects at the first request, and passes the snapshots that the
// guard has not asked for to deliver.
func NewLink(h *handoff.Handoff, node string, deliver func(*policy.Ledger)) *Link {
	id := rand.Text()
	l := &Link{
		addresses: h.Addresses, timeout: min(max(h.Recheck(), time.Second), 5*time.Second), deliver: deliver,
		request: request{Proof: prove(h.Secret, id, policy.Guard), Guard: id, Node: node}, proof: prove(h.Secret, id, policy.Launcher),
	}
	if h.Origins != nil {
		l.request.Addresses = LocalAddresses()
	}
	return l
}

// AwaitContact reports whether the launcher answers within the timeout. It counts short sleeps instead of reading the
// clock, so that a suspension of the job does not use the time up.
func (l *Link) AwaitContact(ctx context.Context, timeout time.Duration) bool {
	for left := timeout; left > 0 && !l.contacted.Load() && interruptible.Sleep(ctx, retryTime); {
		left -= retryTime
	}
	return l.contacted.Load()
}

// OwnsSession reports whether an ssh session from the launcher's host belongs to the job. It returns false until the
// launcher has answered.
func (l *Link) OwnsSession(session proctree.Connection) bool { return l.own.Load().contains(session) }

// Sync sends a request to the launcher, and returns the answer.
func (l *Link) Sync(ctx context.Context, s *policy.Sync) (*policy.Ledger, error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.request.Sync = *s
	if l.current != nil && !l.current.failed {
		if snapshot, err := l.ask(l.current); err == nil {
			return snapshot, nil
		}
	}
	return l.reconnect(ctx)
}

// reconnect repeats the last request on a new connection. TCP would otherwise wait up to two minutes after a long
// outage before it retransmits.
func (l *Link) reconnect(ctx context.Context) (snapshot *policy.Ledger, err error) {
	for _, address := range l.addresses {
		var conn net.Conn
		conn, err = (&net.Dialer{Timeout: l.timeout, KeepAlive: -1}).DialContext(ctx, "tcp", address)
		// A firewall can refuse a connection too, but not at an address that has worked.
		if errors.Is(err, syscall.ECONNREFUSED) && l.current != nil && l.current.address == address {
			return &policy.Ledger{Gone: true}, nil
		} else if err != nil {
			continue
		}
		c := &connection{Conn: conn, address: address, answers: make(chan *policy.Ledger, 1)}
		go l.receive(ctx, c)
		snapshot, err = l.ask(c)
		if err != nil && l.current == nil {
			l.unanswered = append(l.unanswered, c)
			continue
		} else if err != nil {
			c.Close()
			continue
		}
		for _, earlier := range l.unanswered {
			earlier.Close()
		}
		l.unanswered = nil
		if l.current != nil {
			l.current.Close()
		}
		l.current = c
		l.contacted.Store(true)
		return snapshot, nil
	}
	return nil, fmt.Errorf("reach the job's launcher at %v: %w", l.addresses, err)
}

func (l *Link) ask(c *connection) (*policy.Ledger, error) {
	c.failed = true
	_ = c.SetWriteDeadline(time.Now().Add(l.timeout))
	if err := json.NewEncoder(c).Encode(l.request); err != nil {
		return nil, err
	}
	select {
	case snapshot, ok := <-c.answers:
		if !ok {
			return nil, errors.New("the connection was closed")
		}
		c.failed = false
		return snapshot, nil
	case <-time.After(l.timeout):
		return nil, fmt.Errorf("no answer within %v", l.timeout)
	}
}

// receive reads a connection until it ends. It then finds out whether the launcher has exited.
func (l *Link) receive(ctx context.Context, c *connection) {
	lines := bufio.NewScanner(c)
	lines.Buffer(nil, messageMax)
	for lines.Scan() {
		var r reply
		if json.Unmarshal(lines.Bytes(), &r) != nil || !hmac.Equal([]byte(r.Proof), []byte(l.proof)) {
			break
		}
		l.own.Store(&r.ownSessions)
		snapshot := &r.Ledger
		if snapshot.Unasked {
			l.deliver(snapshot)
			continue
		}
		select {
		case c.answers <- snapshot:
		default:
		}
	}
	close(c.answers)
	for !l.replace(ctx, c) && interruptible.Sleep(ctx, retryTime) {
	}
}

// replace reports whether a connection that has ended needs no further attempt to replace it.
func (l *Link) replace(ctx context.Context, ended *connection) bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.current != ended {
		return true
	}
	snapshot, err := l.reconnect(ctx)
	if err == nil {
		snapshot.Unasked = true
		l.deliver(snapshot)
	}
	return err == nil
}
