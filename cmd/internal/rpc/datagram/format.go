package datagram

import (
	"encoding/binary"
	"reflect"

	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// kind is the first byte of a plaintext. The values are part of the wire format.
type kind uint8

const (
	kindHello   kind = 1 // asks for a welcome, and is padded to plaintextMax
	kindWelcome kind = 2 // reveals the sender's session
	kindEpoch   kind = 3 // carries a protocol.MessageGroupState
)

// plaintext is the decoded content of a datagram.
type plaintext struct {
	kind     kind
	sender   string            // sender is the name of the sending node.
	answered uint64            // answered is the counter of the datagram that a welcome answers.
	epoch    *protocol.Message // epoch is nil for other kinds.
}

func encodeHello(from string) []byte {
	b := appendText([]byte{byte(kindHello)}, from)
	return append(b, make([]byte, plaintextMax-len(b))...)
}

func encodeWelcome(from string, answered uint64) []byte {
	return binary.BigEndian.AppendUint64(appendText([]byte{byte(kindWelcome)}, from), answered)
}

// isEpoch reports whether a message carries the state of a group above level 0.
func isEpoch(m *protocol.Message) bool { return m.Kind == protocol.MessageGroupState && m.Level > 0 }

// leaverLen is the length of an encoded protocol.Leaver in bytes.
const leaverLen = 2 + 2 + 8

// encodeEpoch returns the plaintext for an epoch. It returns nil if the message is too large, or uses a field that the
// format lacks. The format omits the sender's rails, which its receivers know from their rosters.
func encodeEpoch(m *protocol.Message) []byte {
	c, rest := m.GroupState, *m
	rest.Kind, rest.Cluster, rest.Level, rest.Group, rest.From, rest.Instance = "", "", 0, 0, rules.Peer{}, 0
	rest.GroupState, rest.Left, rest.Identity, rest.Running = nil, nil, 0, false
	if c.Parts != 1 || len(c.Body)+leaverLen*len(m.Left) > plaintextMax || !reflect.ValueOf(rest).IsZero() {
		return nil
	}
	be, running := binary.BigEndian, byte(0)
	if m.Running {
		running = 1
	}
	b := appendText(append(make([]byte, 0, plaintextMax), byte(kindEpoch)), m.From.Name)
	b = be.AppendUint64(appendText(b, m.From.RPC), m.From.Incarnation)
	b = be.AppendUint32(be.AppendUint64(b, uint64(m.Identity)), m.Instance)
	b = be.AppendUint16(append(b, running, m.Level), m.Group)
	b = be.AppendUint16(appendText(be.AppendUint64(b, c.Seq), c.Root), uint16(c.Table))
	b = be.AppendUint16(b, uint16(len(m.Left)))
	for _, l := range m.Left {
		b = be.AppendUint64(be.AppendUint16(be.AppendUint16(b, l.Group), l.Slot), l.Incarnation)
	}
	if b = append(b, c.Body...); len(b) > plaintextMax {
		return nil
	}
	return b
}

func appendText(b []byte, text string) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(text))), text...)
}

// decode parses and validates a plaintext. An epoch in the result refers to the bytes of b.
func decode(b []byte, cluster string) (p plaintext, ok bool) {
	r := reader{rest: b}
	p.kind, p.sender = kind(r.number(1)), r.text()
	switch p.kind {
	case kindHello:
		ok = len(b) == plaintextMax
	case kindWelcome:
		p.answered = r.number(8)
		ok = len(r.rest) == 0
	case kindEpoch:
		p.epoch = r.epoch(cluster, p.sender)
		ok = isEpoch(p.epoch) && p.epoch.Validate() == nil
	}
	return p, ok && !r.isMalformed
}

// reader reads the fields of a plaintext. After the end, it returns zero values and sets isMalformed.
type reader struct {
	rest        []byte
	isMalformed bool
}

func (r *reader) take(n uint64) (b []byte) {
	if n > uint64(len(r.rest)) {
		r.rest, r.isMalformed = nil, true
		return nil
	}
	b, r.rest = r.rest[:n], r.rest[n:]
	return b
}

// number reads a big-endian number of the given length in bytes.
func (r *reader) number(length uint64) (n uint64) {
	for _, b := range r.take(length) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (r *reader) text() string { return string(r.take(r.number(2))) }

// epoch reads the fields that encodeEpoch writes after the sender's name.
func (r *reader) epoch(cluster, from string) *protocol.Message {
	m := &protocol.Message{Kind: protocol.MessageGroupState, Cluster: cluster}
	m.From = rules.Peer{Name: from, RPC: r.text(), Incarnation: r.number(8)}
	m.Identity, m.Instance = record.Identity(r.number(8)), uint32(r.number(4))
	m.Running, m.Level, m.Group = r.number(1) != 0, uint8(r.number(1)), uint16(r.number(2))
	m.GroupState = &protocol.GroupState{Parts: 1, Seq: r.number(8), Root: r.text(), Table: int(r.number(2))}
	for left := r.number(2); left > 0 && !r.isMalformed; left-- {
		m.Left = append(m.Left, protocol.Leaver{Group: uint16(r.number(2)), Slot: uint16(r.number(2)), Incarnation: r.number(8)})
	}
	m.GroupState.Body = r.rest
	return m
}
