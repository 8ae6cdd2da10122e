package node

import (
	"fmt"
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/internal/placement"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// orderVirtual takes an order that was given here.
func (n *Node) orderVirtual(o protocol.VirtualOrder) {
	switch {
	case n.Cluster.Top > 1:
		n.outcome(o.ID, "virtual clusters need a cluster of two levels at most, and this one has more")
	case len(n.given) >= placement.MaxLocalRequests:
		n.outcome(o.ID, fmt.Sprintf("%d orders about virtual clusters wait here already", placement.MaxLocalRequests))
	default:
		n.given = append(n.given, placement.LocalRequest{VirtualOrder: o, Deadline: n.Now.Add(placement.RequestTimeout), RetryAt: n.Now})
	}
}

func (n *Node) outcome(id uint64, why string) {
	n.Out.Outcomes = append(n.Out.Outcomes, protocol.VirtualOutcome{ID: id, Why: why})
}

// pursueOrders brings the orders that were given here to whoever leads.
func (n *Node) pursueOrders() {
	for i := range n.given {
		o := &n.given[i]
		switch {
		case o.Answered:
		case !n.Now.Before(o.Deadline):
			n.given.Answer(o.ID, fmt.Sprintf("nobody confirmed it within %v, and it may be carried out yet: give it again to be sure", placement.RequestTimeout), 0)
		case !n.Now.Before(o.RetryAt) || n.epochHere() > o.SentEpoch:
			o.RetryAt, o.Redirects, o.SentEpoch = n.Now.Add(placement.RetryInterval), 0, n.epochHere()
			n.handOn(o, "")
		}
		if !o.Answered {
			n.WakeAt(min(o.RetryAt, o.Deadline))
		}
	}
}

// handOn gives an order to whoever leads the cluster, as far as this node knows, or to who is said to.
func (n *Node) handOn(o *placement.LocalRequest, to string) {
	switch {
	case n.Reg.State != rules.RegisterMember:
		return
	case n.Cluster.Top == 0 && n.Role == member.Leader:
		n.scheduler.Submit(n.State, n.Self(), o.ID, o.SentEpoch, o.Order)
		return
	case to != "":
	case n.Cluster.Top > 0:
		to = n.Cluster.Leader
	default:
		to = n.AddressAt(n.Reg.Leader())
	}
	n.SendMessage(to, protocol.Message{Kind: protocol.MessageVirtual, Instance: n.Reg.Instance, Version: o.ID, Epoch: o.SentEpoch, Order: o.Order})
}

// orderRedirected tries another one, who should lead the cluster.
func (n *Node) orderRedirected(id uint64, to string) {
	for i := range n.given {
		if o := &n.given[i]; o.ID == id && !o.Answered && o.Redirects < protocol.MaxRedirects {
			o.Redirects++
			n.handOn(o, to)
		}
	}
}

// tellOutcomes tells what became of orders, once this node has the view that they led to.
func (n *Node) tellOutcomes() {
	n.given = slices.DeleteFunc(n.given, func(o placement.LocalRequest) bool {
		if !o.Answered {
			if n.epochHere() > o.SentEpoch {
				n.WakeAt(n.Now)
			}
			return false
		}
		if o.Failure == "" && n.Now.Before(o.Deadline) && n.epochHere() < o.DecidedIn {
			n.WakeAt(o.Deadline)
			return false
		}
		n.outcome(o.ID, o.Failure)
		return true
	})
}

// epochHere is the number of the cluster's view that this host shows; 0: none.
func (n *Node) epochHere() uint64 {
	switch {
	case n.Cluster.Top > 0:
		return n.Cluster.Epoch
	case n.current == nil:
		return 0
	}
	return n.current.Epoch
}
