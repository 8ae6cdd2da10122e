package protocol

// InFirstForm is the message without what the first releases do not know. It reports whether there is any such form:
// they cannot vote for a generation after the first, and take any other message as it is.
func (m *Message) InFirstForm() (Message, bool) {
	if m.State == nil || m.Kind == MessagePropose && m.Version > 1 {
		return Message{}, false
	}
	first, state := *m, *m.State
	state.Lost, state.Record = false, m.State.Record.InFirstForm()
	first.State = &state
	return first, true
}
