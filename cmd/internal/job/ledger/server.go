package ledger

import (
	"bufio"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/policy"
)

const (
	// messageMax is the length limit, in bytes, of a line between a guard and its launcher.
	messageMax = 16 << 10
	// greetingTimeout limits the wait for the first request on a connection.
	greetingTimeout = 10 * time.Second
	// writeTimeout limits each write to a guard.
	writeTimeout = time.Minute
	// strangersMin is the number of connections without a request that a launcher keeps, besides one for each node.
	strangersMin = 64
	// farewellTimeout limits how long a launcher tries to notify its guards that it exits.
	farewellTimeout = time.Second
	// retryTime is the time between two attempts to accept or to open a connection.
	retryTime = 500 * time.Millisecond
)

// request is one line from a guard to its launcher. The launcher answers with one reply on a line, and sends another
// whenever the ledger changes.
type request struct {
	policy.Sync
	Proof string `json:"proof"` // Proof is the result of prove for a guard.
	Guard string `json:"guard"` // Guard is a random ID, which stays the same if the guard connects again.
	Node  string `json:"node"`  // Node is the guard's node, under its name in Rollcall or in the job.
	// Addresses lists the addresses of the guard's host if the guard takes ssh sessions for ranks.
	Addresses []netip.Addr `json:"addresses,omitempty"`
}

// reply is one line from a launcher to a guard.
type reply struct {
	policy.Ledger
	ownSessions
	Proof string `json:"proof"` // Proof is the result of prove for a launcher.
}

// prove returns the text with which one end of a guard's connection shows that it knows the job's secret. The two ends
// differ, so a program that has taken over the launcher's port cannot answer with what the guard has sent.
func prove(secret, guard string, sender policy.Role) string {
	mac := hmac.New(sha256.New, []byte(secret))
	fmt.Fprintf(mac, "%d %s", sender, guard)
	return hex.EncodeToString(mac.Sum(nil))
}

// Server is the ledger of a launcher. It serves a policy.Registry to the job's guards over TCP.
type Server struct {
	Addresses []string       // Addresses lists where the guards can connect.
	Secret    string         // Secret admits a guard.
	positions map[string]int // positions maps each name of a node to its index.
	began     time.Time
	// strangersMax is the length limit of strangers, so that other programs cannot use up the launcher's descriptors.
	strangersMax int
	writers      sync.WaitGroup
	// GuardExits receives a value when a guard exits before the launcher does. It holds at most one value.
	GuardExits chan struct{}

	mutex       sync.Mutex
	registry    *policy.Registry
	ownView     func(now time.Duration) policy.View // ownView returns a view whose only node is the launcher's.
	published   policy.Ledger                       // published is the summary that the guards were last sent.
	sessions    map[*session]bool
	connections map[string]int // connections counts the open connections of each guard.
	strangers   []net.Conn     // strangers lists the connections that have sent no request yet, oldest first.
	outgoing    connectionTable
}

// session is the connection of a guard.
type session struct {
	conn      net.Conn
	proof     string       // proof is the launcher's proof for this guard.
	addresses []netip.Addr // addresses is from the guard's first request.
	changed   chan struct{}
	writing   sync.Mutex
}

// Launcher describes the wrapper that keeps a Server.
type Launcher struct {
	Config policy.Config
	// SlurmNames maps the index of each node that belongs to the Slurm job to its name there.
	SlurmNames map[int]string
	Host       string // Host is the address of the launcher's node on Rollcall's network.
	// View returns a view whose only node is the launcher's.
	View func(now time.Duration) policy.View
}

// Serve listens on a free port until ctx is done.
func Serve(ctx context.Context, l Launcher) (*Server, error) {
	// Keepalive probes would end the connections of a job that is only paused.
	listener, err := (&net.ListenConfig{KeepAlive: -1}).Listen(ctx, "tcp", ":0")
	if err != nil {
		return nil, fmt.Errorf("listen for the job's guards: %w", err)
	}
	context.AfterFunc(ctx, func() { listener.Close() })
	v := &Server{
		Secret: rand.Text(), positions: map[string]int{}, began: time.Now(), registry: policy.NewRegistry(l.Config),
		sessions: map[*session]bool{}, connections: map[string]int{}, strangersMax: strangersMin + len(l.Config.Nodes),
		ownView: l.View, GuardExits: make(chan struct{}, 1),
	}
	v.published = v.registry.Summary()
	for i, name := range l.SlurmNames {
		v.positions[name] = i
	}
	for i, n := range l.Config.Nodes {
		v.positions[n.Name] = i
	}
	// The host name may lead over another network than Rollcall's, which keeps the job running if only that one fails.
	port := strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
	v.Addresses = []string{net.JoinHostPort(l.Host, port)}
	if hostname, err := os.Hostname(); err == nil {
		v.Addresses = append(v.Addresses, net.JoinHostPort(hostname, port))
	}
	go v.accept(ctx, listener)
	return v, nil
}

func (v *Server) accept(ctx context.Context, listener net.Listener) {
	for {
		if conn, err := listener.Accept(); err == nil {
			v.addStranger(conn)
			go v.serve(&session{conn: conn, changed: make(chan struct{}, 1)})
		} else if !interruptible.Sleep(ctx, retryTime) {
			return
		}
	}
}

// addStranger closes the oldest stranger if there are too many. A guard sends its request immediately, so idle
// connections do not keep it out.
func (v *Server) addStranger(conn net.Conn) {
	v.mutex.Lock()
	defer v.mutex.Unlock()
	v.strangers = append(v.strangers, conn)
	if len(v.strangers) > v.strangersMax {
		v.strangers[0].Close()
		v.strangers = v.strangers[1:]
	}
}

