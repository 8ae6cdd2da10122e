// Package survey asks other daemons, along the tree of groups, for what a node cannot know itself: who holds which
// view, and who leads.
package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// Survey asks other daemons for what this one does not know.
type Survey struct {
	*snapshot.Board
	Ask          func(ctx context.Context, daemon string, of rpc.Scope) (*publish.VerifyDocument, error)
	AskStructure func(ctx context.Context, daemon string) (*publish.Structure, error)
}

// AsksAtOnce bounds how many daemons one node asks at a time.
const AsksAtOnce = 32

// Patience is how long a daemon is waited for that is asked for its part, and how long all are that are
// asked for theirs: who gathers answers sooner than its asker gives up, so one daemon that hangs takes
// nobody's answer along.
var Patience = map[rpc.Scope]struct{ One, All time.Duration }{
	rpc.OfNode:    {One: time.Second, All: 2 * time.Second},
	rpc.OfGroup:   {One: 2500 * time.Millisecond, All: 3500 * time.Millisecond},
	rpc.OfCluster: {One: 4700 * time.Millisecond},
}

// errand is what a daemon is called for: to say which views its part of the cluster holds, and maybe to be told
// something.
type errand func(ctx context.Context, daemon string, of rpc.Scope) (*publish.VerifyDocument, error)

// Verify implements publish.Source.
func (s *Survey) Verify(ctx context.Context) (publish.VerifyDocument, error) {
	return s.Everybody(ctx, s.Ask)
}

// Everybody calls all daemons along the tree, so that none has to know more addresses than its rosters have. Where the
// one who leads the way is silent, others are called.
func (s *Survey) Everybody(ctx context.Context, call errand) (publish.VerifyDocument, error) {
	seen := s.Seen()
	if seen == nil || seen.Status.Group.Roster == nil || s.Installed() == nil {
		return publish.VerifyDocument{}, snapshot.ErrNoView
	}
	var d *publish.VerifyDocument
	var err error
	if len(s.Config.Groups) > 1 && seen.Above() == nil {
		ctx, cancel := context.WithTimeout(ctx, Patience[rpc.OfCluster].One)
		defer cancel()
		d, err = InTurn(ctx, s.Above(), func(ctx context.Context, daemon control.Peer) (*publish.VerifyDocument, error) {
			return s.askPart(ctx, daemon, rpc.OfCluster, call)
		})
	} else {
		d, err = s.Reach(ctx, rpc.OfCluster, call)
	}
	if err != nil {
		return publish.VerifyDocument{}, err
	}
	return *d, nil
}

var errNoGroup = errors.New("this node is in no group yet: rollcall status says what it waits for")

// Held gathers which views the nodes of a part of the cluster hold, this one among them.
func (s *Survey) Held(ctx context.Context, of rpc.Scope) (*publish.VerifyDocument, error) {
	return s.Reach(ctx, of, s.Ask)
}

// Reach calls a part of the cluster, this node among it.
func (s *Survey) Reach(ctx context.Context, of rpc.Scope, call errand) (*publish.VerifyDocument, error) {
	d := &publish.VerifyDocument{Schema: publish.Schema, Cluster: s.Config.Cluster, Views: []publish.Verdict{}, Silent: []string{}}
	if of == rpc.OfNode {
		s.addOwn(d)
		return Settle(d), nil
	}
	seen := s.Seen()
	if seen == nil || seen.Status.Group.Roster == nil {
		return nil, errNoGroup
	}
	if of == rpc.OfGroup || len(s.Config.Groups) == 1 {
		s.gather(ctx, d, snapshot.SeatsOf(seen.Status.Group.Roster, seen.Register.Committed.Members), rpc.OfNode, call)
		return Settle(d), nil
	}
	at := seen.Above()
	if at == nil {
		leader := seen.Status.Group.Roster.Named(seen.Status.Group.Leader)
		if leader == nil || leader.Name == s.Config.Node {
			return nil, errors.New("the leader of this group has no place in the level above yet")
		}
		return s.askPart(ctx, leader.Peer, rpc.OfCluster, call)
	}
	leaders := slices.DeleteFunc(snapshot.SeatsOf(at.Roster, at.Members), func(seat control.Seat) bool { return seat.Slot >= control.FirstSeat })
	s.gather(ctx, d, leaders, rpc.OfGroup, call)
	return Settle(d), nil
}

