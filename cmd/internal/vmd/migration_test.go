package vmd

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/key"
	"rollcall/cmd/internal/vmd/qemu"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// fakeMigrationDriver runs fake VMs that support live migration.
type fakeMigrationDriver struct {
	*fakeDriver
	plugged int
}

// fakeGuest is a migratable fake VM. Its entire state is the string guestState.
type fakeGuest struct {
	*fakeVM
	from   *os.File
	paused bool
}

func (d *fakeMigrationDriver) Start(ctx context.Context, vmDir string, a *assignment) (runningVM, error) {
	m, err := d.fakeDriver.Start(ctx, vmDir, a)
	if err != nil {
		return nil, err
	}
	return &fakeGuest{fakeVM: m.(*fakeVM)}, nil
}

func (d *fakeMigrationDriver) Receive(_ context.Context, vmDir string, _ *assignment, from *incomingMigration) (runningVM, error) {
	fd, err := unix.Dup(int(from.stream.Fd())) // A real QEMU process would inherit its own copy.
	m := &fakeVM{d.fakeDriver, vmDir, make(chan struct{})}
	d.runs[vmDir] = m
	return &fakeGuest{m, os.NewFile(uintptr(fd), "from"), true}, err
}

func (d *fakeMigrationDriver) Plug(uint64) error { d.plugged++; return nil }
func (d *fakeMigrationDriver) Accelerator(context.Context, *assignment) (qemu.Accelerator, error) {
	return qemu.Emulated, nil
}

const guestState = "memory"

func (g *fakeGuest) MachineType(context.Context) (string, error) { return "pc", nil }
func (g *fakeGuest) Migrated(context.Context) bool               { return g.paused }
func (g *fakeGuest) Resume(context.Context) error                { g.paused = false; return nil }

func (g *fakeGuest) Send(_ context.Context, to io.Writer) error {
	_, err := io.WriteString(to, guestState)
	g.paused = true
	return err
}

func (g *fakeGuest) Receive(context.Context) error {
	defer g.from.Close()
	came, err := io.ReadAll(g.from)
	if err == nil && string(came) != guestState {
		err = errors.New("the state is incomplete")
	}
	return err
}

// TestLiveMigration transfers a VM and checks each possible outcome. The destination resumes the VM after a handover,
// but boots it after a takeover, because the source may have resumed it. The source resumes the VM if the migration is
// canceled.
func TestLiveMigration(t *testing.T) {
	keyFile := filepath.Join(t.TempDir(), "key")
	must.Do(t, os.WriteFile(keyFile, key.Ring{key.Generate()}.Text(), 0o600))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer l.Close()
	newHost := func(node string) (*reconciler, *fakeMigrationDriver) {
		d := &fakeMigrationDriver{fakeDriver: &fakeDriver{runs: map[string]*fakeVM{}}}
		rec := newTestReconciler(t, t.TempDir(), d.fakeDriver)
		rec.driver, rec.node, rec.identity = d, node, &identityCache{node: node, cluster: "lab", keyFile: keyFile}
		return rec, d
	}
	for _, c := range []struct {
		// disk is the host that the table names as having run the VM last, which is set after a takeover.
		name, disk    string
		moves, starts int
	}{{"handed over", "", 1, 0}, {"taken over", "n1", 0, 1}} {
		t.Run(c.name, func(t *testing.T) {
			from, _ := newHost("n1")
			to, toDriver := newHost("n2")
			go func() {
				if conn, err := l.Accept(); err == nil {
					newMigrationGate(to.identity, netip.Prefix{}, to.serveMigration, to.log).admit(t.Context(), conn)
				}
			}()
			document := func(change func(*publish.VirtualMachine), here bool) *publish.HostedDocument {
				hosted := *twoVMCluster()
				change(&hosted.Machines[1])
				d := &publish.HostedDocument{Valid: true, Moves: true, Ways: map[string]string{"n2": l.Addr().String()}}
				if here {
					d.Clusters = []publish.HostedCluster{hosted}
				} else {
					d.Coming = []publish.HostedCluster{hosted}
				}
				return d
			}
			moving := func(m *publish.VirtualMachine) { m.Moving, m.Next, m.Ordered = true, "n2", 5 }
			from.reconcile(t.Context(), document(func(*publish.VirtualMachine) {}, true), false)
			to.reconcile(t.Context(), document(moving, false), false)
			from.reconcile(t.Context(), document(moving, true), false)
			m := from.vms[8]
			<-m.outgoing.done
			from.reconcile(t.Context(), document(moving, true), false)
			if r := m.report.Move; r == nil || r.Why != "" || r.Ordered != 5 || !m.guest.(*fakeGuest).paused {
				t.Fatalf("after the transfer: %+v, %v", r, m.outgoing.err)
			}

			to.reconcile(t.Context(), document(func(m *publish.VirtualMachine) { m.Ordered, m.Disk = 5, c.disk }, true), false)
			if now := to.vms[8].guest; now == nil || now.(*fakeGuest).paused || toDriver.plugged != c.moves || toDriver.started != c.starts {
				t.Errorf("on the destination: %d VMs attached, %d booted, %+v", toDriver.plugged, toDriver.started, now)
			}
			from.reconcile(t.Context(), document(func(m *publish.VirtualMachine) { m.Ordered = 5 }, true), false)
			if m.guest.(*fakeGuest).paused || !strings.Contains(m.report.Move.Why, "n2 left the view") {
				t.Errorf("on the source after the cancellation: %+v", m.report.Move)
			}
		})
	}
}
