package virtual

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
)

var smallNetwork = Network{Addresses: netip.MustParsePrefix("10.78.0.0/24")}

// recordedTable returns a table with records, in which the cluster db has three VMs with images on the given hosts.
func recordedTable(t *testing.T, hosts []Host) *Table {
	s := &Spec{Name: "db", Count: 3, Image: "/i", CPUs: 1, Memory: 1 << 30}
	empty := new(Table).WithRecords(smallNetwork.Addresses)
	return mustApply(t, empty, Command{Kind: CommandCreate, Spec: s, Key: "key", Network: smallNetwork}).Place(hosts)
}

func always(*Cluster, *Machine, *Record) bool { return true }

func recordNamed(table *Table, name string) Record { return table.RecordOf(table.Machine(name)) }

// reportDisk returns the report of a VM's host on a local disk.
func reportDisk(table *Table, name string, serial uint32, blank bool) Command {
	_, m := table.Machine(name)
	disk := Disk{Serial: serial, Image: "/i", Checksum: strings.Repeat("0", ChecksumMax), Bytes: 20 << 30}
	report := &DiskReport{Identity: recordNamed(table, name).Identity, Disk: disk, Ran: true, Blank: blank}
	return Command{Kind: CommandDisk, Names: name, Host: m.Host, Disk: report}
}

// TestNoRemovalLetsHostsDeleteDisks also covers hosts of release 0.8, for which a mark on an ended VM means a deletion.
func TestNoRemovalLetsHostsDeleteDisks(t *testing.T) {
	table := recordedTable(t, nil)
	smaller := table.Clusters[0].Spec
	smaller.Count = 2
	for _, o := range []Command{{Kind: CommandApply, Spec: &smaller}, {Kind: CommandScale, Names: "db", Count: 2},
		{Kind: CommandDelete, Names: "db3"}} {
		next := mustApply(t, table, o)
		r, found := next.Records.find(3)
		if !found || r.Ended == 0 || r.Marks != 0 || r.Identity != recordNamed(table, "db3").Identity {
			t.Errorf("%s leaves the record %+v", o.Kind, r)
		}
		if recordNamed(next, "db2") != recordNamed(table, "db2") {
			t.Errorf("%s changes the record of db2", o.Kind)
		}
	}
}

func TestOlderTableGivesNewIdentities(t *testing.T) {
	old := recordedTable(t, nil)
	first := mustApply(t, old, Command{Kind: CommandScale, Names: "db", Count: 4, Key: "first"})
	second := mustApply(t, old, Command{Kind: CommandScale, Names: "db", Count: 4, Key: "second"})
	if a, b := recordNamed(first, "db4").Identity, recordNamed(second, "db4").Identity; a == b {
		t.Errorf("two VMs with the same name and ID have the identity %+v", a)
	}
}

func TestLossOutlastsItsVM(t *testing.T) {
	table := recordedTable(t, hostsOf(2, 2, 8, 64<<30))
	table = mustApply(t, table, reportDisk(table, "db3", 1, false), reportDisk(table, "db3", 2, true), Command{Kind: CommandDelete, Names: "db"})
	if r, _ := table.Records.find(3); r.Ended == 0 || r.Lost != 1 {
		t.Errorf("the record of the deleted VM has forgotten the loss: %+v", r)
	}
}

func TestLatestDecisionOnUnusableDiskWins(t *testing.T) {
	table := recordedTable(t, hostsOf(2, 2, 8, 64<<30))
	unusable := reportDisk(table, "db1", 1, false)
	unusable.Disk.Unusable = true
	table = mustApply(t, table, reportDisk(table, "db1", 1, false), unusable)
	for _, step := range []struct {
		kind CommandKind
		want Marks
	}{{CommandMove, 0}, {CommandAbandon, MarkReplace}, {CommandAccept, MarkAccept}, {CommandStop, 0}} {
		table = mustApply(t, table, Command{Kind: step.kind, Names: "db"})
		got := []Marks{recordNamed(table, "db1").Marks, recordNamed(table, "db2").Marks}
		if want := []Marks{MarkUnusable | step.want, 0}; !slices.Equal(got, want) {
			t.Errorf("after %s, the marks are %v, want %v", step.kind, got, want)
		}
	}
}

