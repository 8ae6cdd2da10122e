package vmd

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"rollcall/cmd/internal/vmd/qemu"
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
	Receive(ctx context.Context, vmDir string, a *assignment, from *incomingMigration) (runningVM, error)
	// Plug attaches the tap device of such a VM to the bridge.
	Plug(id uint64) error
	// Accelerator returns the accelerator with which this host runs the VM.
	Accelerator(ctx context.Context, a *assignment) (qemu.Accelerator, error)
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
	CPU         *guestCPU        `json:"cpu,omitempty"` // CPU is nil if the source runs release 06af87a.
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
