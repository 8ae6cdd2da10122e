package vmd

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/view/publish"
)

// A live migration uses a TLS connection between the rollcall-vmd processes of the two hosts. The destination answers
// each of the source's steps with a migrationReply:
//
//  1. The source sends a migrationOffer. The destination starts QEMU.
//  2. The source sends QEMU's migration stream, in HTTP's chunked encoding. The guest is then paused on both hosts.
//  3. The source sends a migrationCommit. The destination asks the cluster for the VM, and answers once the guest runs.
//
// From the end of step 2, only the cluster's VM table decides which copy continues (see handover.go in package
// virtual). The source's kernel answers heartbeats for the paused guest meanwhile.
//
// This file has the messages. migration_send.go and migration_receive.go exchange them. migration_source.go and
// migration_destination.go follow the table, migration_reconcile.go connects them to the reconciler, and
// migration_record.go lets the next rollcall-vmd continue.

// migrationDriver is implemented by a driver that supports live migration.
type migrationDriver interface {
	// Receive starts a paused VM that waits for an incoming migration. Its tap device is not attached to the bridge.
	Receive(ctx context.Context, vmDir string, a *assignment, from *incomingMigration) (runningVM, error)
	Plug(id uint64) error   // Plug attaches the tap device of a VM to the bridge.
	Unplug(id uint64) error // Unplug detaches it.
}

// migratable is implemented by a runningVM that supports live migration. See qemu.Machine for the methods.
type migratable interface {
	runningVM
	Hardware(ctx context.Context) (qemu.Hardware, error)
	CPUFeatures(ctx context.Context) ([]string, error)
	IsPaused(ctx context.Context) (bool, error)
	Send(ctx context.Context, to io.Writer, report func(qemu.Progress)) error
	Abort(ctx context.Context) (finished bool, err error)
	Receive(ctx context.Context) error
	SetConsoleOutput(output []byte) error
	Continue(ctx context.Context, paused bool) error
}

// migrationOffer describes the VM that the source is about to send.
type migrationOffer struct {
	ID      uint64 `json:"id"`
	Ordered uint64 `json:"ordered"` // Ordered identifies the migration, as in publish.VirtualMachine.
	qemu.Hardware
	CPU guestCPU `json:"cpu"`
	// Commits promises a migrationCommit. It is always set, because a host of release 0.8 would otherwise skip step 3.
	Commits bool `json:"commits,omitempty"`
}

// migrationReply is the destination's answer to each step.
type migrationReply struct {
	Why string `json:"why,omitempty"` // Why is the reason for a refusal or failure. It is empty on success.
	// Canceled is set together with Why if the table has ended the migration, so that the destination is not at fault.
	Canceled bool `json:"canceled,omitempty"`
	// Commits is set in the answer that accepts an offer. See migrationOffer.Commits.
	Commits bool `json:"commits,omitempty"`
}

// migrationCommit confirms that the source's copy is paused and will not resume unless the table says so. It also
// carries the state of the VM that is not part of QEMU's stream.
type migrationCommit struct {
	Paused      bool   `json:"paused,omitempty"`       // Paused is set if the guest must stay paused.
	ConsoleUsed bool   `json:"console_used,omitempty"` // ConsoleUsed keeps releases up to 0.8 from publishing Console.
	Console     []byte `json:"console,omitempty"`      // Console is the recent console output.
	// Progress holds the final figures of the transfer.
	Progress publish.Migration `json:"progress"`
}

// errNoCommit refuses a migration in which the other host would skip step 3.
var errNoCommit = &migrationError{
	errors.New("the two hosts did not agree on a handover: upgrade both to release 0.8 or later"), publish.MigrationRefused,
}

// messageBytesMax leaves room for the console output in a migrationCommit.
const messageBytesMax = 256 << 10

// These are the deadlines of the steps. Package qemu has those of the stream.
const (
	replyTimeout = 10 * time.Second // replyTimeout limits the wait for the other host to connect or answer.
	// readyTimeout limits the wait for the destination to start QEMU, which may include a test boot with KVM.
	readyTimeout = time.Minute
	// stallTimeout is how long the stream may make no progress.
	stallTimeout = 30 * time.Second
	// handoverTimeout is how long the source waits for the guest to run on the destination. It then asks the cluster to
	// cancel the migration.
	handoverTimeout = 30 * time.Second
)

// reportInterval is the time between two reports to rollcalld while a migration is in progress.
const reportInterval = 250 * time.Millisecond

// migrationError is a failure of a migration whose cause is known.
type migrationError struct {
	error
	cause publish.MigrationCause
}

func (e *migrationError) Unwrap() error { return e.error }

// causeOf classifies an error on the source of a migration.
func causeOf(err error) publish.MigrationCause {
	known, isKnown := errors.AsType[*migrationError](err)
	switch {
	case isKnown:
		return known.cause
	case errors.Is(err, qemu.ErrNotConverging):
		return publish.MigrationNotConverging
	case errors.Is(err, qemu.ErrDeadline):
		return publish.MigrationTimedOut
	}
	return publish.MigrationSourceFailed
}

// connectionError returns the migrationError for an error of the connection, or nil if err is nil.
func connectionError(err error) error {
	if err == nil {
		return nil
	}
	return &migrationError{fmt.Errorf("the connection between the hosts failed: %w", err), publish.MigrationConnectionFailed}
}

// stallGuard is a writer that fails if a write to the connection takes longer than stallTimeout.
type stallGuard struct{ conn net.Conn }

func (g stallGuard) Write(b []byte) (int, error) {
	_ = g.conn.SetWriteDeadline(time.Now().Add(stallTimeout))
	n, err := g.conn.Write(b)
	return n, connectionError(err)
}

// writeMessage writes one line of JSON.
func writeMessage(to net.Conn, message any) error {
	line, err := json.Marshal(message)
	if err == nil {
		_ = to.SetWriteDeadline(time.Now().Add(replyTimeout))
		_, err = to.Write(append(line, '\n'))
	}
	return connectionError(err)
}

// readMessage reads one line of JSON, and leaves any data after it in the reader.
func readMessage(from *bufio.Reader, message any) error {
	line, err := from.ReadSlice('\n')
	if err == nil {
		err = json.Unmarshal(line, message)
	}
	return connectionError(err)
}

// readReply reads a migrationReply. It returns a negative reply as an error with the given cause.
func readReply(from *bufio.Reader, cause publish.MigrationCause) (r migrationReply, err error) {
	switch err = readMessage(from, &r); {
	case err == nil && r.Canceled:
		err = errCanceled
	case err == nil && r.Why != "":
		err = &migrationError{errors.New(r.Why), cause}
	}
	return r, err
}