// TestOlderLeaderCarriesRecords treats a table as releases 0.3 to 0.6 do, which see the records as away hosts.
func TestOlderLeaderCarriesRecords(t *testing.T) {
	table := recordedTable(t, hostsOf(2, 2, 8, 64<<30))
	table = mustApply(t, table, reportDisk(table, "db1", 1, false))
	old := *table
	old.Records, old.Away = nil, table.Records.entries()
	if !bytes.Equal(old.Encode(), table.Encode()) || old.check() != nil {
		t.Fatalf("an older release reads another table: %v", old.check())
	}
	changed := mustGive(t, mustGive(t, &old, Command{Kind: CommandDelete, Names: "db2"}),
		Command{Kind: CommandCreate, Spec: spec("web", 1), Key: "web"})
	back, err := Parse(mustGive(t, changed, Command{Kind: CommandAway, Host: "cn00001"}).Encode())
	if err != nil {
		t.Fatal(err)
	}
	repaired := back.WithRecords(smallNetwork.Addresses)
	if r, _ := repaired.Records.find(2); r.Ended == 0 || r.Marks != 0 {
		t.Errorf("the VM that the older leader removed has the record %+v", r)
	}
	if recordNamed(repaired, "db1") != recordNamed(table, "db1") || recordNamed(repaired, "web1").Identity != recordNamed(back, "web1").Identity {
		t.Errorf("the records have changed to %+v", repaired.Records)
	}
}

