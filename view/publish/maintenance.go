package publish

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"rollcall/view"
)

// Expected is an operator's announcement that nodes will be unavailable until a given time. If such a node is out of
// the view, its state is view.Planned until the announcement ends.
type Expected struct {
	Until time.Time `json:"until"`
	Why   string    `json:"why"`
	By    string    `json:"by"` // the user and node that made the announcement, such as root@cn001
	At    time.Time `json:"at"` // when the announcement was made

	// Outage is true if the operator announced a network outage. The nodes are expected to keep running, so nothing
	// irreversible may be done to them until the announcement ends.
	Outage bool `json:"outage,omitempty"`

	// UntilBack is true if the announcement ends for each node when that node is back. Until is then a century away.
	UntilBack bool `json:"until_back,omitempty"`
}

// ExpectedNodes is one announcement together with the nodes that it covers.
type ExpectedNodes struct {
	Nodes []string `json:"nodes"`
	Expected

	// Finding is the ID of the finding that the announcement acknowledges. Nodes is then empty.
	Finding string `json:"finding,omitempty"`
}

// Expectation is a request to make or withdraw a maintenance announcement. A new announcement must give a reason in
// Why.
type Expectation struct {
	Nodes []string      `json:"nodes"`
	For   time.Duration `json:"for_ns"` // the duration, starting now; 0 withdraws the announcement
	Why   string        `json:"why"`
	Force bool          `json:"force"` // whether to proceed even if the cluster would lose its quorum

	// Outage makes this the announcement of a network outage, or its end. It leaves announcements that the same nodes
	// will be down as they are.
	Outage bool `json:"outage,omitempty"`

	// Finding makes this the acknowledgment of the finding with this ID, or its end. Nodes must then be empty.
	Finding string `json:"finding,omitempty"`

	// UntilBack makes the announcement last for each node until that node is a member again after a reboot. For must
	// then be 0. The announcement also ends for a node that is a member 15 minutes later, or at any time after that.
	// A node that is out of the view already needs no reboot. The daemon refuses the request if it costs the quorum.
	UntilBack bool `json:"until_back,omitempty"`
}

// These are the limits of an Expectation. ExpectMax is the longest duration.
const (
	ExpectMax = 366 * 24 * time.Hour
	WhyMax    = 500 // maximum length of the reason, in bytes
)

// Validate returns an error if the request is incomplete or exceeds a limit.
func (o *Expectation) Validate() error {
	switch {
	case o.Finding != "" && (len(o.Nodes) > 0 || o.Outage):
		return fmt.Errorf("an acknowledgment names only a finding: omit the nodes and the outage")
	case len(o.Nodes) == 0 && o.Finding == "":
		return fmt.Errorf("no nodes: name the nodes that the announcement is about")
	case o.For < 0 || o.For > ExpectMax:
		return fmt.Errorf("invalid duration %v: give at most %v, for example 2h", o.For, ExpectMax)
	case o.UntilBack && (o.For != 0 || o.Outage || o.Finding != ""):
		return fmt.Errorf("an announcement that lasts until the nodes are back has no duration, and is neither an outage nor an acknowledgment")
	case (o.For > 0 || o.UntilBack) && strings.TrimSpace(o.Why) == "":
		return fmt.Errorf("no reason: say why the nodes will be away, or why the finding is accepted")
	case len(o.Why) > WhyMax:
		return fmt.Errorf("the reason is %d bytes long, the limit is %d", len(o.Why), WhyMax)
	case !utf8.ValidString(o.Why) || strings.ContainsFunc(o.Why, unicode.IsControl):
		return fmt.Errorf("invalid reason %.80q: give a single line of text", o.Why)
	}
	return nil
}

// Expected returns the maintenance and outage announcements that have not ended.
func (c *Client) Expected(ctx context.Context) ([]ExpectedNodes, error) {
	list, err := get[[]ExpectedNodes](ctx, c, "expected")
	if err != nil {
		return nil, err
	}
	return *list, nil
}

// Expect makes or withdraws an announcement on all nodes, and returns warnings for the operator. It needs the same
// permission as Do.
func (c *Client) Expect(ctx context.Context, o Expectation) (warnings []string, err error) {
	text, err := json.Marshal(o)
	if err != nil {
		return nil, fmt.Errorf("encode the announcement: %w", err)
	}
	body, err := c.call(ctx, http.MethodPost, "expect", text)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	var a struct {
		Warnings []string `json:"warnings"`
	}
	if err := json.NewDecoder(body).Decode(&a); err != nil {
		return nil, c.wrapError(ctx, "read the response of", err)
	}
	return a.Warnings, nil
}

// Expect marks the members that are expected to be down. Such a member is planned while it is out of the view.
func (d *Document) Expect(expected func(name string) *Expected) {
	d.plan(func(m *Member) bool {
		m.Expected = expected(m.Name)
		return m.Expected != nil
	})
}

// ExpectOutage marks the members with an announced network outage. Such a member is planned while it is out of the
// view.
func (d *Document) ExpectOutage(outage func(name string) *Expected) {
	d.plan(func(m *Member) bool {
		m.Outage = outage(m.Name)
		return m.Outage != nil
	})
}

// plan calls mark for each member, and shows a marked member as planned if it is out of the view.
func (d *Document) plan(mark func(*Member) bool) {
	for i := range d.Members {
		if m := &d.Members[i]; mark(m) && (m.State == view.Gone || m.State == view.Left || m.State == view.Absent) {
			m.State = view.Planned
		}
	}
	d.Counts = Count(d.Members)
}
