package bootstrap

import (
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// withAbsentHeads gives a first roster a seat for each head node that it lacks, if absent head nodes count (see
// heads.go in package member). One of two voters would otherwise be a quorum, and its loss would stop the other head
// nodes.
func withAbsentHeads(n Node, r *rules.Roster) *rules.Roster {
	c := n.Config()
	for _, name := range c.Founders {
		hasRoom := len(r.Entries) < min(len(c.Founders), rules.SeatsMax)
		if c.CountsAbsentHeads() && hasRoom && r.Named(name) == nil {
			slot := member.FreeSlot(r, c.FirstVoterSlot(), rules.Bitmap{})
			r = r.With(rules.Entry{Slot: slot, Peer: rules.Peer{Name: name, RPC: c.AddressByName(name), Incarnation: member.AbsentHead}})
		}
	}
	return r
}

// lacksWitness reports whether this is a head node that has heard neither another head node nor a group's epoch. Unless
// no node has a register, it must then wait for FoundWait, because its record may be outdated and its link may be late.
func (f *Founder) lacksWitness(n Node) bool {
	c := n.Config()
	hasAnswered := func(name string) bool { return name != c.Self.Name && f.stateOf(name) != nil }
	hasHeard := slices.ContainsFunc(c.Founders, hasAnswered) || n.Host().Heard.Instance != 0
	return c.FoundersHoldSeats && !hasHeard && !f.allNodesWait(n)
}

// heardGeneration returns the latest generation of an instance in which a running node has seen an epoch, or 0.
func heardGeneration(n Node, instance uint32) uint16 {
	return record.GenerationOfEpoch(n.Host().Heard.In(instance))
}

// checkOnlyRecord marks the record of the only head node as a copy if a running node has seen a lifetime that it lacks.
// No lifetime begins without that node's vote, so the record must have gone backward, as after a rollback to a
// snapshot. One of several founders may just have missed that lifetime, so its proposal only skips the numbers.
func checkOnlyRecord(n Node) {
	r, instance := n.Record(), n.Host().Heard.Instance
	latest := record.Lifetime{Instance: r.Instance, Generation: record.NextGeneration(&r.InstanceRecord, 0) - 1}
	heard := record.Lifetime{Instance: instance, Generation: heardGeneration(n, instance)}
	if r.IsOnlyHead() && !record.IsBlank(&r.InstanceRecord) && latest.Before(heard) {
		r.Distrust()
	}
}
