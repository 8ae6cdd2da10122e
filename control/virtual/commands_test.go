package virtual

import (
	"strings"
	"testing"
)

func spec(name string, count int) *Spec {
	return &Spec{Name: name, Count: count, Image: "/images/debian.qcow2", CPUs: 2, Memory: 2 << 30}
}

// mustApply applies the commands, and checks that each is idempotent by applying it twice.
func mustApply(t testing.TB, table *Table, commands ...Command) *Table {
	t.Helper()
	for i := range commands {
		next, err := table.Give(&commands[i])
		if err != nil {
			t.Fatal(err)
		}
		if again, err := next.Give(&commands[i]); err != nil || again != next {
			t.Fatalf("repeating %+v: changed %v, error %v", commands[i], again != next, err)
		}
		table = next
	}
	return table
}

func names(t *Table) string {
	var l []string
	for i := range t.Clusters {
		for j := range t.Clusters[i].Machines {
			m := &t.Clusters[i].Machines[j]
			name := t.Clusters[i].MachineName(m)
			if m.Stopped {
				name += "-"
			}
			l = append(l, name)
		}
	}
	return strings.Join(l, " ")
}

func TestCommands(t *testing.T) {
	table := new(Table)
	for _, s := range []struct {
		command Command
		want    string
	}{
		{Command{Kind: CommandCreate, Spec: spec("mpi", 4)}, "mpi1 mpi2 mpi3 mpi4"},
		{Command{Kind: CommandApply, Spec: spec("a", 1)}, "a1 mpi1 mpi2 mpi3 mpi4"},
		{Command{Kind: CommandStop, Names: "mpi[2-3],a"}, "a1- mpi1 mpi2- mpi3- mpi4"},
		{Command{Kind: CommandStart, Names: "mpi3"}, "a1- mpi1 mpi2- mpi3 mpi4"},
		{Command{Kind: CommandDelete, Names: "mpi[1,3],nobody7"}, "a1- mpi2- mpi4"},
		{Command{Kind: CommandScale, Names: "mpi", Count: 4}, "a1- mpi1 mpi2- mpi3 mpi4"},
		{Command{Kind: CommandScale, Names: "mpi", Count: 2}, "a1- mpi1 mpi2-"},
		{Command{Kind: CommandStart, Names: "mpi,a1"}, "a1 mpi1 mpi2"},
		{Command{Kind: CommandDelete, Names: "a1"}, "mpi1 mpi2"},
		{Command{Kind: CommandDelete, Names: "mpi"}, ""},
	} {
		table = mustApply(t, table, s.command)
		if got := names(table); got != s.want {
			t.Errorf("%+v: %q, want %q", s.command, got, s.want)
		}
	}
	if len(table.Clusters) != 1 || table.Clusters[0].Name != "a" {
		t.Error("a cluster must be deleted when it is named, but not when its last VM is deleted")
	}
	if table.Made != 7 {
		t.Errorf("%d IDs were assigned, want 7, because a VM that reuses a name gets a new ID", table.Made)
	}
}

