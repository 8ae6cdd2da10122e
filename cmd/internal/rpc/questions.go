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

// get asks a daemon for a document of at most max bytes.
func get[D any](ctx context.Context, s *Sender, to, path string, max int64) (*D, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+to+path, nil)
	if err != nil {
		return nil, fmt.Errorf("ask %s: %w", to, err)
	}
	return answered[D](s, r, max)
}

// answered sends a question, and reads the document that comes back.
func answered[D any](s *Sender, r *http.Request, max int64) (*D, error) {
	answer, err := s.client.Do(r)
	if err != nil {
		return nil, err // names method and address
	}
	to := r.URL.Host
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		why, _ := io.ReadAll(io.LimitReader(answer.Body, complaintMax))
		return nil, fmt.Errorf("ask %s: %s: %s", to, answer.Status, bytes.TrimSpace(why))
	}
	d := new(D)
	if err := json.NewDecoder(io.LimitReader(answer.Body, max)).Decode(d); err != nil {
		return nil, fmt.Errorf("read the answer of %s: %w", to, err)
	}
	return d, nil
}

// known serves those alone who have the cluster's key.
func (s *Server) known(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if _, err := s.Identity.peerName(r.TLS); err != nil {
			w.Header().Set("Connection", "close")
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		serve(w, r)
	}
}

// replyUnless answers with a document, or with the error that says why there is none now.
func replyUnless(err error, w http.ResponseWriter, document any) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	reply(w, document)
}

func reply(w http.ResponseWriter, document any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(document) // who asked may have gone away
}

// Scope is of whom a daemon is asked.
type Scope string

func scopeOf(r *http.Request) (of Scope, err error) {
	of = Scope(r.URL.Query().Get("of"))
	if of != OfNode && of != OfGroup && of != OfCluster {
		err = fmt.Errorf("of=%.80q: node, group or cluster", of)
	}
	return of, err
}

// HeldPath is where a daemon is asked which views are held, by whom.
const HeldPath = "/rpc/v1/held"

// Bounds of an answer: the names of 63,488 nodes fit, or one. Virtual machines are asked for the latter, and strangers
// may have a say there.
const (
	heldMax    = 16 << 20
	heldOneMax = 4 << 10
)

// The scopes.
const (
	OfNode    Scope = "node"    // itself
	OfGroup   Scope = "group"   // the members of its group
	OfCluster Scope = "cluster" // everybody
)

// Ask asks a daemon which views are held in a part of the cluster.
func (s *Sender) Ask(ctx context.Context, to string, of Scope) (*publish.VerifyDocument, error) {
	most := int64(heldMax)
	if of == OfNode {
		most = heldOneMax
	}
	return get[publish.VerifyDocument](ctx, s, to, HeldPath+"?of="+url.QueryEscape(string(of)), most)
}

