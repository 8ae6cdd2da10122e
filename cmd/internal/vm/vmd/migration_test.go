package vmd

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// migrationHost is a host whose fake VMs support live migration. It has at most one guest at a time.
type migrationHost struct {
	*testing.T
	*fakeDriver
	name, dir, keyFile string
	rec                *reconciler
	destinations       map[string][]string

	mu    sync.Mutex // mu guards the fields below, and those of the guest.
	guest *fakeGuest
	boots int
}

// fakeGuest is a migratable fake VM. Its entire state is the string guestState.
type fakeGuest struct {
	host                  *migrationHost
	from                  *os.File
	ended                 chan struct{}
	running, sent, killed bool
	openErr, resumeErr    error // These are the results of Continue for a paused and for a running guest.
}

const guestState = "memory"

func (h *migrationHost) locked(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

func (h *migrationHost) Start(context.Context, string, *assignment) (runningVM, error) {
	g := &fakeGuest{host: h, ended: make(chan struct{}), running: true}
	h.locked(func() { h.guest, h.boots = g, h.boots+1 })
	return g, nil
}

func (h *migrationHost) Receive(_ context.Context, _ string, _ *assignment, from *incomingMigration) (runningVM, error) {
	fd, err := unix.Dup(int(from.stream.Fd())) // A real QEMU process would inherit its own copy.
	g := &fakeGuest{host: h, ended: make(chan struct{}), from: os.NewFile(uintptr(fd), "from")}
	h.locked(func() { h.guest = g })
	return g, err
}

func (h *migrationHost) Adopt(context.Context, string) (runningVM, error) {
	if h.state() == "none" {
		return nil, nil
	}
	return h.guest, nil
}

func (h *migrationHost) Plug(uint64) error   { return nil }
func (h *migrationHost) Unplug(uint64) error { return nil }

func (g *fakeGuest) Ended() <-chan struct{}                        { return g.ended }
func (g *fakeGuest) ConsoleOutput(context.Context) string          { return "" }
func (g *fakeGuest) SetConsoleOutput([]byte) error                 { return nil }
func (g *fakeGuest) IsPaused(context.Context) (bool, error)        { return g.host.state() == "paused", nil }
func (g *fakeGuest) CPUFeatures(context.Context) ([]string, error) { return []string{"aes"}, nil }

func (g *fakeGuest) Hardware(context.Context) (qemu.Hardware, error) {
	return qemu.Hardware{Accelerator: qemu.Emulated}, nil
}

func (g *fakeGuest) Abort(context.Context) (sent bool, _ error) {
	g.host.locked(func() { sent = g.sent })
	return sent, nil
}

func (g *fakeGuest) Kill() error {
	g.host.locked(func() {
		if !g.killed {
			g.killed = true
			close(g.ended)
		}
	})
	return nil
}

func (g *fakeGuest) Continue(_ context.Context, paused bool) error {
	err := g.resumeErr
	if paused {
		err = g.openErr
	}
	if err == nil {
		g.host.locked(func() { g.running, g.sent = !paused, false })
	}
	return err
}

func (g *fakeGuest) Send(_ context.Context, to io.Writer, _ func(qemu.Progress)) error {
	g.host.locked(func() { g.running, g.sent = false, true })
	_, err := io.WriteString(to, guestState)
	return err
}

func (g *fakeGuest) Receive(context.Context) error {
	defer g.from.Close()
	received, err := io.ReadAll(g.from)
	if err == nil && string(received) != guestState {
		err = errors.New("the state is incomplete")
	}
	return err
}

// state returns "none", "paused", "running" or, for a guest that has booted after the migration began, "rebooted".
func (h *migrationHost) state() (state string) {
	h.locked(func() {
		switch {
		case h.guest == nil || h.guest.killed:
			state = "none"
		case !h.guest.running:
			state = "paused"
		case h.boots > 0:
			state = "rebooted"
		default:
			state = "running"
		}
	})
	return state
}

// restart replaces the host's reconciler, as a restart of rollcall-vmd does.
func (h *migrationHost) restart() {
	h.rec = newTestReconciler(h.T, h.TempDir(), h.fakeDriver)
	h.rec.dir, h.rec.driver, h.rec.node = h.dir, h, h.name
	h.rec.identity = &identityCache{node: h.name, cluster: "lab", keyFile: h.keyFile}
	must.Do(h, h.rec.adopt(h.Context()))
	h.rec.resumeControl(h.Context())
}

// follow reconciles the host with a table entry, checks the state of its guest, and returns its report on the VM.
func (h *migrationHost) follow(entry publish.VirtualMachine, want string) (report publish.MachineReport) {
	h.Helper()
	c := *twoVMCluster()
	m := &c.Machines[1]
	m.Host, m.Next, m.Disk, m.Moving, m.Ordered = entry.Host, entry.Next, entry.Disk, entry.Moving, entry.Ordered
	d := &publish.HostedDocument{Valid: true, Destinations: h.destinations}
	if m.Host == h.name {
		d.Clusters = []publish.HostedCluster{c}
	} else if m.Moving {
		d.Coming = []publish.HostedCluster{c}
	}
	if v := h.rec.vms[m.ID]; v != nil {
		v.retryAt = v.retryAt.AddDate(-1, 0, 0)
	}
	h.rec.reconcile(h.Context(), d, false)
	if got := h.state(); want != "" && got != want {
		h.Fatalf("with the table %+v, the guest on %s is %s, want %s", entry, h.name, got, want)
	}
	for _, report = range h.rec.readyReports(h.rec.pass) {
		return report
	}
	if v := h.rec.vms[m.ID]; v != nil {
		report = *v.fullReport()
	}
	return report
}

// These are the table entries of the migration with the number 5 from n1 to n2.
var (
	transferring    = publish.VirtualMachine{Host: "n1", Next: "n2", Moving: true, Ordered: 5}
	canceled        = publish.VirtualMachine{Host: "n1", Ordered: 5}
	sourceLost      = publish.VirtualMachine{Host: "n2", Disk: "n1", Ordered: 5}
	handedOver      = publish.VirtualMachine{Host: "n2", Next: "n1", Moving: true, Ordered: 6}
	taken           = publish.VirtualMachine{Host: "n2", Ordered: 6}
	returned        = publish.VirtualMachine{Host: "n1", Ordered: 6}
	destinationLost = publish.VirtualMachine{Host: "n1", Disk: "n2", Ordered: 6}
)

// transferGuest returns two hosts after the transfer of a guest. prepare may change the hosts before that.
func transferGuest(t *testing.T, prepare func(from, to *migrationHost)) (from, to *migrationHost) {
	keyFile := filepath.Join(t.TempDir(), "key")
	must.Do(t, os.WriteFile(keyFile, key.Ring{key.Generate()}.Text(), 0o600))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer l.Close()
	newHost := func(name string) *migrationHost {
		h := &migrationHost{
			T: t, fakeDriver: &fakeDriver{}, name: name, dir: t.TempDir(), keyFile: keyFile,
			destinations: map[string][]string{"n2": {l.Addr().String()}},
		}
		h.restart()
		return h
	}
	from, to = newHost("n1"), newHost("n2")
	from.follow(publish.VirtualMachine{Host: "n1"}, "rebooted")
	if from.boots = 0; prepare != nil {
		prepare(from, to)
	}
	to.follow(transferring, "none")
	from.follow(transferring, "")
	conn, err := l.Accept()
	must.Do(t, err)
	newMigrationGate(to.rec.identity, to.rec.serveMigration, to.rec.log).admit(t.Context(), conn)
	for !isClosed(from.rec.vms[8].outgoing.done) && len(to.rec.readyReports(to.rec.pass)) == 0 {
		interruptible.Sleep(t.Context(), reasonWait/10)
	}
	return from, to
}

func wantStep(t *testing.T, r publish.MachineReport, want publish.HandoverStep) {
	t.Helper()
	if r.Handover == nil || r.Handover.Step != want {
		t.Fatalf("the host reports the handover %+v, want %s", r.Handover, want)
	}
}

func wantOutcome(t *testing.T, r publish.MachineReport, outcome publish.MigrationOutcome, cause publish.MigrationCause) {
	t.Helper()
	if m := r.Migration; m == nil || m.Ordered != 5 || m.Phase != "" || m.Outcome != outcome || m.Cause != cause {
		t.Errorf("the host reports the migration %+v, want the outcome %q with the cause %q", m, outcome, cause)
	}
}

// TestHandoverSurvivesRestarts restarts rollcall-vmd on both hosts before each step of a handover.
func TestHandoverSurvivesRestarts(t *testing.T) {
	from, to := transferGuest(t, nil)
	for _, step := range []struct {
		table               publish.VirtualMachine
		source, destination string
		report              publish.HandoverStep
	}{
		{transferring, "paused", "paused", publish.HandoverReady},
		{handedOver, "paused", "running", publish.HandoverTaken},
		{handedOver, "paused", "running", publish.HandoverTaken},
	} {
		from.restart()
		to.restart()
		from.follow(step.table, step.source)
		wantStep(t, to.follow(step.table, step.destination), step.report)
	}
	from.follow(taken, "none")
	wantOutcome(t, to.follow(taken, "running"), publish.MigrationMoved, "")
}

// TestDestinationReturnsGuestThatNeverRan kills the destination's QEMU after the destination has asked for the VM.
func TestDestinationReturnsGuestThatNeverRan(t *testing.T) {
	from, to := transferGuest(t, nil)
	must.Do(t, to.guest.Kill())
	from.follow(handedOver, "paused")
	wantStep(t, to.follow(handedOver, "none"), publish.HandoverReturned)
	to.restart()
	wantStep(t, to.follow(handedOver, "none"), publish.HandoverReturned)
	to.follow(returned, "none")
	wantOutcome(t, from.follow(returned, "running"), publish.MigrationStayed, publish.MigrationDestinationFailed)
}

// TestDestinationReturnsGuestIfStorageHangs lets the destination time out while it opens the disk.
func TestDestinationReturnsGuestIfStorageHangs(t *testing.T) {
	_, to := transferGuest(t, nil)
	to.guest.openErr = context.DeadlineExceeded
	wantStep(t, to.follow(handedOver, "none"), publish.HandoverReturned)
}

// TestCopyThatMayBeOutdatedIsNotResumed checks the cases in which the VM must boot, because a host cannot prove that
// the guest has not run elsewhere (V7).
func TestCopyThatMayBeOutdatedIsNotResumed(t *testing.T) {
	t.Run("the destination fails after the handover", func(t *testing.T) {
		from, _ := transferGuest(t, nil)
		wantOutcome(t, from.follow(destinationLost, "rebooted"), publish.MigrationRestarted, publish.MigrationDestinationFailed)
	})
	t.Run("the source fails before the handover", func(t *testing.T) {
		_, to := transferGuest(t, nil)
		wantOutcome(t, to.follow(sourceLost, "rebooted"), publish.MigrationRestarted, publish.MigrationSourceFailed)
	})
	t.Run("a diskless VM is stopped and started while the source is stalled", func(t *testing.T) {
		from, to := transferGuest(t, nil)
		to.follow(handedOver, "running")
		from.follow(publish.VirtualMachine{Host: "n1", Ordered: 12}, "rebooted")
	})
	t.Run("QEMU does not answer the command to resume", func(t *testing.T) {
		_, to := transferGuest(t, nil)
		to.guest.resumeErr = context.DeadlineExceeded
		r := to.follow(handedOver, "rebooted")
		wantStep(t, r, publish.HandoverTaken)
		wantOutcome(t, r, publish.MigrationRestarted, publish.MigrationDestinationFailed)
	})
}

// TestSourceDoesNotBootDuringHandover kills the source's QEMU while the destination may be getting the VM.
func TestSourceDoesNotBootDuringHandover(t *testing.T) {
	from, _ := transferGuest(t, nil)
	must.Do(t, from.guest.Kill())
	from.follow(transferring, "none")
	from.follow(transferring, "none")
	from.restart()
	from.follow(transferring, "none")
	wantOutcome(t, from.follow(canceled, "rebooted"), publish.MigrationRestarted, publish.MigrationSourceFailed)
}

// TestCanceledMigrationRestoresGuest cancels a migration after the transfer, for a running and for a paused guest.
func TestCanceledMigrationRestoresGuest(t *testing.T) {
	for _, state := range []string{"running", "paused"} {
		from, to := transferGuest(t, func(from, _ *migrationHost) { from.guest.running = state == "running" })
		to.follow(canceled, "none")
		wantOutcome(t, from.follow(canceled, state), publish.MigrationStayed, publish.MigrationCanceled)
		from.restart()
		from.follow(canceled, state)
	}
}

// TestMigrationWithoutCommitIsRefused plays each side of a host that would skip the handover.
func TestMigrationWithoutCommitIsRefused(t *testing.T) {
	keyFile := filepath.Join(t.TempDir(), "key")
	must.Do(t, os.WriteFile(keyFile, key.Ring{key.Generate()}.Text(), 0o600))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer l.Close()
	h := &migrationHost{
		T: t, fakeDriver: &fakeDriver{}, name: "n1", dir: t.TempDir(), keyFile: keyFile,
		destinations: map[string][]string{"n2": {l.Addr().String()}},
	}
	h.restart()
	if err := h.rec.receiveVM(t.Context(), &migrationOffer{ID: 8, Ordered: 5}, nil, nil); !errors.Is(err, errNoCommit) {
		t.Errorf("the destination answers the offer with %v", err)
	}

	h.follow(publish.VirtualMachine{Host: "n1"}, "rebooted")
	h.follow(transferring, "rebooted")
	conn, err := l.Accept()
	must.Do(t, err)
	acceptWithoutCommit := func(_ context.Context, c *tls.Conn) {
		_ = readMessage(bufio.NewReader(c), new(migrationOffer))
		_ = writeMessage(c, migrationReply{})
	}
	newMigrationGate(h.rec.identity, acceptWithoutCommit, h.rec.log).admit(t.Context(), conn)
	<-h.rec.vms[8].outgoing.done
	wantOutcome(t, h.follow(canceled, "rebooted"), publish.MigrationStayed, publish.MigrationRefused)
}

// FuzzMigrationMessages checks that no message from another host makes the reader panic.
func FuzzMigrationMessages(f *testing.F) {
	f.Add(`{"id":8,"ordered":5,"cpus":2,"memory":67117056,"commits":true}` + "\n")
	f.Add(`{"why":"no","canceled":true,"console":"AA==","progress":{"rounds":2}}` + "\n")
	f.Fuzz(func(_ *testing.T, line string) {
		for _, message := range []any{new(migrationOffer), new(migrationReply), new(migrationCommit)} {
			_ = readMessage(bufio.NewReader(strings.NewReader(line)), message)
		}
	})
}

// TestDaemonCanReturnGuest checks the two things on which rollcalld relies if it gives a VM back while rollcall-vmd is
// down: the place and format of the record, and that the next rollcall-vmd discards a copy that is withheld from it.
func TestDaemonCanReturnGuest(t *testing.T) {
	from, to := transferGuest(t, nil)
	text, err := os.ReadFile(filepath.Join(to.dir, "mpi2.8", "migration"))
	must.Do(t, err)
	if !strings.Contains(string(text), `{"migration":{"ordered":5,`) || !strings.Contains(string(text), `"stage":"received"`) {
		t.Errorf("rollcalld cannot read the record %s", text)
	}
	to.restart()
	to.follow(publish.VirtualMachine{}, "none")
	from.follow(returned, "running")
}

// A VM keeps a local disk that it had before the hosts got shared storage, or that an operator has restored. The shared
// storage may also have a disk of that VM, on which the destination would continue the guest.
func TestVMWithLocalDiskIsNotSent(t *testing.T) {
	h := &migrationHost{T: t, fakeDriver: &fakeDriver{}, name: "n1", dir: t.TempDir()}
	h.restart()
	h.follow(publish.VirtualMachine{Host: "n1"}, "rebooted")
	m := h.rec.vms[8]
	writeFile(t, filepath.Join(m.dir, diskFile), "data")
	h.follow(transferring, "rebooted")
	<-m.outgoing.done
	r := h.follow(canceled, "rebooted")
	if wantOutcome(t, r, publish.MigrationStayed, publish.MigrationSourceFailed); !strings.Contains(r.Migration.Why, "local disk") {
		t.Errorf("the reason is %q", r.Migration.Why)
	}
}
