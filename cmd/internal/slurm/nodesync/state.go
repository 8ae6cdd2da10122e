package nodesync

import (
	"cmp"
	"slices"
	"strings"
)

// stateFlags classifies the words of a Slurm node state.
type stateFlags uint8

const (
	schedulable stateFlags = 1 << iota // Slurm can start jobs on the node.
	hasJobs                            // The node has jobs.
	reserved                           // The node is in a maintenance reservation, and runs only that reservation's jobs.
	draining                           // The node finishes its jobs and accepts no more. Its reason says why.
	down                               // The node is DOWN.
	poweredOff                         // The node is powered off to save energy.
	otherState                         // The node is rebooting, changing its power state, or not in use yet.
	// unfamiliar marks a word that this release does not know. New releases of Slurm add words, so such a word neither
	// protects a dead node nor prevents its return.
	unfamiliar
)

var stateWords = map[string]stateFlags{
	"IDLE": schedulable, "UNKNOWN": schedulable, "NOT_RESPONDING": schedulable,
	"RESERVED": schedulable, "PLANNED": schedulable, "BLOCKED": schedulable,
	"CLOUD": schedulable, "DYNAMIC_NORM": schedulable, "DYNAMIC_FUTURE": schedulable, "PERFCTRS": schedulable,
	"DEGRADED":  schedulable,
	"ALLOCATED": hasJobs, "MIXED": hasJobs, "COMPLETING": hasJobs,
	"MAINTENANCE": reserved, "MAINT": reserved,
	"DRAIN": draining, "FAIL": draining, "INVALID_REG": draining, "REBOOT_REQUESTED": draining, "POWER_DOWN": draining,
	"DOWN": down, "POWERED_DOWN": poweredOff,
	"POWER_UP": otherState, "POWERING_UP": otherState, "POWERING_DOWN": otherState, "REBOOT_ISSUED": otherState,
	"FUTURE": otherState, "EXTERNAL": otherState, "": otherState,
}

// classify returns the flag for one word of a state. Old versions of Slurm append a star if the node does not respond,
// and other characters for its power state or a reboot.
func classify(word string) stateFlags {
	if strings.ContainsAny(word, "~#%@^") {
		return otherState
	}
	return cmp.Or(stateWords[strings.TrimSuffix(word, "*")], unfamiliar)
}

// flags classifies the node's state. It ignores a cordon, which takes the node out of use only while the node is lost.
func (n *Node) flags() (u stateFlags) {
	for word := range strings.SplitSeq(n.State, "+") {
		u |= classify(word)
	}
	if u&draining != 0 && n.isCordoned() {
		u &^= draining
	}
	return u
}

// cordonState keeps new jobs off a lost node. It has the effect of DRAIN, but leaves that word to others. Slurm drops a
// drain for a failed epilog if the node is drained already, and health checks keep the reason that they find.
const cordonState = "FAIL"

// isCordoned reports whether Rollcall has set cordonState because the node was lost while it had jobs, and whether
// nothing else drains it. The node may also be DOWN, because it keeps that state and its reason.
func (n *Node) isCordoned() bool {
	for word := range strings.SplitSeq(n.State, "+") {
		if classify(word) == draining && strings.TrimSuffix(word, "*") != cordonState {
			return false
		}
	}
	// A reboot through Slurm extends the reason, but does not end the state.
	_, isOurs := parseReason(strings.TrimSuffix(n.Reason, " : reboot issued"))
	return n.hasCordonState() && isOurs
}

func (n *Node) hasCordonState() bool {
	return slices.Contains(strings.Split(strings.ReplaceAll(n.State, "*", ""), "+"), cordonState)
}

// isHeldBack reports whether Slurm or a health check has drained the node while it had Rollcall's reason.
func (n *Node) isHeldBack() bool {
	_, isOurs := parseReason(n.Reason)
	return isOurs && n.flags()&draining != 0
}

// hasSameUse reports whether two readings of a node agree in everything but its jobs and its responsiveness.
func (n *Node) hasSameUse(other *Node) bool {
	const ignored = schedulable | hasJobs
	return n.Reason == other.Reason && n.flags()&^ignored == other.flags()&^ignored && n.isCordoned() == other.isCordoned()
}

// unfamiliarWords returns the sorted words in the nodes' states that this release does not know.
func unfamiliarWords(nodes []JudgedNode) (words []string) {
	for i := range nodes {
		for word := range strings.SplitSeq(nodes[i].State, "+") {
			if classify(word) == unfamiliar && !slices.Contains(words, word) {
				words = append(words, word)
			}
		}
	}
	slices.Sort(words)
	return words
}

// isAllocated reports whether the state says that a job runs on the node. A suspended job does not show in the state.
func (n *Node) isAllocated() bool {
	return strings.HasPrefix(n.State, "ALLOCATED") || strings.HasPrefix(n.State, "MIXED")
}

// isNotResponding reports whether Slurm has marked the node as not responding, and therefore starts no job there.
func (n *Node) isNotResponding() bool {
	return strings.Contains(n.State, "*") || strings.Contains(n.State, "NOT_RESPONDING")
}

// crashAffectsJobs reports whether a crash would affect jobs that the node has or that Slurm would start on it. It
// ignores the reason, because some versions of Slurm keep that when they resume a node.
//
// A dead node that is draining, failing, waiting for a reboot or in a maintenance reservation is therefore set DOWN
// only if it has jobs. A node that is rebooting, or powering up or down, is left alone.
func (n *Node) crashAffectsJobs() bool {
	u := n.flags() &^ unfamiliar
	return u&^(schedulable|hasJobs) == 0 || u&hasJobs != 0 && u&(down|poweredOff|otherState) == 0
}

// keepsReason reports whether the node is being taken out of use for a stated reason, which DOWN must not replace. An
// unfamiliar word may mean that too.
func (n *Node) keepsReason() bool {
	_, isOurs := parseReason(n.Reason)
	mayBeDraining := n.flags()&unfamiliar != 0 && !isOurs
	return n.Reason != "" && (n.flags()&draining != 0 || mayBeDraining)
}

// resumable reports whether the node is DOWN and nothing else prevents its use.
func (n *Node) resumable() bool { return n.flags()&^(schedulable|hasJobs|reserved|unfamiliar) == down }

// downedByRollcall reports whether Rollcall set the node DOWN, and its state and reason are unchanged since.
func (n *Node) downedByRollcall() bool {
	_, ours := parseReason(n.Reason)
	return ours && n.resumable()
}

// Label returns the state in lower case, as sinfo shows it.
func (n *Node) Label() string { return strings.ToLower(cmp.Or(n.State, "?")) }

// isCloud reports whether Slurm starts the node on demand, as it does with VMs.
func (n *Node) isCloud() bool { return slices.Contains(strings.Split(n.State, "+"), "CLOUD") }

// abandoned reports whether Slurm itself set the node DOWN and has since powered it off.
func (n *Node) abandoned() bool {
	return n.flags()&^(schedulable|unfamiliar) == down|poweredOff && parseSlurmCause(n.Reason) != otherCause
}
