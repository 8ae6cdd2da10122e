package diagnosis

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control/rules"
	"rollcall/view"
)

const (
	// silentAfter is the number of consecutive lost pings after which the directory checks that the peer still answers
	// pings at all. The peer may have been paused, or may lack a new key.
	silentAfter = 4
	// A query is repeated after retryMin at first. The delay doubles up to retryMax while the peer stays silent.
	retryMin = 2 * time.Second
	retryMax = 5 * time.Minute
	// queriesMax is the number of queries for pings that may run at the same time.
	queriesMax = 8
	// A node that can ping enoughPeers members of another group asks about further ones at most once in newcomerGap.
	enoughPeers, newcomerGap = 8, time.Minute
	// formerMax is the number of former members whose endpoints the directory remembers.
	formerMax = 256
)

// expectation says whether a peer should answer pings.
type expectation uint8

const (
	unconfirmed expectation = iota // The peer has not answered, and its leader has not been asked.
	answers                        // The peer has answered, or its leader says that it would.
	ignores                        // The peer's leader says that it would not answer.
)

// target is the directory's knowledge of one member.
type target struct {
	expectation
	peer   rules.Peer // peer is zero until the member's leader has listed the member.
	silent int        // silent counts the pings that were lost since the last answer.
	asked  bool       // asked is true once a query for pings has included the member.
	// isAssumed is true if peer holds only the endpoints that the member had before it last left the view.
	isAssumed bool
}

// retry paces the queries about one group.
type retry struct {
	running bool
	last    time.Time
	delay   time.Duration
}

// directory knows the addresses of peers, and whether a lost ping to a peer is evidence. A node holds only the roster
// of its own group, and silence from a peer without the signing key looks like a cut. The directory therefore asks the
// peer's leader, which has the roster and hears its keys in each heartbeat reply. It repeats no query while all
// pings are answered. One query covers all peers that the node screens in a group, so a node needs at most 13 of them
// after its start, whatever the size of the cluster.
//
// About 64 nodes screen each member of another group, so its return would cause as many queries. The screens therefore
// use its previous endpoints until a ping is lost or a trial involves it. If another node has taken over the address,
// they only test the path to that node meanwhile.
type directory struct {
	state *snapshot.State
	own   uint16 // own is the number of this node's group.
	query queryFunc
	far   func() []view.Identity // far returns the screened nodes of other groups. Only rails and noteLoss may call it.
	turns turns

	mu      sync.Mutex
	targets map[view.Identity]*target
	retries map[uint16]*retry // retries is indexed by the number of the group.
	running int
	former  map[string][]rules.Endpoint // former holds the endpoints of far nodes that have left the view, by name.
}

// queryFunc returns the members that a query selects, if they answer pings.
type queryFunc func(context.Context, TargetQuery) ([]rules.Peer, error)

func newDirectory(state *snapshot.State, query queryFunc, far func() []view.Identity) *directory {
	return &directory{
		state: state, own: state.Config.OwnGroup().ID, query: query, far: far,
		targets: map[view.Identity]*target{}, retries: map[uint16]*retry{}, former: map[string][]rules.Endpoint{},
	}
}

// rails returns the endpoints at which to ping a member, or nil if it must not be pinged now. A new member of this
// node's group is pinged without a query, so that a join causes no RPC from every member.
func (d *directory) rails(ctx context.Context, id view.Identity) []rules.Endpoint {
	d.mu.Lock()
	defer d.mu.Unlock()
	t := d.target(id)
	if d.needsQuery(id, t) {
		d.ask(ctx, id, !t.asked && t.expectation == unconfirmed)
	}
	if t.expectation == ignores {
		return nil
	}
	if id.Group != d.own {
		return t.peer.Rails
	}
	if roster := d.state.GroupStatus().Roster; roster != nil {
		if entry := roster.At(id.Slot); entry != nil && entry.Incarnation == id.Incarnation {
			return entry.Rails
		}
	}
	return nil
}

// needsQuery reports whether a routine ping to a member is a reason to ask its leader. The caller must hold d.mu.
func (d *directory) needsQuery(id view.Identity, t *target) bool {
	r := d.retries[id.Group]
	switch {
	case t.expectation == ignores:
		return true
	case t.expectation == answers || t.isAssumed:
		return false
	case r == nil:
		return true
	case id.Group == d.own:
		return false
	}
	return time.Since(r.last) >= newcomerGap || d.answeringIn(id.Group) < enoughPeers
}

// answeringIn counts the members of a group that are known to answer pings. The caller must hold d.mu.
func (d *directory) answeringIn(group uint16) (count int) {
	for id, t := range d.targets {
		if id.Group == group && t.expectation == answers {
			count++
		}
	}
	return count
}

// confirm starts a query about a member of another group, unless its leader has listed it. A trial can blame the
// member, so it must neither rely on an assumed address nor wait for newcomerGap.
func (d *directory) confirm(ctx context.Context, id view.Identity) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t := d.target(id)
	if t.isAssumed {
		*t = target{}
	}
	if id.Group != d.own && t.expectation == unconfirmed {
		d.ask(ctx, id, !t.asked)
	}
}

// noteAnswer records that a member has answered a ping.
func (d *directory) noteAnswer(id view.Identity) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t := d.target(id)
	t.expectation, t.silent = answers, 0
}