func (v *Server) removeStranger(conn net.Conn) {
	v.mutex.Lock()
	defer v.mutex.Unlock()
	v.strangers = slices.DeleteFunc(v.strangers, func(c net.Conn) bool { return c == conn })
}

func (v *Server) serve(s *session) {
	defer s.conn.Close()
	lines := bufio.NewScanner(s.conn)
	lines.Buffer(nil, messageMax)
	_ = s.conn.SetReadDeadline(time.Now().Add(greetingTimeout))
	r, ok := v.read(lines)
	v.removeStranger(s.conn)
	s.proof, s.addresses = prove(v.Secret, r.Guard, policy.Launcher), r.Addresses
	if !ok || !v.open(s, r.Guard) {
		return
	}
	_ = s.conn.SetReadDeadline(time.Time{})
	guard := r.Guard
	for ; ok; r, ok = v.read(lines) {
		v.write(s, v.answer(guard, r))
	}
	// A connection that timed out does not show that the guard has exited.
	v.close(s, guard, lines.Err() == nil || errors.Is(lines.Err(), syscall.ECONNRESET))
}

func (v *Server) read(lines *bufio.Scanner) (r request, ok bool) {
	ok = lines.Scan() && json.Unmarshal(lines.Bytes(), &r) == nil
	return r, ok && hmac.Equal([]byte(r.Proof), []byte(prove(v.Secret, r.Guard, policy.Guard)))
}

// write sends a snapshot. It closes the connection after an error, and the guard then connects again and asks.
func (v *Server) write(s *session, snapshot policy.Ledger) {
	s.writing.Lock()
	defer s.writing.Unlock()
	v.mutex.Lock()
	own := v.outgoing.sessionsTo(s.addresses)
	v.mutex.Unlock()
	_ = s.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	if json.NewEncoder(s.conn).Encode(reply{snapshot, own, s.proof}) != nil {
		s.conn.Close()
	}
}

// open registers a session. It returns false if the launcher is exiting.
func (v *Server) open(s *session, guard string) bool {
	v.mutex.Lock()
	defer v.mutex.Unlock()
	if v.published.Ended {
		return false
	}
	v.sessions[s] = true
	v.connections[guard]++
	v.writers.Go(func() { v.notify(s) })
	return true
}

func (v *Server) close(s *session, guard string, hasExited bool) {
	v.mutex.Lock()
	defer v.mutex.Unlock()
	delete(v.sessions, s)
	close(s.changed)
	v.connections[guard]--
	if v.connections[guard] == 0 && hasExited {
		delete(v.connections, guard)
		v.registry.Drop(guard, v.observe())
		if !v.published.Ended && len(v.GuardExits) < cap(v.GuardExits) { // The mutex excludes other senders.
			v.GuardExits <- struct{}{}
		}
	}
}

// notify sends the summary to a guard after each change.
func (v *Server) notify(s *session) {
	for range s.changed {
		v.mutex.Lock()
		summary := v.published
		v.mutex.Unlock()
		summary.Unasked = true
		v.write(s, summary)
		if summary.Ended {
			return
		}
	}
}

// publish notifies the guards if the summary has changed. The caller must hold the mutex.
func (v *Server) publish() {
	now, before := v.registry.Summary(), v.published
	if now.Plan.Restarts == before.Plan.Restarts && now.Stopping == before.Stopping && now.Ended == before.Ended && now.Poll == before.Poll {
		return
	}
	v.published = now
	v.notifyAll()
}

// AddConnections marks the launcher's host as shared, and notifies the guards of the job's new connections.
func (v *Server) AddConnections(open []proctree.Connection) {
	v.mutex.Lock()
	defer v.mutex.Unlock()
	isFirst := v.outgoing == nil
	if isFirst {
		v.outgoing = connectionTable{}
	}
	if v.outgoing.add(open) || isFirst {
		v.notifyAll()
	}
}

// notifyAll wakes notify for each guard. The caller must hold the mutex.
func (v *Server) notifyAll() {
	for s := range v.sessions {
		select {
		case s.changed <- struct{}{}:
		default:
		}
	}
}

func (v *Server) answer(guard string, r request) policy.Ledger {
	v.mutex.Lock()
	defer v.mutex.Unlock()
	defer v.publish()
	node, known := v.positions[r.Node]
	if !known {
		node = -1
	}
	return v.registry.Answer(guard, node, r.Sync, v.observe())
}

// observe shows the current view to the registry, and returns the time. The caller must hold the mutex.
func (v *Server) observe() time.Duration {
	now := time.Since(v.began)
	v.registry.Observe(v.ownView(now), now)
	return now
}

// Sync carries out a request of the launcher itself. It never fails.
func (v *Server) Sync(_ context.Context, s *policy.Sync) (*policy.Ledger, error) {
	v.mutex.Lock()
	defer v.mutex.Unlock()
	defer v.publish()
	return v.registry.Sync(*s, v.observe()), nil
}

// Unguarded returns the nodes of a plan that have no guard.
func (v *Server) Unguarded(p *policy.Plan) []int {
	snapshot, _ := v.Sync(context.Background(), &policy.Sync{})
	return slices.DeleteFunc(snapshot.Unguarded, func(i int) bool { return !p.Uses(i) })
}

// End notifies the guards that the launcher exits.
func (v *Server) End() {
	v.mutex.Lock()
	v.registry.End()
	v.publish()
	for s := range v.sessions {
		defer time.AfterFunc(farewellTimeout, func() { s.conn.Close() }).Stop()
	}
	v.mutex.Unlock()
	v.writers.Wait()
}
