package vms

import (
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"

	"rollcall/cmd/internal/config"
	"rollcall/control/virtual"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// providing is a host of virtual machines with one kernel to boot, and a view that it is in.
func providing(t *testing.T) (*config.Virtual, *view.Group) {
	t.Helper()
	images := t.TempDir()
	err := errors.Join(
		os.WriteFile(images+"/vmlinuz", []byte("\x7fELF"), 0o644), os.WriteFile(images+"/secret", nil, 0o600),
		os.WriteFile(images+"/raw", make([]byte, 1024), 0o644))
	must.Do(t, err)
	return &config.Virtual{
		Hosts: []string{"cn1", "cn2"}, Addresses: netip.MustParsePrefix("10.78.0.0/29"), Gateway: netip.MustParseAddr("10.78.0.6"),
		CPUs: 8, Memory: 8 << 30, Images: images,
	}, view.Leaf(&view.View{Generation: 1, Members: []view.Identity{{Name: "cn1", Incarnation: 7}, {Name: "login", Slot: 1, Incarnation: 8}}})
}

func create(v *config.Virtual, name string, count int) *virtual.Order {
	return &virtual.Order{Kind: virtual.OrderCreate, Spec: &virtual.Spec{
		Name: name, Count: count, Kernel: v.Images + "/vmlinuz", CPUs: 2, Memory: 1 << 30,
	}}
}

// carriedOut is the table after an order that is possible.
func carriedOut(t *testing.T, v *config.Virtual, in *view.Group, before *virtual.Table, o *virtual.Order) *virtual.Table {
	t.Helper()
	must.Do(t, possible(v, true, before, in, o))
	next, err := before.Give(o)
	must.Do(t, err)
	return next.Place(hostsIn(v, in, next))
}

// TestTellMachines follows a machine that is stopped.
func TestTellMachines(t *testing.T) {
	v, in := providing(t)
	table := carriedOut(t, v, in, &virtual.Table{}, create(v, "mpi", 2))
	c := table.Cluster("mpi")
	runs := map[uint64]publish.MachineReport{1: {ID: 1, State: publish.MachineRuns}, 2: {ID: 2, State: publish.MachineRuns}}
	told := func() publish.VirtualMachine { return tellMachines(c, v.Addresses, runs)[1] }

	if m := tellMachines(c, v.Addresses, nil)[1]; m.Name != "mpi2" || m.Address != "10.78.0.2/29" || m.Host != "cn1" || m.State != publish.MachineWaits {
		t.Errorf("before it was started: %+v", m)
	}
	if m := told(); m.State != publish.MachineRuns {
		t.Errorf("when it runs: %+v", m)
	}
	table = carriedOut(t, v, in, table, &virtual.Order{Kind: virtual.OrderStop, Names: "mpi2"})
	c = table.Cluster("mpi")
	if m := told(); !m.Stopped || m.State != publish.MachineRuns || len(endedHere(table, "cn1", runs)) != 0 {
		t.Errorf("while its end is awaited: %+v", m)
	}
	delete(runs, 2)
	if m := told(); m.State != publish.MachineStopped {
		t.Errorf("when it has ended: %+v", m)
	}
	if ended := endedHere(table, "cn1", runs); len(ended) != 1 || ended[0] != "mpi2" || len(endedHere(table, "cn2", runs)) != 0 {
		t.Errorf("ended: %v", ended)
	}
}

// TestGivingUp follows a machine that ends again and again.
func TestGivingUp(t *testing.T) {
	v, in := providing(t)
	table := carriedOut(t, v, in, &virtual.Table{}, create(v, "mpi", 1))
	runs := map[uint64]publish.MachineReport{1: {ID: 1, State: publish.MachineFailed, Why: "it ended; its last words: a\r\n\x1b[1mKernel panic\r\n"}}
	told := func() publish.VirtualMachine { return tellMachines(table.Cluster("mpi"), v.Addresses, runs)[0] }
	orders := func() []virtual.Order { return ordersOf("cn1", table, runs) }
	if o := orders(); len(o) != 0 {
		t.Errorf("while it is tried: %+v", o)
	}
	for range virtual.FailuresMax { // there is no other host
		runs[1] = publish.MachineReport{ID: 1, Ordered: told().Ordered, State: publish.MachineFailed, Why: runs[1].Why, GivenUp: true}
		o := orders()
		if len(o) != 1 || o[0].Why != "[1mKernel panic" {
			t.Fatalf("given up: %+v", o)
		}
		table = carriedOut(t, v, in, table, &o[0])
		if o := orders(); len(o) != 0 {
			t.Errorf("before it was put away: %+v", o)
		}
		r := runs[1]
		delete(runs, 1)
		table = carriedOut(t, v, in, table, &orders()[0])
		runs[1] = r
		if o := orders(); len(o) != 0 {
			t.Errorf("by a report that is old: %+v", o)
		}
	}
	delete(runs, 1)
	if m := told(); m.State != publish.MachineFailed || !m.Stopped || m.Why != "cn1 gave up: [1mKernel panic" {
		t.Errorf("when all gave up: %+v", m)
	}
	table = carriedOut(t, v, in, table, &virtual.Order{Kind: virtual.OrderStart, Names: "mpi"})
	if m := told(); m.State != publish.MachineUnknown || m.Host != "cn1" || m.Why != "the rollcalld of cn1 does not say" {
		t.Errorf("started again: %+v", m)
	}
	table.Clusters[0].Machines[0].Host = ""
	if m := told(); m.State != publish.MachineWaits || m.Why != "no host that may run it has room" {
		t.Errorf("without a host: %+v", m)
	}
}

// TestPossible: what cannot be is refused before anything begins.
func TestPossible(t *testing.T) {
	v, in := providing(t)
	table := carriedOut(t, v, in, &virtual.Table{}, create(v, "mpi", 1))
	change := func(change func(*virtual.Spec)) *virtual.Order {
		o := create(v, "test", 1)
		change(o.Spec)
		return o
	}
	for why, o := range map[string]*virtual.Order{
		"there already":      create(v, "mpi", 2),
		"no such file":       change(func(s *virtual.Spec) { s.Kernel += "2" }),
		"is not in":          change(func(s *virtual.Spec) { s.Kernel = v.Images + "/../secret" }),
		"is no file":         change(func(s *virtual.Spec) { s.Initrd = v.Images }),
		"is not a qcow2":     change(func(s *virtual.Spec) { s.Image = s.Kernel }),
		"is not a kernel":    change(func(s *virtual.Spec) { s.Kernel = v.Images + "/raw" }),
		"no boot loader":     change(func(s *virtual.Spec) { s.Image, s.Kernel = v.Images+"/raw", "" }),
		"too small":          change(func(s *virtual.Spec) { s.Image, s.Disk = v.Images+"/raw", 512 }),
		"may read":           change(func(s *virtual.Spec) { s.Kernel = v.Images + "/secret" }),
		"no host offers":     change(func(s *virtual.Spec) { s.Memory = 9 << 30 }),
		"none of its hosts":  change(func(s *virtual.Spec) { s.Hosts = "cn2" }),
		"have no host":       create(v, "test", 4),
		"at most 256":        create(v, "test", 257),
		"no address of":      change(func(s *virtual.Spec) { s.Count, s.CPUs = 5, 1 }),
		"no virtual cluster": {Kind: virtual.OrderScale, Names: "none", Count: 2},
	} {
		if err := possible(v, true, table, in, o); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%s %+v gives %v, want %s", o.Kind, o.Spec, err, why)
		}
	}
	if err := possible(v, false, table, in, change(func(s *virtual.Spec) { s.Kernel += "2" })); err != nil {
		t.Errorf("a node that runs no machines judges files: %v", err)
	}
}
