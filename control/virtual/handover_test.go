package virtual

import (
	"slices"
	"strings"
	"testing"
)

// TestHandoverDecidesWhichCopyContinues follows a migration from a drained host to each of its ends, and checks what
// both hosts must do with their paused copies.
func TestHandoverDecidesWhichCopyContinues(t *testing.T) {
	const from, to = "cn00001", "cn00003"
	hosts := hostsOf(3, 3, 2, 4<<30)
	table := mustApply(t, new(Table), Command{Kind: CommandCreate, Spec: spec("mpi", 1)}).Place(hosts)
	hosts[0].CPUs, hosts[0].Memory = 0, 0 // A drained host offers nothing.
	apply := func(before *Table, o Command) *Table {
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
	transferring := apply(apply(table, Command{Kind: CommandDrain, Names: from}), Command{Kind: CommandMove, Names: "mpi1", To: to})
	migration := transferring.Clusters[0].Machines[0].Since
	handedOver := apply(transferring, Command{Kind: CommandMoved, Names: "mpi1", Host: from, To: to})
	returned := apply(handedOver, Command{Kind: CommandMoved, Names: "mpi1", Host: to})
	for _, c := range []struct {
		name                string
		table               *Table
		source, destination CopyAction
	}{
		{"transferring", transferring, KeepCopy, KeepCopy},
		{"canceled", apply(transferring, Command{Kind: CommandStay, Names: "mpi1", Host: from}), ResumeCopy, DiscardCopy},
		{"destination drained", apply(transferring, Command{Kind: CommandDrain, Names: to}), ResumeCopy, DiscardCopy},
		{"destination lost before the handover", without(transferring, to), ResumeCopy, DiscardCopy},
		{"source lost before the handover", without(transferring, from), DiscardCopy, DiscardCopy},
		{"handed over by an old root", apply(transferring, Command{Kind: CommandMoved, Names: "mpi1", Host: from}), DiscardCopy, ResumeCopy},
		{"handed over", handedOver, KeepCopy, ResumeCopy},
		{"late cancellation", mustApply(t, handedOver, Command{Kind: CommandStay, Names: "mpi1", Host: from, Version: migration}), KeepCopy,
			ResumeCopy},
		{"moved again after the handover", apply(handedOver, Command{Kind: CommandMove, Names: "mpi1", To: "cn00002"}), KeepCopy, ResumeCopy},
		{"source lost after the handover", without(handedOver, from), DiscardCopy, ResumeCopy},
		{"destination lost after the handover", without(handedOver, to), DiscardCopy, DiscardCopy},
		{"stopped after the handover", apply(handedOver, Command{Kind: CommandStop, Names: "mpi1"}), DiscardCopy, DiscardCopy},
		{"taken, or canceled too late", apply(handedOver, Command{Kind: CommandStay, Names: "mpi1", Host: to}), DiscardCopy, ResumeCopy},
		{"returned", returned, ResumeCopy, DiscardCopy},
		{"late handover", mustApply(t, returned, Command{Kind: CommandMoved, Names: "mpi1", Host: from, To: to, Version: migration}),
			ResumeCopy, DiscardCopy},
	} {
		m := &c.table.Clusters[0].Machines[0]
		got, want := []CopyAction{m.SourceAction(from, migration), m.DestinationAction(to, migration)}, []CopyAction{c.source, c.destination}
		if !slices.Equal(got, want) {
			t.Errorf("%s: source and destination get the actions %v, want %v: %+v", c.name, got, want, m)
		}
	}
}

// migrate returns the tables in which a VM is transferring from cn00001 to cn00003, and has been handed over. The
// migration is ordered in a table with the given version.
func migrate(t *testing.T, s *Spec, hosts []Host, version uint64) (transferring, handedOver *Table) {
	t.Helper()
	table := mustApply(t, new(Table), Command{Kind: CommandCreate, Spec: s}).Place(hosts)
	table.Version = version
	transferring = mustApply(t, table, Command{Kind: CommandMove, Names: "mpi1", To: "cn00003"}).Place(hosts)
	transferring.Version++ // The root does this for each table that it proposes.
	moved := Command{Kind: CommandMoved, Names: "mpi1", Host: "cn00001", To: "cn00003", Version: transferring.Clusters[0].Machines[0].Since}
	return transferring, mustApply(t, transferring, moved).Place(hosts)
}

// TestUnfitSourceKeepsItsCopy checks that a handover survives changes that would cancel a migration to the same host.
func TestUnfitSourceKeepsItsCopy(t *testing.T) {
	for name, change := range map[string]func(table *Table, source *Host) *Table{
		"no storage": func(table *Table, source *Host) *Table { source.NoStorage = true; return table },
		"too small":  func(table *Table, source *Host) *Table { source.Memory = 1; return table },
		"drained": func(table *Table, source *Host) *Table {
			return mustApply(t, table, Command{Kind: CommandDrain, Names: source.Name})
		},
		"capacity wanted": func(table *Table, _ *Host) *Table {
			return mustApply(t, table, Command{Kind: CommandCreate, Spec: spec("other", 2)})
		},
	} {
		for _, version := range []uint64{10, 11} {
			hosts, s := hostsOf(3, 3, 2, 4<<30), spec("mpi", 1)
			s.Image = "/image"
			transferring, handedOver := migrate(t, s, hosts, version)
			table := change(handedOver, &hosts[0]).Place(hosts)
			if _, m := table.Machine("mpi1"); m.SourceAction("cn00001", transferring.Clusters[0].Machines[0].Since) != KeepCopy {
				t.Errorf("%s: the source must discard its copy: %+v", name, m)
			}
			if _, m := table.Machine("other2"); m != nil && table.Waiting() != 1 {
				t.Errorf("%s: the capacity of the paused copy was given away: %+v", name, table.Clusters)
			}
		}
	}
}

// TestMigrationIsRedirectedOnlyIfSafe checks in which states an operator can name another destination.
func TestMigrationIsRedirectedOnlyIfSafe(t *testing.T) {
	hosts, redirect := hostsOf(3, 3, 2, 4<<30), Command{Kind: CommandMove, Names: "mpi1", To: "cn00002"}
	for _, image := range []string{"/image", ""} {
		s := spec("mpi", 1)
		s.Image, s.Kernel = image, "/vmlinuz"
		transferring, handedOver := migrate(t, s, hosts, 10)
		for table, allowed := range map[*Table]bool{transferring: image != "", handedOver: false} {
			next := mustApply(t, table, redirect)
			err := next.Stays(&redirect, hosts)
			if (next != table) != allowed || (err == nil) != allowed || err != nil && !strings.Contains(err.Error(), "already migrating") {
				t.Errorf("with the image %q, %+v became %+v: %v", image, table.Clusters[0].Machines[0], next.Clusters[0].Machines[0], err)
			}
		}
	}
}
