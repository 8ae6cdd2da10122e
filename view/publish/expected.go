package publish

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"rollcall/view"
)

// Expected is what an operator said of nodes that will be down for a while. One that then goes is shown as planned,
// until that time is over.
type Expected struct {
	Until time.Time `json:"until"`
	Why   string    `json:"why"`
	By    string    `json:"by"` // the user, and the node where it was said: root@cn001
	At    time.Time `json:"at"` // when it was said

	// Outage is true if the operator announced a network outage. The nodes are expected to keep running, so nothing
	// irreversible may be done to them until the announcement ends.
	Outage bool `json:"outage,omitempty"`
}

// ExpectedNodes are the nodes of which the same was said at once.
type ExpectedNodes struct {
	Nodes []string `json:"nodes"`
	Expected
}

// Expecter is a Source that can be told which nodes will be down.
type Expecter interface {
	// Expected lists what was said and is not over, the oldest first.
	Expected() []ExpectedNodes
	// Expect has every node know what o says, and returns what the operator should know of it.
	Expect(ctx context.Context, o Expectation) (warnings []string, err error)
}

// Expectation is the order to expect nodes to be down, which needs a reason, or no longer to.
type Expectation struct {
	Nodes []string      `json:"nodes"`
	For   time.Duration `json:"for_ns"` // from now on; 0: no longer
	Why   string        `json:"why"`
	Force bool          `json:"force"` // though the cluster would lose its quorum
	By    Peer          `json:"-"`     // who gave it; the Server fills it in

	// Outage makes this the announcement of a network outage, or its end. It leaves announcements that the same nodes
	// will be down as they are.
	Outage bool `json:"outage,omitempty"`
}

// Limits of an Expectation.
const (
	ExpectMax      = 366 * 24 * time.Hour
	WhyMax         = 500     // bytes
	expectationMax = 4 << 20 // … of all: the names of 63,488 nodes fit
)

// expectAnswer is the answer to an Expectation that was taken.
type expectAnswer struct {
	Order    string   `json:"order"`
	Warnings []string `json:"warnings"`
}

const expectPath = "expect"

// Validate says what is wrong with an order.
func (o *Expectation) Validate() error {
	switch {
	case len(o.Nodes) == 0:
		return fmt.Errorf("no nodes: name the nodes that the announcement is about")
	case o.For < 0 || o.For > ExpectMax:
		return fmt.Errorf("for %v: give a time of at most %v, such as 2h", o.For, ExpectMax)
	case o.For > 0 && strings.TrimSpace(o.Why) == "":
		return fmt.Errorf("no reason: say why the nodes will be away")
	case len(o.Why) > WhyMax:
		return fmt.Errorf("a reason of %d bytes: at most %d", len(o.Why), WhyMax)
	case !utf8.ValidString(o.Why) || strings.ContainsFunc(o.Why, unicode.IsControl):
		return fmt.Errorf("reason %.80q: give one line of text", o.Why)
	}
	return nil
}

// Expected asks which nodes are expected to be down, now or soon.
func (c *Client) Expected(ctx context.Context) ([]ExpectedNodes, error) {
	list, err := get[[]ExpectedNodes](ctx, c, "expected")
	if err != nil {
		return nil, err
	}
	return *list, nil
}

// Expect has every node know that some will be down, or no longer. It returns what the operator should know of it, and
// needs what Do needs.
func (c *Client) Expect(ctx context.Context, o Expectation) (warnings []string, err error) {
	text, err := json.Marshal(o)
	if err != nil {
		return nil, fmt.Errorf("write the order: %w", err)
	}
	body, err := c.call(ctx, http.MethodPost, expectPath, text)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	var a expectAnswer
	if err := json.NewDecoder(body).Decode(&a); err != nil {
		return nil, c.fail(ctx, "read the answer of", err)
	}
	return a.Warnings, nil
}

func (s *Server) expected(w http.ResponseWriter, _ *http.Request, _ url.Values) {
	list := []ExpectedNodes{}
	if e, ok := s.Source.(Expecter); ok {
		list = append(list, e.Expected()...)
	}
	write(w, http.StatusOK, list)
}

func (s *Server) expect(w http.ResponseWriter, r *http.Request, _ url.Values) {
	peer := peerOf(r.Context())
	if err := s.entitled(peer); err != nil {
		refuse(w, http.StatusForbidden, "expect: %v", err)
		return
	}
	o, err := strictly[Expectation](http.MaxBytesReader(w, r.Body, expectationMax))
	if err == nil {
		err = o.Validate()
	}
	if err != nil {
		refuse(w, http.StatusBadRequest, "expect: %v", err)
		return
	}
	o.By = peer
	e, ok := s.Source.(Expecter)
	if !ok {
		refuse(w, http.StatusConflict, "expect: this daemon cannot be told")
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), orderTimeout)
	defer cancel()
	warnings, err := e.Expect(ctx, *o)
	if err != nil {
		refuse(w, http.StatusConflict, "expect: %v", err)
		return
	}
	write(w, http.StatusAccepted, expectAnswer{expectPath, append([]string{}, warnings...)})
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
