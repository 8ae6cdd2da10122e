package control

import (
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// Driver performs the effects that the steps of a Host request. The daemon and the simulators implement it.
type Driver interface {
	// Write starts writing a record to disk. Written blocks until all records are on disk.
	Write(*record.InstanceRecord)
	Written() error

	// Hold gives the data plane the rosters of one place.
	Hold(protocol.PlaceRosters) error
	// Operate applies an operation to a register and its tally.
	Operate(rules.Operation) error
	// Send sends frames through the data plane.
	Send([]rules.Outgoing) error
	// Message sends a message to another daemon.
	Message(protocol.Envelope) error
	// SendTCPProbes starts TCP probes. The driver reports their results in HostInput.Answered.
	SendTCPProbes(addresses []string) error

	// Publish makes the rest of the output, such as views and events, visible to programs and operators.
	Publish(*protocol.HostOutput) error
}

// Carry performs the effects of a step, in the order that the driver's contract requires. It removes each completed
// effect from out, so after an error the caller can call Carry again to continue.
func Carry(out *protocol.HostOutput, by Driver) error {
	if out.Record != nil {
		by.Write(out.Record)
		out.Record = nil
	}
	if out.RecordFirst {
		if err := by.Written(); err != nil {
			return err
		}
		out.RecordFirst = false
	}
	if err := drainEach(&out.Rosters, by.Hold); err != nil {
		return err
	}
	if err := drainEach(&out.Operations, by.Operate); err != nil {
		return err
	}
	if err := drainAll(&out.Frames, by.Send); err != nil {
		return err
	}
	if err := drainEach(&out.Messages, by.Message); err != nil {
		return err
	}
	if err := drainAll(&out.TCPProbes, by.SendTCPProbes); err != nil {
		return err
	}
	return by.Publish(out)
}

// drainEach calls do for each element of a list, and removes the elements for which it succeeds. It stops at the first
// error.
func drainEach[T any](list *[]T, do func(T) error) error {
	for ; len(*list) > 0; *list = (*list)[1:] {
		if err := do((*list)[0]); err != nil {
			return err
		}
	}
	return nil
}

// drainAll calls do once with the whole list, unless the list is empty, and clears the list if do succeeds.
func drainAll[T any](list *[]T, do func([]T) error) error {
	if len(*list) == 0 {
		return nil
	}
	if err := do(*list); err != nil {
		return err
	}
	*list = nil
	return nil
}
