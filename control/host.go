package control

import (
	"cmp"
	"fmt"
	"slices"

	"rollcall/control/virtual"
	"rollcall/view"
)

// HostConfig is what a Host knows from the start.
type HostConfig struct {
	Config       // of its group at level 0, which Config.Group names; Founders are those of the top
	Top    uint8 // the highest level: 0 where the inventory has one group

	// Held are the rosters that an earlier daemon of this host held, of each place as
	// HostOutput.Rosters told them last. They stand for Config.Rosters.
	Held [Places][]*Roster
}

// HostInput is what happened. Registers and tallies are those of the moment; a Host keeps no
// pointer to them. The incarnation of every register is drawn before the first step.
type HostInput struct {
	Registers *[Places]Register
	Tallies   *[Levels]*Tally // of the slots in Watch; nil is an empty one
	Wakes     [Places]Wake
	Sent      Time     // when the last frame of an earlier output had left; 0: none was sent
	Unsaved   bool     // the record of an earlier output is not on disk yet; a step comes as soon as it is
	Message   *Message // from another daemon, nil for none; already Validated
	Order     Order
	Abandon   uint32 // with OrderAbandon: the instance that is declared dead
	Force     bool   // … though members follow a leader in it
	Name      string // with OrderReadmit: of the node

	Virtual *VirtualOrder // that was given on this host; nil: none

	Answered []string // of the addresses in Knocks, those whose hosts answered since the last step
}

// HostOutput is what to do about it, in the order that Carry keeps. Slices are valid until the
// next Step.
type HostOutput struct {
	Record      *InstanceRecord // as in Output
	RecordFirst bool
	Rosters     []PlaceRosters // of places where they changed
	Commands    []Command      // each to the register and tally of its Place
	Frames      []Outgoing
	Messages    []Envelope
	Departures  []Departure // of the group at level 0, where they changed; to be kept for the next daemon
	Group       *view.View  // newly installed: the view of this host's group at level 0

	// View is the newly installed epoch. It may be trusted while the register of place 0 is Valid
	// and knows of no later epoch: a beat that extends a lease names the epoch that it is for.
	View   *view.ClusterView
	Events []Event

	Virtual  *virtual.Table   // as in Output
	Outcomes []VirtualOutcome // likewise

	// Knocks are RPC addresses at which a connection is to be opened, in that order, and closed: to see whether the host's
	// kernel answers, be it that nobody listens. Nobody need wait for that longer than a few intervals.
	Knocks []string
}

// PlaceRosters are all rosters held for a place, to be kept for the next daemon. Where Place.Votes,
// the first names the slots of the level from now on.
type PlaceRosters struct {
	Place   Place
	Rosters []*Roster
}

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
	represented [Levels]representation // by the level of the group led
	invitations invitations
	pushAt      Time // decrees and invitations to those that did not act on them
	visits      visits
	witness     witnessCheck

	groupLacks uint16 // HealthGroupVirtual, HealthGroupDisks: a daemon of the group that this host leads lacks it
}

// NewHost returns a host that belongs to no group yet, or, when its registers say otherwise at
// the first Step, goes on where an earlier daemon stopped.
func NewHost(c HostConfig) *Host {
	if c.Contents == nil {
		c.Contents = new(ownContents)
	}
	c.preferences, c.allFounders = newPreferences(c.Prefer, c.Avoid, nil), c.Founders
	h := &Host{places: &places{cfg: c}}
	h.ensureNode(0)
	if slices.Contains(c.Founders, c.Self.Name) {
		h.ensureNode(SeatAt(c.Top))
	}
	return h
}

// Step takes what happened and says what to do.
func (h *Host) Step(now Time, in HostInput) HostOutput {
	h.now, h.in, h.out = now, &in, HostOutput{}
	h.deadline = MaxTime
	h.refuseToAbandon()
	h.wakeNodes()
	if in.Message != nil {
		h.inbox = append(h.inbox, in.Message)
	}
	var m *Message
	if len(h.inbox) > 0 {
		m, h.inbox = h.inbox[0], h.inbox[1:]
	}
	to := h.route(m)
	for p := Place(0); p < Places; p++ {
		if h.nodes[p] == nil {
			continue
		}
		var message *Message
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
		if !n.lead.decided || h.now.Before(h.pushAt) {
			h.wakeAt(max(h.pushAt, h.now.Add(n.cfg.Interval)))
			continue
		}
		if h.orphans.decree(h.places, level, n) || h.invitations.send(h.places, level, n) {
			h.pushAt = h.now.Add(pushEvery)
			h.wakeAt(h.pushAt)
		}
	}
}

