package survey

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/rules"
)

// MaxParallel is the maximum number of daemons that one node queries at the same time.
const MaxParallel = 32

// Timeout holds the time to wait for one daemon's answer and the time to wait for all of them.
type Timeout struct{ One, All time.Duration }

// Timeouts holds the Timeout for daemons that are asked about each scope. A daemon that gathers answers gives up before
// its own client does, so one hung daemon cannot cause the other answers to be lost.
var Timeouts = map[rpc.Scope]Timeout{
	rpc.ScopeNode:    {One: time.Second, All: 2 * time.Second},
	rpc.ScopeGroup:   {One: 2500 * time.Millisecond, All: 3500 * time.Millisecond},
	rpc.ScopeCluster: {One: 4700 * time.Millisecond},
}

var errNoGroup = errors.New("this node is not in a group yet; run `rollcall status` to see what it is waiting for")

// Route is the next step of a query along the hierarchy.
type Route struct {
	Daemons []rules.Entry // Daemons are the daemons to ask, and may include this node.
	Part    rpc.Scope     // Part is the scope that each of them must answer for.
}

// Route returns the next step of a query about this node's group or the whole cluster:
//
//   - A query about one group goes to those of its nodes that inGroup selects.
//   - At the top level, a query about several groups goes to each group leader.
//   - Any other node passes that query to its own group leader, with ScopeCluster.
func (s *Survey) Route(of rpc.Scope, inGroup func(*snapshot.Host) []rules.Entry) (Route, error) {
	host := s.Host()
	if host == nil || host.Status.Group.Roster == nil {
		return Route{}, errNoGroup
	}
	if of == rpc.ScopeGroup || len(s.Config.Groups) == 1 {
		return Route{inGroup(host), rpc.ScopeNode}, nil
	}
	if at := host.UpperStatus(); at != nil {
		isVoter := func(e rules.Entry) bool { return e.Slot >= rules.FirstSeat }
		return Route{slices.DeleteFunc(snapshot.EntriesIn(at.Roster, at.Members), isVoter), rpc.ScopeGroup}, nil
	}
	leader := host.Status.Group.Roster.Named(host.Status.Group.Leader)
	if leader == nil || leader.Name == s.Config.Node {
		return Route{}, errors.New("the leader of this group has not joined the top level yet")
	}
	return Route{[]rules.Entry{*leader}, rpc.ScopeCluster}, nil
}

// Gather calls ask for each daemon of a route. If a group leader does not answer, Gather tries other members of its
// group. It passes each answer to take, or nil if there is none, and never runs two calls of take concurrently.
func Gather[D any](ctx context.Context, s *Survey, route Route, timeout Timeout,
	ask func(context.Context, rules.Peer) (*D, error), take func(rules.Entry, *D),
) {
	ctx, cancel := context.WithTimeout(ctx, timeout.All)
	defer cancel()
	QueryAll(route.Daemons, func(daemon rules.Entry) *D {
		ctx, cancel := context.WithTimeout(ctx, timeout.One)
		defer cancel()
		answer, _ := FirstAnswer(ctx, s.delegates(daemon, route.Part), ask)
		return answer
	}, take)
}

// FirstAnswer queries the daemons in order, and returns the first successful answer.
func FirstAnswer[D any](ctx context.Context, daemons []rules.Peer, ask func(context.Context, rules.Peer) (*D, error)) (*D, error) {
	if len(daemons) == 0 {
		return nil, errors.New("this node knows no daemon to query")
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

// QueryAll runs ask for all members, up to MaxParallel at a time. It passes each result to take, and never runs two
// calls of take concurrently.
func QueryAll[D any](members []rules.Entry, ask func(rules.Entry) D, take func(rules.Entry, D)) {
	var mu sync.Mutex
	var asked errgroup.Group
	asked.SetLimit(MaxParallel)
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

// fallbackMembersMax is the number of members that are tried by host name if their leader does not answer.
const fallbackMembersMax = 3

// delegates returns the daemons that can answer for a member's scope, starting with the member itself. For a group
// leader it adds other members of that group: first the top-level voters, whose addresses are known, and then up to
// fallbackMembersMax others by host name.
func (s *Survey) delegates(member rules.Entry, part rpc.Scope) []rules.Peer {
	daemons := []rules.Peer{member.Peer}
	if part != rpc.ScopeGroup {
		return daemons
	}
	in, at := s.Installed(), s.Host().UpperStatus()
	if in == nil || at == nil || in.Cluster.Group(member.Slot) == nil {
		return daemons
	}
	seated := map[string]rules.Peer{}
	for _, seat := range snapshot.EntriesIn(at.Roster, at.Members) {
		seated[seat.Name] = seat.Peer
	}
	var byName []rules.Peer
	for _, m := range in.Cluster.Group(member.Slot).Members {
		switch peer, ok := seated[m.Name]; {
		case m.Name == member.Name:
		case ok:
			daemons = append(daemons, peer)
		case len(byName) < fallbackMembersMax:
			byName = append(byName, rules.Peer{Name: m.Name, RPC: net.JoinHostPort(m.Name, strconv.Itoa(int(s.Config.RPC.Port())))})
		}
	}
	return append(daemons, byName...)
}
