package protocol

// InFirstForm returns the message without the fields that releases 0.1 and 0.2 do not know. It returns false
// if the message has no FoundState, and so needs no conversion, or if it proposes a generation after the first, for
// which those releases cannot vote.
func (m *Message) InFirstForm() (Message, bool) {
	if m.State == nil || m.Kind == MessagePropose && m.Version > 1 {
		return Message{}, false
	}
	first, state := *m, *m.State
	state.Lost, state.Record = false, m.State.Record.InFirstForm()
	first.State = &state
	return first, true
}
