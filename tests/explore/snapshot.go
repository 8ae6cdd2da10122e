package explore

import (
	"time"
	"unsafe"

	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/tests/explore/memory"
	"rollcall/tests/world/vms"
)

// shape holds the parameters that differ between worlds with one group and worlds with several.
type shape struct {
	top       uint8         // top is the highest level.
	usedSlots int           // usedSlots is the number of slots per level that can be in use.
	rounds    int           // rounds is the number of missed rounds that removes a member at level 0.
	longJump  time.Duration // longJump is long enough for a follower to campaign and for every request to be retried.

	rules, copied memory.Rules // the rules for hashing a daemon, and for copying it
	daemons       *memory.Copier[control.Host]
	plan          memory.Plan // plan hashes a daemon.
}

// In a single group, two missed rounds remove a member, so that a removal takes few events.
var (
	singleGroup = newShape(0, 2, 20*interval, []int{0, 1, 2, 3, 4, 5, 6, 7},
		"hostState.deadline", "State.NextStepAt", "State.Children", "Node.claims", "Joiner.Invited")
	multiGroup = newShape(1, 4, 50*interval, []int{0, 1, 2, 3, 248, 249, 250, 251, 252, 253, 254, 255},
		"EpochTable.Table", "EpochTable.encoded")
)

// newShape returns the shape for groups that use the given slots. Hashes omit the fields in ignore, the fields that are
// meaningless between two steps or never change, and measurements, on which agreement does not depend. Worlds that
// differ only in these fields count as equal. Leases are included, because a member that holds one refuses to let the
// cluster start a new generation.
func newShape(top uint8, rounds int, longJump time.Duration, slots []int, ignore ...string) *shape {
	s := &shape{top: top, usedSlots: len(slots), rounds: rounds, longJump: longJump}
	s.copied = memory.Rules{
		Ignore: append(ignore,
			"hostState.cfg", "hostState.now", "hostState.in", "hostState.out", "hostState.emptyTally",
			"State.Cfg", "State.Now", "State.Reg", "State.Tally", "Node.wake", "State.Out", "State.Upper", "State.parsedTable",
			"State.Briefing", // This field is set again before each step.
			"Candidate.Reason"),
		Slots: slots,
		Deep:  []string{"Host", "hostState", "Handle", "Node", "State", "Children", "groupAddresses", "groupProbe"},
		Interior: []string{
			"RecordKeeper.node", "proposer.failures", "Scheduler.proposer", "Scheduler.local",
			"admitter.proposer", "admitter.failures", "admitter.workload", "admitter.departures",
		},
	}
	s.rules = s.copied
	s.rules.Ignore = append([]string{"hostState.children"}, s.copied.Ignore...) // The nodes already refer to these.
	s.daemons, s.plan = memory.NewCopier[control.Host](&s.copied), memory.PlanFor[control.Host](&s.rules)
	return s
}

// plain holds the rules for types that contain no nodes.
var plain = memory.Rules{Ignore: []string{"Member.Name", "epoch.table", "epoch.groups", "RTTNS", "SilenceUS"}}

var (
	registerPlan  = memory.PlanFor[rules.Register](&plain)
	askingPlan    = memory.PlanFor[rules.Asking](&plain)
	heardPlan     = memory.PlanFor[rules.Heard](&plain)
	memberPlan    = memory.PlanFor[rules.Member](&plain)
	userPlan      = memory.PlanFor[vms.User](&plain)
	migrationPlan = memory.PlanFor[migration](&plain)
	recordPlan    = memory.PlanFor[record.InstanceRecord](&plain)
	framePlan     = memory.PlanFor[rules.Frame](&plain)
	messagePlan   = memory.PlanFor[protocol.Message](&plain)
	viewIDPlan    = memory.PlanFor[viewID](&plain)
	proposalPlan  = memory.PlanFor[proposal](&plain)
	decisionPlan  = memory.PlanFor[decision](&plain)
	vmRecordPlan  = memory.PlanFor[vms.Record](&plain)
)

// Digest returns a hash that is equal for hosts that behave identically.
func (h *host) Digest() uint64 {
	if h.sum != 0 {
		return h.sum
	}
	x := memory.Hash{Sum: 1}
	x.Word(uint64(h.id))
	x.Word(uint64(h.clock))
	x.Word(uint64(h.boots)<<32 | uint64(h.drawn))
	x.Word(uint64(h.publishedEpoch.instance)<<32 | h.publishedEpoch.number)
	x.Add(recordPlan, unsafe.Pointer(&h.record))
	x.Add(userPlan, unsafe.Pointer(&h.user))
	x.Add(migrationPlan, unsafe.Pointer(&h.migration))
	if h.up {
		x.Word(uint64(h.sent))
		for p := range h.numRegisters() {
			x.Word(uint64(h.wakes[p]))
			x.Add(registerPlan, unsafe.Pointer(h.reg(p)))
			for _, r := range h.held[p] {
				x.Roster(r)
			}
		}
		for level := range h.levels {
			h.levels[level].digest(&x, h.usedSlots)
		}
		x.Add(h.plan, unsafe.Pointer(h.daemon))
	}
	h.sum = max(x.Sum, 1)
	return h.sum
}

// digest adds the tally to a hash, except for its empty slots.
func (s *levelState) digest(x *memory.Hash, usedSlots int) {
	x.Add(askingPlan, unsafe.Pointer(&s.asking))
	for i := range usedSlots {
		if s.heard[i] != (rules.Heard{}) {
			x.Word(uint64(i))
			x.Add(heardPlan, unsafe.Pointer(&s.heard[i]))
		}
		if s.members[i] != (rules.Member{}) {
			x.Word(uint64(i))
			x.Add(memberPlan, unsafe.Pointer(&s.members[i]))
		}
	}
}

// Digest returns a hash of the packet's addresses and payload.
func (p packet) Digest() uint64 {
	x := memory.Hash{Sum: 2}
	x.Word(uint64(p.from)<<8 | uint64(p.to))
	if p.frame != nil {
		x.Add(framePlan, unsafe.Pointer(p.frame))
	} else {
		x.Add(messagePlan, unsafe.Pointer(p.message))
	}
	return x.Sum
}

// Digest returns a hash that is equal for worlds that behave identically.
func (w *World) Digest() uint64 {
	var all memory.Hash
	for _, h := range w.hosts {
		all.Word(h.Digest())
	}
	sum := uint64(0) // The packets are summed because their order does not matter.
	for i := range w.packets {
		sum += w.packets[i].Digest()
	}
	all.Word(sum)
	all.Word(w.ledger.Digest())
	return all.Sum
}
