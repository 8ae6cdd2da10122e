package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"time"

	"rollcall/view"
	"rollcall/view/publish"
)

// get fetches a JSON document of at most max bytes from a peer.
func get[D any](ctx context.Context, s *Sender, to, path string, max int64) (*D, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+to+path, nil)
	if err != nil {
		return nil, fmt.Errorf("query %s: %w", to, err)
	}
	return query[D](s, r, max)
}

// query sends r and decodes a JSON response of at most max bytes.
func query[D any](s *Sender, r *http.Request, max int64) (*D, error) {
	response, err := s.client.Do(r)
	if err != nil {
		return nil, err // The error already names the method and the address.
	}
	to := r.URL.Host
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		why, _ := io.ReadAll(io.LimitReader(response.Body, errorTextMax))
		return nil, &statusError{response.StatusCode, fmt.Sprintf("query %s: %s: %s", to, response.Status, bytes.TrimSpace(why))}
	}
	d := new(D)
	if err := json.NewDecoder(io.LimitReader(response.Body, max)).Decode(d); err != nil {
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

// replyOrError responds with document, or with status 409 and the error's text if err is not nil.
func replyOrError(err error, w http.ResponseWriter, document any) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	reply(w, document)
}

func reply(w http.ResponseWriter, document any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(document) // The client may have disconnected.
}

// Scope is the part of the cluster that a query covers.
type Scope string

func scopeOf(r *http.Request) (scope Scope, err error) {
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
	limit := int64(viewsMax)
	if scope == ScopeNode {
		limit = oneViewMax
	}
	return get[publish.VerifyDocument](ctx, s, to, ViewsPath+"?of="+url.QueryEscape(string(scope)), limit)
}

