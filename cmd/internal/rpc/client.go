package rpc

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"io"
	"math"
	"net/http"
	"net/url"
	"sync"
	"time"
)

// request is an HTTP request to another daemon.
type request struct {
	*http.Request
	why         purpose
	responseMax int64 // responseMax is the size in bytes at which the body of the response is cut off.
	// repeatable is set if the request may arrive twice. Only such a request uses an idle connection, because the peer
	// may have closed that connection.
	repeatable bool
}

// do sends a request, and reads the whole response within sendTimeout. The caller need not close the response's body.
// Every error is a *url.Error, which names the method and the address.
//
// All work happens in the caller's goroutine. An http.Transport would pass each request through two more goroutines,
// and would keep them, their buffers and a timer for every idle connection.
func (s *Sender) do(r request) (*http.Response, error) {
	response, err := s.exchange(r, time.Now().Add(sendTimeout))
	if err != nil {
		return nil, &url.Error{Op: r.Method, URL: r.URL.String(), Err: cmp.Or(context.Cause(r.Context()), err)}
	}
	s.readAnnouncedHeader(r.URL.Host, response)
	return response, nil
}

// exchange sends a request on an idle connection. It opens a new connection if there is none, or if that one is broken.
// An idle connection is also broken if the peer has retired the key with which it was opened.
func (s *Sender) exchange(r request, deadline time.Time) (*http.Response, error) {
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	to := r.URL.Host
	c := s.outbound.begin(to, r.repeatable, time.Now())
	defer s.outbound.end(to)
	if c == nil {
		return s.exchangeOnNew(r, deadline)
	}
	response, err := s.exchangeOn(c, r, deadline)
	isRejected := err == nil && response.StatusCode == http.StatusForbidden
	if err == nil && !isRejected || r.Context().Err() != nil || !time.Now().Before(deadline) {
		return response, err
	}
	s.outbound.closeTo(to) // The other connections to this peer are probably broken too.
	if r.GetBody != nil {
		r.Body, _ = r.GetBody() // This cannot fail for a body in memory.
	}
	repeated, err := s.exchangeOnNew(r, deadline)
	if err != nil && isRejected {
		return response, nil // The rejection states its reason, whereas a failed handshake does not.
	}
	return repeated, err
}

// exchangeOnNew sends a request on a new connection.
func (s *Sender) exchangeOnNew(r request, deadline time.Time) (*http.Response, error) {
	c, err := s.connect(r.Context(), r.URL.Host, r.why, deadline)
	if err != nil {
		return nil, err
	}
	return s.exchangeOn(c, r, deadline)
}

// exchangeOn sends a request on c, and then either keeps c as an idle connection or closes it.
func (s *Sender) exchangeOn(c *outboundConn, r request, deadline time.Time) (*http.Response, error) {
	response, reusable, err := c.roundTrip(r, deadline)
	if !reusable {
		c.abort()
		return response, err
	}
	to, now := r.URL.Host, time.Now()
	s.outbound.keep(to, c, r.why, s.persistent.has(to, now), now)
	return response, nil
}

// outboundConn is a connection to another daemon. It carries one request at a time.
type outboundConn struct {
	*tls.Conn
	state     tls.ConnectionState
	limited   io.LimitedReader // limited reads from Conn, and limits the size of a response's header.
	reader    *bufio.Reader    // reader reads from limited.
	dialedAt  time.Time
	idleSince time.Time
}

// readBuffer is the size of a connection's read buffer, in bytes. It is small because TLS buffers its input too.
const readBuffer = 256

// writers holds write buffers, which a connection needs only while it writes a request.
var writers = sync.Pool{New: func() any { return bufio.NewWriter(nil) }}

func newOutboundConn(secured *tls.Conn, dialedAt time.Time) *outboundConn {
	c := &outboundConn{Conn: secured, state: secured.ConnectionState(), limited: io.LimitedReader{R: secured}, dialedAt: dialedAt}
	c.reader = bufio.NewReaderSize(&c.limited, readBuffer)
	return c
}

// Read returns the data that follows the last response.
func (c *outboundConn) Read(b []byte) (int, error) { return c.reader.Read(b) }

// abort closes the connection without a TLS alert, so that it never waits for the peer.
func (c *outboundConn) abort() { c.NetConn().Close() }

// roundTrip writes a request and reads the response. It also reports whether the connection remains usable.
func (c *outboundConn) roundTrip(r request, deadline time.Time) (response *http.Response, reusable bool, err error) {
	stop := context.AfterFunc(r.Context(), c.abort)
	defer stop()
	_ = c.SetDeadline(deadline) // This fails only if the connection is closed, and then the read fails too.
	defer c.SetDeadline(time.Time{})

	// A peer that rejects the certificate or the request may stop reading, and only its response gives the reason.
	unsent := c.writeRequest(r.Request)
	response, complete, err := c.readResponse(r)
	if err != nil {
		return nil, false, err
	}
	return response, unsent == nil && complete && !response.Close && stop(), nil
}

func (c *outboundConn) writeRequest(r *http.Request) error {
	w := writers.Get().(*bufio.Writer)
	defer writers.Put(w)
	w.Reset(c.Conn)
	defer w.Reset(nil)
	return cmp.Or(r.Write(w), w.Flush())
}

// readResponse reads a response into memory, and reports whether its body was within the request's limit.
func (c *outboundConn) readResponse(r request) (response *http.Response, complete bool, err error) {
	c.limited.N = headerMax
	if response, err = http.ReadResponse(c.reader, r.Request); err != nil {
		return nil, false, err
	}
	c.limited.N, response.TLS = math.MaxInt64, &c.state
	if response.Body == http.NoBody {
		return response, true, nil
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, r.responseMax))
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, int64(len(body)) < r.responseMax, err
}
