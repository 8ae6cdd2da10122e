package virtual

// NotNamed is the value of Command.Why with which a host reports that its configuration no longer lists it as a VM
// host. The leader accepts such a CommandAway only if its own configuration agrees, because configurations differ while
// a new one is being rolled out.
//
// NotNamed is an enumerated value of the wire format, although it looks like a message. Leaders compare it
// literally and store it in the table, so it must never be reworded. Failure.Reason returns the text to display.
const NotNamed = "it is not among the hosts of [virtual] any more"

// HostIsUnlisted reports whether o says that its host is no longer configured to run VMs.
func (o *Command) HostIsUnlisted() bool { return o.Why == NotNamed }

// Reason returns the cause of the failure as a text for operators.
func (f *Failure) Reason() string {
	if f.Why == NotNamed {
		return "the [virtual] section of its configuration no longer lists it as a host"
	}
	return f.Why
}
