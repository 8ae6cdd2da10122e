package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/rules"
	"rollcall/view"
	"rollcall/view/publish"
)

// This file contains the RPCs that only a daemon of one group can answer. A member of the top level sends them to that
// group's leader, or to another member if the leader is silent. Any other node sends them through such a member.

// These are the times for which a daemon waits for a group.
const (
	// statesTimeout is short, because one silent group delays the view of the whole cluster.
	statesTimeout  = 500 * time.Millisecond
	detailsTimeout = 1500 * time.Millisecond
)

// throughRelay returns the timeout of a query that another daemon passes on with the given timeout.
func throughRelay(timeout time.Duration) time.Duration { return timeout * 3 / 2 }

// These are the size limits of a response, in bytes.
const (
	oneGroupMax = 1 << 20
	// wholeClusterMax has room for the states of 63,488 nodes, or for events that name all of them.
	wholeClusterMax = 16 << 20
)

// subject holds the arguments of a groupQuery.
type subject struct {
	// scope is rpc.ScopeGroup if the receiver must answer itself, and rpc.ScopeCluster if it must ask the group.
	scope rpc.Scope
	group uint16
	node  string // node is empty if the query is about the whole group.
}

func (a subject) params() url.Values {
	return url.Values{"of": {string(a.scope)}, "group": {strconv.Itoa(int(a.group))}, "node": {a.node}}
}

func subjectOf(r *http.Request) (subject, error) {
	scope, err := rpc.ScopeOf(r)
	if err != nil {
		return subject{}, err
	}
	query := r.URL.Query()
	group, err := strconv.ParseUint(query.Get("group"), 10, 16)
	if err != nil {
		return subject{}, fmt.Errorf("invalid group=%.80q: want a number", query.Get("group"))
	}
	return subject{scope: scope, group: uint16(group), node: query.Get("node")}, nil
}

// groupQuery defines both ends of such an RPC.
type groupQuery[D any] struct {
	path        string
	responseMax int64
	timeout     time.Duration
	isCommand   bool // isOperation makes the query a POST. It must still be harmless if it arrives twice.
	// answer computes the response on a member of the group.
	answer func(s *Source, ctx context.Context, node string) (*D, error)
}

var (
	statesQuery = groupQuery[[]publish.Member]{
		path: "/rpc/v1/group-states", responseMax: oneGroupMax, timeout: statesTimeout, answer: (*Source).reportStates,
	}
	slotsQuery = groupQuery[publish.GroupDocument]{
		path: "/rpc/v1/group-slots", responseMax: oneGroupMax, timeout: detailsTimeout, answer: (*Source).reportSlots,
	}
	nodeQuery = groupQuery[nodeReport]{
		path: "/rpc/v1/group-node", responseMax: wholeClusterMax, timeout: detailsTimeout, answer: (*Source).reportNode,
	}
	readmitQuery = groupQuery[rpc.None]{
		path: "/rpc/v1/group-readmit", responseMax: oneGroupMax, timeout: detailsTimeout, isCommand: true, answer: (*Source).readmitHere,
	}
	// allStatesQuery asks a member of the top level to send statesQuery to all groups.
	allStatesQuery = rpc.Query[rpc.None, groupStates]{Path: "/rpc/v1/states", ResponseMax: wholeClusterMax}
)

// GroupRoutes returns the RPCs through which other daemons ask this node's group.
func (s *Source) GroupRoutes() []rpc.Route {
	return []rpc.Route{
		statesQuery.route(s), slotsQuery.route(s), nodeQuery.route(s), readmitQuery.route(s),
		allStatesQuery.Route(func(ctx context.Context, _ rpc.None) (*groupStates, error) {
			if s.Refresh(ctx); !s.knowsAllLeaders() || !s.HasValidView() {
				return nil, errors.New("this node is not a member of the top level with a valid view")
			}
			return s.recentStates(), nil
		}),
	}
}

