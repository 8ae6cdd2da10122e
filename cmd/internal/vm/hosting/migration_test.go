package hosting

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/control/virtual"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestBothHostsLearnOfMigration checks the desired state on the source and the destination, and the commands that
// report the outcome.
func TestBothHostsLearnOfMigration(t *testing.T) {
	s := newTestHosting(t)
	v := &s.Config.Virtual
	v.Driver, v.Port = config.DriverQEMU, 7748
	in := s.Installed().Cluster.Top
	original := s.Table()
	give := func(o virtual.Command) {
		t.Helper()
		next, err := s.Table().Give(&o)
		must.Do(t, err)
		s.SetTable(next.Place(hostsIn(v, in, next)))
	}
	hosted := func() publish.HostedDocument {
		t.Helper()
		d, err := s.Hosted()
		must.Do(t, err)
		return d
	}
	give(virtual.Command{Kind: virtual.CommandMove, Names: "mpi2", To: "cn001"})
	if d := hosted(); len(d.Coming) != 1 || strings.Join(d.Coming[0].Here, " ") != "mpi2" || len(d.Ways) != 0 {
		t.Errorf("incoming mpi2: got %+v", d)
	}
	s.SetTable(original)
	give(virtual.Command{Kind: virtual.CommandMove, Names: "mpi1", To: "cn002"})
	d := hosted()
	if way := d.Ways["cn002"]; len(d.Coming) != 0 || !strings.HasSuffix(way, ":7748") || !d.Clusters[0].Machines[0].Moving {
		t.Errorf("outgoing mpi1: got %+v", d)
	}
	m := d.Clusters[0].Machines[0]
	for _, why := range []string{"no route to host", ""} { // A source never moves the VM by itself.
		over := publish.MachineReport{ID: m.ID, State: publish.MachinePaused, Move: &publish.MachineMove{Ordered: m.Ordered, Why: why}}
		commands := migrationCommands("cn001", s.Table(), map[uint64]publish.MachineReport{m.ID: over})
		if len(commands) != 1 || commands[0].Kind != virtual.CommandStay || commands[0].Version != m.Ordered {
			t.Errorf("outcome %q produced %+v", why, commands)
		}
		over.Move.Ordered--
		if commands := migrationCommands("cn001", s.Table(), map[uint64]publish.MachineReport{m.ID: over}); commands != nil {
			t.Errorf("the outcome of an earlier migration produced %+v", commands)
		}
	}
	reports := map[uint64]publish.MachineReport{m.ID: {ID: m.ID, State: publish.MachineRuns}}
	described := describeVMs(s.Table(), &s.Table().Clusters[0], v.Addresses, reports)[0]
	if described.State != publish.MachineMigrates {
		t.Errorf("during the migration, the VM is described as %+v", described)
	}
}

// TestDrainWithLibvirtIsExplained checks that the status says why a libvirt VM remains on a drained host.
func TestDrainWithLibvirtIsExplained(t *testing.T) {
	s := newTestHosting(t)
	s.Config.Virtual.Driver = config.DriverLibvirt
	drained, err := s.Table().Give(&virtual.Command{Kind: virtual.CommandDrain, Names: "cn001"})
	must.Do(t, err)
	described := describeVMs(new(virtual.Table), &drained.Clusters[0], s.Config.Virtual.Addresses, nil)
	s.explainUndrainable(&drained.Clusters[0], drained, described)
	if described[0].Stays != "VMs that run under libvirt cannot be live-migrated" || described[1].Stays != "" {
		t.Errorf("got %+v", described)
	}
}

// TestDrainWithoutDestinationIsExplained checks that the status says why the other hosts accept no VMs.
func TestDrainWithoutDestinationIsExplained(t *testing.T) {
	s := newTestHosting(t)
	v := &s.Config.Virtual
	v.Driver, v.Hosts = config.DriverQEMU, append(v.Hosts, "cn099")
	drained, err := s.Table().Give(&virtual.Command{Kind: virtual.CommandDrain, Names: "cn[001-002]"})
	must.Do(t, err)
	drained = drained.Place(hostsIn(v, s.Installed().Cluster.Top, drained))
	described := describeVMs(new(virtual.Table), &drained.Clusters[0], v.Addresses, nil)
	s.explainUndrainable(&drained.Clusters[0], drained, described)
	if want := "no other eligible host has capacity; not in the view: cn099; drained: cn002"; described[0].Stays != want {
		t.Errorf("got %q, want %q", described[0].Stays, want)
	}
}

