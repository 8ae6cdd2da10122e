package control

// Driver carries out what the steps of a Host decide: the daemon does, and simulators.
type Driver interface {
	// Write begins to write a record, and Written returns when all of them are on disk.
	Write(*InstanceRecord)
	Written() error

	Hold(PlaceRosters) error
	Command(Command) error
	Send([]Outgoing) error
	Message(Envelope) error
	Knock(addresses []string) error

	// Publish has programs and people see what is new: all that the output has beside what was carried out.
	Publish(*HostOutput) error
}

// Carry carries out what a step decided, in the order of the driver's contract. What is done is taken out of it.
// So where an error ends it, the same call goes on with what is left.
func Carry(out *HostOutput, by Driver) error {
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
	if err := each(&out.Rosters, by.Hold); err != nil {
		return err
	}
	if err := each(&out.Commands, by.Command); err != nil {
		return err
	}
	if err := all(&out.Frames, by.Send); err != nil {
		return err
	}
	if err := each(&out.Messages, by.Message); err != nil {
		return err
	}
	if err := all(&out.Knocks, by.Knock); err != nil {
		return err
	}
	return by.Publish(out)
}

// each takes one after the other out of a list.
func each[T any](list *[]T, do func(T) error) error {
	for ; len(*list) > 0; *list = (*list)[1:] {
		if err := do((*list)[0]); err != nil {
			return err
		}
	}
	return nil
}

// all takes a list at once, unless it is empty.
func all[T any](list *[]T, do func([]T) error) error {
	if len(*list) == 0 {
		return nil
	}
	if err := do(*list); err != nil {
		return err
	}
	*list = nil
	return nil
}
