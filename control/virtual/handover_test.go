package virtual

import (
	"slices"
	"testing"
)

// TestHandoverDecidesWhichCopyContinues follows a migration from a drained host to each of its ends, and checks what
// both hosts must do with their paused copies.
func TestHandoverDecidesWhichCopyContinues(t *testing.T) {
	const from, to = "cn00001", "cn00003"
	hosts := hostsOf(3, 3, 2, 4<<30)
	table := mustApply(t, new(Table), Order{Kind: OrderCreate, Spec: spec("mpi", 1)}).Place(hosts)
	hosts[0].CPUs, hosts[0].Memory = 0, 0 // A drained host offers nothing.
	apply := func(before *Table, o Order) *Table {
		t.Helper()
		o.Version = before.Clusters[0].Machines[0].Since
		next := mustApply(t, before, o).Place(hosts)
		next.Version++ // The root does this for each table that it proposes.
		if _, err := Parse(next.Encode()); err != nil || !next.Follows(before, members(hosts)) {
			t.Fatalf("the table after %+v is invalid or must not follow its predecessor: %v", o, err)
		}
		return next
	}
	without := func(table *Table, host string) *Table {
		return table.At(func(h Home) bool { return h.Name != host })
	}
	transferring := apply(apply(table, Order{Kind: OrderDrain, Names: from}), Order{Kind: OrderMove, Names: "mpi1", To: to})
	migration := transferring.Clusters[0].Machines[0].Since
	handedOver := apply(transferring, Order{Kind: OrderMoved, Names: "mpi1", Host: from, To: to})
	returned := apply(handedOver, Order{Kind: OrderMoved, Names: "mpi1", Host: to})
	for _, c := range []struct {
		name                string
		table               *Table
		source, destination CopyAction
	}{
		{"transferring", transferring, KeepCopy, KeepCopy},
		{"canceled", apply(transferring, Order{Kind: OrderStay, Names: "mpi1", Host: from}), ResumeCopy, DiscardCopy},
		{"destination drained", apply(transferring, Order{Kind: OrderDrain, Names: to}), ResumeCopy, DiscardCopy},
		{"destination lost before the handover", without(transferring, to), ResumeCopy, DiscardCopy},
		{"source lost before the handover", without(transferring, from), DiscardCopy, DiscardCopy},
		{"handed over by an old root", apply(transferring, Order{Kind: OrderMoved, Names: "mpi1", Host: from}), DiscardCopy, ResumeCopy},
		{"handed over", handedOver, KeepCopy, ResumeCopy},
		{"late cancellation", mustApply(t, handedOver, Order{Kind: OrderStay, Names: "mpi1", Host: from, Version: migration}), KeepCopy, ResumeCopy},
		{"source lost after the handover", without(handedOver, from), DiscardCopy, ResumeCopy},
		{"destination lost after the handover", without(handedOver, to), DiscardCopy, DiscardCopy},
		{"stopped after the handover", apply(handedOver, Order{Kind: OrderStop, Names: "mpi1"}), DiscardCopy, DiscardCopy},
		{"taken, or canceled too late", apply(handedOver, Order{Kind: OrderStay, Names: "mpi1", Host: to}), DiscardCopy, ResumeCopy},
		{"returned", returned, ResumeCopy, DiscardCopy},
		{"late handover", mustApply(t, returned, Order{Kind: OrderMoved, Names: "mpi1", Host: from, To: to, Version: migration}), ResumeCopy, DiscardCopy},
	} {
		m := &c.table.Clusters[0].Machines[0]
		got, want := []CopyAction{m.SourceAction(from, migration), m.DestinationAction(to, migration)}, []CopyAction{c.source, c.destination}
		if !slices.Equal(got, want) {
			t.Errorf("%s: source and destination get the actions %v, want %v: %+v", c.name, got, want, m)
		}
	}
}
