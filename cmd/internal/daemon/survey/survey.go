// Package survey queries other daemons for information that one node does not have: which view each node holds, and
// which nodes lead. A query fans out along the hierarchy, first to the group leaders and from each leader to its
// members. fanout.go implements that for any type of answer.
package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/rules"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// Survey sends queries to other daemons and combines their answers.
type Survey struct {
	*snapshot.State
	Settings       func() map[string]string // Settings returns config.Config.Shared. It is nil if the daemon cannot start.
	QueryViews     func(ctx context.Context, daemon string, of rpc.Scope) (*publish.VerifyDocument, error)
	QueryStructure func(ctx context.Context, daemon string) (*publish.Structure, error)
}

// request is an RPC that a daemon applies to a scope. It returns the views that the nodes of that scope hold, and may
// also deliver data to them.
type request func(ctx context.Context, daemon string, of rpc.Scope) (*publish.VerifyDocument, error)

// Verify implements apiserver.Source.
func (s *Survey) Verify(ctx context.Context) (publish.VerifyDocument, error) {
	return s.Broadcast(ctx, s.QueryViews)
}

// Broadcast sends a request to all daemons along the hierarchy, so no daemon needs addresses beyond its own rosters. If
// a leader does not answer, other nodes are tried in its place.
func (s *Survey) Broadcast(ctx context.Context, call request) (publish.VerifyDocument, error) {
	host := s.Host()
	if host == nil || host.Status.Group.Roster == nil || s.Installed() == nil {
		return publish.VerifyDocument{}, snapshot.ErrNoView
	}
	var d *publish.VerifyDocument
	var err error
	if len(s.Config.Groups) > 1 && host.UpperStatus() == nil {
		ctx, cancel := context.WithTimeout(ctx, Timeouts[rpc.ScopeCluster].One)
		defer cancel()
		d, err = FirstAnswer(ctx, s.Upstream(), func(ctx context.Context, daemon rules.Peer) (*publish.VerifyDocument, error) {
			return s.queryScope(ctx, daemon, rpc.ScopeCluster, call)
		})
	} else {
		d, err = s.FanOut(ctx, rpc.ScopeCluster, call)
	}
	if err != nil {
		return publish.VerifyDocument{}, err
	}
	return *d, nil
}

// Views returns the views that the nodes of a scope hold, including this node's.
func (s *Survey) Views(ctx context.Context, of rpc.Scope) (*publish.VerifyDocument, error) {
	return s.FanOut(ctx, of, s.QueryViews)
}

// FanOut sends a request to all nodes of a scope, and adds this node's own answer.
func (s *Survey) FanOut(ctx context.Context, of rpc.Scope, call request) (*publish.VerifyDocument, error) {
	d := &publish.VerifyDocument{Schema: publish.Schema, Cluster: s.Config.Cluster, Views: []publish.Verdict{}, Silent: []string{}}
	if of == rpc.ScopeNode {
		s.addOwn(d)
		return Finalize(d), nil
	}
	route, err := s.Route(of, committedMembers)
	if err != nil {
		return nil, err
	}
	ask := func(ctx context.Context, daemon rules.Peer) (*publish.VerifyDocument, error) {
		return s.queryScope(ctx, daemon, route.Part, call)
	}
	if route.Part == rpc.ScopeCluster { // The group leader's answer is complete, and its error is this query's error.
		return ask(ctx, route.Daemons[0].Peer)
	}
	Gather(ctx, s, route, Timeouts[route.Part], ask, func(member rules.Entry, got *publish.VerifyDocument) {
		if got == nil {
			got = &publish.VerifyDocument{Silent: s.namesOf(member, route.Part)}
		}
		Merge(d, got)
	})
	return Finalize(d), nil
}

func committedMembers(host *snapshot.Host) []rules.Entry {
	return snapshot.EntriesIn(host.Status.Group.Roster, host.Register.Committed.Members)
}

