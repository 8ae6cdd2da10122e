package bootstrap

import (
	"rollcall/control/internal/member"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
)

// absentHead is the incarnation in the seat of a head node that did not answer. No register has it, so the seat never
// votes, and the first leader removes it like that of a failed node.
const absentHead = 1

// withAbsentHeads gives a first roster a seat for each head node that it lacks, if absent head nodes count (see
// heads.go in package member). One of two voters would otherwise be a quorum, and its loss would stop the other head
// nodes.
func withAbsentHeads(n Node, r *rules.Roster) *rules.Roster {
	c := n.Config()
	for _, name := range c.Founders {
		hasRoom := len(r.Seats) < min(len(c.Founders), rules.SeatsMax)
		if c.CountsAbsentHeads() && hasRoom && r.Named(name) == nil {
			slot := member.FreeSlot(r, c.FirstVoterSlot(), rules.Bitmap{})
			r = r.With(rules.Entry{Slot: slot, Peer: rules.Peer{Name: name, RPC: c.AddressByName(name), Incarnation: absentHead}})
		}
	}
	return r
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
