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
)

// query defines both ends of a request with arguments of type A and a JSON response of type D. To add a query, declare
// one of these, list it in Server.Handler, and give Sender a method that sends it.
type query[A, D any] struct {
	path        string
	responseMax int64 // responseMax is the size limit of a response, in bytes.

	// params and body encode the arguments as URL parameters and as a JSON body. Either may be nil. A query with a
	// body is a POST of at most bodyMax bytes, and any other query is a GET.
	params  func(A) url.Values
	body    func(A) any
	bodyMax int64

	// repeatable is set if a POST may arrive twice. Any other POST needs a new connection.
	repeatable bool

	// parse decodes the arguments on the server, which returns its error with status 400. It is nil if A is none.
	parse func(*http.Request) (A, error)

	// answer computes the response. The server returns its error with errorStatus, or with 409 if errorStatus is 0.
	answer      func(context.Context, *Server, A) (*D, error)
	errorStatus int
}

// none is the type of the arguments or the response of a query that has none.
type none struct{}

func (q *query[A, D]) method() string {
	if q.body != nil {
		return http.MethodPost
	}
	return http.MethodGet
}

// send sends the query to a peer. It returns either a document or an error.
func (q *query[A, D]) send(ctx context.Context, s *Sender, to string, args A) (*D, error) {
	address := "https://" + to + q.path
	if q.params != nil {
		address += "?" + q.params(args).Encode()
	}
	var body io.Reader
	if q.body != nil {
		text, err := json.Marshal(q.body(args))
		if err != nil {
			return nil, fmt.Errorf("encode the request for %s: %w", address, err)
		}
		body = bytes.NewReader(text)
	}
	r, err := http.NewRequestWithContext(ctx, q.method(), address, body)
	if err != nil {
		return nil, fmt.Errorf("query %s: %w", to, err)
	}
	return roundTrip[D](s, request{Request: r, responseMax: q.responseMax, repeatable: q.body == nil || q.repeatable})
}

// register adds the query's handler to mux. Only clients with a current cluster key get an answer.
func (q *query[A, D]) register(mux *http.ServeMux, s *Server) {
	mux.HandleFunc(q.method()+" "+q.path, s.authenticated(func(w http.ResponseWriter, r *http.Request) {
		if q.body != nil {
			r.Body = http.MaxBytesReader(w, r.Body, q.bodyMax)
		}
		var args A
		var err error
		if q.parse != nil {
			if args, err = q.parse(r); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
		}
		d, err := q.answer(r.Context(), s, args)
		if err != nil {
			http.Error(w, err.Error(), cmp.Or(q.errorStatus, http.StatusConflict))
			return
		}
		reply(w, d)
	}))
}

// bodyOf decodes the JSON body of a query.
func bodyOf[B any](r *http.Request) (*B, error) {
	body := new(B)
	return body, json.NewDecoder(r.Body).Decode(body)
}

// elements unwraps the result of a query whose response is a list.
func elements[E any](list *[]E, err error) ([]E, error) {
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
		return nil, &statusError{response.StatusCode, fmt.Sprintf("query %s: %s: %s", to, response.Status, bytes.TrimSpace(why))}
	}
	d := new(D)
	if err := json.NewDecoder(response.Body).Decode(d); err != nil {
		return nil, fmt.Errorf("read the response from %s: %w", to, err)
	}
	return d, nil
}

// statusError is a response to a query with a status other than 200.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return e.text }

// IsNotFound reports whether a peer answered a query with status 404, as a release does if it lacks the path.
func IsNotFound(err error) bool {
	var e *statusError
	return errors.As(err, &e) && e.status == http.StatusNotFound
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
