package hosting

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"rollcall/cmd/internal/config"
	"rollcall/control/virtual"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// testConfig returns a [virtual] configuration with a few boot files, and a view that contains the host cn1.
func testConfig(t *testing.T) (*config.Virtual, *view.Group) {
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

func create(v *config.Virtual, name string, count int) *virtual.Command {
	return &virtual.Command{Kind: virtual.CommandCreate, Spec: &virtual.Spec{
		Name: name, Count: count, Kernel: v.Images + "/vmlinuz", CPUs: 2, Memory: 1 << 30,
	}}
}

// applyCommand validates and applies a command, and returns the table after placement.
func applyCommand(t *testing.T, v *config.Virtual, in *view.Group, before *virtual.Table, o *virtual.Command) *virtual.Table {
	t.Helper()
	must.Do(t, validateCommand(v, true, before, in, o))
	next, err := before.Give(o)
	must.Do(t, err)
	return next.Place(hostsIn(v, in, next))
}

// TestDescribeStoppedVM checks the description of a VM from before its start until after its stop.
func TestDescribeStoppedVM(t *testing.T) {
	v, in := testConfig(t)
	table := applyCommand(t, v, in, &virtual.Table{}, create(v, "mpi", 2))
	c := table.Cluster("mpi")
	reports := map[uint64]publish.MachineReport{1: {ID: 1, State: publish.MachineRuns}, 2: {ID: 2, State: publish.MachineRuns}}
	described := func() publish.VirtualMachine { return describeVMs(table, c, v.Addresses, reports)[1] }

	if m := describeVMs(table, c, v.Addresses, nil)[1]; m.Name != "mpi2" ||
		m.Address != "10.78.0.2/29" || m.Host != "cn1" || m.State != publish.MachineWaits {
		t.Errorf("before the start: %+v", m)
	}
	if m := described(); m.State != publish.MachineRuns {
		t.Errorf("while running: %+v", m)
	}
	table = applyCommand(t, v, in, table, &virtual.Command{Kind: virtual.CommandStop, Names: "mpi2"})
	c = table.Cluster("mpi")
	if m := described(); !m.Stopped || m.State != publish.MachineRuns || len(releasableVMs(table, "cn1", reports)) != 0 {
		t.Errorf("stopped but still running: %+v", m)
	}
	delete(reports, 2)
	if m := described(); m.State != publish.MachineStopped {
		t.Errorf("after the exit: %+v", m)
	}
	if ended := releasableVMs(table, "cn1", reports); len(ended) != 1 || ended[0] != "mpi2" || len(releasableVMs(table, "cn2", reports)) != 0 {
		t.Errorf("releasable VMs: %v", ended)
	}
}

// TestHostsGiveUpOnCrashingVM checks the commands and the description of a VM in a crash loop.
func TestHostsGiveUpOnCrashingVM(t *testing.T) {
	v, in := testConfig(t)
	table := applyCommand(t, v, in, &virtual.Table{}, create(v, "mpi", 1))
	reports := map[uint64]publish.MachineReport{1: {
		ID: 1, State: publish.MachineFailed, Why: "it exited; last console output: a\r\n\x1b[1mKernel panic\r\n",
	}}
	described := func() publish.VirtualMachine {
		return describeVMs(new(virtual.Table), table.Cluster("mpi"), v.Addresses, reports)[0]
	}
	commands := func() []virtual.Command { return commandsFromReports("cn1", table, reports) }
	if o := commands(); len(o) != 0 {
		t.Errorf("orders while the host still retries: %+v", o)
	}
	for range virtual.FailuresMax { // The same host tries each time, because there is no other.
		reports[1] = publish.MachineReport{ID: 1, Ordered: described().Ordered, State: publish.MachineFailed, Why: reports[1].Why, GivenUp: true}
		o := commands()
		if len(o) != 1 || o[0].Why != "[1mKernel panic" {
			t.Fatalf("orders after the host gave up: %+v", o)
		}
		table = applyCommand(t, v, in, table, &o[0])
		if o := commands(); len(o) != 0 {
			t.Errorf("orders before rollcall-vmd removed the VM: %+v", o)
		}
		r := reports[1]
		delete(reports, 1)
		table = applyCommand(t, v, in, table, &commands()[0])
		reports[1] = r
		if o := commands(); len(o) != 0 {
			t.Errorf("orders from a stale report: %+v", o)
		}
	}
	delete(reports, 1)
	if m := described(); m.State != publish.MachineFailed || !m.Stopped || m.Why != "cn1 gave up: [1mKernel panic" {
		t.Errorf("after all hosts gave up: %+v", m)
	}
	table = applyCommand(t, v, in, table, &virtual.Command{Kind: virtual.CommandStart, Names: "mpi"})
	if m := described(); m.State != publish.MachineUnknown || m.Host != "cn1" || m.Why != "rollcalld on cn1 did not report its status" {
		t.Errorf("after a new start command: %+v", m)
	}
	table.Clusters[0].Machines[0].Host = ""
	if m := described(); m.State != publish.MachineWaits || m.Why != "no eligible host has capacity" {
		t.Errorf("without a host: %+v", m)
	}
}

// TestImpossibleCommandsAreRejected checks the message for each kind of invalid command.
func TestImpossibleCommandsAreRejected(t *testing.T) {
	v, in := testConfig(t)
	table := applyCommand(t, v, in, &virtual.Table{}, create(v, "mpi", 1))
	change := func(change func(*virtual.Spec)) *virtual.Command {
		o := create(v, "test", 1)
		change(o.Spec)
		return o
	}
	for why, o := range map[string]*virtual.Command{
		"already exists":          create(v, "mpi", 2),
		"no such file":            change(func(s *virtual.Spec) { s.Kernel += "2" }),
		"is not in":               change(func(s *virtual.Spec) { s.Kernel = v.Images + "/../secret" }),
		"not a regular file":      change(func(s *virtual.Spec) { s.Initrd = v.Images }),
		"is not a qcow2":          change(func(s *virtual.Spec) { s.Image = s.Kernel }),
		"is not a kernel":         change(func(s *virtual.Spec) { s.Kernel = v.Images + "/raw" }),
		"no boot loader":          change(func(s *virtual.Spec) { s.Image, s.Kernel = v.Images+"/raw", "" }),
		"too small":               change(func(s *virtual.Spec) { s.Image, s.Disk = v.Images+"/raw", 512 }),
		"world-readable":          change(func(s *virtual.Spec) { s.Kernel = v.Images + "/secret" }),
		"no host offers":          change(func(s *virtual.Spec) { s.Memory = 9 << 30 }),
		"none of its hosts":       change(func(s *virtual.Spec) { s.Hosts = "cn2" }),
		"have no host":            create(v, "test", 4),
		"at most 256":             create(v, "test", 257),
		"no free address in":      change(func(s *virtual.Spec) { s.Count, s.CPUs = 5, 1 }),
		"no such virtual cluster": {Kind: virtual.CommandScale, Names: "none", Count: 2},
	} {
		if err := validateCommand(v, true, table, in, o); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%s %+v returned %v, want an error with %q", o.Kind, o.Spec, err, why)
		}
	}
	if err := validateCommand(v, false, table, in, change(func(s *virtual.Spec) { s.Kernel += "2" })); err != nil {
		t.Errorf("a node that is not a VM host checked the files: %v", err)
	}
}