// TestCheckMigration checks that impossible moves and drains are rejected.
func TestCheckMigration(t *testing.T) {
	s := newTestHosting(t)
	v := &s.Config.Virtual
	v.Driver = config.DriverQEMU
	table := *s.Table()
	table.Clusters = append([]virtual.Cluster{}, table.Clusters...)
	table.Clusters[0].Image = "/images/disk.qcow2"
	o := &virtual.Command{Kind: virtual.CommandMove, Names: "mpi1", To: "cn002"}
	if err := checkMigration(v, &table, o); err == nil || !strings.Contains(err.Error(), "has a local disk") {
		t.Errorf("with a local disk: %v", err)
	}
	v.Disks = "/srv/machines"
	if err := checkMigration(v, &table, o); err != nil {
		t.Errorf("with a shared disk: %v", err)
	}
	v.Driver = config.DriverLibvirt
	if err := checkMigration(v, &table, o); err == nil {
		t.Error("the migration of a libvirt VM was accepted")
	}
	if err := checkMigration(v, &table, &virtual.Command{Kind: virtual.CommandDrain, Names: "cn009"}); err == nil {
		t.Error("draining a node that is not a VM host was accepted")
	}
	undrain := &virtual.Command{Kind: virtual.CommandUndrain, Names: "cn009"}
	if err := checkMigration(v, &table, undrain); err == nil {
		t.Error("undraining a node that is not a VM host was accepted")
	}
	table.Drained = []string{"cn009"}
	if err := checkMigration(v, &table, undrain); err != nil {
		t.Errorf("undraining a former VM host: %v", err)
	}
}

// TestBalancerEvensOutLoadOnce checks that a loaded host migrates VMs one at a time once a returned host has been
// stable for a while, and that it then leaves later manual moves alone.
func TestBalancerEvensOutLoadOnce(t *testing.T) {
	v := &config.Virtual{Driver: config.DriverQEMU, Balance: time.Minute}
	hosts := []virtual.Host{
		{Home: virtual.Home{Name: "cn001", Incarnation: 1}, CPUs: 8, Memory: 8 << 30},
		{Home: virtual.Home{Name: "cn002", Incarnation: 2}, CPUs: 8, Memory: 8 << 30},
	}
	now, b, reports := time.Now(), &balancer{}, map[uint64]publish.MachineReport{}
	give := func(o virtual.Command) {
		t.Helper()
		next, err := b.table.Give(&o)
		must.Do(t, err)
		b.table = next.Place(b.hosts)
	}
	expect := func(when, machine string) {
		t.Helper()
		name := ""
		if o := b.next(v, "cn001", reports, now); o != nil {
			name = o.Names
			give(*o)
		}
		if name != machine {
			t.Errorf("%s: the balancer migrates %q, want %q", when, name, machine)
		}
	}
	b.table = new(virtual.Table)
	b.setHosts(hosts[:1], now)
	give(virtual.Command{Kind: virtual.CommandCreate, Spec: &virtual.Spec{Name: "mpi", Count: 4, Kernel: "/vmlinuz", CPUs: 1, Memory: 1 << 30}})
	for _, m := range b.table.Clusters[0].Machines {
		reports[m.ID] = publish.MachineReport{ID: m.ID, State: publish.MachineRuns}
	}
	reports[1] = publish.MachineReport{ID: 1, State: publish.MachinePaused}
	expect("alone", "")

	b.setHosts(hosts, now)
	expect("immediately after another host returned", "")
	now = now.Add(time.Minute)
	expect("a minute later", "mpi2")
	expect("during the migration", "")
	_, m := b.table.Machine("mpi2")
	reports[2] = publish.MachineReport{
		ID: 2, State: publish.MachineRuns, Move: &publish.MachineMove{Ordered: m.Since, Why: "no route to host", Over: now},
	}
	give(virtual.Command{Kind: virtual.CommandStay, Names: "mpi2", Host: "cn001", Version: m.Since})
	for _, name := range []string{"mpi3", "mpi4"} {
		expect("after the migration of mpi2 failed", name)
		_, m := b.table.Machine(name)
		give(virtual.Command{Kind: virtual.CommandMoved, Names: name, Host: "cn001", Version: m.Since})
	}
	expect("with two VMs on each host", "")
	give(virtual.Command{Kind: virtual.CommandMove, Names: "mpi4", To: "cn001"})
	_, m = b.table.Machine("mpi4")
	give(virtual.Command{Kind: virtual.CommandMoved, Names: "mpi4", Host: "cn002", Version: m.Since})
	expect("after an operator moved one VM back", "")

	back := slices.Clone(hosts)
	back[1].Incarnation++
	b.setHosts(back, now)
	b.table = b.table.Place(back)
	now = now.Add(time.Minute)
	expect("a minute after the other host rejoined", "mpi2")
}