// namesOf returns the nodes to report as silent if peer does not answer for its scope.
func (s *Survey) namesOf(peer rules.Entry, part rpc.Scope) []string {
	in := s.Installed()
	if part == rpc.ScopeNode || in == nil {
		return []string{peer.Name}
	}
	group := in.Cluster.Group(peer.Slot)
	if group == nil {
		return []string{peer.Name}
	}
	var names []string
	for i := range group.Members {
		names = append(names, group.Members[i].Name)
	}
	return names
}

func (s *Survey) addOwn(d *publish.VerifyDocument) {
	v := publish.Verdict{Hash: publish.Hex(0), Nodes: []string{s.Config.Node}}
	if in := s.Installed(); in != nil {
		v.Instance, v.Epoch, v.Hash = in.Cluster.Instance, in.Cluster.Epoch(), publish.Hex(in.Cluster.Hash())
		v.Valid, _ = s.Lease(in.Cluster)
	}
	own := &publish.VerifyDocument{Views: []publish.Verdict{v}}
	if s.Settings != nil {
		r := s.Register()
		setup := publish.Setup{Settings: s.Settings(), Keys: snapshot.KeyIDs(&r.Keys), Nodes: []string{s.Config.Node}}
		setup.Key, setup.NextKey = snapshot.SigningKeys(&r)
		own.Setups = []publish.Setup{setup}
	}
	Merge(d, own)
}

// Merge adds the answer for one part of the cluster to d.
func Merge(d, part *publish.VerifyDocument) {
	for _, v := range part.Views {
		i := slices.IndexFunc(d.Views, func(o publish.Verdict) bool {
			return o.Instance == v.Instance && o.Epoch == v.Epoch && o.Hash == v.Hash && o.Valid == v.Valid
		})
		if i < 0 {
			d.Views = append(d.Views, v)
		} else {
			d.Views[i].Nodes = append(d.Views[i].Nodes, v.Nodes...)
		}
	}
	for _, s := range part.Setups {
		i := slices.IndexFunc(d.Setups, func(o publish.Setup) bool {
			return o.Key == s.Key && o.NextKey == s.NextKey && slices.Equal(o.Keys, s.Keys) && maps.Equal(o.Settings, s.Settings)
		})
		if i < 0 {
			d.Setups = append(d.Setups, s)
		} else {
			d.Setups[i].Nodes = append(d.Setups[i].Nodes, s.Nodes...)
		}
	}
	d.Silent = append(d.Silent, part.Silent...)
}

// Finalize sorts the merged answers, counts the nodes and checks whether their views agree.
func Finalize(d *publish.VerifyDocument) *publish.VerifyDocument {
	d.Agree, d.Asked = true, len(d.Silent)
	d.Silent = hostlist.Sorted(d.Silent)
	slices.SortFunc(d.Views, func(a, b publish.Verdict) int {
		valid := func(v publish.Verdict) int {
			if v.Valid {
				return 0
			}
			return 1
		}
		return cmp.Or(cmp.Compare(b.Instance, a.Instance), cmp.Compare(b.Epoch, a.Epoch),
			cmp.Compare(a.Hash, b.Hash), cmp.Compare(valid(a), valid(b)))
	})
	for i := range d.Setups {
		d.Setups[i].Nodes = hostlist.Sorted(d.Setups[i].Nodes)
	}
	for i := range d.Views {
		v := &d.Views[i]
		v.Nodes = hostlist.Sorted(v.Nodes)
		d.Asked += len(v.Nodes)
		if i > 0 {
			if o := &d.Views[i-1]; o.Instance == v.Instance && o.Epoch == v.Epoch && o.Hash != v.Hash {
				d.Agree = false
			}
		}
	}
	return d
}