func TestCommandsRefused(t *testing.T) {
	table := mustApply(t, new(Table), Command{Kind: CommandCreate, Spec: spec("mpi", 4)})
	with := func(change func(*Spec)) Command {
		s := spec("new", 1)
		change(s)
		return Command{Kind: CommandApply, Spec: s}
	}
	for want, o := range map[string]Command{
		"use apply to change it":                     {Kind: CommandCreate, Spec: spec("mpi", 5)},
		"spec is missing":                            {Kind: CommandCreate},
		"no such VM or virtual cluster: mpi[5-6],x1": {Kind: CommandStop, Names: "mpi[4-6],x1"},
		"no such VM or virtual cluster: mpi04":       {Kind: CommandStart, Names: "mpi04"},
		"list of names is empty":                     {Kind: CommandStart, Names: " "},
		"unmatched":                                  {Kind: CommandStop, Names: "mpi[1"},
		"no such virtual cluster":                    {Kind: CommandScale, Names: "mpi1", Count: 1},
		"-1 VMs":                                     {Kind: CommandScale, Names: "mpi", Count: -1},
		"unknown virtual cluster command":            {Kind: "explode"},
		"in total, but at most":                      with(func(s *Spec) { s.Count = MachinesMax - 3 }),
		"end with a digit":                           with(func(s *Spec) { s.Name = "mpi1" }),
		"lower-case":                                 with(func(s *Spec) { s.Name = "MPI" }),
		"1 to 56 characters":                         with(func(s *Spec) { s.Name = strings.Repeat("a", NameMax+1) }),
		"nothing to boot":                            with(func(s *Spec) { s.Image = "" }),
		"requires a kernel":                          with(func(s *Spec) { s.Initrd = "/initrd" }),
		"requires an image":                          with(func(s *Spec) { s.Image, s.Kernel, s.Disk = "", "/vmlinuz", 1 }),
		"one line of UTF-8":                          with(func(s *Spec) { s.Kernel, s.Append = "/vmlinuz", "quiet\nroot=/dev/vda1" }),
		"bytes of disk per VM: the maximum is 64T":   with(func(s *Spec) { s.Disk = DiskMax + 1 }),
		"must be absolute":                           with(func(s *Spec) { s.Image = "debian.qcow2" }),
		"control characters":                         with(func(s *Spec) { s.Image = "/a\nb" }),
		"bytes, but at most 1024":                    with(func(s *Spec) { s.Image = "/" + strings.Repeat("a", PathMax) }),
		"0 CPUs":                                     with(func(s *Spec) { s.CPUs = 0 }),
		"2K of memory per VM: must be 1M to 64T":     with(func(s *Spec) { s.Memory = 2048 }),
		"VMs per host":                               with(func(s *Spec) { s.MaxPerHost = -1 }),
		"at most 200 bytes":                          {Kind: CommandFail, Names: "mpi1", Why: strings.Repeat("a", WhyMax+1)},
		"hosts: hostlist":                            with(func(s *Spec) { s.Hosts = "cn[1" }),
		"the list of hosts has":                      with(func(s *Spec) { s.Hosts = "n[0001-9999/2]" }),
	} {
		if next, err := table.Give(&o); err == nil || next != nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", want, err)
		}
	}
	if names(table) != "mpi1 mpi2 mpi3 mpi4" {
		t.Error("a refused order changed the table")
	}
}

func TestApplyNeverUndoesAConcurrentCommand(t *testing.T) {
	read := mustApply(t, new(Table), Command{Kind: CommandCreate, Spec: spec("mpi", 3)})
	read = mustApply(t, read, Command{Kind: CommandDelete, Names: "mpi1"})
	apply := Command{Kind: CommandApply, Spec: spec("mpi", 2), Count: 2}
	apply.Spec.CPUs++
	for _, o := range []Command{
		{Kind: CommandScale, Names: "mpi", Count: 3}, {Kind: CommandDelete, Names: "mpi2"}, {Kind: CommandDelete, Names: "mpi"},
	} {
		if next, err := mustApply(t, read, o).Give(&apply); err == nil {
			t.Errorf("after %s %s, the apply leaves the VMs %s", o.Kind, o.Names, names(next))
		}
	}
	apply.Spec.Count = 1
	if once := mustApply(t, read, apply); names(once) != "mpi2" || mustApply(t, once, apply) != once {
		t.Errorf("the apply leaves the VMs %s, or its repetition changes the table", names(once))
	}
}

func TestKnown(t *testing.T) {
	table := mustApply(t, &Table{}, Command{Kind: CommandCreate, Spec: spec("mpi", 3)})
	for list, want := range map[string][2]string{
		"mpi[2-5],mpi,x1": {"mpi,mpi[2-3]", "mpi[4-5],x1"},
		"mpi1":            {"mpi1", ""},
		"x1":              {"", "x1"},
	} {
		known, unknown, err := table.Known(list)
		if known != want[0] || unknown != want[1] || err != nil {
			t.Errorf("Known(%s) = %q, %q, %v; want %q", list, known, unknown, err, want)
		}
	}
	if _, _, err := table.Known("mpi[3-"); err == nil {
		t.Error("Known accepted a malformed list")
	}
}

func TestFits(t *testing.T) {
	hosts := []Host{{Home: Home{Name: "a"}, CPUs: 64, Memory: 1 << 30}, {Home: Home{Name: "b"}, CPUs: 1, Memory: 1 << 40}}
	s := spec("mpi", 1)
	for want, s := range map[string]Spec{
		"no host offers both 2 CPUs": *s,
		"none of its hosts c":        {Name: "mpi", Hosts: "c", CPUs: 1},
		"the maximums are 1 and":     {Name: "mpi", Hosts: "b", CPUs: 2},
	} {
		if err := s.Fits(hosts); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", want, err)
		}
	}
	if err := s.Fits(nil); err == nil {
		t.Error("Fits succeeded without any host")
	}
	s.CPUs = 1
	if err := s.Fits(hosts); err != nil {
		t.Error(err)
	}
}
