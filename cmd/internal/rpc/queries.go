package rpc

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"rollcall/view"
	"rollcall/view/publish"
)

// queries returns the routes of the queries about membership.
func (s *Server) queries() []Route {
	return []Route{
		viewsQuery.Route(func(ctx context.Context, of Scope) (*publish.VerifyDocument, error) { return s.Views(ctx, of) }),
		changeQuery.Route(func(ctx context.Context, c Change) (*publish.EventDocument, error) { return s.Change(ctx, c) }),
		structureQuery.Route(func(context.Context, None) (*publish.Structure, error) { return s.Structure() }),
		memberTimesQuery.Route(func(context.Context, None) (*MemberTimes, error) { return s.MemberTimes() }),
		announcementsQuery.Route(func(context.Context, None) (*Announcements, error) { return s.Announcements(), nil }),
		pushQuery.Route(func(ctx context.Context, p push) (*publish.VerifyDocument, error) {
			return s.SpreadAnnouncements(ctx, p.scope, p.all)
		}),
		clockQuery.Route(func(context.Context, None) (*ClockReading, error) { return s.Clock() }),
	}
}

// Scope is the part of the cluster that a query covers.
type Scope string

// Params encodes the scope as the parameters of a query.
func (s Scope) Params() url.Values { return url.Values{"of": {string(s)}} }

// ScopeOf decodes the parameters that Scope.Params has encoded.
func ScopeOf(r *http.Request) (scope Scope, err error) {
	scope = Scope(r.URL.Query().Get("of"))
	if scope != ScopeNode && scope != ScopeGroup && scope != ScopeCluster {
		err = fmt.Errorf("invalid scope of=%.80q: want node, group or cluster", scope)
	}
	return scope, err
}

// ViewsPath is the path of the query that reports which view each node holds.
const ViewsPath = "/rpc/v1/held"

// These are the size limits of a response, in bytes. viewsMax has room for the names of 63,488 nodes. oneViewMax
// applies to a single node. It is small because VMs get that query too, and they may be under the control of untrusted
// users.
const (
	viewsMax   = 16 << 20
	oneViewMax = 4 << 10
)

// These are the scopes of a query.
const (
	ScopeNode    Scope = "node"    // only the queried node
	ScopeGroup   Scope = "group"   // all members of its group
	ScopeCluster Scope = "cluster" // all members of the cluster
)

// QueryViews asks a peer which view each node in a scope holds.
func (s *Sender) QueryViews(ctx context.Context, to string, scope Scope) (*publish.VerifyDocument, error) {
	q := viewsQuery
	if scope == ScopeNode {
		q.ResponseMax = oneViewMax
	}
	return q.Send(ctx, s, to, scope)
}

var viewsQuery = Query[Scope, publish.VerifyDocument]{
	Path: ViewsPath, ResponseMax: viewsMax, Params: Scope.Params, Parse: ScopeOf,
}

// ChangePath is the path of the query for the event that a leader recorded about one of its view changes.
const ChangePath = "/rpc/v1/change"

// changeMax is the size limit of a response, in bytes. It has room for the evidence against a whole group.
const changeMax = 1 << 20

// Change identifies a view change by the resulting view.
type Change struct {
	Instance uint32
	To       uint64
	Hash     string // the view's hash, as 16 hex digits
}

// QueryChange asks a leader for its event about a view change.
func (s *Sender) QueryChange(ctx context.Context, leader string, c Change) (*publish.EventDocument, error) {
	return changeQuery.Send(ctx, s, leader, c)
}

var changeQuery = Query[Change, publish.EventDocument]{
	Path: ChangePath, ResponseMax: changeMax, Params: Change.params, Parse: changeOf, ErrorStatus: http.StatusNotFound,
}

func (c Change) params() url.Values {
	return url.Values{"instance": {fmt.Sprint(c.Instance)}, "to": {fmt.Sprint(c.To)}, "hash": {c.Hash}}
}

func changeOf(r *http.Request) (Change, error) {
	q := r.URL.Query()
	instance, err := strconv.ParseUint(q.Get("instance"), 10, 32)
	if err != nil {
		return Change{}, fmt.Errorf("invalid instance=%.80q: want a number", q.Get("instance"))
	}
	to, err := strconv.ParseUint(q.Get("to"), 10, 64)
	if err != nil {
		return Change{}, fmt.Errorf("invalid to=%.80q: want a view number", q.Get("to"))
	}
	return Change{Instance: uint32(instance), To: to, Hash: q.Get("hash")}, nil
}

// StructurePath is the path of the query for the group leaders and the top-level voters.
const StructurePath = "/rpc/v1/structure"

// structureMax is the size limit of a response, in bytes. It has room for the leaders of 248 groups and all voters.
const structureMax = 64 << 10

// QueryStructure asks a peer for the group leaders and the top-level voters.
func (s *Sender) QueryStructure(ctx context.Context, to string) (*publish.Structure, error) {
	return structureQuery.Send(ctx, s, to, None{})
}

var structureQuery = Query[None, publish.Structure]{
	Path: StructurePath, ResponseMax: structureMax,
}

// MemberTimesPath is the path of the query for the times at which nodes joined and left.
const MemberTimesPath = "/rpc/v1/since"

