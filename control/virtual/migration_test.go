package virtual

import (
	"slices"
	"strings"
	"testing"
)

// TestMigrationNeedsHandover checks that a VM stays on its host until that host reports the transfer, and that reports
// about an earlier migration are ignored.
func TestMigrationNeedsHandover(t *testing.T) {
	hosts := hostsOf(3, 3, 2, 4<<30)
	table := mustApply(t, new(Table), Command{Kind: CommandCreate, Spec: spec("mpi", 1)}).Place(hosts)
	now := func() Machine { return table.Clusters[0].Machines[0] }
	command := func(o Command) {
		t.Helper()
		table = mustApply(t, table, o).Place(hosts)
		if again, err := Parse(table.Encode()); err != nil || again.Clusters[0].Machines[0] != now() {
			t.Errorf("%+v was decoded as %+v, %v", now(), again, err)
		}
	}
	from, to := now().Host, "cn00003"
	move := Command{Kind: CommandMove, Names: "mpi1", To: to}
	command(move)
	if m := now(); m.Host != from || m.Next != to || !m.Moving {
		t.Fatalf("during the migration: %+v", m)
	}
	early := Command{Kind: CommandMoved, Names: "mpi1", Host: from, Version: now().Since}
	command(Command{Kind: CommandStay, Names: "mpi1", Host: from, Version: now().Since})
	if command(early); now().Host != from || now().Moving {
		t.Errorf("after the migration was canceled: %+v", now())
	}
	command(move)
	if command(early); now().Host != from || !now().Moving {
		t.Errorf("after a report about the previous migration: %+v", now())
	}
	before, in := table, members(hosts)
	early.Version = now().Since
	command(early)
	if m := now(); m.Host != to || m.Moving || m.Disk != "" || !table.Follows(before, in) {
		t.Errorf("after the handover: %+v, Follows = %v", m, table.Follows(before, in))
	}
	if taken := before.Place(slices.DeleteFunc(slices.Clone(hosts), func(h Host) bool {
		return h.Name == from
	})); taken.Clusters[0].Machines[0].Host != to || taken.Follows(before, in) {
		t.Errorf("%s may take over the VM although %s may still run it: %+v", to, from, taken.Clusters[0].Machines[0])
	}
}

// TestStaysExplainsRefusedMove checks the errors for a full and for an unknown destination.
func TestStaysExplainsRefusedMove(t *testing.T) {
	hosts := hostsOf(3, 3, 2, 4<<30)
	table := mustApply(t, new(Table), Command{Kind: CommandCreate, Spec: spec("a", 1)}, Command{Kind: CommandCreate, Spec: spec("b", 1)}).Place(hosts)
	on := func(name string) string { _, m := table.Machine(name); return m.Host }
	drained := mustApply(t, table, Command{Kind: CommandDrain, Names: "cn00003"})
	if again, err := Parse(drained.Encode()); err != nil || !slices.Equal(again.Drained, drained.Drained) {
		t.Errorf("%v was decoded as %v, %v", drained.Drained, again, err)
	}
	for want, o := range map[string]Command{
		on("b1") + " cannot take a1: it has no capacity left": {Kind: CommandMove, Names: "a1", To: on("b1")},
		"cn00009 cannot take a1":                              {Kind: CommandMove, Names: "a1", To: "cn00009"},
		"":                                                    {Kind: CommandMove, Names: "a1", To: "cn00003"},
	} {
		err := mustApply(t, table, o).Stays(&o, hosts)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", o, err, want)
		}
	}
}

// TestMoveToNamedHostLeavesWaitingVMAlone checks that a VM whose host is gone is not released to an arbitrary host.
func TestMoveToNamedHostLeavesWaitingVMAlone(t *testing.T) {
	hosts, s := hostsOf(3, 3, 2, 4<<30), spec("a", 1)
	s.Image, s.Wait = "/images/a", WaitForever
	table := mustApply(t, new(Table), Command{Kind: CommandCreate, Spec: s}).Place(hosts)
	_, m := table.Machine("a1")
	hosts = slices.DeleteFunc(hosts, func(h Host) bool { return h.Name == m.Host })
	table = table.Place(hosts)
	for _, to := range hosts {
		o := Command{Kind: CommandMove, Names: "a1", To: to.Name}
		next := mustApply(t, table, o)
		if err := next.Stays(&o, hosts); next != table || err == nil || !strings.Contains(err.Error(), "it waits for "+m.Host) {
			t.Errorf("a move to %s gives %v and the VMs %+v, want a refusal and no change", to.Name, err, next.Clusters[0].Machines)
		}
	}
}

func TestOnlyAbandonCostsAVMItsDisk(t *testing.T) {
	hosts := hostsOf(3, 3, 8, 64<<30)
	table := recordedTable(t, hosts)
	table.Clusters[0].Wait = WaitForever
	shared := reportDisk(table, "db1", 1, false)
	shared.Disk.Disk.Shared = true
	table = mustApply(t, table, shared, reportDisk(table, "db2", 1, false)).Place(nil) // The disk of db3 is not recorded.
	mayLeave := map[CommandKind][]bool{CommandMove: {true, false, false}, CommandAccept: {false, false, false}, CommandAbandon: {true, true, true}}
	for kind, want := range mayLeave {
		var got []bool
		for _, m := range mustApply(t, table, Command{Kind: kind, Names: "db"}).Clusters[0].Machines {
			got = append(got, m.Anew)
		}
		if !slices.Equal(got, want) {
			t.Errorf("after %s, the VMs with a shared, a local and an unknown disk may leave: %v, want %v", kind, got, want)
		}
	}
}
