package publish

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A Client wraps these errors. Test for them with errors.Is.
var (
	// No daemon is listening on the socket, or the connection broke.
	ErrUnreachable = errors.New("daemon unreachable")
	ErrTimeout     = errors.New("timeout") // The context's deadline passed.
)

// ErrorDocument is the body of every error response.
type ErrorDocument struct {
	Error string `json:"error"`
}

// APIError is an error response from the daemon.
type APIError struct {
	// Status is the HTTP status code, for example 400 (bad request), 403 (not permitted), 404 (not found) or 409 (not
	// possible now).
	Status int
	// Message describes the problem and usually its remedy. Its wording can change between releases.
	Message string
}

func (e *APIError) Error() string { return e.Message }

// maxResponseBytes limits the size of a response that a client reads. A view of 63,488 members fits.
const maxResponseBytes = 64 << 20

// restartWait is the time within which a restarted daemon usually listens again.
const restartWait = time.Second

// Client sends requests to a daemon's Unix socket. It keeps no connection open between calls, and is safe for
// concurrent use.
type Client struct {
	socket           string
	http             http.Client
	reconnectTimeout time.Duration // how long a stream waits for the daemon to return; 0 disables all retries
	isInquiring      bool          // whether queries make the daemon ask the groups
}

// NewClient returns a client for the daemon that listens on the given socket. An empty path selects the same socket as
// for Open. The client does not connect until it is used.
func NewClient(socket string) *Client {
	return newClient(socketOrDefault(socket), 0)
}

// Patient returns a client for the same socket that tolerates restarts of the daemon. If no daemon is listening, each
// call waits for up to one second, or for within if that is shorter. Watch, Follow and Hosted reconnect, and fail only
// if the daemon stays away or responds with status 503 for the duration within. After reconnecting, Follow repeats no
// event and skips none that the new daemon has.
func (c *Client) Patient(within time.Duration) *Client {
	patient := newClient(c.socket, within)
	patient.isInquiring = c.isInquiring
	return patient
}

func newClient(socket string, reconnectTimeout time.Duration) *Client {
	c := &Client{socket: socket, reconnectTimeout: reconnectTimeout}
	c.http.Transport = &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			for began := time.Now(); ; {
				conn, err := dialDaemon(ctx, socket)
				if !isNotListening(err) || time.Since(began) >= min(reconnectTimeout, restartWait) {
					return conn, err
				}
				select {
				case <-ctx.Done():
				case <-time.After(reconnectInterval):
				}
			}
		},
	}
	return c
}

// isNotListening reports whether err means that no process listens on the socket.
func isNotListening(err error) bool {
	return errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED)
}

// View returns the current view.
func (c *Client) View(ctx context.Context) (*Document, error) {
	return get[Document](ctx, c, "view")
}

// Group returns the group with the given name or number. An empty string selects the local node's group.
func (c *Client) Group(ctx context.Context, which string) (*GroupDocument, error) {
	return get[GroupDocument](ctx, c, "group?group="+url.QueryEscape(which))
}

// Tree returns a summary of all groups.
func (c *Client) Tree(ctx context.Context) (*TreeDocument, error) {
	return get[TreeDocument](ctx, c, "tree")
}

// Diff returns the changes between two epochs, which the daemon must still have in its history.
func (c *Client) Diff(ctx context.Context, from, to uint64) (*DiffDocument, error) {
	return get[DiffDocument](ctx, c, fmt.Sprintf("diff?from=%d&to=%d", from, to))
}

// Verify makes the daemon ask every other daemon for its view, and returns the comparison.
func (c *Client) Verify(ctx context.Context) (*VerifyDocument, error) {
	return get[VerifyDocument](ctx, c, "verify")
}

// Status returns the status of the local node and its daemon.
func (c *Client) Status(ctx context.Context) (*StatusDocument, error) {
	return get[StatusDocument](ctx, c, "status")
}

// Node returns everything that the daemon knows about one node. An empty name selects the local node.
func (c *Client) Node(ctx context.Context, name string) (*NodeDocument, error) {
	return get[NodeDocument](ctx, c, "node?name="+url.QueryEscape(name))
}

// Events returns the stored events whose number is greater than since, oldest first.
func (c *Client) Events(ctx context.Context, since uint64) ([]EventDocument, error) {
	d, err := get[[]EventDocument](ctx, c, "events?since="+strconv.FormatUint(since, 10))
	if err != nil {
		return nil, err
	}
	return *d, nil
}

