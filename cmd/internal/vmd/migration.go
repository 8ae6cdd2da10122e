package vmd

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"rollcall/cmd/internal/key"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/vmd/qemu"
	"rollcall/view/publish"
)

// A live migration uses a TLS connection between the rollcall-vmd processes of the two hosts:
//
//   - The source sends a migrationOffer. The destination starts QEMU and answers with a migrationReply.
//   - The source sends QEMU's migration stream. The destination answers with a second migrationReply.
//
// The VM is then paused on both hosts, and the destination's tap device is not yet attached to the bridge. The source
// reports the transfer to the cluster, and its kernel answers heartbeats for the paused VM meanwhile. The host to which
// the cluster's next VM table assigns the VM resumes its copy.
//
// This file has the protocol. migration_source.go and migration_destination.go have the two sides.

// migrationDriver is implemented by a driver that supports live migration.
type migrationDriver interface {
	// Receive starts a paused VM that waits for an incoming migration. Its tap device is not attached to the bridge.
	Receive(ctx context.Context, vmDir string, o *assignment, from *incomingMigration) (runningVM, error)
	// Plug attaches the tap device of such a VM to the bridge.
	Plug(id uint64) error
	// Accelerator returns the accelerator with which this host runs the VM.
	Accelerator(ctx context.Context, o *assignment) (qemu.Accelerator, error)
}

// migratable is implemented by a runningVM that supports live migration. See qemu.Machine for the methods.
type migratable interface {
	MachineType(ctx context.Context) (string, error)
	Send(ctx context.Context, to io.Writer) error
	Receive(ctx context.Context) error
	Migrated(ctx context.Context) bool
	Resume(ctx context.Context) error
}

// migrationOffer describes the VM that the source is about to send.
type migrationOffer struct {
	ID          uint64           `json:"id"`
	Ordered     uint64           `json:"ordered"` // Ordered identifies the migration, as in publish.VirtualMachine.
	Type        string           `json:"type"`
	Accelerator qemu.Accelerator `json:"accelerator"`
	Processor   string           `json:"processor"`
}

// migrationReply is the destination's answer to the offer and to the migration stream.
type migrationReply struct {
	Why string `json:"why,omitempty"` // Why is the reason for a refusal or failure. It is empty on success.
}

const messageBytesMax = 64 << 10

// replyTimeout limits the wait for the other host to connect or answer. readyTimeout limits the wait for the
// destination to start QEMU. It is longer, because the destination may first have to test whether the kernel runs with
// KVM.
const (
	replyTimeout = 10 * time.Second
	readyTimeout = time.Minute
)

// writeMessage writes one line of JSON.
func writeMessage(to io.Writer, message any) error {
	line, err := json.Marshal(message)
	if err == nil {
		_, err = to.Write(append(line, '\n'))
	}
	return err
}

// readMessage reads one line of JSON, and leaves any data after it in the reader.
func readMessage(from *bufio.Reader, message any) error {
	line, err := from.ReadSlice('\n')
	if err == nil {
		err = json.Unmarshal(line, message)
	}
	return err
}

// readReply reads a migrationReply, and returns a refusal as an error.
func readReply(from *bufio.Reader) error {
	var r migrationReply
	if err := readMessage(from, &r); err != nil {
		return fmt.Errorf("no reply from the destination: %w", err)
	}
	if r.Why != "" {
		return errors.New(r.Why)
	}
	return nil
}

// rpcIdentity returns the credentials that prove that this host has the cluster key. It reads the key file each time,
// because the key may have been rotated.
func (rec *reconciler) rpcIdentity() (*rpc.Identity, error) {
	ring, err := key.Load(rec.keyFile)
	if err != nil {
		return nil, err
	}
	return rpc.NewIdentity(ring, rec.cluster, rec.node)
}

// outgoingMigration is a live migration on the source host.
type outgoingMigration struct {
	ordered uint64
	to      string
	cancel  context.CancelFunc
	done    chan struct{} // done is closed when the transfer has succeeded or failed.
	err     error         // err may be read after done is closed.
}

func (d *outgoingMigration) isDone() bool {
	select {
	case <-d.done:
		return true
	default:
		return false
	}
}