// gather asks each member of a group for its part.
func (s *Survey) gather(ctx context.Context, d *publish.VerifyDocument, members []control.Seat, part rpc.Scope, call errand) {
	ctx, cancel := context.WithTimeout(ctx, Patience[part].All)
	defer cancel()
	AskEach(members, func(member control.Seat) *publish.VerifyDocument {
		ctx, cancel := context.WithTimeout(ctx, Patience[part].One)
		defer cancel()
		got, _ := InTurn(ctx, s.Speakers(member, part), func(ctx context.Context, daemon control.Peer) (*publish.VerifyDocument, error) {
			return s.askPart(ctx, daemon, part, call)
		})
		return got
	}, func(member control.Seat, got *publish.VerifyDocument) {
		if got == nil {
			got = &publish.VerifyDocument{Silent: s.namesOf(member, part)}
		}
		Merge(d, got)
	})
}

// namesOf are the nodes of whom nothing is known when a peer does not answer for its part.
func (s *Survey) namesOf(peer control.Seat, part rpc.Scope) []string {
	in := s.Installed()
	if part == rpc.OfNode || in == nil {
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
	Merge(d, &publish.VerifyDocument{Views: []publish.Verdict{v}})
}

// Merge adds what a part of the cluster said.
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
	d.Silent = append(d.Silent, part.Silent...)
}