// Structure returns the cluster leader, the group leaders and the top-level voters. Only members of the top level know
// them, so any other node sends a query.
func (s *Survey) Structure(ctx context.Context) publish.Structure {
	host := s.Host()
	if host == nil {
		return publish.Structure{}
	}
	structure := publish.Structure{}
	if len(s.Config.Groups) > 1 {
		remote, err := s.LocalStructure()
		if err != nil {
			remote, err = FirstAnswer(ctx, s.Upstream(), func(ctx context.Context, p rules.Peer) (*publish.Structure, error) {
				ctx, cancel := context.WithTimeout(ctx, Timeouts[rpc.ScopeNode].One)
				defer cancel()
				return s.QueryStructure(ctx, p.RPC)
			})
		}
		if err == nil {
			structure = *remote
		}
	}
	if structure.Leaders == nil {
		structure.Leaders = map[uint16]string{}
	}
	if leader := host.Status.Group.Leader; leader != "" {
		structure.Leaders[s.Config.OwnGroup().ID] = leader
	}
	return structure
}

// LocalStructure returns the structure from this node's own state. It fails unless the node is a member of the top
// level.
func (s *Survey) LocalStructure() (*publish.Structure, error) {
	host, in := s.Host(), s.Installed()
	at := host.UpperStatus()
	if at == nil {
		return nil, errors.New("this node is not a member of the top level")
	}
	structure := &publish.Structure{Root: at.Leader, Leaders: map[uint16]string{}}
	for _, seat := range at.Roster.Entries {
		switch {
		case !at.Members.Has(seat.Slot) && seat.Slot < rules.FirstSeat && !in.MayReturn(seat.Slot, snapshot.ReformTime(&host.Register)):
			structure.Lost = append(structure.Lost, seat.Slot)
		case !at.Members.Has(seat.Slot):
		case seat.Slot < rules.FirstSeat:
			structure.Leaders[seat.Slot] = seat.Name
		default:
			structure.Seats = append(structure.Seats, seat.Name)
		}
	}
	return structure, nil
}

// Upstream returns the daemons that may know more about the cluster than this node: first its group leader, then the
// configured contacts. The contacts have no names.
func (s *Survey) Upstream() (daemons []rules.Peer) {
	if leader := s.RosterEntry(s.GroupStatus().Leader); leader != nil && leader.Name != s.Config.Node {
		daemons = append(daemons, leader.Peer)
	}
	for _, at := range s.Config.Contacts {
		if !s.Config.IsOwnContact(at) {
			daemons = append(daemons, rules.Peer{RPC: at})
		}
	}
	return daemons
}

// queryScope sends the request for a scope to one daemon. If the daemon must gather answers from other nodes, which can
// take seconds, queryScope first checks that it is reachable.
func (s *Survey) queryScope(ctx context.Context, daemon rules.Peer, part rpc.Scope, call request) (*publish.VerifyDocument, error) {
	if daemon.Name == s.Config.Node {
		return s.FanOut(ctx, part, call)
	}
	if part != rpc.ScopeNode {
		if err := s.checkPeer(ctx, daemon); err != nil {
			return nil, err
		}
	}
	return call(ctx, daemon.RPC, part)
}

// checkPeer returns an error if the daemon is unreachable or is not the expected node.
func (s *Survey) checkPeer(ctx context.Context, daemon rules.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, Timeouts[rpc.ScopeNode].One)
	defer cancel()
	d, err := s.QueryViews(ctx, daemon.RPC, rpc.ScopeNode)
	switch {
	case err != nil:
		return err
	case len(d.Views) != 1 || len(d.Views[0].Nodes) != 1:
		return fmt.Errorf("query %s for its view: got %d views, want one view of one node", daemon.RPC, len(d.Views))
	}
	if name := d.Views[0].Nodes[0]; name == s.Config.Node || daemon.Name != "" && name != daemon.Name {
		return fmt.Errorf("query %s at %s: node %s answered instead", daemon.Name, daemon.RPC, name)
	}
	return nil
}

// DaemonOf returns the RPC address of a node. For a node in another group, the address is built from the node's name.
func (s *Survey) DaemonOf(name string) rules.Peer {
	if seat := s.RosterEntry(name); seat != nil {
		return seat.Peer
	}
	return rules.Peer{Name: name, RPC: net.JoinHostPort(name, strconv.Itoa(int(s.Config.RPC.Port())))}
}