// reconcileMigration starts, cancels or reports the migration of a running VM, as its assignment requires. addresses
// maps host names to the addresses at which they accept migrations.
func (rec *reconciler) reconcileMigration(ctx context.Context, m *vm, o *assignment, addresses map[string]string) error {
	spec := o.spec
	if d := m.outgoing; d != nil {
		d.ordered = cmp.Or(d.ordered, spec.Ordered)
		if !spec.Moving || d.ordered != spec.Ordered {
			if err := m.cancelMigration(ctx); err != nil {
				return err
			}
		}
	}
	if !spec.Moving {
		return nil
	}
	if m.outgoing == nil {
		m.report.Move = nil // Clear the result of the previous migration.
		m.outgoing = rec.startMigration(ctx, m.guest, o, addresses[spec.Next])
	}
	if d := m.outgoing; d.isDone() && m.report.Move == nil {
		m.report.Move = &publish.MachineMove{Ordered: d.ordered, Over: time.Now()}
		if d.err != nil {
			m.report.Move.Why = fmt.Sprintf("live migration to %s failed: %v", spec.Next, d.err)
			rec.log.Warn().Err(d.err).Str("machine", spec.Name).Str("to", spec.Next).Msg("live migration failed")
		}
	}
	return nil
}

// cancelMigration aborts the outgoing migration, and resumes the VM on this host if it is paused.
func (m *vm) cancelMigration(ctx context.Context) error {
	d := m.outgoing
	d.cancel()
	<-d.done
	if err := resumeAfterTransfer(ctx, m.guest); err != nil {
		return err
	}
	m.outgoing = nil
	if m.report.Move == nil || m.report.Move.Why == "" { // Keep an earlier, more specific reason.
		m.report.Move = &publish.MachineMove{
			Ordered: d.ordered, Over: time.Now(), Why: cmp.Or(d.to, "the destination") + " left the view or no longer has capacity",
		}
	}
	return nil
}

// interruptedMigration represents a transfer that an earlier rollcall-vmd completed. That process may already have
// reported the transfer, so the VM must stay paused until the cluster decides which host runs it.
func interruptedMigration() *outgoingMigration {
	d := &outgoingMigration{cancel: func() {}, done: make(chan struct{}), err: errors.New("rollcall-vmd restarted during the migration")}
	close(d.done)
	return d
}

// startMigration starts sending a VM to the given address in the background.
func (rec *reconciler) startMigration(ctx context.Context, running runningVM, o *assignment, address string) *outgoingMigration {
	ctx, cancel := context.WithCancel(ctx)
	d := &outgoingMigration{ordered: o.spec.Ordered, to: o.spec.Next, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer rec.wake()
		defer close(d.done)
		guest, ok := running.(migratable)
		if !ok {
			d.err = errors.New("VMs that run under libvirt cannot be live-migrated")
			return
		}
		rec.log.Info().Str("machine", o.spec.Name).Str("to", o.spec.Next).Msg("moves")
		// Resuming is safe, because the transfer was never reported to the cluster.
		if d.err = rec.sendVM(ctx, guest, o, address); d.err != nil {
			d.err = errors.Join(d.err, resumeAfterTransfer(context.WithoutCancel(ctx), running))
		}
	}()
	return d
}

