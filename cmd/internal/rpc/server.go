package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"rollcall/control"
	"rollcall/view/publish"
)

// Path is where messages are posted.
const Path = "/rpc/v1/message"

// Limits of what others may cost this daemon.
const (
	headerMax   = 4 << 10
	readTimeout = 5 * time.Second // for the header and the body of a request
	idleTimeout = 2 * standingFor // a minute in earlier versions
)

// Server takes messages from other daemons.
type Server struct {
	Cluster   string
	Identity  *Identity
	Held      func(context.Context, Scope) (*publish.VerifyDocument, error)
	Led       func(context.Context, Change) (*publish.EventDocument, error) // the record of a change that this node led
	Structure func() (*publish.Structure, error)                            // above the groups, if known here
	Since     func() (*Since, error)                                        // since when others are here
	Machines  func(context.Context, Scope) []publish.MachineReport          // of this host
	Bridge    func() []netip.Addr                                           // this host has at the bridge of its machines
	Console   func(context.Context, string) (io.ReadWriteCloser, error)     // of a machine of this host
	Disks     publish.DiskManager                                           // the retained disks of this host
	Unreached func(address string) (why string)                             // a daemon cannot be called; empty: it can
	KeepBack  func(address string)                                          // to a daemon that asks for a connection
	Log       zerolog.Logger

	// Take passes a message to the daemon and must not block. Its error is returned to the caller. If it returns nil, the
	// daemon must call processed once, after it has sent the messages that this one causes.
	Take func(m control.Message, processed func()) error

	// Sender is the sender of the same daemon. It knows which hosts have priority, and supplies the answers to joins. If
	// it is nil, no host has priority by its address and all answers are sent as separate messages.
	Sender *Sender

	// Which nodes are expected to be down: all that is known here, when the last of it was said, and what others tell.
	Expected     func() *Expected
	Heard        func() time.Time
	TakeExpected func(context.Context, Scope, *Expected) (*publish.VerifyDocument, error)

	inbound inbound
	rate    rateLimit  // of low-priority handshakes
	gate    sync.Mutex // for low-priority handshakes; see gatedConn
	taken   atomic.Uint64
	refused atomic.Uint64
}

// Counts tells how many messages were taken, and how many calls were refused, those
// without the cluster's key among them.
func (s *Server) Counts() (taken, refused uint64) { return s.taken.Load(), s.refused.Load() }

// Listen opens the daemon's TCP address.
func Listen(addr string) (net.Listener, error) {
	l, err := (&net.ListenConfig{Control: sleepThroughKnocks}).Listen(context.Background(), "tcp", addr)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("listen for daemons: %w; stop the program that has the port (see: ss -ltnp) or set another rpc", err)
	}
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return nil, fmt.Errorf("listen for daemons: %w; set rpc to an address of this host, or to a port alone where all nodes have the same configuration", err)
	}
	if err != nil {
		return nil, fmt.Errorf("listen for daemons: %w", err)
	}
	return l, nil
}

// Serve answers on l until ctx ends; then it closes l and returns nil.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	h := &http.Server{
		Handler:        s.Handler(),
		ConnState:      s.track,
		ConnContext:    withConn,
		ReadTimeout:    readTimeout,
		WriteTimeout:   2 * readTimeout,
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: headerMax,
		ErrorLog:       log.New(io.Discard, "", 0),
	}
	h.DisableGeneralOptionsHandler = true // see touched
	defer h.Close()
	accepting, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := h.Serve(newAcceptor(accepting, s, l)); ctx.Err() == nil {
		return fmt.Errorf("serve daemons at %s: %w", l.Addr(), err)
	}
	return nil
}

// Handler is the server without its connections.
func (s *Server) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+Path, func(w http.ResponseWriter, r *http.Request) {
		if code, err := s.message(w, r); err != nil {
			s.refused.Add(1)
			http.Error(w, err.Error(), code)
		}
	})
	mux.HandleFunc("GET "+HeldPath, s.known(s.held))
	mux.HandleFunc("GET "+ChangePath, s.known(s.change))
	mux.HandleFunc("GET "+StructurePath, s.known(s.structure))
	mux.HandleFunc("GET "+SincePath, s.known(s.since))
	mux.HandleFunc("GET "+MachinesPath, s.known(s.machines))
	mux.HandleFunc("GET "+BridgePath, s.known(s.bridge))
	mux.HandleFunc("GET "+DisksPath, s.known(s.disks))
	mux.HandleFunc("POST "+DisksPath, s.known(s.changeDisk))
	mux.HandleFunc("GET "+ConsolePath, s.known(s.console))
	mux.HandleFunc("GET "+ExpectedPath, s.known(s.expected))
	mux.HandleFunc("POST "+ExpectedPath, s.known(s.tellExpected))
	return s.touched(s.telling(mux))
}

func (s *Server) message(w http.ResponseWriter, r *http.Request) (code int, err error) {
	peer, err := s.Identity.peerName(r.TLS)
	if err != nil {
		w.Header().Set("Connection", "close")
		return http.StatusForbidden, err
	}
	m, err := decode(unpack(http.MaxBytesReader(w, r.Body, control.MessageMax), r.Header.Get("Content-Encoding")))
	var large *http.MaxBytesError
	switch {
	case errors.As(err, &large), errors.Is(err, errLarge):
		return http.StatusRequestEntityTooLarge, fmt.Errorf("message of more than %d bytes", control.MessageMax)
	case err != nil:
		return http.StatusBadRequest, err
	case m.Cluster != s.Cluster:
		return http.StatusConflict, fmt.Errorf("message for cluster %.80q, this is %q", m.Cluster, s.Cluster)
	case m.From.Name != peer:
		return http.StatusForbidden, fmt.Errorf("message of %s under the certificate of %s", m.From.Name, peer)
	}
	s.tellBack(w, m.From.RPC)
	if !Deferrable(&m) {
		s.promote(r)
	}
	answer, err := s.take(r, m)
	if err != nil {
		return http.StatusServiceUnavailable, err
	}
	s.taken.Add(1)
	if answer != nil {
		reply(w, answer)
	} else {
		w.WriteHeader(http.StatusNoContent)
	}
	return 0, nil
}

// decode reads one valid message and nothing else.
func decode(r io.Reader) (m control.Message, err error) {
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
