package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/host/ports"
	"rollcall/control/protocol"
	"rollcall/view/publish"
)

// Path is the path to which protocol messages are posted.
const Path = "/rpc/v1/message"

// These limits bound the resources that a client can use.
const (
	headerMax   = 4 << 10
	readTimeout = 5 * time.Second   // for the header and the body of a request
	idleTimeout = 2 * persistentFor // longer than the time for which a client keeps a persistent connection
)

// Server receives messages and answers queries from other daemons. Its function fields supply the answers.
type Server struct {
	Cluster  string
	Identity *Identity
	Views    func(context.Context, Scope) (*publish.VerifyDocument, error)
	// Change returns the event for a view change that this node led.
	Change func(context.Context, Change) (*publish.EventDocument, error)
	// Structure returns the group leaders and the top-level voters, if this node knows them.
	Structure func() (*publish.Structure, error)
	// MemberTimes returns the times at which nodes joined and left.
	MemberTimes func() (*MemberTimes, error)
	// LastError returns why RPCs to an address fail, or "" if they do not.
	LastError func(address string) (why string, cause Cause)
	// ConnectBack opens a persistent connection to a peer that has requested one.
	ConnectBack func(address string)
	Log         zerolog.Logger

	// Deliver passes a message to the daemon and must not block. Its error is returned to the client. If it returns
	// nil, the daemon must call processed once, after it has sent the messages that this one causes.
	Deliver func(m protocol.Message, processed func()) error

	// Sender is the sender of the same daemon. It knows which hosts have priority, and supplies the answers to joins.
	// If it is nil, no host has priority by its address and all answers are sent as separate messages.
	Sender *Sender

	// Announcements returns all known maintenance announcements, and LastAnnounced returns the time of the newest.
	// SpreadAnnouncements merges a peer's announcements and forwards them to a scope.
	Announcements       func() *Announcements
	LastAnnounced       func() time.Time
	SpreadAnnouncements func(context.Context, Scope, *Announcements) (*publish.VerifyDocument, error)

	// Clock reads the clock by which the daemon schedules its periodic work.
	Clock func() (*ClockReading, error)

	// Routes are the RPCs that other packages define. They must be set before Serve is called.
	Routes []Route

	inbound  inbound
	rate     rateLimit  // of low-priority handshakes
	gate     sync.Mutex // for low-priority handshakes; see gatedConn
	accepted atomic.Uint64
	rejected atomic.Uint64

	connections atomic.Uint64
}

// Connections returns the number of TCP connections that the server has accepted.
func (s *Server) Connections() uint64 { return s.connections.Load() }

// Counts returns the number of accepted messages and the number of rejected RPCs, including failed TLS handshakes.
func (s *Server) Counts() (taken, refused uint64) { return s.accepted.Load(), s.rejected.Load() }

// Listen opens a TCP listener for RPCs.
func Listen(addr string) (net.Listener, error) {
	l, err := ports.Listen(addr, prepareListener)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("listen for RPCs: %w; stop the program that uses the port (see ss -ltnp), or change the rpc setting", err)
	}
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return nil, fmt.Errorf("listen for RPCs: %w; set rpc to an address of this host, or to just a port if all nodes share the configuration file",
			err)
	}
	if err != nil {
		return nil, fmt.Errorf("listen for RPCs: %w", err)
	}
	return l, nil
}

// Serve handles RPCs on l until ctx ends. It then closes l and returns nil.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	h := &http.Server{
		Handler:        s.Handler(),
		ConnState:      s.track,
		ConnContext:    withConn,
		ReadTimeout:    readTimeout,
		WriteTimeout:   2 * readTimeout,
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: headerMax,
	}
	h.DisableGeneralOptionsHandler = true // withKeepAlive handles "OPTIONS *".
	defer h.Close()
	accepting, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := h.Serve(newAcceptor(accepting, s, l)); ctx.Err() == nil {
		return fmt.Errorf("serve RPCs at %s: %w", l.Addr(), err)
	}
	return nil
}

// Handler returns the HTTP handler for all RPCs.
func (s *Server) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+Path, func(w http.ResponseWriter, r *http.Request) {
		if code, err := s.serveMessage(w, r); err != nil {
			s.rejected.Add(1)
			http.Error(w, err.Error(), code)
		}
	})
	for _, route := range append(s.queries(), s.Routes...) {
		mux.HandleFunc(route.Pattern, s.authenticated(route.Handler))
	}
	return withVersionHeader(s.withKeepAlive(s.withAnnouncedHeader(mux)))
}

func (s *Server) serveMessage(w http.ResponseWriter, r *http.Request) (code int, err error) {
	peer, err := s.Identity.peerName(r.TLS)
	if err != nil {
		w.Header().Set("Connection", "close")
		return http.StatusForbidden, err
	}
	m, err := decode(decompress(http.MaxBytesReader(w, r.Body, protocol.MessageMax), r.Header.Get("Content-Encoding")))
	_, isLarge := errors.AsType[*http.MaxBytesError](err)
	switch {
	case isLarge, errors.Is(err, errTooLarge):
		return http.StatusRequestEntityTooLarge, fmt.Errorf("the message is larger than %d bytes", protocol.MessageMax)
	case err != nil:
		return http.StatusBadRequest, err
	case m.Cluster != s.Cluster:
		return http.StatusConflict, fmt.Errorf("the message is for cluster %.80q, but this node is in cluster %q", m.Cluster, s.Cluster)
	case m.From.Name != peer:
		return http.StatusForbidden, fmt.Errorf("the message is from %s, but the certificate belongs to %s", m.From.Name, peer)
	}
	if m.Kind == protocol.MessageJoin {
		if err := checkVersion(r.Header.Get(inlineHeader)); err != nil {
			return http.StatusBadRequest, err // Old daemons show the text of this status to the operator.
		}
	}
	s.setUnreachedHeader(w, m.From.RPC)
	if !Deferrable(&m) {
		s.promote(r)
	}
	answer, err := s.deliver(r, m)
	if err != nil {
		return http.StatusServiceUnavailable, err
	}
	s.accepted.Add(1)
	if answer != nil {
		reply(w, answer)
	} else {
		w.WriteHeader(http.StatusNoContent)
	}
	return 0, nil
}

// decode reads and validates exactly one message. It rejects unknown fields and trailing data.
func decode(r io.Reader) (m protocol.Message, err error) {
	d := json.NewDecoder(r)
	d.DisallowUnknownFields()
	if err := d.Decode(&m); err != nil {
		return m, fmt.Errorf("not a message: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		if err == nil {
			err = errors.New("more than one JSON value")
		}
		return m, fmt.Errorf("not a message: %w", err)
	}
	return m, m.Validate()
}