func (q *groupQuery[D]) rpc() *rpc.Query[subject, D] {
	query := &rpc.Query[subject, D]{Path: q.path, ResponseMax: q.responseMax, Params: subject.params, Parse: subjectOf}
	if q.isCommand {
		query.BodyMax, query.Repeatable = 1, true
	}
	return query
}

func (q *groupQuery[D]) route(s *Source) rpc.Route {
	return q.rpc().Route(func(ctx context.Context, a subject) (*D, error) {
		if a.scope == rpc.ScopeCluster {
			return q.askDirectly(ctx, s, a.group, a.node)
		}
		return q.answerHere(ctx, s, a)
	})
}

// ask returns a group's answer.
func (q *groupQuery[D]) ask(ctx context.Context, s *Source, group uint16, node string) (*D, error) {
	if len(s.DaemonsOf(group)) > 0 {
		return q.askDirectly(ctx, s, group, node)
	}
	return survey.FastestAnswer(ctx, s.Upstream(), throughRelay(q.timeout), func(ctx context.Context, relay rules.Peer) (*D, error) {
		return q.rpc().Send(ctx, s.Sender, relay.RPC, subject{rpc.ScopeCluster, group, node})
	})
}

// askDirectly is like ask, but uses no relay, so that a query cannot circle.
func (q *groupQuery[D]) askDirectly(ctx context.Context, s *Source, group uint16, node string) (*D, error) {
	a := subject{rpc.ScopeGroup, group, node}
	return survey.FastestAnswer(ctx, s.DaemonsOf(group), q.timeout, func(ctx context.Context, daemon rules.Peer) (*D, error) {
		if daemon.Name == s.Config.Node {
			return q.answerHere(ctx, s, a)
		}
		return q.rpc().Send(ctx, s.Sender, daemon.RPC, a)
	})
}

// answerHere answers for this node's group. It fails without a lease, because the group may have continued meanwhile.
func (q *groupQuery[D]) answerHere(ctx context.Context, s *Source, a subject) (*D, error) {
	s.Refresh(ctx)
	if r := s.Register(); a.group != s.Config.OwnGroup().ID || !r.Leased(s.Now()) {
		return nil, fmt.Errorf("%s has no lease from %s", s.Config.Node, s.label(a.group))
	}
	return q.answer(s, ctx, a.node)
}

// knowsAllLeaders reports whether this node can ask every group without a relay.
func (s *Source) knowsAllLeaders() bool {
	return len(s.Config.Groups) == 1 || s.Host().UpperStatus() != nil
}

// groupStates holds the answers of all groups to statesQuery. It is immutable.
type groupStates struct {
	Members    []publish.Member `json:"members"`    // Members lists the nodes in the states that only their groups know.
	Unanswered []uint16         `json:"unanswered"` // Unanswered lists the groups that did not answer, in order.

	asked []uint16 // asked lists the groups that were in this daemon's view when it asked, in order.
}

// unasked returns the groups that have entered the view since the query. If states is nil, it returns all of them.
func (states *groupStates) unasked(groups []uint16) []uint16 {
	if states == nil {
		return groups
	}
	return slices.DeleteFunc(groups, func(group uint16) bool {
		_, wasAsked := slices.BinarySearch(states.asked, group)
		return wasAsked
	})
}

// groupsInView returns the groups of the installed view, in order. A view must be installed.
func (s *Source) groupsInView() (groups []uint16) {
	for _, g := range snapshot.Leaves(s.Installed().Cluster.Top) {
		groups = append(groups, g.Number)
	}
	slices.Sort(groups)
	return groups
}

// statesReusedFor is how long the answers of the groups also serve further requests. It limits the load that any number
// of clients of one daemon can put on the leaders.
const statesReusedFor = 250 * time.Millisecond

// statesCache holds the last answers of the groups.
type statesCache struct {
	mu         sync.Mutex // mu is held while the groups are asked.
	states     *groupStates
	receivedAt time.Time
}

