package node

import (
	"rollcall/control/internal/groupstate"
	"rollcall/control/internal/member"
	"rollcall/control/internal/placement"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// install publishes the view that the register knows to be decided, once this node is a member and holds the roster.
// Above level 0 it does nothing, because the host publishes the cluster's view.
func (n *Node) install() {
	c := &n.Reg.Committed
	if n.Reg.State != rules.RegisterMember || c.Seq == 0 || n.Cfg.Level > 0 {
		return
	}
	n.Departures.WatchHeartbeats(n.State)
	n.foreign.watch(n.State, n.Joiner.AnsweredAt)
	leader := n.NameOf(n.Reg.Leader())
	if n.current != nil && n.current.Instance == n.Reg.Instance && n.current.Epoch == c.Seq && n.current.Generation == c.Ballot.Generation() {
		// If a proposal is pending, the next view will name the new leader.
		if leader != n.current.Leader && leader != "" && n.IsAcceptedDecided() {
			v := *n.current
			v.Leader = leader
			n.current = &v
			n.Out.View = n.current
		}
		return
	}
	r := n.decidedRoster()
	if r == nil {
		n.Joiner.FetchRoster(n.State, c.Roster)
		return
	}
	// Without a digest, r may be a later roster. It names the members correctly but may have another VM table, so wait
	// for the next view.
	if c.Digest == 0 && len(r.Virtual) > 0 {
		return
	}
	v := n.BuildView(n.Reg.Instance, c.Ballot.Generation(), c.Seq, c.Members, r)
	if v == nil || c.Digest != 0 && v.Hash() != c.Digest {
		if n.Joiner.ReportedMismatch != c.Seq {
			n.Joiner.ReportedMismatch = c.Seq
			n.Emit(protocol.Event{Kind: protocol.EventMismatch, To: c.Seq, Why: "the decided view does not match its digest"})
		}
		n.Joiner.FetchRoster(n.State, c.Roster)
		return
	}
	v.Leader = leader
	n.publishView(n.Cfg.GroupStateCodec.Share(v))
	if t, _ := n.VMTable(r); t != nil {
		n.Out.Virtual = t.At(placement.Presence(placement.GroupsOf(v), t))
	}
}

// publishView makes v the node's current view, and emits the event for it.
func (n *Node) publishView(v *view.View) {
	// The driver reads the clock before the register, so the heartbeat may be later than Now.
	at := max(n.Now, n.Reg.HeartbeatAt)
	e := protocol.Event{Kind: protocol.EventInstalled, To: v.Epoch, Leader: v.Leader, Install: at}
	if n.Role == member.Leader && n.Leader.LastChange().To == v.Epoch {
		e = n.Leader.LastChange()
		e.Kind, e.Leader, e.Install = protocol.EventInstalled, v.Leader, at
	}
	var before []view.Identity
	if n.current != nil && n.current.Instance == v.Instance {
		before, e.From = n.current.Members, n.current.Epoch
	}
	joined, gone := groupstate.DiffMembers(before, v.Members)
	e.Joined, e.Removed = joined, gone
	n.Departures.NoteView(n.State, joined, gone)
	n.Out.Left = append(n.Out.Left, n.Departures.Leavers(before, gone)...)
	n.current, n.InstalledAs = v, n.Reg.Incarnation
	n.Out.View = v
	n.Emit(e)
}

// decidedRoster returns a roster that names the members of the decided view, or nil. A founder holds a new roster only
// once its record is on disk, but the other members can decide a view under that roster sooner. The founder then
// installs the view from the roster that waits for the disk. Otherwise a slow disk would leave it without a valid view.
func (n *Node) decidedRoster() *rules.Roster {
	c := &n.Reg.Committed
	if r := n.RosterFor(c); r != nil || n.Joiner.DeferredRoster == nil {
		return r
	}
	waiting := n.Joiner.DeferredRoster.Roster
	if v := n.BuildView(n.Reg.Instance, c.Ballot.Generation(), c.Seq, c.Members, waiting); v == nil || v.Hash() != c.Digest {
		return nil
	}
	return waiting
}
