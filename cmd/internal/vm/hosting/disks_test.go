package hosting

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/virtual"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// fakeDisks is the rollcall-vmd of one host, for both local and remote requests.
type fakeDisks struct {
	disks   []publish.RetainedDisk
	broken  error
	changed func(publish.DiskRequest) error
}

func (f *fakeDisks) RetainedDisks(context.Context) (publish.DisksDocument, error) {
	return publish.DisksDocument{Disks: f.disks}, f.broken
}

func (f *fakeDisks) ChangeDisk(_ context.Context, r publish.DiskRequest) error { return f.changed(r) }

type fakeRemote struct{ *fakeDisks }

func (f fakeRemote) AskDisks(ctx context.Context, _ string) (*publish.DisksDocument, error) {
	d, err := f.RetainedDisks(ctx)
	return &d, err
}

func (f fakeRemote) ChangeDisk(_ context.Context, _ string, r publish.DiskRequest) error {
	return f.changed(r)
}

// withRetainedDisk is cn001, which retains a disk of mpi2. That VM runs on cn002. The cluster applies commands
// immediately, and hosts release stopped VMs immediately.
func withRetainedDisk(t *testing.T) (s *Hosting, local, remote *fakeDisks) {
	s = newTestHosting(t)
	s.Table().Clusters[0].Image = "/images/disk.qcow2"
	local, remote = &fakeDisks{disks: []publish.RetainedDisk{{Name: "mpi2.00000001", Machine: "mpi2", MachineID: 2}}}, &fakeDisks{}
	s.LocalDisks, s.RemoteDisks = local, fakeRemote{remote}
	s.client.waiting = map[uint64]chan<- string{}
	s.client.offer = func(in protocol.HostInput) error {
		next, err := s.Table().Give(in.Virtual.Command)
		must.Do(t, err)
		next, err = next.Give(&virtual.Command{Kind: virtual.CommandRelease, Names: "mpi", Host: "cn002", Version: next.Version})
		must.Do(t, err)
		next = next.Place(hostsIn(&s.Config.Virtual, s.Installed().Cluster.Top, next))
		_, err = virtual.Parse(next.Encode())
		must.Do(t, err)
		s.SetTable(next)
		s.CompleteOrders([]protocol.VirtualOutcome{{ID: in.Virtual.ID}})
		return nil
	}
	return s, local, remote
}

var restoreMPI2 = publish.DiskRequest{Kind: publish.DiskRestore, Host: "cn001", Disk: "mpi2.00000001"}

func TestRestoreCanBeRepeatedAfterAFailure(t *testing.T) {
	s, local, _ := withRetainedDisk(t)
	failure := errors.New("no space left on device")
	local.changed = func(publish.DiskRequest) error {
		if _, m := s.Table().Machine("mpi2"); !m.Stopped || m.Host != "" || m.Disk != "cn001" {
			t.Errorf("the disk is swapped while the VM is %+v", m)
		}
		return failure
	}
	if err := s.ChangeDisk(t.Context(), restoreMPI2); !errors.Is(err, failure) {
		t.Fatalf("got %v, want %v", err, failure)
	}
	failure = nil
	must.Do(t, s.ChangeDisk(t.Context(), restoreMPI2))
	if _, m := s.Table().Machine("mpi2"); m.Stopped || m.Host != "cn001" || m.Disk != "" {
		t.Errorf("after the restore, the VM is %+v", m)
	}
}

func TestRestoreShutsTheGuestDownFirst(t *testing.T) {
	s, local, _ := withRetainedDisk(t)
	s.Config.Virtual.ShutdownTimeout = time.Minute
	local.changed = func(publish.DiskRequest) error { return nil }
	var orders []string
	apply := s.client.offer
	s.client.offer = func(in protocol.HostInput) error {
		orders = append(orders, fmt.Sprint(in.Virtual.Command.Kind, " ", in.Virtual.Command.Count))
		return apply(in)
	}
	must.Do(t, s.ChangeDisk(t.Context(), restoreMPI2))
	if want := []string{"stop 60", "restore 0", "start 0"}; !slices.Equal(orders, want) {
		t.Errorf("the orders are %q, want %q", orders, want)
	}
}

func TestRefusedRestoreLeavesTheVMRunning(t *testing.T) {
	for want, prepare := range map[string]func(s *Hosting, local, remote *fakeDisks){
		"cn001 does not have it":        func(_ *Hosting, local, _ *fakeDisks) { local.disks = nil },
		"its VM mpi2 was deleted":       func(_ *Hosting, local, _ *fakeDisks) { local.disks[0].MachineID = 9 },
		"cn002 might not retain":        func(_ *Hosting, _, remote *fakeDisks) { remote.broken = errors.New("404 Not Found") },
		"cannot run mpi2 because it is": func(s *Hosting, _, _ *fakeDisks) { s.Table().Drained = []string{"cn001"} },
		"drained, full or not allowed":  func(s *Hosting, _, _ *fakeDisks) { s.Table().Clusters[0].MaxPerHost = 1 },
		"may still run on cn009": func(s *Hosting, _, _ *fakeDisks) {
			s.SetTable(withReport(t, s.Table().WithRecords(s.Config.Virtual.Addresses), "mpi2", virtual.DiskReport{Disk: virtual.Disk{Serial: 1}}))
			_, m := s.Table().Machine("mpi2")
			m.Host, m.Next, m.Disk = "", "", "cn009"
		},
	} {
		s, local, remote := withRetainedDisk(t)
		prepare(s, local, remote)
		before := s.Table()
		if err := s.ChangeDisk(t.Context(), restoreMPI2); err == nil || !strings.Contains(err.Error(), want) || s.Table() != before {
			t.Errorf("got %v, want %q and an unchanged table", err, want)
		}
	}
}

func TestRetainedDisksNamesSilentHosts(t *testing.T) {
	s, _, remote := withRetainedDisk(t)
	remote.broken = errors.New("connection refused")
	s.Config.Virtual.Hosts = append(s.Config.Virtual.Hosts, "absent")
	s.Maintenance = func(host string) bool { return host == "cn001" }
	d, err := s.RetainedDisks(t.Context())
	must.Do(t, err)
	if len(d.Disks) != 1 || d.Disks[0].Host != "cn001" || !d.Disks[0].Maintenance || !slices.Equal(d.Silent, []string{"absent", "cn002"}) {
		t.Errorf("got %+v", d)
	}
	if hosted, err := s.Hosted(); err != nil || hosted.ExpireDisks {
		t.Errorf("disks may expire during maintenance: %+v, %v", hosted, err)
	}
}
