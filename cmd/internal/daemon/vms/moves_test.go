package vms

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

// TestHostedMoves: both hosts of a machine that moves are told, and say what came of it.
func TestHostedMoves(t *testing.T) {
	s := hostingSource(t)
	v := &s.Config.Virtual
	v.Driver, v.Port = config.DriverQEMU, 7748
	in := s.Installed().Cluster.Top
	was := s.Table()
	give := func(o virtual.Order) {
		t.Helper()
		next, err := s.Table().Give(&o)
		must.Do(t, err)
		s.Know(next.Place(hostsIn(v, in, next)))
	}
	hosted := func() publish.HostedDocument {
		t.Helper()
		d, err := s.Hosted()
		must.Do(t, err)
		return d
	}
	give(virtual.Order{Kind: virtual.OrderMove, Names: "mpi2", To: "cn001"})
	if d := hosted(); len(d.Coming) != 1 || strings.Join(d.Coming[0].Here, " ") != "mpi2" || len(d.Ways) != 0 {
		t.Errorf("mpi2 comes: told %+v", d)
	}
	s.Know(was)
	give(virtual.Order{Kind: virtual.OrderMove, Names: "mpi1", To: "cn002"})
	d := hosted()
	if way := d.Ways["cn002"]; len(d.Coming) != 0 || !strings.HasSuffix(way, ":7748") || !d.Clusters[0].Machines[0].Moving {
		t.Errorf("mpi1 goes: told %+v", d)
	}
	m := d.Clusters[0].Machines[0]
	for why, kind := range map[string]virtual.OrderKind{"": virtual.OrderMoved, "no way there": virtual.OrderStay} {
		over := publish.MachineReport{ID: m.ID, State: publish.MachinePaused, Move: &publish.MachineMove{Ordered: m.Ordered, Why: why}}
		orders := movesOf("cn001", s.Table(), map[uint64]publish.MachineReport{m.ID: over})
		if len(orders) != 1 || orders[0].Kind != kind || orders[0].Version != m.Ordered {
			t.Errorf("when it says %q: %+v", why, orders)
		}
		over.Move.Ordered--
		if orders := movesOf("cn001", s.Table(), map[uint64]publish.MachineReport{m.ID: over}); orders != nil {
			t.Errorf("of the move before: %+v", orders)
		}
	}
	if told := tellMachines(&s.Table().Clusters[0], v.Addresses, map[uint64]publish.MachineReport{m.ID: {ID: m.ID, State: publish.MachineRuns}})[0]; told.State != publish.MachineMigrates {
		t.Errorf("on its way it is %+v", told)
	}
}

// TestEmptying: a drained host has its machines moved, and does not ask again at once for one that can not go.
func TestEmptying(t *testing.T) {
	s := hostingSource(t)
	v := &s.Config.Virtual
	v.Driver = config.DriverQEMU
	table := s.Table()
	id := table.Clusters[0].Machines[0].ID
	runs := map[uint64]publish.MachineReport{id: {ID: id, State: publish.MachineRuns}}
	if orders := emptying(v, table, "cn001", runs); orders != nil {
		t.Errorf("nobody drained it: %+v", orders)
	}
	drained, err := table.Give(&virtual.Order{Kind: virtual.OrderDrain, Names: "cn001"})
	must.Do(t, err)
	if orders := emptying(v, drained, "cn001", runs); len(orders) != 1 || orders[0].Names != "mpi1" || orders[0].Host != "cn001" {
		t.Errorf("drained: %+v", orders)
	}
	runs[id] = publish.MachineReport{ID: id, State: publish.MachineRuns, Move: &publish.MachineMove{Why: "no way there", Over: time.Now()}}
	if orders := emptying(v, drained, "cn001", runs); orders != nil {
		t.Errorf("it just stayed: %+v", orders)
	}
}

// TestDrainedWithLibvirt: who drains a host whose machines libvirt runs learns that they stay.
func TestDrainedWithLibvirt(t *testing.T) {
	s := hostingSource(t)
	s.Config.Virtual.Driver = config.DriverLibvirt
	drained, err := s.Table().Give(&virtual.Order{Kind: virtual.OrderDrain, Names: "cn001"})
	must.Do(t, err)
	told := tellMachines(&drained.Clusters[0], s.Config.Virtual.Addresses, nil)
	s.tellStuck(&drained.Clusters[0], drained, told)
	if told[0].Stays != "libvirt runs it" || told[1].Stays != "" {
		t.Errorf("told %+v", told)
	}
}

