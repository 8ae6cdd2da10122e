package apiserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/view/publish"
)

// Route describes one path of the API.
type Route struct {
	Method string
	Path   string
	// Params lists the query parameters that the route accepts. The Server rejects all others.
	Params []string
	// HasBody is true if requests have a body, which Handler must read with ReadBody.
	HasBody bool
	// Public allows the route to be served to unauthenticated clients on the network. Do not set it for a route that
	// changes anything, contacts every daemon, or reveals secrets such as the keys of virtual clusters.
	Public bool
	// DaemonsAsked must be set if a request contacts many daemons, and returns their number. Users pay for each.
	DaemonsAsked func(Source) int
	// Handler answers the requests of every local user. Unless the route only reads, Handler must check the permission.
	Handler func(http.ResponseWriter, *Request)
}

// Request is a request whose method and parameters fit its Route.
type Request struct {
	*http.Request
	Query url.Values

	source Source // source also asks the groups if the request has ask=1.
	server *Server
}

// AuthorizeCommand returns an error with a remedy unless the client may send operator commands.
func (r *Request) AuthorizeCommand() error { return r.server.authorizeCommand(PeerOf(r.Context())) }

// StopCharging ends the charges to the user's budget. Call it before a long wait that only trusted users can cause.
func (r *Request) StopCharging() { meterOf(r.Context()).stop() }

type peerKey struct{}

// WithPeer returns the context for the requests of a client with the given credentials.
func WithPeer(ctx context.Context, p unixsock.Peer) context.Context {
	return context.WithValue(ctx, peerKey{}, p)
}

// PeerOf returns the client of the request to which ctx belongs. If that is unknown, it returns unixsock.Anonymous.
func PeerOf(ctx context.Context) unixsock.Peer {
	if p, ok := ctx.Value(peerKey{}).(unixsock.Peer); ok {
		return p
	}
	return unixsock.Anonymous
}

// ReadBody decodes exactly one JSON value of at most limit bytes. It rejects unknown fields, because ignoring a field
// from a newer client would change the meaning of the request.
func ReadBody[T any](w http.ResponseWriter, r *http.Request, limit int64) (*T, error) {
	v := new(T)
	d := json.NewDecoder(http.MaxBytesReader(w, r.Body, limit))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return nil, fmt.Errorf("invalid request body: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("invalid request body: more than one JSON value")
	}
	return v, nil
}

// WriteJSON responds with a document.
func WriteJSON(w http.ResponseWriter, status int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		WriteError(w, http.StatusInternalServerError, "encode the response: %v", err)
		return
	}
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(b)+1))
	// The error is ignored because httptest.ResponseRecorder does not support deadlines.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(responseTimeout))
	w.WriteHeader(status)
	_, _ = w.Write(append(b, '\n'))
}

// WriteError responds with a publish.ErrorDocument.
func WriteError(w http.ResponseWriter, status int, format string, args ...any) {
	WriteJSON(w, status, publish.ErrorDocument{Error: fmt.Sprintf(format, args...)})
}

// WriteAccepted responds that the named command was accepted.
func WriteAccepted(w http.ResponseWriter, command string) {
	WriteJSON(w, http.StatusAccepted, map[string]string{"order": command})
}
