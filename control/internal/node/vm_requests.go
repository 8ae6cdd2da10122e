package node

import (
	"fmt"
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/internal/placement"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// queueVMRequest queues a VM command that was submitted on this host, or rejects it immediately.
func (n *Node) queueVMRequest(o protocol.VirtualOrder) {
	switch {
	case n.Cluster.Top > 1:
		n.addVMOutcome(o.ID, "virtual clusters require a cluster with at most two levels, and this one has more")
	case len(n.vmRequests) >= placement.MaxLocalRequests:
		n.addVMOutcome(o.ID, fmt.Sprintf("%d commands for virtual clusters are already pending on this node", placement.MaxLocalRequests))
	default:
		n.vmRequests = append(n.vmRequests, placement.LocalRequest{VirtualOrder: o, Deadline: n.Now.Add(placement.RequestTimeout), RetryAt: n.Now})
	}
}

func (n *Node) addVMOutcome(id uint64, why string) {
	n.Out.Outcomes = append(n.Out.Outcomes, protocol.VirtualOutcome{ID: id, Why: why})
}

// retryVMRequests sends each unanswered VM command to the root, again after every retry interval and every new epoch.
// It fails a command whose deadline has passed.
func (n *Node) retryVMRequests() {
	for i := range n.vmRequests {
		o := &n.vmRequests[i]
		switch {
		case o.Answered:
		case !n.Now.Before(o.Deadline):
			n.vmRequests.Answer(o.ID, fmt.Sprintf(
				"the command was not confirmed within %v but may still take effect; repeat it to be sure",
				placement.RequestTimeout), 0)
		case !n.Now.Before(o.RetryAt) || n.publishedEpoch() > o.SentEpoch:
			o.RetryAt, o.Redirects, o.SentEpoch = n.Now.Add(placement.RetryInterval), 0, n.publishedEpoch()
			n.forwardVMRequest(o, "")
		}
		if !o.Answered {
			n.WakeAt(min(o.RetryAt, o.Deadline))
		}
	}
}

// forwardVMRequest sends a VM command to the given address. If the address is empty, it uses that of the root, as far
// as this node knows it.
func (n *Node) forwardVMRequest(o *placement.LocalRequest, to string) {
	switch {
	case n.Reg.State != rules.RegisterMember:
		return
	case n.Cluster.Top == 0 && n.Role == member.Leader:
		n.Leader.SubmitVMRequest(n.State, n.Self(), o.ID, o.SentEpoch, o.Order)
		return
	case to != "":
	case n.Cluster.Top > 0:
		to = n.Cluster.Leader
	default:
		to = n.AddressAt(n.Reg.Leader())
	}
	n.SendMessage(to, protocol.Message{Kind: protocol.MessageVirtual, Instance: n.Reg.Instance, Version: o.ID, Epoch: o.SentEpoch, Order: o.Order})
}

// redirectVMRequest sends a VM command to the address in a redirect, up to MaxRedirects times per attempt.
func (n *Node) redirectVMRequest(id uint64, to string) {
	for i := range n.vmRequests {
		if o := &n.vmRequests[i]; o.ID == id && !o.Answered && o.Redirects < protocol.MaxRedirects {
			o.Redirects++
			n.forwardVMRequest(o, to)
		}
	}
}

// reportVMOutcomes reports and removes the VM commands that have been answered. It delays a success until this host has
// published the resulting epoch or the deadline has passed, so that the caller sees the effect of its command.
func (n *Node) reportVMOutcomes() {
	n.vmRequests = slices.DeleteFunc(n.vmRequests, func(o placement.LocalRequest) bool {
		if !o.Answered {
			if n.publishedEpoch() > o.SentEpoch {
				n.WakeAt(n.Now)
			}
			return false
		}
		if o.Failure == "" && n.Now.Before(o.Deadline) && n.publishedEpoch() < o.DecidedIn {
			n.WakeAt(o.Deadline)
			return false
		}
		n.addVMOutcome(o.ID, o.Failure)
		return true
	})
}

// publishedEpoch returns the epoch of the cluster view that this host has published, or 0 if there is none.
func (n *Node) publishedEpoch() uint64 {
	switch {
	case n.Cluster.Top > 0:
		return n.Cluster.Epoch
	case n.current == nil:
		return 0
	}
	return n.current.Epoch
}