// refuseToAbandon keeps an operator from declaring an instance dead whose members say that they follow a leader.
func (h *Host) refuseToAbandon() {
	founder := h.nodes[SeatAt(h.cfg.Top)]
	if h.in.Order != OrderAbandon || h.in.Force || founder == nil {
		return
	}
	if lives := founder.found.livesWithout(h.now); lives != "" {
		h.in.Order = OrderNone
		h.out.Events = append(h.out.Events, Event{Kind: EventRefused, Why: fmt.Sprintf("instance %d lives: this node only lacks %s", h.in.Abandon, lives)})
	}
}

// wakeNodes makes the nodes of registers that are held. All registers of a host are of one instance: when one hears
// of a later instance, all are given up.
func (h *Host) wakeNodes() {
	for p := Place(1); p < Places && h.cfg.Top > 0; p++ {
		if h.in.Registers[p].State != RegisterVacant && p.Level() <= h.cfg.Top {
			h.ensureNode(p)
		}
	}
	if slices.ContainsFunc(h.in.Wakes[:], func(w Wake) bool { return w&WakeInstance != 0 }) {
		h.giveUpAll()
		return
	}
	for p, latest := 0, h.instance(); p < len(h.in.Registers); p++ { // the host came into a later one by another place
		if h.in.Registers[p].Instance < latest {
			h.in.Wakes[p] |= WakeInstance
		}
	}
}