// serveViews handles ViewsPath.
func (s *Server) serveViews(w http.ResponseWriter, r *http.Request) {
	scope, err := scopeOf(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	d, err := s.Views(r.Context(), scope)
	replyOrError(err, w, d)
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
	q := url.Values{"instance": {strconv.FormatUint(uint64(c.Instance), 10)}, "to": {strconv.FormatUint(c.To, 10)}, "hash": {c.Hash}}
	return get[publish.EventDocument](ctx, s, leader, ChangePath+"?"+q.Encode(), changeMax)
}

// serveChange handles ChangePath.
func (s *Server) serveChange(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	instance, err := strconv.ParseUint(q.Get("instance"), 10, 32)
	if err != nil {
		http.Error(w, fmt.Sprintf("invalid instance=%.80q: want a number", q.Get("instance")), http.StatusBadRequest)
		return
	}
	to, err := strconv.ParseUint(q.Get("to"), 10, 64)
	if err != nil {
		http.Error(w, fmt.Sprintf("invalid to=%.80q: want a view number", q.Get("to")), http.StatusBadRequest)
		return
	}
	d, err := s.Change(r.Context(), Change{Instance: uint32(instance), To: to, Hash: q.Get("hash")})
	if err != nil {
		http.Error(w, err.Error(), http.StatusNotFound)
		return
	}
	reply(w, d)
}

// StructurePath is the path of the query for the group leaders and the top-level voters.
const StructurePath = "/rpc/v1/structure"

// structureMax is the size limit of a response, in bytes. It has room for the leaders of 248 groups and all voters.
const structureMax = 64 << 10

// QueryStructure asks a peer for the group leaders and the top-level voters.
func (s *Sender) QueryStructure(ctx context.Context, to string) (*publish.Structure, error) {
	return get[publish.Structure](ctx, s, to, StructurePath, structureMax)
}

// serveStructure handles StructurePath.
func (s *Server) serveStructure(w http.ResponseWriter, _ *http.Request) {
	d, err := s.Structure()
	replyOrError(err, w, d)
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
}

// Gone describes a former member.
type Gone struct {
	view.Identity
	At   int64
	Left bool // whether the node left gracefully
}

// QueryMemberTimes asks a peer for the times at which nodes joined and left.
func (s *Sender) QueryMemberTimes(ctx context.Context, to string) (*MemberTimes, error) {
	return get[MemberTimes](ctx, s, to, MemberTimesPath, memberTimesMax)
}

// serveMemberTimes handles MemberTimesPath.
func (s *Server) serveMemberTimes(w http.ResponseWriter, _ *http.Request) {
	d, err := s.MemberTimes()
	replyOrError(err, w, d)
}

// VMsPath is the path of the query for the status of VMs.
const VMsPath = "/rpc/v1/machines"

// vmsMax is the size limit of a response, in bytes. It has room for a few thousand VMs with their last console
// output.
const vmsMax = 16 << 20

// QueryVMs asks a peer for the status of the VMs on the hosts in a scope.
func (s *Sender) QueryVMs(ctx context.Context, to string, scope Scope) ([]publish.MachineReport, error) {
	d, err := get[[]publish.MachineReport](ctx, s, to, VMsPath+"?of="+url.QueryEscape(string(scope)), vmsMax)
	if err != nil {
		return nil, err
	}
	return *d, nil
}

// serveVMs handles VMsPath.
func (s *Server) serveVMs(w http.ResponseWriter, r *http.Request) {
	scope, err := scopeOf(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	reply(w, s.VMs(r.Context(), scope))
}

// BridgePath is the path of the query for a VM host's own addresses on the VM bridge.
const BridgePath = "/rpc/v1/bridge"

const bridgeMax = 64 << 10 // the size limit of a response, in bytes

// QueryBridge asks a VM host for its own addresses on the VM bridge.
func (s *Sender) QueryBridge(ctx context.Context, to string) ([]netip.Addr, error) {
	d, err := get[[]netip.Addr](ctx, s, to, BridgePath, bridgeMax)
	if err != nil {
		return nil, err
	}
	return *d, nil
}

// serveBridge handles BridgePath.
func (s *Server) serveBridge(w http.ResponseWriter, _ *http.Request) { reply(w, s.Bridge()) }

// ConsolePath is the path at which a host relays the console of one of its VMs. The daemon on the user's host has
// already authorized the user.
const ConsolePath = "/rpc/v1/console"

// OpenConsole connects to a VM's console through the daemon of the VM's host. See publish.Consoles.
func (s *Sender) OpenConsole(ctx context.Context, to, vm string) (io.ReadWriteCloser, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+to+ConsolePath+"?machine="+url.QueryEscape(vm), nil)
	if err != nil {
		return nil, fmt.Errorf("query %s: %w", to, err)
	}
	publish.AskForConsole(r)
	// The http.Client is bypassed because its timeout would close the console.
	response, err := s.client.Transport.RoundTrip(r)
	if err != nil {
		return nil, fmt.Errorf("query %s: %w", to, err)
	}
	if console, ok := response.Body.(io.ReadWriteCloser); ok && response.StatusCode == http.StatusSwitchingProtocols {
		return console, nil
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusNotFound {
		return nil, errors.New("the rollcalld on the VM's host is too old to relay consoles")
	}
	why, _ := io.ReadAll(io.LimitReader(response.Body, errorTextMax))
	return nil, errors.New(string(bytes.TrimSpace(why)))
}

func (s *Server) serveConsole(w http.ResponseWriter, r *http.Request) {
	console, err := s.Console(r.Context(), r.URL.Query().Get("machine"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	publish.Relay(w, r, console)
}

// AnnouncementsPath is the path at which daemons fetch (GET) and push (POST) maintenance announcements.
const AnnouncementsPath = "/rpc/v1/expected"

// announcementsMax is the size limit of a request or response, in bytes. It has room for the names of 63,488 nodes.
const announcementsMax = 4 << 20

// announcedHeader is set on every response. It holds the time of the newest announcement that the server knows, in Unix
// milliseconds, or 0 if there is none. Release 0.1 does not send it.
const announcedHeader = "Rollcall-Expected"

// Announcements holds all maintenance announcements that a daemon knows.
type Announcements struct {
	LastAnnounced time.Time      `json:"heard"` // the time of the newest announcement
	Down          []Announcement `json:"said"`

	// Outages are the announced network outages. They have a list of their own, because release 0.3 would interpret
	// entries of Down as nodes that are down.
	Outages []Announcement `json:"outages,omitempty"`
}

// Announcement is one announcement by an operator about a set of nodes.
type Announcement struct {
	Nodes string `json:"nodes"` // a hostlist expression
	publish.Expected
	// Forget is the time at which this announcement and all that it replaced have ended.
	Forget time.Time `json:"forget"`
}

// FetchAnnouncements returns all announcements that a peer knows.
func (s *Sender) FetchAnnouncements(ctx context.Context, to string) (*Announcements, error) {
	return get[Announcements](ctx, s, to, AnnouncementsPath, announcementsMax)
}

// PushAnnouncements sends announcements to a peer, which forwards them to all nodes in a scope. The result lists the
// nodes that were reached.
func (s *Sender) PushAnnouncements(ctx context.Context, to string, scope Scope, all *Announcements) (*publish.VerifyDocument, error) {
	body, err := json.Marshal(all)
	if err != nil {
		return nil, fmt.Errorf("encode announcements: %w", err)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+to+AnnouncementsPath+"?of="+url.QueryEscape(string(scope)), bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("send announcements to %s: %w", to, err)
	}
	return query[publish.VerifyDocument](s, r, viewsMax)
}

// serveAnnouncements handles a GET of AnnouncementsPath.
func (s *Server) serveAnnouncements(w http.ResponseWriter, _ *http.Request) {
	reply(w, s.Announcements())
}

// receiveAnnouncements handles a POST to AnnouncementsPath.
func (s *Server) receiveAnnouncements(w http.ResponseWriter, r *http.Request) {
	scope, err := scopeOf(r)
	var all Announcements
	if err == nil {
		err = json.NewDecoder(http.MaxBytesReader(w, r.Body, announcementsMax)).Decode(&all)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	d, err := s.SpreadAnnouncements(r.Context(), scope, &all)
	replyOrError(err, w, d)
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

// observingTransport passes the announcedHeader of every response to Sender.OnAnnounced.
type observingTransport struct {
	sender *Sender
	*http.Transport
}

func (t *observingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.Transport.RoundTrip(bindDial(r))
	if err == nil && t.sender.OnAnnounced != nil {
		if at, err := strconv.ParseInt(response.Header.Get(announcedHeader), 10, 64); err == nil {
			t.sender.OnAnnounced(r.URL.Host, time.UnixMilli(at))
		}
	}
	return response, err
}