// Settle orders what was gathered and judges it.
func Settle(d *publish.VerifyDocument) *publish.VerifyDocument {
	d.Agree, d.Asked = true, len(d.Silent)
	d.Silent = hostlist.Sorted(d.Silent)
	slices.SortFunc(d.Views, func(a, b publish.Verdict) int {
		valid := func(v publish.Verdict) int {
			if v.Valid {
				return 0
			}
			return 1
		}
		return cmp.Or(cmp.Compare(b.Instance, a.Instance), cmp.Compare(b.Epoch, a.Epoch), cmp.Compare(a.Hash, b.Hash), cmp.Compare(valid(a), valid(b)))
	})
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

// Structure is who leads the cluster and its groups and has seats above them. Only who has a place above its group
// knows of others; who has none asks.
func (s *Survey) Structure(ctx context.Context) publish.Structure {
	seen := s.Seen()
	if seen == nil {
		return publish.Structure{}
	}
	led := publish.Structure{}
	if len(s.Config.Groups) > 1 {
		told, err := s.KnownAbove()
		if err != nil {
			told, err = InTurn(ctx, s.Above(), func(ctx context.Context, p control.Peer) (*publish.Structure, error) {
				ctx, cancel := context.WithTimeout(ctx, Patience[rpc.OfNode].One)
				defer cancel()
				return s.AskStructure(ctx, p.RPC)
			})
		}
		if err == nil {
			led = *told
		}
	}
	if led.Leaders == nil {
		led.Leaders = map[uint16]string{}
	}
	if leader := seen.Status.Group.Leader; leader != "" {
		led.Leaders[s.Config.Own().ID] = leader
	}
	return led
}

// KnownAbove is the structure by what this host knows itself.
func (s *Survey) KnownAbove() (*publish.Structure, error) {
	seen, in := s.Seen(), s.Installed()
	at := seen.Above()
	if at == nil {
		return nil, errors.New("this node has no place above its group")
	}
	led := &publish.Structure{Root: at.Leader, Leaders: map[uint16]string{}}
	for _, seat := range at.Roster.Seats {
		switch {
		case !at.Members.Has(seat.Slot) && seat.Slot < control.FirstSeat && !in.MayReturn(seat.Slot, snapshot.FormAnew(&seen.Register)):
			led.Lost = append(led.Lost, seat.Slot)
		case !at.Members.Has(seat.Slot):
		case seat.Slot < control.FirstSeat:
			led.Leaders[seat.Slot] = seat.Name
		default:
			led.Seats = append(led.Seats, seat.Name)
		}
	}
	return led, nil
}

// standInsMax is how many members of a group are called by their names where its leader does not answer.
const standInsMax = 3

// InTurn asks daemons one after the other until one answers.
func InTurn[D any](ctx context.Context, daemons []control.Peer, ask func(context.Context, control.Peer) (*D, error)) (*D, error) {
	if len(daemons) == 0 {
		return nil, errors.New("this node knows nobody to ask")
	}
	var errs []error
	for _, daemon := range daemons {
		d, err := ask(ctx, daemon)
		if err == nil {
			return d, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// AskEach asks members, many at a time, and takes their answers one after the other.
func AskEach[D any](members []control.Seat, ask func(control.Seat) D, take func(control.Seat, D)) {
	var mu sync.Mutex
	var asked errgroup.Group
	asked.SetLimit(AsksAtOnce)
	for _, member := range members {
		asked.Go(func() error {
			answer := ask(member)
			mu.Lock()
			defer mu.Unlock()
			take(member, answer)
			return nil
		})
	}
	_ = asked.Wait()
}

// Above are the daemons that may know more of the cluster than this node: the leader of its group, then the
// contacts, of whom no name is known.
func (s *Survey) Above() (daemons []control.Peer) {
	if leader := s.Seat(s.Own().Leader); leader != nil && leader.Name != s.Config.Node {
		daemons = append(daemons, leader.Peer)
	}
	for _, at := range s.Config.Contacts {
		if !s.Config.IsOwnContact(at) {
			daemons = append(daemons, control.Peer{RPC: at})
		}
	}
	return daemons
}

// Speakers are those who can be asked for a member's part: the member itself and, where it leads a group, others of
// that in its place. Those that have seats above come first, whose addresses are known for that, then some under their
// names.
func (s *Survey) Speakers(member control.Seat, part rpc.Scope) []control.Peer {
	daemons := []control.Peer{member.Peer}
	if part != rpc.OfGroup {
		return daemons
	}
	in, at := s.Installed(), s.Seen().Above()
	if in == nil || at == nil || in.Cluster.Group(member.Slot) == nil {
		return daemons
	}
	seated := map[string]control.Peer{}
	for _, seat := range snapshot.SeatsOf(at.Roster, at.Members) {
		seated[seat.Name] = seat.Peer
	}
	var called []control.Peer
	for _, m := range in.Cluster.Group(member.Slot).Members {
		switch peer, ok := seated[m.Name]; {
		case m.Name == member.Name:
		case ok:
			daemons = append(daemons, peer)
		case len(called) < standInsMax:
			called = append(called, control.Peer{Name: m.Name, RPC: net.JoinHostPort(m.Name, strconv.Itoa(int(s.Config.RPC.Port())))})
		}
	}
	return append(daemons, called...)
}

// askPart calls a daemon for its part of the cluster; one that gathers it from others is first asked whether
// it is there at all, which is answered at once.
func (s *Survey) askPart(ctx context.Context, daemon control.Peer, part rpc.Scope, call errand) (*publish.VerifyDocument, error) {
	if daemon.Name == s.Config.Node {
		return s.Reach(ctx, part, call)
	}
	if part != rpc.OfNode {
		if err := s.there(ctx, daemon); err != nil {
			return nil, err
		}
	}
	return call(ctx, daemon.RPC, part)
}

// there reports why a daemon is not there, or not the one that it is taken for.
func (s *Survey) there(ctx context.Context, daemon control.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, Patience[rpc.OfNode].One)
	defer cancel()
	d, err := s.Ask(ctx, daemon.RPC, rpc.OfNode)
	switch {
	case err != nil:
		return err
	case len(d.Views) != 1 || len(d.Views[0].Nodes) != 1:
		return fmt.Errorf("ask %s which view it holds: it answers for %d", daemon.RPC, len(d.Views))
	}
	if name := d.Views[0].Nodes[0]; name == s.Config.Node || daemon.Name != "" && name != daemon.Name {
		return fmt.Errorf("ask %s at %s: %s answers", daemon.Name, daemon.RPC, name)
	}
	return nil
}

// DaemonOf is where the daemon of a node is called: members of other groups are known by their names alone.
func (s *Survey) DaemonOf(name string) control.Peer {
	if seat := s.Seat(name); seat != nil {
		return seat.Peer
	}
	return control.Peer{Name: name, RPC: net.JoinHostPort(name, strconv.Itoa(int(s.Config.RPC.Port())))}
}