// sendVM transfers a VM, and returns when the destination has confirmed that it has the complete state.
func (rec *reconciler) sendVM(ctx context.Context, guest migratable, o *assignment, address string) error {
	accel, err := rec.driver.(migrationDriver).Accelerator(ctx, o)
	if err != nil {
		return err
	}
	p := migrationOffer{ID: o.spec.ID, Ordered: o.spec.Ordered, Accelerator: accel, Processor: accel.CPUDescription()}
	if p.Type, err = guest.MachineType(ctx); err != nil {
		return err
	}
	self, err := rec.rpcIdentity()
	if err != nil {
		return err
	}
	dialCtx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	conn, err := self.Dial(dialCtx, address)
	if err != nil {
		return fmt.Errorf("connect to the destination's rollcall-vmd: %w", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	answers := bufio.NewReaderSize(conn, messageBytesMax)
	_ = conn.SetReadDeadline(time.Now().Add(readyTimeout))
	if err := errors.Join(writeMessage(conn, p), readReply(answers)); err != nil {
		return err
	}
	if err := guest.Send(ctx, conn); err != nil {
		return err
	}
	_ = conn.SetReadDeadline(time.Now().Add(replyTimeout))
	return errors.Join(conn.CloseWrite(), readReply(answers))
}

// resumeAfterTransfer resumes a VM on the source host if a completed transfer left it paused.
func resumeAfterTransfer(ctx context.Context, running runningVM) error {
	guest, ok := running.(migratable)
	if !ok || !guest.Migrated(ctx) {
		return nil
	}
	if err := guest.Resume(ctx); err != nil {
		return fmt.Errorf("resume the VM after an aborted migration: %w", err)
	}
	return nil
}

// incomingMigration is a live migration on the destination host.
type incomingMigration struct {
	migrationOffer
	name     string
	stream   *os.File  // stream is the socket from which QEMU reads the VM's state.
	guest    runningVM // guest is nil while QEMU is being started.
	complete bool      // complete is set once the entire state has arrived.
}

// checkCompatible returns an error if the VM cannot continue on this host with the given accelerator.
func (a *incomingMigration) checkCompatible(accel qemu.Accelerator) error {
	if accel != a.Accelerator {
		return fmt.Errorf("the destination uses the accelerator %s, but the VM runs with %s", accel, a.Accelerator)
	}
	if there := accel.CPUDescription(); there != a.Processor {
		return errors.New("the destination has a different CPU")
	}
	return nil
}

// acceptMigrations accepts migrations from other hosts until ctx is canceled.
func (rec *reconciler) acceptMigrations(ctx context.Context) {
	l, err := net.Listen("tcp", rec.listenAddr)
	if err != nil {
		rec.log.Warn().Err(err).Msg("failed to listen for live migrations; VMs cannot migrate to this host")
		return
	}
	context.AfterFunc(ctx, func() { l.Close() })
	for {
		c, err := l.Accept()
		if err != nil {
			if ctx.Err() == nil {
				rec.log.Warn().Err(err).Msg("failed to accept a connection; VMs can no longer migrate to this host")
			}
			return
		}
		go rec.handleMigration(ctx, c)
	}
}

// handleMigration authenticates one connection and receives the VM that it offers.
func (rec *reconciler) handleMigration(ctx context.Context, c net.Conn) {
	defer c.Close()
	dialCtx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	self, err := rec.rpcIdentity()
	var conn *tls.Conn
	if err == nil {
		conn, err = self.Accept(dialCtx, c)
	}
	if err != nil {
		rec.log.Warn().Err(err).Msg("rejected a connection on the live migration port")
		return
	}
	defer context.AfterFunc(ctx, func() { c.Close() })()
	a, from := new(incomingMigration), bufio.NewReaderSize(conn, messageBytesMax)
	_ = conn.SetReadDeadline(time.Now().Add(replyTimeout))
	if err := readMessage(from, &a.migrationOffer); err != nil {
		return
	}
	_ = conn.SetReadDeadline(time.Time{})
	if err = rec.receiveVM(ctx, a, conn, from); err != nil {
		rec.log.Warn().Err(err).Uint64("id", a.ID).Msg("incoming live migration failed")
		_ = writeMessage(conn, migrationReply{err.Error()})
		return
	}
	_ = writeMessage(conn, migrationReply{})
}

// receiveVM starts QEMU and returns when it has the VM's complete state. The VM stays paused in rec.incoming until
// reconcile activates or discards it.
func (rec *reconciler) receiveVM(ctx context.Context, a *incomingMigration, conn net.Conn, from io.Reader) error {
	o, err := rec.awaitAssignment(ctx, &a.migrationOffer)
	if err != nil {
		return err
	}
	ours, theirs, err := qemu.SocketPair()
	if err != nil {
		return err
	}
	defer ours.Close()
	defer theirs.Close()
	a.name, a.stream = o.spec.Name, theirs
	if err := rec.startIncoming(ctx, a, o); err != nil {
		return err
	}
	theirs.Close()
	if err = writeMessage(conn, migrationReply{}); err == nil {
		go func() {
			_, _ = io.Copy(ours, from)
			ours.Close()
		}()
		err = a.guest.(migratable).Receive(ctx)
	}
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	if rec.incoming[a.ID] != a {
		return errors.New("the migration was canceled")
	}
	if err != nil {
		return errors.Join(err, rec.discardIncoming(a))
	}
	a.complete = true
	return nil
}

// awaitAssignment waits until this host's daemon announces the offered migration. The source may learn of a migration
// slightly earlier than the destination.
func (rec *reconciler) awaitAssignment(ctx context.Context, p *migrationOffer) (*assignment, error) {
	for deadline := time.Now().Add(replyTimeout); time.Now().Before(deadline) && ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		if d := rec.desired.Load(); d != nil {
			if o := findIncoming(d, p.ID, p.Ordered); o != nil {
				return o, nil
			}
		}
	}
	return nil, errors.New("the destination does not expect this VM")
}

// findIncoming returns the assignment of the expected migration with the given VM ID and command number, or nil.
func findIncoming(d *publish.HostedDocument, id, ordered uint64) *assignment {
	for i := range d.Coming {
		c := &d.Coming[i]
		for j := range c.Machines {
			if m := &c.Machines[j]; m.ID == id && m.Ordered == ordered && m.Moving && d.Valid {
				return &assignment{c, m, d.Stay}
			}
		}
	}
	return nil
}

// startIncoming starts the QEMU process for an incoming migration.
func (rec *reconciler) startIncoming(ctx context.Context, a *incomingMigration, o *assignment) error {
	driver, ok := rec.driver.(migrationDriver)
	if !ok {
		return errors.New("the destination does not support live migration")
	}
	if err := rec.registerIncoming(a); err != nil {
		return err
	}
	vmDir := vmDirPath(rec.dir, o.spec.Name, o.spec.ID)
	err := makeDir(vmDir)
	guest := runningVM(nil)
	if err == nil {
		guest, err = driver.Receive(ctx, vmDir, o, a)
	}
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	a.guest = guest
	if err != nil {
		delete(rec.incoming, a.ID)
	}
	return err
}

// registerIncoming records an incoming migration, and discards any earlier attempt for the same VM.
func (rec *reconciler) registerIncoming(a *incomingMigration) error {
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	if before := rec.incoming[a.ID]; before != nil {
		if err := rec.discardIncoming(before); err != nil {
			return err
		}
	}
	rec.incoming[a.ID] = a
	return nil
}

// discardIncoming kills the QEMU process of an incoming migration and discards its directory. The caller must hold
// incomingMu.
func (rec *reconciler) discardIncoming(a *incomingMigration) error {
	if a.guest == nil {
		return fmt.Errorf("the destination is still starting %s for an earlier migration", a.name)
	}
	if err := a.guest.Kill(); err != nil {
		return err
	}
	delete(rec.incoming, a.ID)
	return discardVMDir(vmDirPath(rec.dir, a.name, a.ID))
}

// activateIncoming resumes a migrated VM that has been handed over to this host. It does nothing if there is no
// incoming migration for the VM. If the source failed before it reported the transfer, the VM may have resumed there
// and written to its disk. In that case the received state is discarded, so that the VM boots instead.
func (rec *reconciler) activateIncoming(ctx context.Context, m *vm, o *assignment) error {
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	a := rec.incoming[o.spec.ID]
	if a == nil {
		return nil
	}
	if !a.complete || a.Ordered != o.spec.Ordered || o.spec.Disk != "" {
		return rec.discardIncoming(a)
	}
	delete(rec.incoming, a.ID)
	m.guest = a.guest
	m.report.State, m.report.Since, m.report.Starts, m.report.Why = publish.MachineRuns, time.Now(), 1, ""
	rec.watch(ctx, m)
	err := errors.Join(m.useToken(o), rec.driver.Fence(o), rec.driver.(migrationDriver).Plug(a.ID))
	if err == nil {
		err = a.guest.(migratable).Resume(ctx)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("resume %s after its migration: %w", o.spec.Name, err), m.stop())
	}
	rec.log.Info().Str("machine", o.spec.Name).Msg("VM resumed after live migration from another host")
	return nil
}

// discardCanceled discards the incoming migrations that the daemon no longer announces.
func (rec *reconciler) discardCanceled(desired *publish.HostedDocument) error {
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	var err error
	for id, a := range rec.incoming {
		if a.guest != nil && findIncoming(desired, id, a.Ordered) == nil {
			err = errors.Join(err, rec.discardIncoming(a))
		}
	}
	return err
}
