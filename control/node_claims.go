package control

import (
	"slices"
	"time"
)

// claimed is a request for a group's slot that came while this node did not lead.
type claimed struct {
	at    Time
	m     *Message
	under Ballot // of the leader of whom whoever asked was told last
}

// claimFor is how long a claim is kept. A root may die with the leader of its group; the
// group has its next leader before the cluster has, and is not to be taken for gone then.
const claimFor = 5 * time.Second

// rememberClaim keeps a claim for the case that this node is about to lead. The echoes of its seat tell the leader that
// there is one: if that one's daemon is away, its kernel gives the lead up (rules, away.go), and the group below need
// not wait until it is back.
func (n *Node) rememberClaim(m *Message) {
	if n.cfg.Level == 0 || !n.place.Votes() || m.Seat || m.Standing == nil {
		return
	}
	claim := m.Standing
	told := Report{Seq: uint64(claim.Ballot), Digest: m.From.Incarnation, Generation: claim.Ballot.Generation(), Group: n.cfg.Group*PerBranch + claim.Slot}
	if n.reg.Below.Seq < told.Seq || n.reg.Below.Group != told.Group {
		n.command(Command{Kind: CommandReport, Below: told})
	}
	n.claims = slices.DeleteFunc(n.claims, func(c claimed) bool { return n.now.Since(c.at) >= claimFor })
	for i := range n.claims {
		if c := &n.claims[i]; c.m.Standing.Slot == m.Standing.Slot {
			if c.m.Standing.Ballot <= m.Standing.Ballot {
				*c = claimed{n.now, m, n.reg.BeatBallot}
			}
			return
		}
	}
	if len(n.claims) < FirstSeat {
		n.claims = append(n.claims, claimed{n.now, m, n.reg.BeatBallot})
	}
}

// whomToAsk is a follower's answer to a request to be let in. While the leader is silent, a claim is sent to who comes
// next: it has the claim then, and what the group decided, when it is elected.
func (n *Node) whomToAsk(m *Message) Answer {
	to := n.reg.Leader()
	if n.cfg.Level > 0 && !m.Seat && n.now.Since(n.reg.BeatAt) >= n.reg.SilentAfter() {
		switch next := n.successor(n.heirs(), to); {
		case next == n.reg.Slot:
			return Answer{Status: AnswerWaiting, Why: "the next leader of the cluster is about to be elected"}
		case next < Slots:
			to = next
		}
	}
	return Answer{Status: AnswerRedirect, Leader: n.rpcOf(to)}
}

// passClaimsOn tells those who asked under a leader before who leads now. They would find that one by asking around,
// and the next epochs lack what their groups decided until then.
func (n *Node) passClaimsOn() {
	leader := n.rpcOf(n.reg.Leader())
	for i := range n.claims {
		if c := &n.claims[i]; c.under != n.reg.BeatBallot && leader != "" && n.now.Since(c.at) < claimFor {
			if c.under = n.reg.BeatBallot; !n.granted(c.m) {
				n.answerJoin(c.m, Answer{Status: AnswerRedirect, Leader: leader}, Inquiry{})
			}
		}
	}
}

// granted reports whether the last decided view has the claimed slot as that of who claimed it.
func (n *Node) granted(claim *Message) bool {
	c := &n.reg.Committed
	r := n.rosterOf(c.Roster)
	return r != nil && c.Members.Has(claim.Standing.Slot) && r.Held(&claim.From) != nil
}

// hearClaims lets a new leader hear what it was asked before.
func (n *Node) hearClaims() {
	for _, c := range n.claims {
		if n.now.Since(c.at) < claimFor && !c.m.Holds {
			n.lead.admitAbove(n.member, c.m, func(AnswerStatus, string) {})
		}
	}
	n.claims = nil
}