// TestMovable: who orders what would lose a disk learns why it can not be.
func TestMovable(t *testing.T) {
	s := hostingSource(t)
	v := &s.Config.Virtual
	v.Driver = config.DriverQEMU
	table := *s.Table()
	table.Clusters = append([]virtual.Cluster{}, table.Clusters...)
	table.Clusters[0].Image = "/images/disk.qcow2"
	o := &virtual.Order{Kind: virtual.OrderMove, Names: "mpi1", To: "cn002"}
	if err := movable(v, &table, o); err == nil || !strings.Contains(err.Error(), "disk on its host alone") {
		t.Errorf("with a disk of the host: %v", err)
	}
	v.Disks = "/srv/machines"
	if err := movable(v, &table, o); err != nil {
		t.Errorf("with one that hosts share: %v", err)
	}
	v.Driver = config.DriverLibvirt
	if err := movable(v, &table, o); err == nil {
		t.Error("libvirt runs it, and it may move")
	}
	if err := movable(v, &table, &virtual.Order{Kind: virtual.OrderDrain, Names: "cn009"}); err == nil {
		t.Error("a node is drained that runs no machines")
	}
}

// TestBalance: when a host is back, and all stayed the same for a while, one that has more machines hands some over,
// one after the other. Then it leaves them where they are, whoever moves them.
func TestBalance(t *testing.T) {
	v := &config.Virtual{Driver: config.DriverQEMU, Balance: time.Minute}
	hosts := []virtual.Host{
		{Home: virtual.Home{Name: "cn001", Incarnation: 1}, CPUs: 8, Memory: 8 << 30},
		{Home: virtual.Home{Name: "cn002", Incarnation: 2}, CPUs: 8, Memory: 8 << 30},
	}
	now, b, runs := time.Now(), &balance{}, map[uint64]publish.MachineReport{}
	give := func(o virtual.Order) {
		t.Helper()
		next, err := b.table.Give(&o)
		must.Do(t, err)
		b.table = next.Place(b.hosts)
	}
	expect := func(when, machine string) {
		t.Helper()
		name := ""
		if o := b.next(v, "cn001", runs, now); o != nil {
			name = o.Names
			give(*o)
		}
		if name != machine {
			t.Errorf("%s: %q is to go, want %q", when, name, machine)
		}
	}
	b.table = new(virtual.Table)
	b.know(hosts[:1], now)
	give(virtual.Order{Kind: virtual.OrderCreate, Spec: &virtual.Spec{Name: "mpi", Count: 4, Kernel: "/vmlinuz", CPUs: 1, Memory: 1 << 30}})
	for _, m := range b.table.Clusters[0].Machines {
		runs[m.ID] = publish.MachineReport{ID: m.ID, State: publish.MachineRuns}
	}
	runs[1] = publish.MachineReport{ID: 1, State: publish.MachinePaused}
	expect("alone", "")

	b.know(hosts, now)
	expect("as soon as another host is back", "")
	now = now.Add(time.Minute)
	expect("a minute later", "mpi2")
	expect("while that is on its way", "")
	_, m := b.table.Machine("mpi2")
	runs[2] = publish.MachineReport{ID: 2, State: publish.MachineRuns, Move: &publish.MachineMove{Ordered: m.Since, Why: "no way there", Over: now}}
	give(virtual.Order{Kind: virtual.OrderStay, Names: "mpi2", Host: "cn001", Version: m.Since})
	for _, name := range []string{"mpi3", "mpi4"} {
		expect("when that could not go", name)
		_, m := b.table.Machine(name)
		give(virtual.Order{Kind: virtual.OrderMoved, Names: name, Host: "cn001", Version: m.Since})
	}
	expect("when each has two", "")
	give(virtual.Order{Kind: virtual.OrderMove, Names: "mpi4", To: "cn001"})
	_, m = b.table.Machine("mpi4")
	give(virtual.Order{Kind: virtual.OrderMoved, Names: "mpi4", Host: "cn002", Version: m.Since})
	expect("when a user has moved one back", "")

	back := slices.Clone(hosts)
	back[1].Incarnation++
	b.know(back, now)
	b.table = b.table.Place(back)
	now = now.Add(time.Minute)
	expect("a minute after that was gone", "mpi2")
}
