package wire

import (
	"encoding/binary"

	"rollcall/control/rules"
)

// PaddedLenMax is the greatest length of a ping or its reply including the padding, in bytes. It fills the jumbo frames
// of common switches.
const PaddedLenMax = 9216

// The offsets of the fields that identify a ping, besides its kind.
const (
	AtFlags    = 7
	atInstance = 24
)

// IsPingOrReply reports whether b starts with a ping or the reply to one. It does not check the signature.
func IsPingOrReply(b []byte) bool {
	if len(b) < FrameLen || rules.Flags(b[AtFlags]) != rules.FlagPing {
		return false
	}
	f := rules.Frame{Kind: rules.Kind(b[AtKind]), Flags: rules.FlagPing, Instance: binary.BigEndian.Uint32(b[atInstance:])}
	return f.IsPing() || f.IsPingReply()
}

// CutPadding splits the payload of a packet into a frame and its padding. If the payload may not have padding or is too
// long, CutPadding returns all of it as the frame, which ParseFrame then rejects.
func CutPadding(payload []byte) (frame, padding []byte) {
	if len(payload) <= FrameLen || len(payload) > PaddedLenMax || !IsPingOrReply(payload) {
		return payload, nil
	}
	return payload[:FrameLen], payload[FrameLen:]
}
