// Package wire encodes, decodes and signs frames, and derives their keys. bpf/packet/wire.h defines the same format for
// the BPF programs.
//
// This package is not supported for other programs, so it can change in any release.
package wire

import (
	"encoding/binary"
	"unsafe"

	"rollcall/control/rules"
)

// FrameLen is the length of every frame, in bytes.
const FrameLen = 288

const magic = 0x52434c31 // "RCL1"

// The offsets of the fields that are accessed without decoding the frame. The tag covers every byte except its own.
const (
	AtVersion = 4
	AtKind    = 5
	AtTag     = 8
	AtTo      = 32
	AtKey     = 34
)

// AppendFrame appends the wire encoding of f to b, signed with the key in slot f.Key.
func AppendFrame(b []byte, f *rules.Frame, keys *Keys) []byte {
	var w [FrameLen]byte
	binary.BigEndian.PutUint32(w[:], magic)
	w[AtVersion] = rules.WireVersion
	(&codec{bytes: &w, write: true}).frame(f)
	keys.Seal(&w)
	return append(b, w[:]...)
}

// ParseFrame verifies and decodes a frame. It checks the length, the magic and version, the kind, the key and the tag,
// in that order. It returns the reason for the first check that fails, or ReasonNone. A wrong magic counts as a wrong
// version. The caller must then check the cluster, instance, group and slot.
func ParseFrame(b []byte, keys *Keys) (f rules.Frame, why rules.Reason) {
	if len(b) != FrameLen {
		return f, rules.ReasonBadLength
	}
	if binary.BigEndian.Uint32(b) != magic || b[AtVersion] != rules.WireVersion {
		return f, rules.ReasonBadVersion
	}
	if kind := rules.Kind(b[AtKind]); kind < rules.KindHeartbeat || kind > rules.KindHandOver {
		return f, rules.ReasonBadKind
	}
	if !keys.Has(b[AtKey]) {
		return f, rules.ReasonUnknownKey
	}
	if !hasValidTag(b, keys) {
		return f, rules.ReasonBadTag
	}
	(&codec{bytes: (*[FrameLen]byte)(b)}).frame(&f)
	return f, rules.ReasonNone
}

// Addressee returns the destination slot of an encoded frame, or rules.ToAll.
func Addressee(frame []byte) uint16 { return binary.BigEndian.Uint16(frame[AtTo:]) }

// IsAsk reports whether frames of this kind are requests, which carry an Ask. All other frames carry a Reply.
func IsAsk(k rules.Kind) bool {
	switch k {
	case rules.KindHeartbeat, rules.KindPrepare, rules.KindProbe, rules.KindHandOver:
		return true
	}
	return false
}

// hasValidTag reports whether the frame's tag matches the key in the frame's key slot.
func hasValidTag(b []byte, keys *Keys) bool {
	w := [FrameLen]byte(b)
	tag := binary.BigEndian.Uint64(w[AtTag:])
	binary.BigEndian.PutUint64(w[AtTag:], 0)
	return keys.tag(w[AtKey], &w) == tag
}

// codec visits the fields of a frame in wire order, and either writes or reads each one.
type codec struct {
	bytes *[FrameLen]byte
	at    int // the offset of the next field
	write bool
}

func (w *codec) skip(bytes int) { w.at += bytes }

// number writes or reads the next field as a big-endian integer.
func number[T ~uint8 | ~uint16 | ~uint32 | ~uint64](w *codec, v *T) {
	size := int(unsafe.Sizeof(*v))
	b := w.bytes[w.at:][:size]
	w.at += size
	switch {
	case size == 8 && w.write:
		binary.BigEndian.PutUint64(b, uint64(*v))
	case size == 8:
		*v = T(binary.BigEndian.Uint64(b))
	case size == 4 && w.write:
		binary.BigEndian.PutUint32(b, uint32(*v))
	case size == 4:
		*v = T(binary.BigEndian.Uint32(b))
	case size == 2 && w.write:
		binary.BigEndian.PutUint16(b, uint16(*v))
	case size == 2:
		*v = T(binary.BigEndian.Uint16(b))
	case w.write:
		b[0] = uint8(*v)
	default:
		*v = T(b[0])
	}
}

func (w *codec) bitmap(m *rules.Bitmap) {
	for i := range m {
		number(w, &m[i])
	}
}

// frame visits the fields of struct rc_frame in bpf/packet/wire.h.
func (w *codec) frame(f *rules.Frame) {
	w.skip(AtKind)
	number(w, &f.Kind)
	number(w, &f.Level)
	number(w, &f.Flags)
	w.skip(8) // the tag
	number(w, &f.Cluster)
	number(w, &f.Instance)
	number(w, &f.Group)
	number(w, &f.From)
	number(w, &f.To)
	number(w, &f.Key)
	w.skip(1)
	number(w, &f.Via)
	w.skip(2)
	number(w, &f.Ballot)
	number(w, &f.Round)
	number(w, &f.Sent)
	if IsAsk(f.Kind) {
		w.ask(&f.Ask, f.Kind == rules.KindHeartbeat)
	} else {
		w.reply(&f.Reply)
	}
}

func (w *codec) ask(a *rules.Ask, heartbeat bool) {
	number(w, &a.Seq)
	number(w, &a.Committed)
	number(w, &a.Digest)
	number(w, &a.Roster)
	number(w, &a.Epoch)
	if heartbeat {
		number(w, &a.EpochDigest)
	} else {
		number(w, &a.Prior)
	}
	number(w, &a.IntervalUS)
	number(w, &a.Rounds)
	w.skip(2)
	number(w, &a.LeaseUS)
	number(w, &a.UpperUS)
	w.bitmap(&a.New)
	w.bitmap(&a.Old)
	w.bitmap(&a.Heard1)
	w.bitmap(&a.Heard2)
	w.bitmap(&a.Stale)
}

func (w *codec) reply(r *rules.Reply) {
	number(w, &r.Incarnation)
	number(w, &r.Promised)
	number(w, &r.Accepted.Ballot)
	number(w, &r.Accepted.Seq)
	number(w, &r.Accepted.Digest)
	number(w, &r.Accepted.Roster)
	w.bitmap(&r.Accepted.New)
	w.bitmap(&r.Accepted.Old)
	number(w, &r.Committed)
	number(w, &r.Roster)
	number(w, &r.SilenceUS)
	number(w, &r.DaemonAgeMS)
	number(w, &r.Health)
	number(w, &r.WireMin)
	number(w, &r.WireMax)
	number(w, &r.Below.Generation)
	number(w, &r.Below.Group)
	number(w, &r.Below.Seq)
	number(w, &r.Below.Digest)
	w.bitmap(&r.Below.Members)
	for i := range r.Keys {
		number(w, &r.Keys[i])
	}
}
