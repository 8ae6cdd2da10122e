package publish

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
)

// The agreed view says only which nodes are members. That a node is stale, suspect, frozen, joining, on probation or in
// quarantine is known only in its own group. A request with the parameter ask=1 makes the daemon ask the groups.

// Inquiring returns a client for the same socket whose methods View, Watch, Tree, Node and Group also report what only
// a node's own group knows, such as that the node is stale. The daemon asks the groups for each request, and every
// second during a Watch, so use it in tools for people and not on every node of a job.
func (c *Client) Inquiring() *Client {
	inquiring := *c
	inquiring.isInquiring = true
	return &inquiring
}

// inquiringPaths lists the paths below /v1 that accept the parameter ask.
var inquiringPaths = []string{"view", "watch", "tree", "node", "group"}

// query sends a GET request to the given path below /v1, and returns the body of a successful response.
func (c *Client) query(ctx context.Context, path string) (io.ReadCloser, error) {
	name, params, _ := strings.Cut(path, "?")
	if c.isInquiring && slices.Contains(inquiringPaths, name) {
		path = name + "?ask=1&" + params
	}
	return c.call(ctx, http.MethodGet, path, nil)
}