// recentStates asks the groups, unless they have just answered.
func (s *Source) recentStates() *groupStates {
	calledAt := time.Now()
	s.cache.mu.Lock()
	defer s.cache.mu.Unlock()
	groups := s.groupsInView()
	if calledAt.Sub(s.cache.receivedAt) > statesReusedFor || len(s.cache.states.unasked(slices.Clone(groups))) > 0 {
		s.cache.states = s.collectStates(context.Background()) // Other requests may be waiting for the result.
		s.cache.states.asked = groups
		s.cache.receivedAt = time.Now()
	}
	return s.cache.states
}

// collectStates asks all groups of the installed view simultaneously.
func (s *Source) collectStates(ctx context.Context) *groupStates {
	if !s.knowsAllLeaders() {
		states, err := survey.FastestAnswer(ctx, s.Upstream(), throughRelay(statesTimeout),
			func(ctx context.Context, relay rules.Peer) (*groupStates, error) {
				return allStatesQuery.Send(ctx, s.Sender, relay.RPC, rpc.None{})
			})
		if err == nil {
			return states
		}
	}
	groups := snapshot.Leaves(s.Installed().Cluster.Top)
	answers := make([]*[]publish.Member, len(groups))
	var asked sync.WaitGroup
	for i, g := range groups {
		asked.Go(func() {
			if s.knowsAllLeaders() {
				answers[i], _ = statesQuery.askDirectly(ctx, s, g.Number, "")
			} else { // The time is over, and this node knows only its own group.
				answers[i], _ = statesQuery.answerHere(ctx, s, subject{group: g.Number})
			}
		})
	}
	asked.Wait()
	states := &groupStates{}
	for i, answer := range answers {
		if answer == nil {
			states.Unanswered = append(states.Unanswered, groups[i].Number)
			states.Members = append(states.Members, s.suspectsIn(groups[i])...)
		} else {
			states.Members = append(states.Members, *answer...)
		}
	}
	return states
}

// suspectsIn returns the members of a silent group as suspects if its leader also misses the heartbeats of the top
// level. After an outage, the root keeps such a group in the view for many seconds.
func (s *Source) suspectsIn(g *view.Group) (suspects []publish.Member) {
	if upper := s.Host().UpperStatus(); upper == nil || upper.States[g.Number] != view.Suspect {
		return nil
	}
	for _, m := range g.Members {
		suspects = append(suspects, publish.Member{Name: m.Name, Group: m.Group, State: view.Suspect, Incarnation: publish.Hex(m.Incarnation)})
	}
	return suspects
}

// reportStates answers statesQuery.
func (s *Source) reportStates(context.Context, string) (*[]publish.Member, error) {
	members := slices.DeleteFunc(s.membersOf(s.Config.OwnGroup()), func(m publish.Member) bool { return !isKnownOnlyInGroup(m.State) })
	for i, m := range members {
		members[i] = publish.Member{Name: m.Name, Group: m.Group, State: m.State, Since: m.Since, Incarnation: m.Incarnation}
	}
	return &members, nil
}

// reportSlots answers slotsQuery.
func (s *Source) reportSlots(context.Context, string) (*publish.GroupDocument, error) {
	return new(s.ownGroup()), nil
}

// nodeReport is the response to nodeQuery.
type nodeReport struct {
	Member  publish.Member       `json:"member"`
	Details publish.NodeDocument `json:"details"`
}

// reportNode answers nodeQuery.
func (s *Source) reportNode(_ context.Context, node string) (*nodeReport, error) {
	for _, m := range s.membersOf(s.Config.OwnGroup()) {
		if m.Name == node {
			return &nodeReport{Member: m, Details: s.describeNode(&m, "")}, nil
		}
	}
	return nil, fmt.Errorf("the configuration of %s has no node %.80q in its group", s.Config.Node, node)
}

// readmitHere answers readmitQuery.
func (s *Source) readmitHere(ctx context.Context, node string) (*rpc.None, error) {
	return &rpc.None{}, s.doHere(ctx, publish.Order{Verb: publish.Readmit, Node: node})
}