// held answers who holds which view.
func (s *Server) held(w http.ResponseWriter, r *http.Request) {
	of, err := scopeOf(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	d, err := s.Held(r.Context(), of)
	replyUnless(err, w, d)
}

// ChangePath is where the daemon that led a change of the view is asked for its record.
const ChangePath = "/rpc/v1/change"

// changeMax bounds an answer: the evidence against a whole group fits.
const changeMax = 1 << 20

// Change names a change of a group's view by the view that it led to.
type Change struct {
	Instance uint32
	To       uint64
	Hash     string // 16 hex digits
}

// AskChange asks the daemon of a leader for its record of a change.
func (s *Sender) AskChange(ctx context.Context, leader string, c Change) (*publish.EventDocument, error) {
	q := url.Values{"instance": {strconv.FormatUint(uint64(c.Instance), 10)}, "to": {strconv.FormatUint(c.To, 10)}, "hash": {c.Hash}}
	return get[publish.EventDocument](ctx, s, leader, ChangePath+"?"+q.Encode(), changeMax)
}

// change answers with the record of a change that this daemon led.
func (s *Server) change(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	instance, err := strconv.ParseUint(q.Get("instance"), 10, 32)
	if err != nil {
		http.Error(w, fmt.Sprintf("instance=%.80q: give its number", q.Get("instance")), http.StatusBadRequest)
		return
	}
	to, err := strconv.ParseUint(q.Get("to"), 10, 64)
	if err != nil {
		http.Error(w, fmt.Sprintf("to=%.80q: give the number of a view", q.Get("to")), http.StatusBadRequest)
		return
	}
	d, err := s.Led(r.Context(), Change{Instance: uint32(instance), To: to, Hash: q.Get("hash")})
	if err != nil {
		http.Error(w, err.Error(), http.StatusNotFound)
		return
	}
	reply(w, d)
}

// StructurePath is where a daemon is asked who leads the groups and who has seats above them.
const StructurePath = "/rpc/v1/structure"

// structureMax bounds an answer: the leaders of 248 groups and the seats fit.
const structureMax = 64 << 10

// AskStructure asks a daemon who leads the groups and who has seats above them.
func (s *Sender) AskStructure(ctx context.Context, to string) (*publish.Structure, error) {
	return get[publish.Structure](ctx, s, to, StructurePath, structureMax)
}

// structure answers who leads and who has seats, where this daemon knows.
func (s *Server) structure(w http.ResponseWriter, _ *http.Request) {
	d, err := s.Structure()
	replyUnless(err, w, d)
}

// SincePath is where a daemon is asked since when others are here.
const SincePath = "/rpc/v1/since"

// sinceMax bounds an answer: the view of 63,488 nodes fits.
const sinceMax = 8 << 20

// Since is a daemon's view, with what the agreed content does not have: when nodes came, and when others went. Times
// are of the wall clock, in milliseconds; 0: not known.
type Since struct {
	View []byte  `json:"view"` // as view.Parse reads it
	Came []int64 `json:"came"` // by its members
	Gone []Gone  `json:"gone"`
}

// Gone is a node that was in an earlier view.
type Gone struct {
	view.Identity
	At   int64
	Left bool // in good order
}

// AskSince asks a daemon since when others are here.
func (s *Sender) AskSince(ctx context.Context, to string) (*Since, error) {
	return get[Since](ctx, s, to, SincePath, sinceMax)
}

// since answers since when others are here, where this daemon has a view.
func (s *Server) since(w http.ResponseWriter, _ *http.Request) {
	d, err := s.Since()
	replyUnless(err, w, d)
}

// MachinesPath is where a daemon is asked how virtual machines fare.
const MachinesPath = "/rpc/v1/machines"

// machinesMax bounds an answer: some thousand machines with their last words fit.
const machinesMax = 16 << 20

// AskMachines asks a daemon how the virtual machines fare on the hosts of a part of the cluster.
func (s *Sender) AskMachines(ctx context.Context, to string, of Scope) ([]publish.MachineReport, error) {
	d, err := get[[]publish.MachineReport](ctx, s, to, MachinesPath+"?of="+url.QueryEscape(string(of)), machinesMax)
	if err != nil {
		return nil, err
	}
	return *d, nil
}

// machines answers how they fare.
func (s *Server) machines(w http.ResponseWriter, r *http.Request) {
	of, err := scopeOf(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	reply(w, s.Machines(r.Context(), of))
}

// BridgePath is where a host of virtual machines is asked which addresses it has at their bridge.
const BridgePath = "/rpc/v1/bridge"

const bridgeMax = 64 << 10 // bytes of an answer

// AskBridge asks a host which of the machines' addresses are its own.
func (s *Sender) AskBridge(ctx context.Context, to string) ([]netip.Addr, error) {
	d, err := get[[]netip.Addr](ctx, s, to, BridgePath, bridgeMax)
	if err != nil {
		return nil, err
	}
	return *d, nil
}

// bridge answers which they are.
func (s *Server) bridge(w http.ResponseWriter, _ *http.Request) { reply(w, s.Bridge()) }

// ConsolePath is where a host leads to the console of one of its virtual machines. Who may use it, the daemon of the
// user's host has seen to.
const ConsolePath = "/rpc/v1/console"

// AskConsole has the daemon of a host connect a machine's console; see publish.Consoles.
func (s *Sender) AskConsole(ctx context.Context, to, machine string) (io.ReadWriteCloser, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+to+ConsolePath+"?machine="+url.QueryEscape(machine), nil)
	if err != nil {
		return nil, fmt.Errorf("ask %s: %w", to, err)
	}
	publish.AskForConsole(r)
	answer, err := s.client.Transport.RoundTrip(r) // a client would end it after a while
	if err != nil {
		return nil, fmt.Errorf("ask %s: %w", to, err)
	}
	if console, ok := answer.Body.(io.ReadWriteCloser); ok && answer.StatusCode == http.StatusSwitchingProtocols {
		return console, nil
	}
	defer answer.Body.Close()
	if answer.StatusCode == http.StatusNotFound {
		return nil, errors.New("the rollcalld of its host is of an earlier version")
	}
	why, _ := io.ReadAll(io.LimitReader(answer.Body, complaintMax))
	return nil, errors.New(string(bytes.TrimSpace(why)))
}

func (s *Server) console(w http.ResponseWriter, r *http.Request) {
	machine, err := s.Console(r.Context(), r.URL.Query().Get("machine"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	publish.Relay(w, r, machine)
}

// ExpectedPath is where a daemon is asked which nodes are expected to be down, and told so.
const ExpectedPath = "/rpc/v1/expected"

// expectedMax bounds what is told or answered: the names of 63,488 nodes fit.
const expectedMax = 4 << 20

// heardHeader tells with every answer when a daemon heard last of nodes that are expected to be down, in milliseconds
// of the wall clock, 0 where it never did. Earlier versions say nothing.
const heardHeader = "Rollcall-Expected"

// Expected is all that a daemon knows of nodes that are expected to be down.
type Expected struct {
	Heard time.Time `json:"heard"` // when the last of it was said
	Said  []Said    `json:"said"`

	// Outages are the announced network outages. They have a list of their own, because 06af87a would take entries of
	// Said for nodes that are down.
	Outages []Said `json:"outages,omitempty"`
}

// Said is what an operator said of some nodes at once.
type Said struct {
	Nodes string `json:"nodes"` // folded
	publish.Expected
	Forget time.Time `json:"forget"` // when this is over, and all that it took the place of
}

// AskExpected asks a daemon for all that it knows.
func (s *Sender) AskExpected(ctx context.Context, to string) (*Expected, error) {
	return get[Expected](ctx, s, to, ExpectedPath, expectedMax)
}

// TellExpected tells a part of the cluster, and returns who was told.
func (s *Sender) TellExpected(ctx context.Context, to string, of Scope, all *Expected) (*publish.VerifyDocument, error) {
	body, err := json.Marshal(all)
	if err != nil {
		return nil, fmt.Errorf("write what is expected: %w", err)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+to+ExpectedPath+"?of="+url.QueryEscape(string(of)), bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("tell %s: %w", to, err)
	}
	return answered[publish.VerifyDocument](s, r, heldMax)
}

// expected answers what is expected.
func (s *Server) expected(w http.ResponseWriter, _ *http.Request) { reply(w, s.Expected()) }

// tellExpected hands on what is expected.
func (s *Server) tellExpected(w http.ResponseWriter, r *http.Request) {
	of, err := scopeOf(r)
	var all Expected
	if err == nil {
		err = json.NewDecoder(http.MaxBytesReader(w, r.Body, expectedMax)).Decode(&all)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	d, err := s.TakeExpected(r.Context(), of, &all)
	replyUnless(err, w, d)
}

// telling has each answer say when this daemon heard last.
func (s *Server) telling(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.Heard != nil {
			w.Header().Set(heardHeader, strconv.FormatInt(s.Heard().UnixMilli(), 10))
		}
		h.ServeHTTP(w, r)
	})
}

// listening notes when those that answer heard last.
type listening struct {
	sender *Sender
	*http.Transport
}

func (l *listening) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := l.Transport.RoundTrip(bindDial(r))
	if err == nil && l.sender.Heard != nil {
		if at, err := strconv.ParseInt(answer.Header.Get(heardHeader), 10, 64); err == nil {
			l.sender.Heard(r.URL.Host, time.UnixMilli(at))
		}
	}
	return answer, err
}
