package hierarchy

import (
	"fmt"
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// Every message names the identity of its sender's cluster, and says whether the sender has a valid view. A host passes
// no message of another cluster to its nodes, so they never compare numbers of different identities. If both sides have
// valid views, only an operator can choose between them. A host whose own cluster does not run joins one that does,
// unless it is a founder with a record.

// identityWatch tracks other clusters that have this host's cluster name and key.
type identityWatch struct {
	// isRunning is set while the host has a valid view. runningAt is the value for Briefing.RunningAt.
	isRunning bool
	runningAt rules.Time
	// other describes the last message of another cluster that the operator should know of. It arrived at otherAt.
	other   protocol.OtherCluster
	otherAt rules.Time
	// otherRanAt is when the host last heard that another cluster runs. A founder starts no instance beside that one.
	otherRanAt rules.Time
	// otherRunsUntil is the value for Briefing.OtherRunsUntil.
	otherRunsUntil rules.Time
	// offered is the last running cluster that the host has heard in the present outage, or 0. When the operator
	// abandons any instance, offered is copied to chosen, for which a founder gives up its record.
	offered, chosen record.Identity
	// switchTo is a message whose cluster the host joins after the present step.
	// If the host leads a group, members lists the nodes that it informs. They would otherwise learn of that cluster
	// one by one, each after winning an election.
	switchTo *protocol.Message
	members  []rules.Entry
	// heard is the latest epoch that another host of this cluster has reported (see later_epochs.go).
	heard member.TrustedEpoch
	// askedAt is when the host last asked its leader for the list of founders.
	askedAt rules.Time
	// reported is the list that the driver has stored last. The host forgets it only when it learns another, so that an
	// operator can find the identity while no cluster runs.
	reported record.FounderList
}

// topRecord returns the record of the host's node at the top level. A host that has no such node yet keeps the record
// in its settings.
func (h *hostState) topRecord() *record.InstanceRecord {
	if top := h.nodes[rules.SeatAt(h.cfg.Top)]; top != nil {
		return top.Record()
	}
	return &h.cfg.Record
}

// topVoters returns the value for Briefing.TopVoters. While the founders change, the root may be one that this host's
// file no longer names.
func (h *hostState) topVoters() []record.Voter {
	r := h.topRecord()
	voters := slices.Clip(r.Voters)
	for _, name := range r.Founders.Names {
		if !h.cfg.IsClusterFounder(name) {
			voters = append(voters, record.Voter{Name: name, RPC: h.cfg.AddressByName(name)})
		}
	}
	return voters
}

// noteRunning notes whether any of the host's registers has a valid lease.
func (h *Host) noteRunning() {
	w := &h.identity
	w.isRunning = false
	for p := range h.in.Registers {
		w.isRunning = w.isRunning || h.in.Registers[p].Valid(h.now)
	}
	if w.isRunning || w.runningAt == 0 {
		w.runningAt, w.offered, w.chosen = h.now, 0, 0
	}
}

// screen returns a message if it may belong to this host's cluster, and otherwise nil.
func (h *Host) screen(m *protocol.Message) *protocol.Message {
	own, w := h.topRecord(), &h.identity
	if !own.Founders.Identity().Contradicts(m.Identity) {
		h.cfg.Record.Founders = own.Founders.Merge(protocol.FoundersIn(m)) // The next briefing passes it on.
		h.noteEpoch(m)
		if m.Running {
			w.runningAt = h.now
		}
		return m
	}
	// The sender may join this cluster later, as it does if a head node was restored from before a change of the
	// identity. Its programs would then see the numbers go backward.
	if n := h.waitingFounder(); n != nil {
		n.Founder().SkipInstance(m.Instance)
	}
	// Any other sender only remembers a cluster, which may have ended long ago.
	isCredible := m.Running || slices.Contains(h.cfg.Founders, m.From.Name)
	if isCredible {
		w.other, w.otherAt = protocol.OtherCluster{Identity: m.Identity, Node: m.From.Name, Running: m.Running}, h.now
	}
	if m.Running {
		w.offered, w.otherRanAt, w.otherRunsUntil = m.Identity, h.now, h.now.Add(h.cfg.FoundWait)
	}
	// The other cluster may be the accident, so only an operator can make a founder give up its record.
	isReleased := h.abandoned() >= own.Instance || w.chosen == m.Identity
	keepsRecord := slices.Contains(h.cfg.Founders, h.cfg.Self.Name) && !record.IsBlank(own) && !isReleased
	// No cluster relies on a host that holds neither a register nor a record. A blank founder still needs a reason to
	// forget the recorded founders, because it could then bootstrap a cluster without them.
	isFree := h.instance() == 0 && (!h.cfg.KeepsRecord || record.IsBlank(own) && isCredible)
	switch {
	case w.isRunning:
		if m.Kind != protocol.MessageFounders {
			h.sendMessage(m.From.RPC, 0, h.cfg.Group, protocol.Message{Kind: protocol.MessageFounders})
		}
	case h.nodes[0].Role() == member.Left:
	case isFree, m.Running && !keepsRecord && h.now.Since(w.runningAt) >= h.cfg.FoundWait:
		w.switchTo = m
		if n := h.leads(0); n != nil {
			w.members = n.Leader().Roster().Entries
		}
		h.discardRegisters()
	}
	return nil
}

// forgetCluster replaces all state with that of a host that has never belonged to a cluster, except for what the
// operator has said. The nodes have given up their registers in this step. A founder's disk must forget too.
func (h *Host) forgetCluster() {
	old, c, m := *h, h.cfg, h.identity.switchTo
	c.Record, c.Held, c.Departures = record.InstanceRecord{}, [rules.Places][]*rules.Roster{}, nil
	*h = *newHost(c)
	h.now, h.out, h.leaving, h.inbox = old.now, old.out, old.leaving, []*protocol.Message{m}
	h.down, h.degraded, h.identity.reported = old.down, old.degraded, old.identity.reported
	h.out.View, h.out.Virtual, h.out.Withdrawn = nil, nil, true
	if c.KeepsRecord {
		h.out.Record, h.out.RecordFirst = new(record.InstanceRecord), true
	}
	notice := protocol.Message{Kind: protocol.MessageFounders, Cluster: m.Cluster, From: c.Self, Identity: m.Identity, Running: true}
	for _, e := range old.identity.members {
		h.out.Messages = append(h.out.Messages, protocol.Envelope{To: e.RPC, Message: notice})
	}
	why := fmt.Sprintf("this node's cluster %v does not run, so it asks to join the cluster %v", old.topRecord().Founders.Identity(), m.Identity)
	h.out.Events = append(h.out.Events, protocol.Event{Kind: protocol.EventRemoved, At: h.now, Why: why})
}

// RouteFounders answers a host whose list of founders is outdated. No node receives the message.
func (h *Host) RouteFounders(m *protocol.Message) protocol.PlaceSet {
	if own := h.topRecord().Founders; protocol.FoundersIn(m).IsOlder(&own) {
		h.sendMessage(m.From.RPC, 0, h.cfg.Group, protocol.Message{Kind: protocol.MessageFounders, Founders: &own})
	}
	return 0
}

// shareIdentity completes the output of a step with the cluster's identity and founders. Rosters carry the list, so
// every member knows one. A member whose list differs from its file asks its leader for a later one. The same message
// reports an epoch that this leader lacks.
func (h *Host) shareIdentity() {
	own, w := &h.topRecord().Founders, &h.identity
	mustAsk := !own.Is(h.cfg.Founders) || h.knowsLaterEpoch()
	if mustAsk && !h.waitsUntil(w.askedAt.Add(protocol.FreshFor)) {
		w.askedAt = h.now
		h.sendMessage(h.leaderAbove(), 0, h.cfg.Group, protocol.Message{Kind: protocol.MessageFounders, Founders: new(*own)})
	}
	for i := range h.out.Messages {
		m := &h.out.Messages[i].Message
		h.addEpoch(m)
		if m.Identity, m.Running = own.Identity(), w.isRunning; m.Roster != nil {
			m.Founders = new(*own)
		}
	}
	if w.switchTo != nil {
		h.forgetCluster()
	} else if !h.cfg.KeepsRecord && own.Identity() != 0 && !own.Equal(&w.reported) {
		w.reported, h.out.Founders = *own, new(*own)
	}
}