// memberTimesMax is the size limit of a response, in bytes. It has room for a view of 63,488 nodes.
const memberTimesMax = 8 << 20

// MemberTimes is a daemon's view together with the times at which nodes joined and left, which are not part of the
// agreed state. Times are Unix milliseconds, and 0 means unknown.
type MemberTimes struct {
	View   []byte  `json:"view"` // the view, in the format of view.Parse
	Joined []int64 `json:"came"` // the join time of each member of View
	Gone   []Gone  `json:"gone"`
	// Presumed lists the nodes that were only found missing after the cluster was away. They are not in Gone.
	Presumed []Presumption `json:"presumed,omitempty"`

	// Provisional is set if the sender is still catching up itself; see survey.CatchUp.
	Provisional bool `json:"provisional,omitempty"`
}

// Gone describes a former member.
type Gone struct {
	view.Identity
	At   int64 `json:"At"`
	Left bool  `json:"Left"` // whether the node left gracefully
}

// Presumption is the form in which daemons exchange and store a snapshot.Presumption, with the nodes to which it applies.
type Presumption struct {
	Seen    int64  `json:"Seen"`
	Until   int64  `json:"Until"`
	Booting bool   `json:"Booting"`
	Nodes   []Gone `json:"Nodes"`
}

// QueryMemberTimes asks a peer for the times at which nodes joined and left.
func (s *Sender) QueryMemberTimes(ctx context.Context, to string) (*MemberTimes, error) {
	return memberTimesQuery.Send(ctx, s, to, None{})
}

var memberTimesQuery = Query[None, MemberTimes]{
	Path: MemberTimesPath, ResponseMax: memberTimesMax,
}

// AnnouncementsPath is the path at which daemons fetch (GET) and push (POST) maintenance announcements.
const AnnouncementsPath = "/rpc/v1/expected"

// announcementsMax is the size limit of a request or response, in bytes. It has room for the names of 63,488 nodes.
const announcementsMax = 4 << 20

// announcedHeader is set on every response. It holds the time of the newest announcement that the server knows, in Unix
// milliseconds, or 0 if there is none.
const announcedHeader = "Rollcall-Expected"

// Announcements holds all maintenance announcements that a daemon knows.
type Announcements struct {
	LastAnnounced time.Time      `json:"heard"` // the time of the newest announcement
	Down          []Announcement `json:"said"`

	// Outages are the announced network outages.
	Outages []Announcement `json:"outages,omitempty"`

	// Findings are the acknowledged findings. Their IDs take the place of the names of nodes.
	Findings []Announcement `json:"findings,omitempty"`

	// Provisional is set if the sender is still catching up itself; see survey.CatchUp.
	Provisional bool `json:"provisional,omitempty"`
}

// Announcement is one announcement by an operator about a set of nodes.
type Announcement struct {
	Nodes string `json:"nodes"` // a hostlist expression
	publish.Expected
	// Forget is the time at which this announcement and all that it replaced have ended.
	Forget time.Time `json:"forget"`
	// Boots holds the boot identity of each node if UntilBack is set. It omits nodes that were not members then.
	Boots map[string]uint32 `json:"boots,omitempty"`
}

// FetchAnnouncements returns all announcements that a peer knows.
func (s *Sender) FetchAnnouncements(ctx context.Context, to string) (*Announcements, error) {
	return announcementsQuery.Send(ctx, s, to, None{})
}

// PushAnnouncements sends announcements to a peer, which forwards them to all nodes in a scope. The result lists the
// nodes that were reached.
func (s *Sender) PushAnnouncements(ctx context.Context, to string, scope Scope, all *Announcements) (*publish.VerifyDocument, error) {
	return pushQuery.Send(ctx, s, to, push{scope, all})
}

var announcementsQuery = Query[None, Announcements]{
	Path: AnnouncementsPath, ResponseMax: announcementsMax,
}

// push holds the arguments of PushAnnouncements.
type push struct {
	scope Scope
	all   *Announcements
}

var pushQuery = Query[push, publish.VerifyDocument]{
	Path: AnnouncementsPath, ResponseMax: viewsMax, BodyMax: announcementsMax, Repeatable: true,
	Params: func(p push) url.Values { return p.scope.Params() },
	Body:   func(p push) ([]byte, error) { return json.Marshal(p.all) },
	Parse: func(r *http.Request) (p push, err error) {
		if p.scope, err = ScopeOf(r); err == nil {
			p.all, err = BodyOf[Announcements](r)
		}
		return p, err
	},
}

// withAnnouncedHeader wraps h so that every response carries announcedHeader.
func (s *Server) withAnnouncedHeader(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.LastAnnounced != nil {
			w.Header().Set(announcedHeader, strconv.FormatInt(s.LastAnnounced().UnixMilli(), 10))
		}
		h.ServeHTTP(w, r)
	})
}

// readAnnouncedHeader passes the announcedHeader of a response to OnAnnounced.
func (s *Sender) readAnnouncedHeader(from string, response *http.Response) {
	if at, err := strconv.ParseInt(response.Header.Get(announcedHeader), 10, 64); err == nil && s.OnAnnounced != nil {
		s.OnAnnounced(from, time.UnixMilli(at))
	}
}