// Stats returns the counters of the data plane and the daemon.
func (c *Client) Stats(ctx context.Context) (*StatsDocument, error) {
	return get[StatsDocument](ctx, c, "stats")
}

// Version returns the daemon's version.
func (c *Client) Version(ctx context.Context) (*VersionDocument, error) {
	return get[VersionDocument](ctx, c, "version")
}

// Do sends an operator command. It returns when the daemon has accepted the command, which may take effect later. The
// caller must be root or a member of the group "rollcall". Otherwise Do returns an APIError with status 403.
func (c *Client) Do(ctx context.Context, o Order) error {
	path := string(o.Verb)
	if o.Verb == Found {
		path += "?abandon=" + strconv.FormatUint(uint64(o.Abandon), 10)
		if o.Force {
			path += "&force=1"
		}
	}
	if o.Verb == Shutdown && o.Force {
		path += "?force=1"
	}
	if o.Verb == Leave && o.UntilStart {
		path += "?until_start=1"
	}
	if o.Verb == Readmit {
		path += "?node=" + url.QueryEscape(o.Node)
	}
	body, err := c.call(ctx, http.MethodPost, path, nil)
	if err != nil {
		return err
	}
	return body.Close()
}

func get[T any](ctx context.Context, c *Client, path string) (*T, error) {
	body, err := c.query(ctx, path)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	v := new(T)
	if err := json.NewDecoder(io.LimitReader(body, maxResponseBytes)).Decode(v); err != nil {
		return nil, c.wrapError(ctx, "read the response of", err)
	}
	return v, nil
}

// call sends a request to the given path below /v1 and returns the body of a successful response.
func (c *Client) call(ctx context.Context, method, path string, text []byte) (io.ReadCloser, error) {
	r, err := http.NewRequestWithContext(ctx, method, "http://rollcall/v1/"+path, bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("create the request for %q: %w", path, err)
	}
	return c.send(r)
}

// send sends r and returns the body of a successful response. It converts any other response to an APIError.
func (c *Client) send(r *http.Request) (io.ReadCloser, error) {
	response, err := c.http.Do(r)
	if c.reconnectTimeout > 0 && r.Method == http.MethodGet && r.Context().Err() == nil && hungUp(err) {
		response, err = c.http.Do(r) // The daemon exited before it responded, so retry with its replacement.
	}
	if err != nil {
		return nil, c.wrapError(r.Context(), "reach", err)
	}
	if response.StatusCode/100 == 2 || response.StatusCode == http.StatusSwitchingProtocols {
		return response.Body, nil
	}
	defer response.Body.Close()
	var e ErrorDocument
	b, _ := io.ReadAll(io.LimitReader(response.Body, 1<<16))
	if json.Unmarshal(b, &e) != nil || e.Error == "" {
		e.Error = fmt.Sprintf("the server at %s responded with %s; check that it is rollcalld", c.socket, response.Status)
	}
	return nil, &APIError{Status: response.StatusCode, Message: e.Error}
}

// hungUp reports whether the daemon accepted the connection but exited before it responded. The exact error depends on
// the timing, so any failure other than a timeout or a failed dial counts.
func hungUp(err error) bool {
	var failed *net.OpError
	return err != nil && !os.IsTimeout(err) && (!errors.As(err, &failed) || failed.Op != "dial")
}

// wrapError adds context to err and classifies it as a timeout, a cancellation or an unreachable daemon.
func (c *Client) wrapError(ctx context.Context, operation string, err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err
	}
	what := fmt.Sprintf("%s the daemon at %s", operation, c.socket)
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded) || os.IsTimeout(err):
		return fmt.Errorf("%s: %w", what, ErrTimeout)
	case ctx.Err() != nil:
		return fmt.Errorf("%s: %w", what, ctx.Err())
	case isNotListening(err):
		return fmt.Errorf("%s: %w: check that rollcalld is running and uses this socket (%w)", what, ErrUnreachable, cause(err))
	}
	return fmt.Errorf("%s: %w (%w)", what, ErrUnreachable, cause(err))
}

// cause strips the prefix of a network error, which would repeat the socket's path.
func cause(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	if strings.HasSuffix(err.Error(), io.ErrUnexpectedEOF.Error()) {
		return errors.New("the daemon closed the connection")
	}
	return err
}