func TestOnlyNewDisksNeedTheImage(t *testing.T) {
	s := newTestHosting(t)
	v, c := &s.Config.Virtual, &s.Table().Clusters[0]
	v.Images = t.TempDir()
	c.Image, c.Kernel, c.Initrd = v.Images+"/removed.qcow2", "", ""
	for added, wantRefusal := range map[int]bool{-1: false, 0: false, 1: true} {
		spec := c.Spec
		spec.Count, spec.Wait = c.Count+added, 60
		err := validateCommand(v, true, s.Table(), s.Installed().Cluster.Top, &virtual.Command{Kind: virtual.CommandApply, Spec: &spec})
		if (err != nil) != wantRefusal || wantRefusal && !strings.Contains(err.Error(), "removed.qcow2") {
			t.Errorf("with %d more VMs, the command gives %v; want a refusal for the image: %v", added, err, wantRefusal)
		}
	}
	s.SetTable(s.Table().Place(nil)) // The VMs now wait for their hosts.
	for _, o := range []virtual.Command{{Kind: virtual.CommandScale, Names: c.Name, Count: c.Count + 1},
		{Kind: virtual.CommandAbandon, Names: "mpi1"}} {
		if err := validateCommand(v, true, s.Table(), s.Installed().Cluster.Top, &o); err == nil || !strings.Contains(err.Error(), "removed.qcow2") {
			t.Errorf("%s gives %v, want a refusal for the image", o.Kind, err)
		}
	}
}

func TestCommandIsRefusedIfNoHostHasItsFiles(t *testing.T) {
	for name, c := range map[string]struct {
		answers   []string
		isRefused bool
	}{
		"no host has them":   {[]string{"missing", "missing"}, true},
		"one host has them":  {[]string{"missing", ""}, false},
		"one host is silent": {[]string{"missing", "timeout"}, false},
	} {
		s, asked := newTestHosting(t), atomic.Int32{}
		s.Config.Node = "login"
		s.AskBootFiles = func(context.Context, string, *virtual.Spec) (*string, error) {
			answer := c.answers[asked.Add(1)-1]
			if answer == "timeout" {
				return nil, context.DeadlineExceeded
			}
			return &answer, nil
		}
		if err := s.checkBootFilesOnHosts(t.Context(), s.Installed().Cluster.Top, &virtual.Spec{}); (err != nil) != c.isRefused {
			t.Errorf("if %s, the result is %v", name, err)
		}
	}
}
