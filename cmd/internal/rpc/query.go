package rpc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

// Route is an RPC that a Server answers. Only clients with a current cluster key reach its handler.
type Route struct {
	Pattern string // Pattern is the method and the path, in the syntax of http.ServeMux.
	Handler http.HandlerFunc
}

// Query defines both ends of a request with arguments of type A and a JSON response of type D. To add a query, declare
// one of these, give its Route to the Server, and call Send.
type Query[A, D any] struct {
	Path        string
	ResponseMax int64 // ResponseMax is the size limit of a response, in bytes.

	// Params and Body encode the arguments as URL parameters and as a body. Either may be nil.
	Params func(A) url.Values
	Body   func(A) ([]byte, error)
	// BodyMax is the size limit of the body, in bytes. The query is a GET if BodyMax is 0, and otherwise a POST.
	BodyMax int64

	// Repeatable is set if a POST may arrive twice. Any other POST needs a new connection.
	Repeatable bool

	// Parse decodes the arguments on the server, which returns its error with status 400. It is nil if A is None.
	Parse func(*http.Request) (A, error)

	// ErrorStatus is the status with which the server returns the error of an answer. The default is 409.
	ErrorStatus int
}

// None is the type of the arguments or the response of a query that has none.
type None struct{}

func (q *Query[A, D]) method() string {
	if q.BodyMax > 0 {
		return http.MethodPost
	}
	return http.MethodGet
}

// Send sends the query to a peer. It returns either a document or an error.
func (q *Query[A, D]) Send(ctx context.Context, s *Sender, to string, args A) (*D, error) {
	address := "https://" + to + q.Path
	if q.Params != nil {
		address += "?" + q.Params(args).Encode()
	}
	var body io.Reader
	if q.Body != nil {
		text, err := q.Body(args)
		if err != nil {
			return nil, fmt.Errorf("encode the request for %s: %w", address, err)
		}
		body = bytes.NewReader(text)
	}
	r, err := http.NewRequestWithContext(ctx, q.method(), address, body)
	if err != nil {
		return nil, fmt.Errorf("query %s: %w", to, err)
	}
	return roundTrip[D](s, request{Request: r, responseMax: q.ResponseMax, repeatable: r.Method == http.MethodGet || q.Repeatable})
}

// Route returns the server's end of the query, which computes each response with answer.
func (q *Query[A, D]) Route(answer func(context.Context, A) (*D, error)) Route {
	return Route{q.method() + " " + q.Path, func(w http.ResponseWriter, r *http.Request) {
		if q.BodyMax > 0 {
			r.Body = http.MaxBytesReader(w, r.Body, q.BodyMax)
		}
		var args A
		var err error
		if q.Parse != nil {
			if args, err = q.Parse(r); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
		}
		d, err := answer(r.Context(), args)
		if err != nil {
			http.Error(w, err.Error(), cmp.Or(q.ErrorStatus, http.StatusConflict))
			return
		}
		reply(w, d)
	}}
}

// BodyOf decodes the JSON body of a query.
func BodyOf[B any](r *http.Request) (*B, error) {
	body := new(B)
	return body, json.NewDecoder(r.Body).Decode(body)
}

// Elements unwraps the result of a query whose response is a list.
func Elements[E any](list *[]E, err error) ([]E, error) {
	if err != nil {
		return nil, err
	}
	return *list, nil
}

// roundTrip sends r and decodes the JSON response.
func roundTrip[D any](s *Sender, r request) (*D, error) {
	response, err := s.do(r)
	if err != nil {
		return nil, err // The error already names the method and the address.
	}
	to := r.URL.Host
	if response.StatusCode != http.StatusOK {
		why, _ := io.ReadAll(io.LimitReader(response.Body, errorTextMax))
		return nil, fmt.Errorf("query %s: %s: %s", to, response.Status, bytes.TrimSpace(why))
	}
	d := new(D)
	if err := json.NewDecoder(response.Body).Decode(d); err != nil {
		return nil, fmt.Errorf("read the response from %s: %w", to, err)
	}
	return d, nil
}

// Upgrade sends a request for another protocol on a new connection, and returns that connection. If the peer refuses,
// the error is the peer's own text.
func (s *Sender) Upgrade(r *http.Request) (io.ReadWriteCloser, error) {
	ctx, to, deadline := r.Context(), r.URL.Host, time.Now().Add(sendTimeout)
	c, err := s.connect(ctx, to, forRequest, deadline)
	if err != nil {
		return nil, fmt.Errorf("query %s: %w", to, err)
	}
	response, usable, err := c.roundTrip(request{Request: r, responseMax: errorTextMax}, deadline)
	if usable && response.StatusCode == http.StatusSwitchingProtocols {
		return c, nil
	}
	c.abort()
	if err = cmp.Or(context.Cause(ctx), err); err != nil {
		return nil, fmt.Errorf("query %s: %w", to, err)
	}
	why, _ := io.ReadAll(io.LimitReader(response.Body, errorTextMax))
	return nil, errors.New(string(bytes.TrimSpace(why)))
}

// authenticated wraps serve so that it rejects clients without a current cluster key.
func (s *Server) authenticated(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if _, err := s.Identity.peerName(r.TLS); err != nil {
			w.Header().Set("Connection", "close")
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		serve(w, r)
	}
}

func reply(w http.ResponseWriter, document any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(document) // The client may have disconnected.
}