// A client from Patient tries to reconnect every reconnectInterval. If no daemon has responded for invalidateAfter,
// Watch reports the last view as invalid.
const (
	reconnectInterval = 50 * time.Millisecond
	invalidateAfter   = 5 * time.Second
)

// Watch yields the current view, and then the latest view after each change. A slow caller skips intermediate views.
// The sequence ends when ctx is done or the daemon goes away, and its last element is the error.
//
// A client from Patient reconnects instead. If that takes more than five seconds, Watch yields the last view again with
// Valid set to false.
func (c *Client) Watch(ctx context.Context) iter.Seq2[*Document, error] {
	return func(yield func(*Document, error) bool) {
		var last *Document
		invalidated := func() *Document {
			if last == nil || !last.Valid {
				return nil
			}
			d := *last
			d.Valid, d.LeaseMS = false, 0
			return &d
		}
		for d, err := range streamLines(ctx, c, func() string { return "watch" }, invalidated) {
			if last = d; !yield(d, err) {
				return
			}
		}
	}
}

// Follow yields the stored events whose number is greater than since, and then each new event. It ends in the same way
// as Watch.
func (c *Client) Follow(ctx context.Context, since uint64) iter.Seq2[*EventDocument, error] {
	return func(yield func(*EventDocument, error) bool) {
		path := func() string { return "events?follow=1&since=" + strconv.FormatUint(since, 10) }
		for e, err := range streamLines[EventDocument](ctx, c, path, nil) {
			if err == nil {
				since = e.Number
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

// streamLines yields the lines of a streaming response, and reconnects if the client tolerates restarts. It calls path
// for every connection. If whileDown is not nil, streamLines calls it during a long disconnection and yields any
// non-nil result.
func streamLines[T any](ctx context.Context, c *Client, path func() string, whileDown func() *T) iter.Seq2[*T, error] {
	return func(yield func(*T, error) bool) {
		disconnectedAt := time.Time{} // when the last connection to a daemon ended
		for {
			body, err := c.query(ctx, path())
			if err == nil {
				stopped := false
				if stopped, err = yieldLines(ctx, c, body, yield); stopped {
					return
				}
				disconnectedAt = time.Now()
			}
			if disconnectedAt.IsZero() && isThrottled(err) {
				disconnectedAt = time.Now()
			}
			if disconnectedAt.IsZero() || time.Since(disconnectedAt) >= c.reconnectTimeout || !isRetryable(ctx, err) {
				yield(nil, err)
				return
			}
			if whileDown != nil && time.Since(disconnectedAt) >= invalidateAfter {
				if d := whileDown(); d != nil && !yield(d, nil) {
					return
				}
			}
			select {
			case <-ctx.Done():
			case <-time.After(reconnectInterval):
			}
		}
	}
}

// isRetryable reports whether err may be caused by a restart of the daemon, or by one of its limits.
func isRetryable(ctx context.Context, err error) bool {
	return ctx.Err() == nil && (errors.Is(err, ErrUnreachable) || isThrottled(err))
}

// isThrottled reports whether the daemon has refused a request because a limit was reached.
func isThrottled(err error) bool {
	refused, ok := errors.AsType[*APIError](err)
	return ok && refused.Status == http.StatusServiceUnavailable
}

// yieldLines yields each line of one response. It reports whether the caller stopped the iteration.
func yieldLines[T any](ctx context.Context, c *Client, body io.ReadCloser, yield func(*T, error) bool) (stopped bool, err error) {
	defer body.Close()
	s := bufio.NewScanner(body)
	s.Buffer(nil, maxResponseBytes)
	s.Split(wholeLines)
	for s.Scan() {
		v := new(T)
		if err := json.Unmarshal(s.Bytes(), v); err != nil {
			return false, fmt.Errorf("decode a line from the daemon at %s: %w", c.socket, err)
		}
		if !yield(v, nil) {
			return true, nil
		}
	}
	err = s.Err()
	if err == nil {
		err = io.ErrUnexpectedEOF
	}
	return false, c.wrapError(ctx, "read the stream from", err)
}

// wholeLines is a bufio.SplitFunc that drops an unterminated last line.
func wholeLines(data []byte, _ bool) (advance int, line []byte, err error) {
	if i := bytes.IndexByte(data, '\n'); i >= 0 {
		return i + 1, data[:i], nil
	}
	return 0, nil, nil
}
