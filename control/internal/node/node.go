package node

import (
	"rollcall/control/internal/bootstrap"
	"rollcall/control/internal/election"
	"rollcall/control/internal/handover"
	"rollcall/control/internal/join"
	"rollcall/control/internal/leader"
	"rollcall/control/internal/member"
	"rollcall/control/internal/placement"
	"rollcall/control/internal/quarantine"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// Node is one participant in one group. It decides what to do, and its driver does it. The exported fields are for
// tests. Package hierarchy sees only a Handle. The parts of a node point to each other, so a Node must not be
// copied. The model checker copies it nonetheless, and lists these pointers in tests/explore/snapshot.go.
type Node struct {
	*member.State
	// rejoinInstance is the instance in which an operator has asked this node to join during the present outage, or 0.
	// If that instance is shut down, the node asks to join again instead of leaving.
	rejoinInstance uint32
	started        bool
	wake           rules.Wake // wake holds the data plane's reasons for the current step.
	current        *view.View // current is the installed view, or nil if there is none.
	// yielded is set if the last step called YieldRegisters, so the host must discard its other registers.
	yielded bool

	Joiner     join.Joiner
	Follower   election.Follower
	foreign    foreignHeartbeats
	candidate  election.Candidate
	Leader     leader.Leader
	Founder    bootstrap.Founder
	Departures quarantine.Tracker
	// vmRequests lists the VM commands that were submitted on this host and await their outcome.
	vmRequests placement.LocalRequests
	// recordReport tracks this founder's report to the leader that it has a view on disk.
	recordReport recordReport
	rails        *railWatch // rails tracks the lost rails. It stays nil on a node with a single rail.
	closing      closing    // closing counts the voters that have shut down together with this node.
	// claims lists the requests for groups' slots that this voter above level 0 received while it did not lead.
	claims handover.Claims
}

// New returns a node that belongs to no group. If the first Step finds a register in use, the node continues where the
// previous daemon stopped.
func New(c protocol.Config) *Node { return newNode(member.NewSettings(c)) }

func newNode(c member.Settings) *Node {
	n := &Node{State: member.New(c)}
	n.ResetLeader(leader.Term{})
	n.Departures.Restore(c.Departures)
	return n
}

// Step processes the input, does the work of the node's current role, and returns what the driver must do.
func (n *Node) Step(now rules.Time, in protocol.Input) protocol.Output {
	n.Now, n.Reg, n.Tally, n.Upper, n.wake = now, *in.Register, in.Tally, in.Upper, in.Wake
	n.Out, n.Record.Saving, n.yielded = protocol.Output{}, in.Unsaved, false
	n.NextStepAt = now.Add(protocol.MaxStepInterval)
	n.Follower.NoteProbesSent(in.Sent)
	n.candidate.Observed.NoteProbesSent(in.Sent)
	n.candidate.NoteOutbid(n.State, in.Tally.Outbid)
	if !n.started {
		n.started, n.Since = true, now
		if n.Record.HasForgottenVote() {
			n.Operate(rules.Operation{Kind: rules.OperationVacate})
		}
	}
	if n.Children != nil && n.Reg.Instance != 0 {
		n.Children.EnterInstance(n.Reg.Instance)
	}
	n.Record.LearnFounders(&n.Briefing.Founders)
	n.Record.FollowRegister()
	n.syncRole()
	n.WatchAcceptance()
	n.dropUnsentVotes()
	if n.FollowedLeader() != "" { // An operator's command applies only to the present outage (G3).
		n.Founder.Abandoned, n.rejoinInstance = 0, 0
	}
	if n.Role != member.Leader {
		n.Cfg.Interval = n.WantedInterval()
	}
	n.handleOperatorCommand(in)
	if in.Virtual != nil {
		n.vms().Queue(*in.Virtual)
	}
	if in.Message != nil {
		n.receive(in.Message)
	}
	if m := n.Joiner.DeferredRoster; m != nil && !n.Record.IsUnsaved() {
		n.Joiner.DeferredRoster = nil
		n.HandleRoster(m)
	}
	if m := n.Founder.DeferredProposal; m != nil {
		n.Founder.DeferredProposal = nil
		n.HandleBootstrapProposal(m)
	}
	n.vms().Retry()
	switch n.Role {
	case member.Absent:
		n.seekGroup()
	case member.Left:
		if len(n.Record.Votes) > 0 { // The node must learn whether the proposer has withdrawn.
			n.tryBootstrap()
		}
	case member.Follower:
		n.follow()
	case member.Candidate:
		n.campaign()
	case member.Leader:
		n.leadGroup()
	}
	n.Leader.UpdateHeartbeats(n.State)
	n.watchRails()
	n.install()
	n.Record.FollowRegister() // The roster may have arrived in this step.
	n.confirmAnnouncement()
	n.reportRecordedView()
	n.vms().ReportOutcomes()
	n.Tally, n.Upper = nil, nil
	return n.Out
}

// Deadline returns when Step must be called next if no input arrives sooner.
func (n *Node) Deadline() rules.Time { return n.NextStepAt }

// Watch returns the slots whose tally the next Step needs. The set is empty while the node expects no replies.
func (n *Node) Watch() rules.Bitmap {
	switch {
	case n.Role == member.Leader:
		return n.Leader.InView().Or(n.Leader.Joiners())
	case n.Role == member.Candidate:
		return n.candidate.Asked
	case n.Follower.Active:
		return n.Follower.Probed
	case n.Role == member.Follower && n.HearsNoLeader(): // A founder probes the voters.
		return rules.Of(n.Reg.Slot)
	}
	return rules.Bitmap{}
}

// handleOperatorCommand executes the operator command in the input, if there is one.
func (n *Node) handleOperatorCommand(in protocol.Input) {
	switch in.Command {
	case protocol.CommandLeave:
		// The host repeats the command in every step, and that must not cut short the wait for other leaving members.
		if !n.Leaving || n.Role != member.Leader {
			n.leave()
		}
	case protocol.CommandJoin:
		n.Leaving, n.rejoinInstance = false, n.Reg.Instance
		if n.Role == member.Left {
			n.Founder.MemberHeardAt = n.Now
			n.becomeAbsent()
		}
	case protocol.CommandShutdown:
		n.shutdown(in.Force, everyone)
	case protocol.CommandReadmit:
		n.readmit(in.Name)
	case protocol.CommandRecover:
		if !n.Founder.CancelVotes(n.ForBootstrap()) {
			n.startRecovery()
		}
	case protocol.CommandResign:
		if n.Role == member.Leader {
			n.Leader.OfferLeadership(n.State)
		}
	case protocol.CommandAbandon:
		n.Founder.Abandon(n.ForBootstrap(), in.Abandon)
	}
}

// syncRole updates the role to match changes that the data plane has made to the register since the last step.
func (n *Node) syncRole() {
	switch n.Reg.State {
	case rules.RegisterVacant:
		if !n.IsOutside() {
			n.Founder.MemberHeardAt = n.Now
			n.becomeAbsent()
		}
	case rules.RegisterOut:
		if n.Role == member.Absent {
			n.Role = member.Follower
		}
		n.handleRemoval("the group's view no longer includes this node")
	default:
		if n.Role == member.Absent {
			n.adoptRegister()
		}
		if n.wake&rules.WakeInstance != 0 {
			n.handleRemoval("a later instance of the cluster is running")
		}
	}
}

// adoptRegister continues with the register that the node's previous daemon left behind. If that daemon was the leader,
// the node transfers leadership to itself, so that the group need not wait for an election timeout.
func (n *Node) adoptRegister() {
	if n.Cfg.IsFounder() && n.Record.Closed && n.Record.Instance == n.Reg.Instance {
		n.vacate() // The previous daemon recorded the shutdown, but stopped before it cleared the register.
		return
	}
	n.Role = member.Follower
	n.Since = n.Now
	wasLeader := n.Reg.HeartbeatBallot != 0 && n.Reg.Leader() == n.Reg.Slot && n.Reg.Promised == n.Reg.HeartbeatBallot
	switch {
	case !wasLeader:
	case n.Reg.State == rules.RegisterMember && n.AcceptedRoster() != nil:
		n.startCampaign(n.Reg.Promised, "the leader's daemon was restarted")
	default: // The first view is undecided, or the rosters are lost.
		n.stopTally() // The heartbeats would keep every other node from taking over.
	}
}

// seekGroup is the step of a node without a register. The node asks to join, and a founder also tries to bootstrap the
// cluster.
func (n *Node) seekGroup() {
	if n.Reg.Incarnation == 0 { // The data plane has not chosen an incarnation yet.
		n.WakeAt(n.Now)
		return
	}
	if n.Joiner.ShouldAsk(n.State) {
		n.Joiner.Ask(n.State, false)
	}
	n.tryBootstrap()
}

// stopTally makes the tally stop sending heartbeats and collecting promises.
func (n *Node) stopTally() {
	if n.Place.Votes() {
		n.Operate(rules.Operation{Kind: rules.OperationAsk})
	}
}

// ResetLeader discards the state of the previous term as leader and starts t. A node that stops leading passes the zero
// Term.
func (n *Node) ResetLeader(t leader.Term) { n.Leader.Reset(t, &n.Departures, &n.vmRequests) }

// vms returns the client for the VM commands of this host.
func (n *Node) vms() placement.Client {
	published := n.Cluster.Epoch
	if n.Cluster.Top == 0 && n.current != nil {
		published = n.current.Epoch
	}
	return placement.Client{State: n.State, Requests: &n.vmRequests, Scheduler: n.Leader.Scheduler(), Published: published}
}