// stepNode has the node of one place take its step, and adds what it decided to the host's.
func (h *Host) stepNode(p Place, m *Message) {
	n, level := h.nodes[p], p.Level()
	t := h.tally(level)
	in := Input{Register: &h.in.Registers[p], Tally: t, Wake: h.in.Wakes[p], Sent: h.in.Sent, Unsaved: h.in.Unsaved || h.out.Record != nil, Message: m, Abandon: h.in.Abandon, Name: h.in.Name, Order: h.order(p)}
	if level < h.cfg.Top && p.Votes() {
		in.Upper = &h.in.Registers[LeaderAt(level+1)]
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
		h.out.Rosters = append(h.out.Rosters, PlaceRosters{p, out.Rosters})
	}
	if p == 0 && n.gone.changed {
		h.out.Departures, n.gone.changed = n.gone.departures(), false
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
func (h *Host) briefNode(p Place) {
	n, first := h.nodes[p], h.nodes[0]
	above := h.leads(p.Level())
	h.content.vouch(h.places, n)
	here := p.Level() > 0 && above != nil && above != n
	if here && !n.leaderHere { // others send it to this very host, and nobody is left to ask
		n.join.next = 0
	}
	n.briefing = briefing{claim: h.claim(p), leaderHere: here, heardBelow: first.found.heardAt}
	switch p.Level() {
	case 0:
		n.above = h.content.above(h.places)
		n.lacksWitness = h.cfg.Top > 0 && !h.witness.passed()
	case 1:
		n.knocks = h.visits.knocks
	}
	if r := &h.in.Registers[0]; p != 0 && r.Valid(h.now) {
		n.followsElsewhere = cmp.Or(h.content.topLeader(h.places), first.nameOf(r.Leader()))
	}
	if top := h.nodes[SeatAt(h.cfg.Top)]; top != nil && top != n {
		n.topVoters = top.record.Voters
	}
	for q := range h.in.Registers {
		if r := &h.in.Registers[q]; Place(q) != p && r.State != RegisterVacant {
			n.elsewhere = max(n.elsewhere, r.Instance)
		}
	}
}

// order hands the operator's orders on. A host that leaves gives up its seats first, so that no view above depends on
// it.
func (h *Host) order(p Place) Order {
	if h.cfg.Top == 0 {
		return h.in.Order
	}
	switch o := h.in.Order; o {
	case OrderLeave:
		h.leaving = true
	case OrderJoin:
		h.leaving = false
		return o
	case OrderReadmit, OrderAbandon, OrderRecover: // who comes back is the group's own business, to recover is the top's
		if p == 0 && o != OrderRecover || p == SeatAt(h.cfg.Top) && o != OrderReadmit {
			return o
		}
		return OrderNone
	case OrderShutdown, OrderResign:
		return o
	}
	if !h.leaving {
		return OrderNone
	}
	for q := Place(Places - 1); q > p; q-- {
		if n := h.nodes[q]; n != nil && q.Seat() == 1 && h.in.Registers[q].State != RegisterVacant {
			return OrderNone
		}
	}
	return OrderLeave
}

// lookForOldDaemons notes which tables of virtual clusters a daemon of the group that this host leads does not read.
// The root learns of that by this host's health.
func (h *Host) lookForOldDaemons(t *Tally) {
	n := h.nodes[0]
	lacks := uint16(0)
	if n.role == roleLeader && len(n.lead.knowNoTable(n.member, t, HealthVirtual)) > 0 {
		lacks |= HealthGroupVirtual
	}
	if n.role == roleLeader && len(n.lead.knowNoTable(n.member, t, HealthDisks)) > 0 {
		lacks |= HealthGroupDisks
	}
	if lacks != h.groupLacks {
		h.groupLacks = lacks
		h.wakeAt(h.now) // the driver writes it by the next step
	}
}

// route handles messages that are for the host itself, and returns the places whose nodes are to read the others.
func (h *Host) route(m *Message) (to uint) {
	if m == nil || m.Cluster != h.cfg.Cluster || m.Level > h.cfg.Top {
		return 0
	}
	if h.cfg.Top == 0 {
		if m.Kind == MessageDecree || m.Kind == MessageInvite {
			return 0 // nobody is above
		}
		if m.Kind == MessageAnswer {
			h.heardFounder(m)
		}
		return 1
	}
	slot, seat := LeaderAt(m.Level), SeatAt(m.Level)
	ours := m.Group == h.groupAt(m.Level)
	has := func(p Place) uint {
		if h.nodes[p] == nil {
			return 0
		}
		return 1 << p
	}
	switch m.Kind {
	case MessageContent:
		h.content.arrived(h.places, m)
	case MessageWant:
		h.content.requested(h.places, m, h.represented[m.Level].decided(h.places, m.Level))
	case MessageShutdown:
		if m.Instance == h.instance() && m.Instance != 0 {
			h.in.Order = OrderShutdown // here, and on every host that this one knows
		}
	case MessageJoin:
		return h.routeJoin(m, ours)
	case MessageDecree:
		if ours && h.appointed(m) {
			h.ensureNode(seat)
			return 1 << seat
		}
	case MessageInvite:
		if ours && m.Level > 0 && m.Instance == h.in.Registers[0].Instance {
			h.ensureNode(seat)
			if h.in.Registers[seat].State != RegisterVacant {
				h.invitations.pass(h.places, m)
				return 0
			}
			return 1 << seat
		}
	case MessageAsk, MessageState, MessagePropose, MessageVote:
		if m.Level != h.cfg.Top {
			return 0
		}
		if held := h.instance(); m.Kind == MessageState && held != 0 && m.State.Register > held {
			h.nodes[0].join.hint(h.nodes[0].member, m.From.RPC)
			h.giveUpAll()
		}
		if m.Kind != MessageState || h.nodes[0].role == roleAbsent { // a host whose group is in the cluster looks for none
			h.ensureNode(seat)
		}
		return has(seat)
	case MessageRoster:
		if m.Level == 0 && !ours {
			h.visits.doorsArrived(h.places, m)
			return 0
		}
		if m.Level > 0 && ours && h.nodes[slot] == nil && h.isNamed(m, slot) {
			h.ensureNode(slot)
		}
		return has(slot) | has(seat)
	case MessageVirtual:
		return h.routeOrder(m)
	case MessageOrdered:
		return 1
	case MessageAnswer:
		h.heardFounder(m)
		if m.Answer.Status == AnswerRemoved && m.Instance > h.in.Registers[0].Instance && h.in.Registers[0].Instance != 0 {
			h.giveUpAll()
		}
		if m.Answer.Status == AnswerSuperseded && m.Level > 0 && !m.Seat {
			h.superseded(m)
		}
		if m.Seat {
			return has(seat)
		}
		return has(slot)
	default: // to the leader
		return has(seat)
	}
	return 0
}

// routeJoin passes a request to be let in to the node that can answer it, or redirects the sender.
func (h *Host) routeJoin(m *Message, ours bool) (to uint) {
	seat, slot := SeatAt(m.Level), LeaderAt(m.Level)
	if n := h.leads(m.Level); ours && n != nil {
		return 1 << seat
	}
	if h.relayRequest(m) {
		return 0
	}
	if m.Standing != nil && m.Level < h.cfg.Top && h.orphans.answer(h.places, &h.visits, m) {
		return 0
	}
	if ours { // a member knows its leader
		for _, p := range []Place{seat, slot} {
			if r := &h.in.Registers[p]; h.nodes[p] != nil && r.State == RegisterMember && h.now.Since(r.BeatAt) < 2*r.Calm() {
				return 1 << p
			}
		}
	}
	a := Answer{Status: AnswerIdle, Leader: cmp.Or(h.leaderForFallback(m), h.leaderAbove()), Why: "no leader of the cluster is known here"}
	if f := h.waitingFounder(); f != nil {
		h.answerAsFounder(f, m, &a)
	}
	if a.Leader != "" {
		a.Status = AnswerRedirect
	}
	h.sendMessage(m.From.RPC, m.Level, m.Group, Message{Kind: MessageAnswer, Instance: h.in.Registers[0].Instance, Seat: m.Seat, Answer: &a})
	return 0
}

// waitingFounder returns this host's founder node if that has no cluster, and otherwise nil.
func (h *Host) waitingFounder() *Node {
	if f := h.nodes[SeatAt(h.cfg.Top)]; f != nil && f.role == roleAbsent && f.founder() {
		return f
	}
	return nil
}

// answerAsFounder counts a request to join while there is no cluster, and completes the answer to it.
func (h *Host) answerAsFounder(f *Node, m *Message, a *Answer) {
	f.found.heardHolder(m)
	if report, ok := reportIn(m); !ok {
		f.found.recordWaiting(f.member, h.now, m.From.Name)
	} else if relay := f.found.waiting.recordGroup(f.member, h.now, report); relay != "" && a.Leader == "" {
		a.Leader = relay
		return
	}
	a.Why, a.Waiting = f.found.noCluster(f.member, h.now, &f.join)
	if m.Standing != nil && m.Level+1 == h.cfg.Top { // if this host is about to lead, its group is to be formed
		h.orphans.add(h.places, m, m.Level, m.Group)
	}
	if first := f.found.proposer(f.member); a.Leader == "" { // it has to hear of everybody
		a.Leader = first
	}
}

// routeOrder passes an order about virtual clusters to the root's node, or says who knows more of the root.
func (h *Host) routeOrder(m *Message) (to uint) {
	if h.leads(h.cfg.Top) != nil {
		return 1 << SeatAt(h.cfg.Top)
	}
	if leader := h.leaderAbove(); leader != "" && leader != m.From.RPC {
		h.sendMessage(m.From.RPC, 0, m.Group, Message{
			Kind: MessageOrdered, Instance: m.Instance, Version: m.Version, Answer: &Answer{Status: AnswerRedirect, Leader: leader},
		})
	}
	return 0
}

// isNamed reports whether a roster gives this host's register of the place a slot.
func (h *Host) isNamed(m *Message, p Place) bool {
	self := h.cfg.Self
	self.Incarnation = h.in.Registers[p].Incarnation
	return m.Roster.Held(&self) != nil
}

// giveUpAll has all nodes of the host give up their registers, since a later instance was heard.
func (h *Host) giveUpAll() {
	for p := range h.in.Wakes {
		h.in.Wakes[p] |= WakeInstance
	}
}

// Deadline is when to call Step next if nothing happens before.
func (h *Host) Deadline() Time {
	at := h.deadline
	for _, n := range h.nodes {
		if n != nil {
			at = min(at, n.Deadline())
		}
	}
	return at
}

// Watch names the slots of a level whose tally Step wants to see.
func (h *Host) Watch(level uint8) Bitmap {
	if n := h.nodes[SeatAt(level)]; n != nil {
		return n.Watch()
	}
	return Bitmap{}
}

// Health is what the driver writes beside this host's sign of life (DaemonHealth).
func (h *Host) Health() uint16 {
	return (HealthVirtual | HealthDisks | HealthGroupVirtual | HealthGroupDisks) &^ h.groupLacks
}

// Move has others know this host by other addresses from now on. It must hold no register: the rosters of its groups
// name it as it was when it came in, and whoever looks for it goes by them.
func (h *Host) Move(self Peer) {
	h.cfg.Self = self
	for _, n := range h.nodes {
		if n != nil {
			n.cfg.Self = self
		}
	}
}
