package hosting

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/control/virtual"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// forgetVMs returns the Hosting of cn001 after the cluster has lost the table of newTestHosting.
func forgetVMs(t *testing.T) *Hosting {
	s := newTestHosting(t)
	lost := s.Table().WithRecords(s.Config.Virtual.Addresses)
	s.SetTable(nil)
	s.AskBridge = func(context.Context, string) ([]netip.Addr, error) { return nil, nil }
	s.AskForgotten = func(context.Context, string) ([]publish.VirtualDescription, error) {
		return descriptionsFor(lost, "cn002"), nil
	}
	must.Do(t, s.Report([]publish.MachineReport{{ID: 1, Description: &descriptionsFor(lost, "cn001")[0]}}))
	return s
}

func TestNewVMsAvoidForgottenOnes(t *testing.T) {
	s := forgetVMs(t)
	if got := s.Forgotten(); !slices.Equal(got, []string{"mpi1"}) {
		t.Errorf("the host reports %v as forgotten", got)
	}
	v, top := &s.Config.Virtual, s.Installed().Cluster.Top
	if err := s.prepareForNewVMs(t.Context(), top, create(v, "mpi", 1)); err == nil || !strings.Contains(err.Error(), "vc recover") {
		t.Errorf("a namesake is created: %v", err)
	}
	o := create(v, "web", 1)
	must.Do(t, s.prepareForNewVMs(t.Context(), top, o))
	o.Network = v.Network()
	if _, m := applyCommand(t, v, top, s.Table(), o).Machine("web1"); m.ID != 3 {
		t.Errorf("a new VM gets the ID %d", m.ID)
	}
}

func TestNewVMIsMarkedIfAnyHostHasUnknownNamesake(t *testing.T) {
	s := forgetVMs(t)
	s.RemoteDisks = fakeRemote{&fakeDisks{disks: []publish.RetainedDisk{
		{Name: "web1.1", Machine: "web1", Reason: publish.RetainedRemoved}, {Name: "web2.1", Machine: "web2", Reason: publish.RetainedUnknown},
	}}}
	v, top := &s.Config.Virtual, s.Installed().Cluster.Top
	o := create(v, "web", 2)
	must.Do(t, s.prepareForNewVMs(t.Context(), top, o))
	stored, err := virtual.Parse(applyCommand(t, v, top, s.Table().WithRecords(v.Addresses), o).Encode())
	must.Do(t, err)
	got := map[string]bool{}
	for _, r := range recordsIn(stored, v) {
		got[r.NameOf(r.First)] = r.Unusable
	}
	if diff := cmp.Diff(map[string]bool{"web1": false, "web2": true}, got); diff != "" {
		t.Errorf("the VMs that must wait differ (-want +got):\n%s", diff)
	}
}

func TestRecoveryNeedsAllHosts(t *testing.T) {
	s := forgetVMs(t)
	s.AskForgotten = func(context.Context, string) ([]publish.VirtualDescription, error) { return nil, errors.New("timeout") }
	o := publish.VirtualOrder{Kind: recoverKind, DryRun: true}
	if err := s.Provide(t.Context(), o); err == nil || !strings.Contains(err.Error(), "cn002 did not answer") {
		t.Errorf("the recovery gives %v", err)
	}
	o.Partial = true
	must.Do(t, s.Provide(t.Context(), o))
	o.Names = "mpi1,mpi2"
	if err := s.Provide(t.Context(), o); err == nil || !strings.Contains(err.Error(), "no host has mpi2") {
		t.Errorf("the recovery of a VM on the silent host gives %v", err)
	}
}

// TestRecoveryUpdatesOutdatedVM returns to a table that has mpi2 on cn002, although that VM has since run on cn001.
func TestRecoveryUpdatesOutdatedVM(t *testing.T) {
	s, _, _ := withRetainedDisk(t)
	s.SetTable(s.Table().WithRecords(s.Config.Virtual.Addresses))
	c, m := s.Table().Machine("mpi2")
	report := &virtual.DiskReport{Identity: s.Table().RecordOf(c, m).Identity, Disk: virtual.Disk{Serial: 1, Shared: true}}
	lost, err := s.Table().Give(&virtual.Command{Kind: virtual.CommandDisk, Names: "mpi2", Host: "cn002", Disk: report})
	must.Do(t, err)
	d := descriptionsFor(lost, "cn002")[0]
	for _, d.Ahead = range []bool{false, true} {
		must.Do(t, s.Report([]publish.MachineReport{{ID: d.ID, Description: &d}}))
		if got := s.Forgotten(); slices.Contains(got, "mpi2") != d.Ahead {
			t.Errorf("with a fenced guest %v, the host reports %v as forgotten", d.Ahead, got)
		}
	}
	must.Do(t, s.Provide(t.Context(), publish.VirtualOrder{Kind: recoverKind}))
	c, m = s.Table().Machine("mpi2")
	if m.DiskHost() != "cn001" || m.Stopped || s.Table().RecordOf(c, m).Disk != report.Disk || len(s.Forgotten()) > 0 {
		t.Errorf("after the recovery, the VM is %+v, and %v are forgotten", m, s.Forgotten())
	}
}

func TestClaimsAreDecidedByDisksOrOperator(t *testing.T) {
	on := func(host string, serial, revision uint32, runs bool) claim {
		return claim{
			Claim: virtual.Claim{Host: host}, name: "db1", id: 1, runs: runs,
			record: virtual.Record{Disk: virtual.Disk{Serial: serial, Revision: revision}},
		}
	}
	for name, c := range map[string]struct {
		claims          []claim
		preferred, want string
	}{
		"a newer disk":      {[]claim{on("a", 1, 9, true), on("b", 2, 0, false)}, "a", "b"},
		"a newer revision":  {[]claim{on("a", 1, 1, true), on("b", 1, 2, false), on("c", 1, 1, true)}, "", "b"},
		"a running guest":   {[]claim{on("a", 1, 1, false), on("b", 1, 1, true)}, "a", "b"},
		"equal claims":      {[]claim{on("a", 1, 1, true), on("b", 1, 1, true), on("c", 1, 0, true)}, "", "a and b have equal claims"},
		"an operator's say": {[]claim{on("a", 1, 1, true), on("b", 1, 1, true)}, "b", "b"},
	} {
		winners, undecided := decideClaims(c.claims, c.preferred)
		var got []string
		for _, w := range winners {
			got = append(got, w.Host)
		}
		for _, err := range undecided {
			got = append(got, strings.TrimSuffix(strings.TrimPrefix(err.Error(), "recover db1: "), " to it: choose one with --host"))
		}
		if diff := cmp.Diff([]string{c.want}, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestBlockedVMHoldsUpNoOther(t *testing.T) {
	s := forgetVMs(t)
	v, top := &s.Config.Virtual, s.Installed().Cluster.Top
	claims, _ := s.gatherClaims(t.Context(), top, s.Table())
	table := applyCommand(t, v, top, s.Table().WithRecords(v.Addresses), create(v, "web", 1))
	commands, blocked := adoptionsFor("cn001", claims, table, v.Addresses)
	if len(commands) != 1 || !strings.Contains(fmt.Sprint(blocked), "recover mpi1 from cn001: the present web1") {
		t.Fatalf("the orders are %v, and the errors %v", commands, blocked)
	}
	table, err := table.Give(commands[0])
	must.Do(t, err)
	if diff := cmp.Diff([]virtual.Machine{{ID: 2, Number: 2, Disk: "cn002"}}, table.Cluster("mpi").Machines); diff != "" {
		t.Errorf("the recovered VMs differ (-want +got):\n%s", diff)
	}
}
