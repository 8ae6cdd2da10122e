package hierarchy

import (
	"cmp"
	"fmt"
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// Host is what one host runs: its node at level 0, and where it leads a group or votes above
// level 0, a node for each such place. Where the cluster has one group it is that group's
// node and nothing else.
//
// Nodes of one host talk to each other as they would over the network: by messages, which the
// host hands on itself, and by frames, which the plane delivers (Outgoing).
type Host struct {
	*places
	content     content
	orphans     orphans
	founder     founderSaid
	represented [rules.Levels]representation // by the level of the group led
	invitations invitations
	pushAt      rules.Time // decrees and invitations to those that did not act on them
	visits      visits
	witness     witnessCheck

	groupLacks uint16 // HealthGroupVirtual, HealthGroupDisks: a daemon of the group that this host leads lacks it
}

// NewHost returns a host that belongs to no group yet, or, when its registers say otherwise at
// the first Step, goes on where an earlier daemon stopped.
func NewHost(c protocol.HostConfig) *Host {
	h := &Host{places: &places{cfg: hostSettings{member.NewSettings(c.Config), c.Top, c.Held}}}
	h.ensureNode(0)
	if slices.Contains(c.Founders, c.Self.Name) {
		h.ensureNode(rules.SeatAt(c.Top))
	}
	return h
}

// Step takes what happened and says what to do.
func (h *Host) Step(now rules.Time, in protocol.HostInput) protocol.HostOutput {
	h.now, h.in, h.out = now, &in, protocol.HostOutput{}
	h.deadline = rules.MaxTime
	h.refuseToAbandon()
	h.wakeNodes()
	if in.Message != nil {
		h.inbox = append(h.inbox, in.Message)
	}
	var m *protocol.Message
	if len(h.inbox) > 0 {
		m, h.inbox = h.inbox[0], h.inbox[1:]
	}
	to := h.route(m)
	for p := rules.Place(0); p < rules.Places; p++ {
		if h.nodes[p] == nil {
			continue
		}
		var message *protocol.Message
		if to>>p&1 == 1 {
			message = m
		}
		h.stepNode(p, message)
	}
	if h.cfg.Top > 0 {
		for level := range h.cfg.Top {
			h.represented[level].act(h.places, &h.content, level)
		}
		h.passRequestsOn()
		h.orphans.tend(h.places, &h.visits)
		h.lookAfter()
		h.content.inform(h.places)
		h.visits.learnDoors(h.places, h.content.current)
		h.witness.run(h.places)
		h.visits.knock(h.places)
	}
	if len(h.inbox) > 0 {
		h.wakeAt(now)
	}
	h.in = nil
	return h.out
}

// lookAfter is what a leader above level 0 does for the groups below it, beside deciding. It asks what they decided
// where a message was lost, tells appointed hosts to begin, and invites leaders to free seats.
func (h *Host) lookAfter() {
	for level := uint8(1); level <= h.cfg.Top; level++ {
		n := h.leads(level)
		if n == nil {
			continue
		}
		h.content.compareReports(h.places, level, n)
		if !n.Leader().Decided() || h.now.Before(h.pushAt) {
			h.wakeAt(max(h.pushAt, h.now.Add(n.Config().Interval)))
			continue
		}
		if h.orphans.decree(h.places, level, n) || h.invitations.send(h.places, level, n) {
			h.pushAt = h.now.Add(protocol.RosterResendInterval)
			h.wakeAt(h.pushAt)
		}
	}
}

// refuseToAbandon keeps an operator from declaring an instance dead whose members say that they follow a leader.
func (h *Host) refuseToAbandon() {
	founder := h.nodes[rules.SeatAt(h.cfg.Top)]
	if h.in.Order != protocol.OrderAbandon || h.in.Force || founder == nil {
		return
	}
	if lives := founder.Founder().LivesWithout(h.now); lives != "" {
		h.in.Order = protocol.OrderNone
		h.out.Events = append(h.out.Events, protocol.Event{
			Kind: protocol.EventRefused, Why: fmt.Sprintf("instance %d lives: this node only lacks %s", h.in.Abandon, lives),
		})
	}
}

// wakeNodes makes the nodes of registers that are held. All registers of a host are of one instance: when one hears
// of a later instance, all are given up.
func (h *Host) wakeNodes() {
	for p := rules.Place(1); p < rules.Places && h.cfg.Top > 0; p++ {
		if h.in.Registers[p].State != rules.RegisterVacant && p.Level() <= h.cfg.Top {
			h.ensureNode(p)
		}
	}
	if slices.ContainsFunc(h.in.Wakes[:], func(w rules.Wake) bool { return w&rules.WakeInstance != 0 }) {
		h.giveUpAll()
		return
	}
	for p, latest := 0, h.instance(); p < len(h.in.Registers); p++ { // the host came into a later one by another place
		if h.in.Registers[p].Instance < latest {
			h.in.Wakes[p] |= rules.WakeInstance
		}
	}
}

// stepNode has the node of one place take its step, and adds what it decided to the host's.
func (h *Host) stepNode(p rules.Place, m *protocol.Message) {
	n, level := h.nodes[p], p.Level()
	t := h.tally(level)
	in := protocol.Input{
		Register: &h.in.Registers[p], Tally: t, Wake: h.in.Wakes[p], Sent: h.in.Sent,
		Unsaved: h.in.Unsaved || h.out.Record != nil, Message: m, Abandon: h.in.Abandon, Name: h.in.Name,
		Order: h.order(p),
	}
	if level < h.cfg.Top && p.Votes() {
		in.Upper = &h.in.Registers[rules.LeaderAt(level+1)]
	}
	if p == 0 {
		in.Virtual = h.in.Virtual
	}
	h.briefNode(p)
	out := n.Step(h.now, in)
	if p == 0 {
		h.out.Virtual, h.out.Outcomes = out.Virtual, out.Outcomes
		h.lookForOldDaemons(t)
	}
	if out.Record != nil {
		h.out.Record = out.Record
	}
	h.out.RecordFirst = h.out.RecordFirst || out.RecordFirst
	if len(out.Rosters) > 0 {
		h.out.Rosters = append(h.out.Rosters, protocol.PlaceRosters{Place: p, Rosters: out.Rosters})
	}
	if p == 0 {
		h.out.Departures = n.TakeDepartures()
	}
	h.out.Commands = append(h.out.Commands, out.Commands...)
	h.out.Frames = append(h.out.Frames, out.Frames...)
	for i := range out.Messages {
		h.post(out.Messages[i].To, out.Messages[i].Message)
	}
	h.out.Events = append(h.out.Events, out.Events...)
	if out.View != nil {
		h.out.Group = out.View
		if h.cfg.Top == 0 {
			h.out.View = &view.ClusterView{Cluster: out.View.Cluster, Instance: out.View.Instance, Leader: out.View.Leader, Top: view.Leaf(out.View)}
		}
	}
}

// briefNode brings a node up to date about the rest of the host before it steps.
func (h *Host) briefNode(p rules.Place) {
	n, first := h.nodes[p], h.nodes[0]
	above := h.leads(p.Level())
	h.content.vouch(h.places, n)
	here := p.Level() > 0 && above != nil && above != n
	b := member.Briefing{Claim: h.claim(p), LeaderIsLocal: here, HeardBelowAt: first.MemberHeardAt()}
	switch p.Level() {
	case 0:
		b.Cluster = h.content.above(h.places)
		b.LacksWitness = h.cfg.Top > 0 && !h.witness.passed()
	case 1:
		b.Probes = h.visits.knocks
	}
	if r := &h.in.Registers[0]; p != 0 && r.Valid(h.now) {
		b.HostLeader = cmp.Or(h.content.topLeader(h.places), first.NameOf(r.Leader()))
	}
	if top := h.nodes[rules.SeatAt(h.cfg.Top)]; top != nil && top != n {
		b.TopVoters = top.RecordedVoters()
	}
	for q := range h.in.Registers {
		if r := &h.in.Registers[q]; rules.Place(q) != p && r.State != rules.RegisterVacant {
			b.HostInstance = max(b.HostInstance, r.Instance)
		}
	}
	n.Brief(b)
}

// order hands the operator's orders on. A host that leaves gives up its seats first, so that no view above depends on
// it.
func (h *Host) order(p rules.Place) protocol.Order {
	if h.cfg.Top == 0 {
		return h.in.Order
	}
	switch o := h.in.Order; o {
	case protocol.OrderLeave:
		h.leaving = true
	case protocol.OrderJoin:
		h.leaving = false
		return o
	case protocol.OrderReadmit, protocol.OrderAbandon, protocol.OrderRecover:
		// who comes back is the group's own business, to recover is the top's
		if p == 0 && o != protocol.OrderRecover || p == rules.SeatAt(h.cfg.Top) && o != protocol.OrderReadmit {
			return o
		}
		return protocol.OrderNone
	case protocol.OrderShutdown, protocol.OrderResign:
		return o
	}
	if !h.leaving {
		return protocol.OrderNone
	}
	for q := rules.Place(rules.Places - 1); q > p; q-- {
		if n := h.nodes[q]; n != nil && q.Seat() == 1 && h.in.Registers[q].State != rules.RegisterVacant {
			return protocol.OrderNone
		}
	}
	return protocol.OrderLeave
}

// lookForOldDaemons notes which tables of virtual clusters a daemon of the group that this host leads does not read.
// The root learns of that by this host's health.
func (h *Host) lookForOldDaemons(t *rules.Tally) {
	n := h.nodes[0]
	lacks := uint16(0)
	if n.Role() == member.Leader && len(n.Leader().MembersLacking(t, rules.HealthVirtual)) > 0 {
		lacks |= rules.HealthGroupVirtual
	}
	if n.Role() == member.Leader && len(n.Leader().MembersLacking(t, rules.HealthDisks)) > 0 {
		lacks |= rules.HealthGroupDisks
	}
	if lacks != h.groupLacks {
		h.groupLacks = lacks
		h.wakeAt(h.now) // the driver writes it by the next step
	}
}

// giveUpAll has all nodes of the host give up their registers, since a later instance was heard.
func (h *Host) giveUpAll() {
	for p := range h.in.Wakes {
		h.in.Wakes[p] |= rules.WakeInstance
	}
}

// Deadline is when to call Step next if nothing happens before.
func (h *Host) Deadline() rules.Time {
	at := h.deadline
	for _, n := range h.nodes {
		if n != nil {
			at = min(at, n.Deadline())
		}
	}
	return at
}

// Watch names the slots of a level whose tally Step wants to see.
func (h *Host) Watch(level uint8) rules.Bitmap {
	if n := h.nodes[rules.SeatAt(level)]; n != nil {
		return n.Watch()
	}
	return rules.Bitmap{}
}

// Health is what the driver writes beside this host's sign of life (DaemonHealth).
func (h *Host) Health() uint16 {
	return (rules.HealthVirtual | rules.HealthDisks | rules.HealthGroupVirtual | rules.HealthGroupDisks) &^ h.groupLacks
}

// Move has others know this host by other addresses from now on. It must hold no register: the rosters of its groups
// name it as it was when it came in, and whoever looks for it goes by them.
func (h *Host) Move(self rules.Peer) {
	h.cfg.Self = self
	for _, n := range h.nodes {
		if n != nil {
			n.Move(self)
		}
	}
}

// Expect replaces the list of nodes that are expected to be down. Such a node leads only if no other node can.
func (h *Host) Expect(down []string) {
	h.cfg.Preferences = member.NewPreferences(h.cfg.Prefer, h.cfg.Avoid, down)
	h.visits.successors = nil // they depend on the preferences
	h.cfg.Announced.Down = member.NameSet(down)
	h.shareAnnouncements()
}

// ExpectOutage replaces the list of nodes that are under network maintenance. Such a node leaves and rejoins the view
// as usual, but nothing irreversible is done to it. The driver must call Step afterwards.
func (h *Host) ExpectOutage(nodes []string) {
	h.cfg.Announced.Maintenance = member.NameSet(nodes)
	h.cfg.Announced.MaintenanceVersion++
	h.shareAnnouncements()
}

// shareAnnouncements copies the host's announcements to its nodes.
func (h *Host) shareAnnouncements() {
	for _, n := range h.nodes {
		if n != nil {
			n.Announce(h.cfg.Preferences, h.cfg.Announced)
		}
	}
}

// Overhear gives the host the number of correctly signed frames that its data plane has dropped for lack of a
// register (ReasonNotMember). On a transport with multicast, the driver of a founder calls it before Step for as long
// as the register of place 0 is vacant.
func (h *Host) Overhear(now rules.Time, count uint64) {
	if n := h.nodes[rules.SeatAt(h.cfg.Top)]; n != nil {
		n.Founder().Overhear(now, count)
	}
}
