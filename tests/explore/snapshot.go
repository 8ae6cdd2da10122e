package explore

import (
	"time"
	"unsafe"

	"rollcall/control"
	"rollcall/tests/explore/memory"
	"rollcall/tests/world/vms"
)

// shape is what worlds of one group and of several differ in.
type shape struct {
	top    uint8         // the highest level
	few    int           // slots of a level that anybody has
	rounds int           // that accuse at level 0 where they are missed
	nap    time.Duration // long enough to stand, and to ask again for whatever was asked for

	rules, copied memory.Rules
	daemons       *memory.Copier[control.Host]
	plan          memory.Plan // of a daemon
}

// Two missed rounds accuse in one group, so that removals take few events.
var (
	one = newShape(0, 2, 20*interval, []int{0, 1, 2, 3, 4, 5, 6, 7},
		"places.deadline", "member.deadline", "member.branch", "Node.claims", "joining.invited")
	several = newShape(1, 4, 50*interval, []int{0, 1, 2, 3, 248, 249, 250, 251, 252, 253, 254, 255},
		"namedTable.Table", "namedTable.encoded")
)

// newShape says what counts of a host whose group has these slots, but for such fields. Left out as well are those
// that mean nothing between two steps, or never change, and those that no rule of agreement looks at: measurements.
// Worlds that differ in these alone count as one. Leases count: who follows a leader under one forbids that the
// cluster begins again.
func newShape(top uint8, rounds int, nap time.Duration, slots []int, aside ...string) *shape {
	s := &shape{top: top, few: len(slots), rounds: rounds, nap: nap}
	s.copied = memory.Rules{
		Aside: append(aside,
			"places.cfg", "places.now", "places.in", "places.out", "places.empty",
			"member.cfg", "member.now", "member.reg", "member.tally", "Node.wake", "member.out", "member.upper", "member.read",
			"member.briefing", // told anew before each step
			"candidacy.why"),
		Slots: slots,
		Own:   []string{"places", "Node", "member", "branch", "doors", "knocking"},
	}
	s.rules = s.copied
	s.rules.Aside = append([]string{"places.branches"}, s.copied.Aside...) // its nodes have them
	s.daemons, s.plan = memory.NewCopier[control.Host](&s.copied), memory.PlanFor[control.Host](&s.rules)
	return s
}

// plain are the rules for what has no nodes in it.
var plain = memory.Rules{Aside: []string{"Member.Name", "epoch.table", "epoch.groups", "RTTNS", "SilenceUS"}}

var (
	registerPlan = memory.PlanFor[control.Register](&plain)
	askingPlan   = memory.PlanFor[control.Asking](&plain)
	heardPlan    = memory.PlanFor[control.Heard](&plain)
	memberPlan   = memory.PlanFor[control.Member](&plain)
	userPlan     = memory.PlanFor[vms.User](&plain)
	movesPlan    = memory.PlanFor[moves](&plain)
	recordPlan   = memory.PlanFor[control.InstanceRecord](&plain)
	framePlan    = memory.PlanFor[control.Frame](&plain)
	messagePlan  = memory.PlanFor[control.Message](&plain)
	numberPlan   = memory.PlanFor[numbered](&plain)
	proposalPlan = memory.PlanFor[proposal](&plain)
	decisionPlan = memory.PlanFor[decision](&plain)
	machinePlan  = memory.PlanFor[vms.Record](&plain)
)

// Digest is equal for hosts to which the same can happen.
func (h *host) Digest() uint64 {
	if h.sum != 0 {
		return h.sum
	}
	x := memory.Hash{Sum: 1}
	x.Word(uint64(h.id))
	x.Word(uint64(h.clock))
	x.Word(uint64(h.boots)<<32 | uint64(h.drawn))
	x.Word(uint64(h.shown.instance)<<32 | h.shown.number)
	x.Add(recordPlan, unsafe.Pointer(&h.record))
	x.Add(userPlan, unsafe.Pointer(&h.user))
	x.Add(movesPlan, unsafe.Pointer(&h.moves))
	if h.up {
		x.Word(uint64(h.sent))
		for p := range h.places() {
			x.Word(uint64(h.wakes[p]))
			x.Add(registerPlan, unsafe.Pointer(h.reg(p)))
			for _, r := range h.held[p] {
				x.Roster(r)
			}
		}
		for level := range h.kept {
			h.kept[level].digest(&x, h.few)
		}
		x.Add(h.plan, unsafe.Pointer(h.daemon))
	}
	h.sum = max(x.Sum, 1)
	return h.sum
}

// digest adds what a tally has, but for slots that are empty.
func (k *kept) digest(x *memory.Hash, few int) {
	x.Add(askingPlan, unsafe.Pointer(&k.asking))
	for i := range few {
		if k.heard[i] != (control.Heard{}) {
			x.Word(uint64(i))
			x.Add(heardPlan, unsafe.Pointer(&k.heard[i]))
		}
		if k.members[i] != (control.Member{}) {
			x.Word(uint64(i))
			x.Add(memberPlan, unsafe.Pointer(&k.members[i]))
		}
	}
}

// Digest is equal for parcels that say the same.
func (p parcel) Digest() uint64 {
	x := memory.Hash{Sum: 2}
	x.Word(uint64(p.from)<<8 | uint64(p.to))
	if p.frame != nil {
		x.Add(framePlan, unsafe.Pointer(p.frame))
	} else {
		x.Add(messagePlan, unsafe.Pointer(p.message))
	}
	return x.Sum
}

// Digest is equal for worlds in which the same can happen.
func (w *World) Digest() uint64 {
	var all memory.Hash
	for _, h := range w.hosts {
		all.Word(h.Digest())
	}
	sum := uint64(0) // what is on its way has no order
	for i := range w.parcels {
		sum += w.parcels[i].Digest()
	}
	all.Word(sum)
	all.Word(w.ledger.Digest())
	return all.Sum
}
