package publish

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// The agreed view says only which nodes are members. That a node is stale, suspect, frozen, joining, on probation or in
// quarantine is known only in its own group. A request with the parameter ask=1 makes the daemon ask the groups.

// askParam is the name of that parameter.
const askParam = "ask"

// Inquirer is implemented by a Source that can ask other groups what only they know.
type Inquirer interface {
	// Inquiring returns a Source for one request, which ends with ctx. Its methods View, Tree, Node and Group add the
	// answers of the groups, and may wait briefly for them.
	Inquiring(ctx context.Context) Source
}

// forRequest returns the Server that answers a request. If the parameter ask is invalid, it responds with an error and
// returns nil.
func (s *Server) forRequest(w http.ResponseWriter, r *http.Request, query url.Values) *Server {
	switch v := query.Get(askParam); v {
	case "", "0":
		return s
	case "1":
	default:
		writeError(w, http.StatusBadRequest, "%s: invalid ask=%.80q: give 0 or 1", r.URL.Path, v)
		return nil
	}
	inquiring := *s
	if inquirer, ok := s.Source.(Inquirer); ok {
		inquiring.Source = inquirer.Inquiring(r.Context())
	}
	return &inquiring
}

// Inquiring returns a client for the same socket whose methods View, Watch, Tree, Node and Group also report what only
// a node's own group knows, such as that the node is stale. The daemon asks the groups for each request, and every
// second during a Watch, so use it in tools for people and not on every node of a job. A daemon of release 0.7 or older
// asks no group.
func (c *Client) Inquiring() *Client {
	inquiring := *c
	inquiring.isInquiring = true
	return &inquiring
}

// query sends a GET request to the given path below /v1, and returns the body of a successful response.
func (c *Client) query(ctx context.Context, path string) (io.ReadCloser, error) {
	name, params, _ := strings.Cut(path, "?")
	if c.isInquiring && slices.Contains(routes["/v1/"+name].params, askParam) {
		body, err := c.call(ctx, http.MethodGet, name+"?"+askParam+"=1&"+params, nil)
		var refused *APIError
		if !errors.As(err, &refused) || refused.Status != http.StatusBadRequest { // An older daemon refuses the parameter.
			return body, err
		}
	}
	return c.call(ctx, http.MethodGet, path, nil)
}
