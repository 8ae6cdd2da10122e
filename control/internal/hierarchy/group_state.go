package hierarchy

import (
	"cmp"
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/internal/node"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// content is how what a group decided gets to where it is needed, by messages: upward from a leader to the leader
// above, downward, of the top group, from its leader to its members, who lead groups and hand it to theirs. A message
// has what changed since the content that the addressee should have; one that has another, or hears of an epoch by
// beats but gets no content, asks (MessageWant) and gets what changed since its own, or all of it in parts. All of it
// is sent only on request, or to a leader above that is new to the group.
type content struct {
	current  *view.ClusterView // the newest epoch whose content is known
	learntAt rules.Time
	shown    *view.ClusterView   // the newest that was published
	past     [8]*view.Group      // of the top: the newest first, current's included
	parts    []*protocol.Content // of a content that comes in several, what is there so far
	partsOf  string              // whose
	root     string              // the leader of the top, as the last message told
	known    uint64              // the highest epoch that registers knew of in the instance: no earlier one is shown first
	knownOf  uint32
	wants    wanting
	last     [rules.Levels]*view.Group // of the groups led, what their members were told
	tellAt   [rules.Levels]rules.Time  // by level, when the postponed epoch is sent (see tellsLater); 0 if there is none
	table    namedTable                // of virtual clusters, of current
	trusted  member.TrustedEpoch
	joined   joinedBody
}

// joinedBody caches an encoded content followed by a table of virtual clusters, so that all receivers share one slice.
type joinedBody struct{ body, table, both []byte }

// of returns body followed by table. Neither may be empty.
func (j *joinedBody) of(body, table []byte) []byte {
	if j.both == nil || &j.body[0] != &body[0] || &j.table[0] != &table[0] {
		*j = joinedBody{body, table, slices.Concat(body, table)}
	}
	return j.both
}

const contentMax = protocol.PartMax * protocol.PartsMax

// send sends what g holds to daemons that should have base, nil for nothing.
func (c *content) send(h *places, base, g *view.Group, to ...string) {
	if len(to) == 0 {
		return
	}
	body, err := h.cfg.Contents.Pack(h.cfg.Cluster, h.instance(), base, g)
	if err != nil || len(body) > contentMax {
		return // out of names that rosters allow no such content is made
	}
	table := c.table.with(base, g)
	if len(table) > 0 {
		body = c.joined.of(body, table)
	}
	parts := max(1, (len(body)+protocol.PartMax-1)/protocol.PartMax)
	for i := range parts {
		part := body[i*protocol.PartMax : min(len(body), (i+1)*protocol.PartMax)]
		m := protocol.Message{
			Kind: protocol.MessageContent, Instance: h.instance(),
			Content: &protocol.Content{Seq: g.Seq, Part: i, Parts: parts, Root: c.topLeader(h), Table: len(table), Body: part},
		}
		for _, a := range to {
			h.sendMessage(a, g.Level, g.Number, m)
		}
	}
}

// arrived takes what a group decided: the top, or one whose leader is in a group that this
// host leads.
func (c *content) arrived(h *places, m *protocol.Message) {
	if m.Instance != h.instance() {
		return
	}
	if m.Level == h.cfg.Top {
		c.wants.heard(h)
	}
	body := c.assemble(h, m)
	if len(body) < m.Content.Table {
		return
	}
	body, table := body[:len(body)-m.Content.Table], body[len(body)-m.Content.Table:]
	d, err := h.cfg.Contents.Unpack(body)
	if err != nil || d.Cluster != h.cfg.Cluster || d.Instance != m.Instance || d.Level != m.Level || d.Number != m.Group {
		return
	}
	var base *view.Group
	child := m.Level < h.cfg.Top
	switch {
	case !child && c.current != nil && c.current.Instance == m.Instance:
		base = c.current.Top
	case child:
		n := h.nodes[rules.SeatAt(m.Level+1)] // one that does not lead may have to, next
		parent, slot := rules.Parent(m.Group)
		if n == nil || parent != n.Config().Group || !n.KnowsGeneration(slot, d.Generation) {
			return
		}
		base = h.branches[m.Level+1].States[slot]
	}
	if !child && base != nil && base.Digest == d.Digest {
		c.root = m.Content.Root
	}
	if base != nil && (base.Digest == d.Digest || base.Generation > d.Generation || base.Generation == d.Generation && base.Seq > d.Seq) {
		return
	}
	g, err := h.cfg.Contents.Apply(d, base)
	switch {
	case err != nil && child && h.leads(m.Level+1) == nil: // a new leader hears it again
	case err != nil && d.Base == 0: // all of it, and wrong: it is asked for again in time, by catchUp or compare
	case err != nil && !child && !c.wants.mayAskSender(h): // the answer to an earlier request may be on its way
	case err != nil:
		c.request(h, m.From.RPC, m.Level, m.Group, base)
	case child:
		if _, slot := rules.Parent(m.Group); h.nodes[rules.SeatAt(m.Level+1)].OfferGroupState(slot, g, m.From.Name) {
			h.hurry(m.Level + 1)
		}
	default:
		c.root = m.Content.Root
		c.learn(h, m.Instance, g, table)
	}
}

// assemble puts a content together that came in parts; nil while some are missing.
func (c *content) assemble(h *places, m *protocol.Message) []byte {
	came := m.Content
	if came.Parts == 1 {
		return came.Body
	}
	of := m.From.Name + string(rune('0'+m.Level))
	if len(c.parts) != came.Parts || c.partsOf != of || c.parts[0] != nil && c.parts[0].Seq != came.Seq {
		if came.Part != 0 {
			return nil
		}
		c.parts, c.partsOf = make([]*protocol.Content, came.Parts), of
	}
	c.parts[came.Part] = came
	bodies := make([][]byte, len(c.parts))
	for i, part := range c.parts {
		if part == nil || part.Seq != came.Seq {
			c.wants.postpone(h, wantEvery) // the rest is on its way
			return nil
		}
		bodies[i] = part.Body
	}
	c.parts = nil
	return slices.Concat(bodies...)
}

// request asks for what a group decided since base.
func (c *content) request(h *places, to string, level uint8, group uint16, base *view.Group) {
	m := protocol.Message{Kind: protocol.MessageWant, Instance: h.instance()}
	if base != nil {
		m.Version = base.Digest
	}
	h.sendMessage(to, level, group, m)
}

// requested answers a daemon that misses what a group decided.
func (c *content) requested(h *places, m *protocol.Message, decided *view.Group) {
	if m.Instance != h.instance() {
		return
	}
	if m.Level == h.cfg.Top {
		if now := c.current; now != nil && now.Instance == m.Instance && now.Top.Digest != m.Version {
			c.send(h, c.pastOf(m.Version), now.Top, m.From.RPC)
		}
		return
	}
	if decided != nil && decided.Number == m.Group {
		c.send(h, nil, decided, m.From.RPC)
	}
}

// inEpoch reports whether the current epoch has what a group right below the top decided. Each seat keeps that, for
// when it is the root.
func (c *content) inEpoch(h *places, g *view.Group) bool {
	if c.current == nil || g.Level+1 != h.cfg.Top {
		return false
	}
	known := c.current.Top.Of(g.Number)
	return known != nil && known.Digest == g.Digest
}

// pastOf is the content of the top with that digest, if it is kept.
func (c *content) pastOf(digest uint64) *view.Group {
	for _, g := range c.past {
		if g != nil && g.Digest == digest {
			return g
		}
	}
	return nil
}

// learn takes the content of an epoch, and the table of virtual clusters that came with it.
func (c *content) learn(h *places, instance uint32, g *view.Group, table []byte) {
	if c.current != nil && c.current.Instance == instance && !g.Newer(c.current.Top) {
		return
	}
	if h.refuted(instance, g) {
		c.mismatch(h, g)
		return
	}
	if !c.table.find(h, g.Virtual, table) {
		return // it comes with the content when that is asked for again
	}
	if c.current == nil || c.current.Instance != instance {
		c.past = [8]*view.Group{}
	}
	copy(c.past[1:], c.past[:])
	c.past[0], c.learntAt = g, h.now
	c.wants.progressed()
	c.current = &view.ClusterView{Cluster: h.cfg.Cluster, Instance: instance, Top: g}
	if v := h.branches[h.cfg.Top]; v != nil && h.leads(h.cfg.Top) == nil {
		v.Learn(instance, g)
	}
}

// inform takes what this host decided itself, shows the newest epoch, hands it down, and asks for
// what is missing.
func (c *content) inform(h *places) {
	instance := h.instance()
	if c.current != nil && c.current.Instance != instance {
		*c = content{trusted: c.trusted}
	}
	if c.knownOf != instance {
		c.known, c.knownOf = 0, instance
	}
	known := h.knownEpoch(instance)
	c.known = max(c.known, known)
	if c.current != nil && h.refuted(instance, c.current.Top) { // fetched again, all of it
		c.mismatch(h, c.current.Top)
		c.current, c.past = nil, [8]*view.Group{}
	}
	if h.leads(h.cfg.Top) != nil {
		if g := h.branches[h.cfg.Top].Decided; g != nil && g.Seq > 0 {
			c.learn(h, instance, g, nil)
		}
	}
	c.remindRoot(h)
	c.catchUp(h)
	c.show(h)
	c.handDown(h)
}

// remindRoot has the root go on from what its last view holds, where that came to be known only after its election.
func (c *content) remindRoot(h *places) {
	n := h.leads(h.cfg.Top)
	if n != nil && n.Leader().Decided() && n.Children().Decided == nil && c.current != nil && c.current.Hash() == n.Leader().Proposal().Digest {
		n.Children().Learn(c.current.Instance, c.current.Top)
		h.hurry(h.cfg.Top)
	}
}

// handDown tells the members of the groups that this host leads what the newest epoch holds.
func (c *content) handDown(h *places) {
	if c.current == nil {
		c.last = [rules.Levels]*view.Group{}
		return
	}
	for level := uint8(0); level <= h.cfg.Top; level++ {
		n := h.leads(level)
		if n == nil {
			c.last[level], c.tellAt[level] = nil, 0
			continue
		}
		if !n.Leader().Decided() || c.last[level] == c.current.Top || c.tellsLater(h, level, n) {
			continue
		}
		// a daemon that was just started sends no change: whoever lacks the content asks
		base := cmp.Or(c.last[level], c.past[1], c.current.Top)
		c.last[level] = c.current.Top
		var to []string
		members := n.Leader().Proposal().New
		for s := members.First(); s < rules.Slots; s = members.Next(s + 1) {
			if entry := n.Leader().Roster().At(s); entry != nil {
				to = n.Config().AppendPeer(to, entry.RPC) // above level 0 a host may have two slots
			}
		}
		c.send(h, base, c.current.Top, to...)
	}
}

// show publishes the newest epoch, once it has this host in it.
func (c *content) show(h *places) {
	r := &h.in.Registers[0]
	if r.State != rules.RegisterMember {
		c.shown = nil
		return
	}
	if c.current == nil {
		return
	}
	leader := c.topLeader(h)
	if c.shown != nil && c.shown.Top == c.current.Top && (leader == "" || leader == c.shown.Leader) {
		return
	}
	if c.shown == nil && c.current.Epoch() < c.known {
		return // a daemon before this one may have shown it
	}
	g := c.current.Group(h.cfg.Group)
	if g == nil {
		return
	}
	if m := g.Member(r.Slot); m == nil || m.Name != h.cfg.Self.Name || m.Incarnation != r.Incarnation {
		return
	}
	v := *c.current
	v.Leader = leader
	if c.shown == nil || c.shown.Top != v.Top {
		c.tellChange(h, &v)
		if v.Top.Virtual != 0 {
			h.out.Virtual = c.table.runs(h, v.Top)
		}
	}
	c.shown = &v
	h.out.View = c.shown
	if h.nodes[0].HasVMRequests() { // it may wait for this epoch
		h.wakeAt(h.now)
	}
}

// tellChange tells what an epoch changes of the one that was shown before.
func (c *content) tellChange(h *places, v *view.ClusterView) {
	e := protocol.Event{To: v.Epoch()}
	if n := h.leads(h.cfg.Top); n != nil && n.Leader().LastChange().To == v.Epoch() {
		e = n.Leader().LastChange()
	}
	e.Kind, e.At, e.Install = protocol.EventInstalled, h.now, h.now
	e.Instance, e.Level, e.Group, e.From, e.Leader = v.Instance, h.cfg.Top, v.Top.Number, 0, v.Leader
	var before *view.Group
	if c.shown != nil {
		before, e.From = c.shown.Top, c.shown.Epoch()
	}
	changes := h.cfg.Contents.Changes(before, v.Top)
	e.Joined, e.Removed = changes.Joined, changes.Removed
	if before != nil && (e.Why == "" || len(e.Removed) > 0 && len(e.Evidence) == 0) {
		e.Why = changes.Why // of which group who was removed, whose members know why
	}
	h.out.Events = append(h.out.Events, e)
}

func (c *content) noteTrusted(h *places) member.TrustedEpoch {
	t, r := &c.trusted, &h.in.Registers[0]
	if r.State != rules.RegisterMember && r.State != rules.RegisterOut {
		return *t
	}
	if t.Instance != r.Instance {
		*t = member.TrustedEpoch{Instance: r.Instance}
	}
	if r.UpperUntil != 0 { // else it is the next one that the register waits for
		t.Epoch = max(t.Epoch, r.Epoch)
	}
	if v := c.shown; v != nil && v.Instance == r.Instance {
		t.Epoch = max(t.Epoch, v.Epoch())
	}
	for p := rules.Place(1); p < rules.Places; p++ { // a daemon before this one has shown what they know
		epoch := h.epochAt(r.Instance, p)
		t.Epoch = max(t.Epoch, epoch)
	}
	return *t
}

// topLeader is the name of the leader of the top group, as far as this host knows.
func (c *content) topLeader(h *places) string {
	for _, p := range []rules.Place{rules.SeatAt(h.cfg.Top), rules.LeaderAt(h.cfg.Top)} {
		if r, n := &h.in.Registers[p], h.nodes[p]; n != nil && r.State == rules.RegisterMember && r.BeatBallot != 0 {
			return n.NameOf(r.Leader())
		}
	}
	return c.root
}

// tellAfter is how long a new leader delays resending an epoch that its members probably have already. It is shorter
// than wantAfter, so a member that does lack the epoch receives it before it asks.
const tellAfter = wantAfter / 2

// tellsLater reports whether the leader n should postpone sending the current epoch to its members. It postpones only
// an epoch that it knew before it was elected, because the previous leader has probably sent it, and because the
// messages would delay those that complete the change of leader.
func (c *content) tellsLater(h *places, level uint8, n *node.Handle) bool {
	at := &c.tellAt[level]
	switch {
	case c.last[level] != nil || !c.learntAt.Before(n.Leader().ElectedAt()):
		*at = 0
		return false
	case h.groupWaits(): // for messages, which these would hold up
		*at = 0
		return true
	case *at == 0:
		*at = h.now.Add(tellAfter)
	}
	if h.now.Before(*at) {
		h.wakeAt(*at)
		return true
	}
	*at = 0
	return false
}

func (c *content) mismatch(h *places, g *view.Group) {
	h.out.Events = append(h.out.Events, protocol.Event{
		Kind: protocol.EventMismatch, At: h.now, Instance: h.instance(), Level: h.cfg.Top, Group: g.Number, To: g.Seq, Why: "the content of the epoch is not what its digest says",
	})
}

// above tells the node of level 0 what it has to know of the rest of the cluster.
func (c *content) above(h *places) member.ClusterInfo {
	if h.cfg.Top == 0 {
		return member.ClusterInfo{}
	}
	a := member.ClusterInfo{Top: h.cfg.Top, Leader: h.leaderAbove(), Table: c.table.Table, Trusted: c.noteTrusted(h)}
	if h.leads(h.cfg.Top) != nil {
		a.Leader = h.cfg.Self.RPC
	}
	if c.shown != nil {
		a.Epoch = c.shown.Epoch()
	}
	return a
}

// vouch notes which view of its group is in the epoch that a leader below the top tells of.
func (c *content) vouch(h *places, n *node.Handle) {
	v, now := n.Children(), c.current
	if v == nil || v.IsTop {
		return
	}
	above := h.memberIn(h.instance(), rules.LeaderAt(v.Level+1))
	if now != nil && above != nil && now.Instance == above.Instance && now.Epoch() <= above.Epoch {
		v.InEpoch = now.Top.Find(v.Level, v.Number)
	}
}

// compareReports looks whether the groups below told of more, in their leaders' echoes, than is known.
func (c *content) compareReports(h *places, level uint8, n *node.Handle) {
	v, t := h.branches[level], h.tally(level)
	if v.AcceptEarly(n.Leader().Proposal().New, n.Leader().Roster()) {
		h.hurry(level)
	}
	for s := n.Leader().Proposal().New.First(); s < rules.FirstSeat; s = n.Leader().Proposal().New.Next(s + 1) {
		r, g := &t.Members[s].Below, v.States[s]
		if entry := n.Leader().Roster().At(s); entry == nil || r.Generation < entry.Below.Generation() {
			continue // whoever had the slot before told that
		}
		if r.Seq == 0 || g != nil && !v.Gone.Has(s) && (g.Generation > r.Generation || g.Generation == r.Generation && g.Seq >= r.Seq) {
			continue
		}
		if g != nil && g.Digest == r.Digest { // it was gone, and is back as it was
			v.Gone.Clear(s)
			h.hurry(level)
			continue
		}
		by := n.NameOf(s) // beats go to who is about to have the slot
		if level == 1 && g != nil && n.OfferGroupState(s, without(h.cfg.Cluster, n.Register().Instance, g, r), by) {
			h.hurry(level)
			continue
		}
		if f := v.Early[s]; f.Sender == by && f.Group != nil && f.Group.Digest == r.Digest {
			continue
		}
		if at := v.RequestedAt[s].Add(wantEvery); v.RequestedAt[s] != 0 && h.now.Before(at) {
			h.wakeAt(at)
			continue
		}
		v.RequestedAt[s] = h.now
		h.wakeAt(h.now.Add(wantEvery))
		c.request(h, n.AddressAt(s), level-1, n.Config().Group*rules.PerBranch+s, nil)
	}
}

// without is the content of a group after members were removed, made from the report alone, so that no message has to
// be waited for. It is g itself where the report tells of any other change.
func without(cluster string, instance uint32, g *view.Group, r *rules.Report) *view.Group {
	if r.Members.Len() > len(g.Members) {
		return g
	}
	v := &view.View{Cluster: cluster, Instance: instance, Group: g.Number, Generation: r.Generation, Epoch: r.Seq}
	for _, m := range g.Members {
		if r.Members.Has(m.Slot) {
			v.Members = append(v.Members, m)
		}
	}
	if len(v.Members) != r.Members.Len() {
		return g
	}
	if made := view.Leaf(v); made.Digest == r.Digest {
		return made
	}
	return g
}