// noteLoss records that a ping to a member got no reply, and reports whether the member should have answered.
func (d *directory) noteLoss(ctx context.Context, id view.Identity) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	t := d.target(id)
	if t.silent++; t.expectation == unconfirmed || t.silent >= silentAfter {
		d.ask(ctx, id, t.silent == 1 || t.silent == silentAfter)
	}
	return t.expectation == answers
}

// find returns the addresses of the named member's daemon. It may wait for a query.
func (d *directory) find(ctx context.Context, name string) (*rules.Peer, error) {
	o := outlineOf(d.state)
	for _, roster := range []*rules.Roster{d.state.GroupStatus().Roster, o.upper} {
		if roster != nil && roster.Named(name) != nil {
			return &roster.Named(name).Peer, nil
		}
	}
	id, found := memberNamed(o.view, name)
	if !found {
		return nil, fmt.Errorf("find %s: it is not in this node's view", name)
	}
	peer := d.peerOf(id)
	if peer.RPC == "" {
		if err := d.fetch(ctx, id.Group, rules.Of(id.Slot)); err != nil {
			return nil, fmt.Errorf("find %s: %w", name, err)
		}
		if peer = d.peerOf(id); peer.RPC == "" {
			return nil, fmt.Errorf("find %s: its leader does not list it among the members that answer pings", name)
		}
	}
	return &peer, nil
}

func memberNamed(v *view.ClusterView, name string) (view.Identity, bool) {
	if v != nil {
		for id := range v.Top.All() {
			if id.Name == name {
				return id, true
			}
		}
	}
	return view.Identity{}, false
}

func (d *directory) peerOf(id view.Identity) rules.Peer {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.target(id).peer
}

// prune forgets the nodes that have left the view, except for their endpoints.
func (d *directory) prune() {
	installed := d.state.Installed()
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, t := range d.targets {
		if _, member := installed.JoinedAt(id); member {
			continue
		}
		delete(d.targets, id)
		if id.Group == d.own || t.expectation != answers {
			continue
		}
		if len(d.former) == formerMax {
			clear(d.former)
		}
		d.former[id.Name] = t.peer.Rails
	}
}

// target returns the entry of a member, and creates it if necessary. The caller must hold d.mu.
func (d *directory) target(id view.Identity) *target {
	if d.targets[id] == nil {
		rails := d.former[id.Name]
		delete(d.former, id.Name)
		d.targets[id] = &target{peer: rules.Peer{Rails: rails}, isAssumed: rails != nil}
	}
	return d.targets[id]
}

// selectWith returns the slots that a query about a member covers. They are this node's whole group, or the screened
// and known nodes of another group. A query about a new member omits the nodes that answer, because a join would
// otherwise make the leaders list them again for each node that screens the member. The caller must hold d.mu.
func (d *directory) selectWith(id view.Identity) (slots rules.Bitmap) {
	if id.Group == d.own {
		for slot := range uint16(rules.Slots) {
			slots.Set(slot)
		}
		return slots
	}
	for _, peer := range d.far() {
		if peer.Group == id.Group {
			d.target(peer)
		}
	}
	isNew := d.target(id).expectation == unconfirmed
	for peer, t := range d.targets {
		if isAnswering := t.expectation == answers && t.silent == 0; peer.Group == id.Group && !(isNew && isAnswering) {
			t.asked = true
			slots.Set(peer.Slot)
		}
	}
	return slots
}

// ask starts a query about a member, unless the last one is too recent. New evidence resets the delay between queries.
// The caller must hold d.mu.
func (d *directory) ask(ctx context.Context, id view.Identity, newEvidence bool) {
	if d.retries[id.Group] == nil {
		d.retries[id.Group] = &retry{}
	}
	r := d.retries[id.Group]
	if newEvidence {
		r.delay = min(r.delay, retryMin)
	}
	if r.running || time.Since(r.last) < r.delay || d.running == queriesMax {
		return
	}
	r.running, r.last, r.delay = true, time.Now(), min(max(2*r.delay, retryMin), retryMax)
	d.running++
	slots := d.selectWith(id)
	go func() {
		defer d.turns.take(d.own)()
		_ = d.fetch(ctx, id.Group, slots) // The entries keep their values, and a later ping repeats the query.
		d.mu.Lock()
		defer d.mu.Unlock()
		r.running = false
		d.running--
	}()
}

// fetch asks the leader of a group about the members in the given slots, and updates their entries.
func (d *directory) fetch(ctx context.Context, group uint16, slots rules.Bitmap) error {
	v, register := outlineOf(d.state).view, d.state.Register()
	if v == nil || v.Group(group) == nil {
		return fmt.Errorf("group %d is not in this node's view", group)
	}
	peers, err := d.query(ctx, TargetQuery{Group: group, Slots: slots, Key: register.Keys[register.Key%rules.KeySlots]})
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range v.Group(group).Members {
		if !slots.Has(id.Slot) {
			continue
		}
		t := d.target(id)
		t.expectation, t.isAssumed = ignores, false
		if i := slices.IndexFunc(peers, func(p rules.Peer) bool { return p.Incarnation == id.Incarnation && p.Name == id.Name }); i >= 0 {
			t.expectation, t.peer = answers, peers[i]
		}
	}
	return nil
}