func mustGive(t *testing.T, table *Table, o Command) *Table {
	t.Helper()
	next, err := table.Give(&o)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func TestLargerNetworkKeepsAddresses(t *testing.T) {
	create := func(table *Table, name string, count int, in Network) *Table {
		return mustApply(t, table, Command{Kind: CommandCreate, Spec: spec(name, count), Network: in})
	}
	before := create(new(Table).WithRecords(smallNetwork.Addresses), "db", 4, smallNetwork)
	for range 3 { // The IDs wrap around the network.
		before = mustApply(t, create(before, "job", 166, smallNetwork), Command{Kind: CommandDelete, Names: "job"})
	}
	before = create(before, "web", 8, smallNetwork)
	for _, network := range []string{"10.78.0.0/23", "10.64.0.0/12", "10.99.0.0/24"} {
		next := Network{Addresses: netip.MustParsePrefix(network)}
		table, owners := create(before, "new", 240, next), map[netip.Addr]string{}
		table = mustApply(t, table, Command{Kind: CommandStop, Names: "db1"}, Command{Kind: CommandStart, Names: "db1", Network: next})
		for _, c := range table.Clusters {
			for _, m := range c.Machines {
				name := c.MachineName(&m)
				at := new(recordNamed(table, name)).Address(m.ID, next.Addresses).Addr()
				if other, taken := owners[at]; taken {
					t.Fatalf("in %s, %s and %s both have %v", network, other, name, at)
				}
				owners[at] = name
				was := AddressOf(m.ID, smallNetwork.Addresses)
				isNew := c.Name == "new" || name == "db1" && !next.Addresses.Contains(was)
				if isNew && !next.Addresses.Contains(at) || !isNew && at != was {
					t.Errorf("in %s, %s has %v", network, name, at)
				}
			}
		}
	}
}

func TestDiskIsRecordedOnlyByItsHost(t *testing.T) {
	hosts := hostsOf(2, 2, 8, 64<<30)
	table := recordedTable(t, hosts)
	table = mustApply(t, table, reportDisk(table, "db1", 1, false))
	_, m := table.Machine("db1")
	first := m.Host
	table = table.Place([]Host{hosts[map[bool]int{true: 1}[hosts[0].Name == first]]})
	blank := reportDisk(table, "db1", 2, true)
	if mustApply(t, table, blank) != table {
		t.Error("a disk counts as the newest before the VM is known to have run with it")
	}
	table = mustApply(t, table, Command{Kind: CommandRun, Names: "db1", Host: blank.Host, Version: table.Home(blank.Host).Incarnation})
	foreign := reportDisk(table, "db1", 2, true)
	foreign.Disk.Identity.Salt++
	if mustApply(t, table, foreign) != table {
		t.Error("the disk of another VM was recorded")
	}
	table = mustApply(t, table, blank, reportDisk(table, "db1", 1, false))
	if r := recordNamed(table, "db1"); r.Disk.Serial != 2 || r.Lost != 1 {
		t.Errorf("after a start from the image, the record is %+v", r)
	}
	restored := reportDisk(table, "db1", 3, false)
	restored.Disk.From = 1
	for _, remedy := range []Command{{Kind: CommandDismiss, Names: "db"}, restored} {
		if r := recordNamed(mustApply(t, table, remedy), "db1"); r.Lost != 0 {
			t.Errorf("after %s, the record is %+v", remedy.Kind, r)
		}
	}
	if r := recordNamed(mustApply(t, table, Command{Kind: CommandDismiss, Names: "db1"}, blank), "db1"); r.Lost != 0 {
		t.Errorf("a repeated report undoes the dismissal: %+v", r)
	}
}

func TestVMFollowsItsDisk(t *testing.T) {
	hosts := hostsOf(3, 3, 8, 64<<30)
	table := recordedTable(t, hosts)
	table = mustApply(t, table, reportDisk(table, "db1", 2, false))
	found := reportDisk(table, "db1", 1, false)
	_, other := table.Machine("db2")
	found.Kind, found.To, found.Host = CommandFound, found.Host, other.Host
	if mustApply(t, table, found) != table {
		t.Error("the VM follows an old disk")
	}
	found.Disk.Disk.Serial = 2
	table = mustApply(t, table, found).Place(hosts)
	if _, m := table.Machine("db1"); m.Host != found.To || !m.Stopped {
		t.Errorf("the VM has left its host before a release: %+v", m)
	}
	for _, kind := range []CommandKind{CommandStart, CommandStop, CommandStart} {
		table = mustApply(t, table, Command{Kind: kind, Names: "db1"}).Place(hosts)
		if _, m := table.Machine("db1"); !m.Stopped {
			t.Fatalf("after a %s, the VM runs without its disk: %+v", kind, m)
		}
	}
	table = mustApply(t, table, Command{Kind: CommandRelease, Names: "db1", Host: found.To, Version: table.Version}).Place(hosts)
	if _, m := table.Machine("db1"); m.Host != found.Host || m.Stopped || m.Disk != "" {
		t.Errorf("the VM is not with its disk: %+v", m)
	}
}

func TestOnlyRecentFailuresOfTheVMCount(t *testing.T) {
	hosts := hostsOf(8, 8, 8, 64<<30)
	for _, c := range []struct {
		second         CommandKind
		stable, failed bool
	}{{CommandFail, false, true}, {CommandFail, true, false}, {CommandYield, false, false}} {
		table := recordedTable(t, hosts)
		for i, kind := range []CommandKind{CommandFail, c.second} {
			_, m := table.Machine("db1")
			if i == 1 && c.stable {
				table = mustApply(t, table, Command{Kind: CommandStable, Names: "db1", Host: m.Host, Version: m.Since})
			}
			table = mustApply(t, table, Command{Kind: kind, Names: "db1", Host: m.Host, Version: m.Since, Why: "it exited"})
			table = mustApply(t, table, Command{Kind: CommandRelease, Names: "db1", Host: m.Host, Version: table.Version}).Place(hosts)
		}
		if _, m := table.Machine("db1"); m.Stopped != c.failed {
			t.Errorf("%+v: the VM is %+v", c, m)
		}
	}
}

// TestRecordEditsMatchAModel applies random edits to the runs and to an array.
func TestRecordEditsMatchAModel(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var model [40]Record
	table := &Table{Made: uint64(len(model)), Records: &Records{}}
	for range 2000 {
		var edits recordEdits
		r := Record{Identity: Identity{1, random.Uint32N(2)}}
		r.Disk = Disk{Image: []string{"", "/a", "/b"}[random.IntN(3)], Checksum: "/a"[:2*random.IntN(2)]}
		for id := random.IntN(len(model)); id < len(model) && random.IntN(8) > 0; id += 1 + random.IntN(4)/3 {
			model[id] = r
			edits.set(uint64(id+1), r)
		}
		table = table.withEdits(edits)
		for id, want := range model {
			if got, _ := table.Records.find(uint64(id + 1)); got != want {
				t.Fatalf("the VM %d has the record %+v, want %+v", id+1, got, want)
			}
		}
		if parsed, err := Parse(table.Encode()); err != nil || !reflect.DeepEqual(parsed, table) {
			t.Fatalf("%+v is parsed as %+v: %v", table.Records, parsed, err)
		}
	}
}

// TestTableOfDocumentedSizeFits has 40,000 VMs with recorded disks on 5,000 hosts, and a full history of ended VMs.
// The hosts report and fail in random order.
func TestTableOfDocumentedSizeFits(t *testing.T) {
	in := Network{Addresses: netip.MustParsePrefix("10.64.0.0/12")}
	table := new(Table).WithRecords(in.Addresses)
	create := func(name string, count int) {
		s := &Spec{Name: name, Count: count, Image: "/var/lib/rollcall-images/debian.qcow2", CPUs: 1, Memory: 1 << 30}
		table = mustGive(t, table, Command{Kind: CommandCreate, Spec: s, Key: fmt.Sprintf("%45d", table.Version), Network: in})
	}
	for range 2 * endedRunsMax {
		create("job", 2)
		table = mustGive(t, table, Command{Kind: CommandDelete, Names: "job"})
	}
	for i := range 160 {
		create(fmt.Sprintf("c%dx", i), 250)
	}
	hosts, random, rank := hostsOf(5000, 250, 16, 64<<30), rand.New(rand.NewPCG(1, 0)), map[string]int{}
	table = table.PlaceWithGrace(hosts, Grace{Delays: always})
	for _, h := range hosts {
		rank[h.Name] = random.IntN(100)
	}
	check := func(what string, n *Table) {
		encoded := n.Encode()
		if parsed, err := Parse(encoded); err != nil || len(encoded) > 256<<10 || !parsed.equal(n) {
			t.Errorf("%s, the table has %d bytes: %v", what, len(encoded), err)
		}
		t.Logf("%s, the records take %d of %d bytes", what, len(n.Records.encode()), len(encoded))
	}
	if table.Waiting() > 0 {
		t.Fatalf("%d VMs wait", table.Waiting())
	}
	checksum := strings.Repeat("0", ChecksumMax)
	for _, percent := range []int{10, 50, 100} {
		var edits recordEdits
		for _, c := range table.Clusters {
			for _, m := range c.Machines {
				if r := table.RecordOf(&c, &m); rank[m.Host] < percent {
					r.Disk = Disk{Serial: 1, Image: c.Image, Checksum: checksum, Bytes: 20 << 30}
					edits.set(m.ID, r)
				}
			}
		}
		table = table.withEdits(edits)
		check(fmt.Sprint("when ", percent, "% of the hosts have reported"), table)
	}
	check("while 5% of the hosts boot", table.At(func(h Home) bool { return rank[h.Name] >= 5 }).WithAllBooting())
	for _, percent := range []int{50, 100} {
		lost := table.At(func(h Home) bool { return rank[h.Name] >= percent })
		isPresent := func(host string) bool { return rank[host] >= percent }
		check(fmt.Sprint("while ", percent, "% of the hosts boot"), lost.WithWaitsMarked(lost, true, isPresent))
	}
	for _, c := range table.Clusters {
		table = mustGive(t, table, Command{Kind: CommandStop, Names: c.Name})
	}
	for _, percent := range []int{0, 50, 100} { // The loss of a host has the same effect as its CommandRelease.
		table = table.At(func(h Home) bool { return rank[h.Name] >= percent })
		check(fmt.Sprint("when all VMs are stopped, and ", percent, "% of the hosts have released theirs"), table)
	}
	for _, c := range table.Clusters {
		table = mustGive(t, table, Command{Kind: CommandStart, Names: c.Name})
	}
	check("when all VMs run again, with standby hosts", table.Place(hosts))
}

func FuzzParseRecords(f *testing.F) {
	f.Add((&Records{[]Run{{2, 5, Record{Disk: Disk{Serial: 1, Image: "/i"}, bits: 24}}, {7, 7, Record{Ended: 3}}}}).encode())
	f.Fuzz(func(t *testing.T, records []byte) {
		table, err := Parse((&Table{Made: 1000, Away: []string{recordsPrefix + "\x00" + string(records)}}).Encode())
		if err != nil {
			return
		}
		if _, err := Parse(table.WithRecords(smallNetwork.Addresses).Encode()); err != nil {
			t.Errorf("the repaired table is invalid: %v", err)
		}
	})
}

func TestGraceCoversLocalDisksAfterStorageIsShared(t *testing.T) {
	hosts := hostsOf(4, 4, 8, 64<<30)
	table := recordedTable(t, hosts)
	table = mustApply(t, table, reportDisk(table, "db1", 1, false))
	table = table.PlaceWithGrace(hosts, Grace{})
	if vms := table.Clusters[0].Machines; vms[0].Next != "" || vms[1].Next == "" {
		t.Errorf("only the VM with a local disk must lack a standby host: %+v", vms)
	}
}

func TestSharedDiskWaitsForNoFormerName(t *testing.T) {
	hosts := hostsOf(3, 3, 8, 64<<30)
	table := recordedTable(t, hosts)
	table.Clusters[0].Wait = WaitForever
	shared := reportDisk(table, "db1", 1, false)
	shared.Disk.Disk.Shared = true
	table = mustApply(t, table, shared, reportDisk(table, "db2", 1, false)).Place(nil)
	if table.WithoutNeedlessWaits(func(string) bool { return true }) != table {
		t.Error("a VM stops waiting for a configured host")
	}
	if vms := table.WithoutNeedlessWaits(func(string) bool { return false }).Clusters[0].Machines; !vms[0].Anew || vms[1].Anew || vms[2].Anew {
		t.Errorf("only the VM with a shared disk may stop waiting: %+v", vms)
	}
}

func TestStartMayWaitForOwnHost(t *testing.T) {
	hosts := hostsOf(3, 3, 8, 64<<30)
	stopped := mustApply(t, recordedTable(t, hosts), Command{Kind: CommandStop, Names: "db1"}).Place(hosts[1:])
	stopped.Clusters[0].Wait = WaitForever
	started := mustApply(t, stopped, Command{Kind: CommandStart, Names: "db1"})
	for state, now := range map[string][]Host{"down": hosts[1:], "drained": {{Home: hosts[0].Home}, hosts[1], hosts[2]}} {
		if err := started.Crowds(stopped, now); err != nil || started.Place(now).Waiting() != 1 {
			t.Errorf("the VM does not wait for its host, which is %s: %v", state, err)
		}
	}
}

func TestNewWaitHidesNoLackOfCapacity(t *testing.T) {
	hosts := hostsOf(3, 3, 1, 64<<30)
	before := recordedTable(t, hosts).Place(hosts[1:])
	s := before.Clusters[0].Spec
	s.Count, s.Wait = 4, WaitForever
	if mustGive(t, before, Command{Kind: CommandApply, Spec: &s}).Crowds(before, hosts[1:]) == nil {
		t.Error("a fourth VM is accepted without any capacity")
	}
}
