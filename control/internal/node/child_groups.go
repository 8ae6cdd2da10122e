package node

import (
	"slices"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// claimFor is how long a claim is kept. A root may die with the leader of its group; the
// group has its next leader before the cluster has, and is not to be taken for gone then.
const claimFor = 5 * time.Second

// rememberClaim keeps a claim for the case that this node is about to lead. The echoes of its seat tell the leader that
// there is one: if that one's daemon is away, its kernel gives the lead up (rules, away.go), and the group below need
// not wait until it is back.
func (n *Node) rememberClaim(m *protocol.Message) {
	if n.Cfg.Level == 0 || !n.Place.Votes() || m.Seat || m.Standing == nil {
		return
	}
	claim := m.Standing
	told := rules.Report{
		Seq: uint64(claim.Ballot), Digest: m.From.Incarnation, Generation: claim.Ballot.Generation(),
		Group: n.Cfg.Group*rules.PerBranch + claim.Slot,
	}
	if n.Reg.Below.Seq < told.Seq || n.Reg.Below.Group != told.Group {
		n.Command(rules.Command{Kind: rules.CommandReport, Below: told})
	}
	n.claims = slices.DeleteFunc(n.claims, func(c protocol.PendingJoin) bool { return n.Now.Since(c.ReceivedAt) >= claimFor })
	for i := range n.claims {
		if c := &n.claims[i]; c.Message.Standing.Slot == m.Standing.Slot {
			if c.Message.Standing.Ballot <= m.Standing.Ballot {
				*c = protocol.PendingJoin{ReceivedAt: n.Now, Message: m, LeaderBallot: n.Reg.BeatBallot}
			}
			return
		}
	}
	if len(n.claims) < rules.FirstSeat {
		n.claims = append(n.claims, protocol.PendingJoin{ReceivedAt: n.Now, Message: m, LeaderBallot: n.Reg.BeatBallot})
	}
}

// whomToAsk is a follower's answer to a request to be let in. While the leader is silent, a claim is sent to who comes
// next: it has the claim then, and what the group decided, when it is elected.
func (n *Node) whomToAsk(m *protocol.Message) protocol.Answer {
	to := n.Reg.Leader()
	if n.Cfg.Level > 0 && !m.Seat && n.Now.Since(n.Reg.BeatAt) >= n.Reg.SilentAfter() {
		switch next := n.FirstSuccessor(n.Successors(), to); {
		case next == n.Reg.Slot:
			return protocol.Answer{Status: protocol.AnswerWaiting, Why: "the next leader of the cluster is about to be elected"}
		case next < rules.Slots:
			to = next
		}
	}
	return protocol.Answer{Status: protocol.AnswerRedirect, Leader: n.AddressAt(to)}
}

// passClaimsOn tells those who asked under a leader before who leads now. They would find that one by asking around,
// and the next epochs lack what their groups decided until then.
func (n *Node) passClaimsOn() {
	leader := n.AddressAt(n.Reg.Leader())
	for i := range n.claims {
		if c := &n.claims[i]; c.LeaderBallot != n.Reg.BeatBallot && leader != "" && n.Now.Since(c.ReceivedAt) < claimFor {
			if c.LeaderBallot = n.Reg.BeatBallot; !n.granted(c.Message) {
				n.AnswerJoin(c.Message, protocol.Answer{Status: protocol.AnswerRedirect, Leader: leader}, protocol.Inquiry{})
			}
		}
	}
}

// granted reports whether the last decided view has the claimed slot as that of who claimed it.
func (n *Node) granted(claim *protocol.Message) bool {
	c := &n.Reg.Committed
	r := n.RosterWithHash(c.Roster)
	return r != nil && c.Members.Has(claim.Standing.Slot) && r.Held(&claim.From) != nil
}

// hearClaims lets a new leader hear what it was asked before.
func (n *Node) hearClaims() {
	for _, c := range n.claims {
		if n.Now.Since(c.ReceivedAt) < claimFor && !c.Message.Holds {
			n.Leader.Admitter.AdmitAbove(n.State, c.Message, func(protocol.AnswerStatus, string) {})
		}
	}
	n.claims = nil
}

// knowsGeneration reports whether the group below has its slot by that generation, or is about to.
func (n *Node) knowsGeneration(slot, generation uint16) bool {
	var known []*rules.Roster
	if n.Role == member.Leader {
		next, _ := n.Leader.Admitter.NewestRoster()
		known = []*rules.Roster{n.Leader.Proposer.Roster, next}
	} else if len(n.Rosters) > 0 {
		known = []*rules.Roster{n.Rosters[0].Roster}
	}
	for _, r := range known {
		if entry := r.At(slot); entry != nil && entry.Below.Generation() == generation {
			return true
		}
	}
	return false
}

// hearContent takes what somebody tells that a group below decided, and reports whether the next view is to hold it.
func (n *Node) hearContent(slot uint16, g *view.Group, by string) bool {
	if n.Role == member.Leader {
		if holder := n.Leader.Proposer.Roster.At(slot); !n.Leader.Proposer.InView().Has(slot) || holder != nil && holder.Name == by {
			return n.Children.Offer(g)
		}
	}
	n.Children.StoreEarly(slot, g, by)
	return false
}
