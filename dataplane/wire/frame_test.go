package wire_test

import (
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"rollcall/control/rules"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
)

// These vectors were computed with an independent implementation of SipHash-2-4 and HKDF. Each line has 32 bytes.
const heartbeatHex = `
52434c310101000040c0a019ef545fe411223344556677880000000301020007
ffff0000000000000001000000090007000000000000002a0000011f71fb04cb
00000000000000050000000000000004feedfacecafebeef0000000000abcdef
000000000000000500000000000000000000271000050000000088b8ffffffff
0000000000000006000000000000000100000000000000008000000000000000
000000000000000e000000000000000000000000000000000000000000000000
0000000000000002000000000000000000000000000000000000000000000000
0000000000000004000000000000000000000000000000000000000000000000
0000000000000008000000000000000000000000000000000000000000000000`

const replyHex = `
52434c3101020100630132b6c29d6f5f1122334455667788000000030102000c
00070100000000000001000000090007000000000000002a0000011f71fb04cb
0123456789abcdef000100000009000700010000000900070000000000000005
feedfacecafebeef0000000000abcdef00000000000000060000000000000001
00000000000000008000000000000000000000000000000e0000000000000000
0000000000000000000000000000000000000000000000040000000000abcdef
000027170000000c000101010002000c000000000000004d0000000000000099
0000000000000001000000000000000000000000000000000000000000000100
0000000000000000000000000000000000000000000000000000000000000000`

const (
	derivedHex = "1b1a955bc0261aeff62edf8da8c358dc"
	tofuID     = 0x0ef5f5f2f6da3f5d
)

// reportPadding lets cmp compare a Report despite its unexported padding.
var reportPadding = cmp.AllowUnexported(rules.Report{})

var vectors = []struct {
	name  string
	frame func() rules.Frame
	key   uint8
	hex   string
}{
	{"beat", planetest.Heartbeat, 0, heartbeatHex},
	{"echo", planetest.Reply, 1, replyHex},
}

func TestFrameVectors(t *testing.T) {
	for _, v := range vectors {
		t.Run(v.name, func(t *testing.T) {
			want, err := hex.DecodeString(strings.Join(strings.Fields(v.hex), ""))
			if err != nil {
				t.Fatal(err)
			}
			f, keys := v.frame(), planetest.Keys()
			f.Key = v.key
			if diff := cmp.Diff(rows(want), rows(wire.AppendFrame(nil, &f, keys))); diff != "" {
				t.Errorf("signed frame (-want +got):\n%s", diff)
			}
			got, why := wire.ParseFrame(want, planetest.Keys())
			if why != rules.ReasonNone {
				t.Fatalf("parse: %v", why)
			}
			if diff := cmp.Diff(f, got, reportPadding); diff != "" {
				t.Errorf("parsed frame (-want +got):\n%s", diff)
			}
		})
	}
}

// rows formats bytes like the vectors, to make diffs readable.
func rows(b []byte) (s []string) {
	for i := 0; i < len(b); i += 32 {
		s = append(s, fmt.Sprintf("%3d %x", i, b[i:min(i+32, len(b))]))
	}
	return s
}

func drawBitmap(t *rapid.T, name string) (b rules.Bitmap) {
	for i := range b {
		b[i] = rapid.Uint64().Draw(t, name)
	}
	return b
}

func drawFrame(t *rapid.T) rules.Frame {
	u64 := func(name string) uint64 { return rapid.Uint64().Draw(t, name) }
	u32 := func(name string) uint32 { return rapid.Uint32().Draw(t, name) }
	u16 := func(name string) uint16 { return rapid.Uint16().Draw(t, name) }
	u8 := func(name string) uint8 { return rapid.Uint8().Draw(t, name) }
	f := rules.Frame{
		Kind:  rules.Kind(rapid.Uint8Range(uint8(rules.KindHeartbeat), uint8(rules.KindHandOver)).Draw(t, "kind")),
		Level: u8("level"), Flags: rules.Flags(u8("flags")),
		Key:     rapid.Uint8Range(0, wire.KeySlots-1).Draw(t, "key"),
		Cluster: u64("cluster"), Instance: u32("instance"), Group: u16("group"), From: u16("from"), To: u16("to"),
		Ballot: rules.Ballot(u64("ballot")), Round: u64("round"), Sent: rules.Time(u64("sent")),
	}
	if wire.IsAsk(f.Kind) {
		f.Ask = rules.Ask{
			Seq: u64("seq"), Committed: u64("committed"), Digest: u64("digest"), Roster: u64("roster"), Epoch: u64("epoch"),
			IntervalUS: u32("interval"), Rounds: u16("rounds"), LeaseUS: u32("lease"), UpperUS: u32("upper"),
			New: drawBitmap(t, "new"), Old: drawBitmap(t, "old"), Heard1: drawBitmap(t, "heard1"),
			Heard2: drawBitmap(t, "heard2"), Stale: drawBitmap(t, "stale"),
		}
		if f.Kind == rules.KindHeartbeat {
			f.Ask.EpochDigest = u64("epoch digest")
		} else {
			f.Ask.Prior = rules.Ballot(u64("prior"))
		}
		return f
	}
	f.Reply = rules.Reply{
		Incarnation: u64("incarnation"), Promised: rules.Ballot(u64("promised")),
		Accepted: rules.Proposal{
			Ballot: rules.Ballot(u64("accepted ballot")), Seq: u64("accepted seq"), Digest: u64("accepted digest"), Roster: u64("accepted roster"),
			New: drawBitmap(t, "accepted new"), Old: drawBitmap(t, "accepted old"),
		},
		Committed: u64("committed"), Roster: u64("roster"), SilenceUS: u32("silence"), DaemonAgeMS: u32("age"), Health: u16("health"),
		WireMin: u8("min"), WireMax: u8("max"),
		Keys: rules.KeyIDs{u32("key id"), u32("key id")},
		Below: rules.Report{
			Seq: u64("below seq"), Digest: u64("below digest"), Members: drawBitmap(t, "below members"),
			Generation: u16("generation"), Group: u16("below group"),
		},
	}
	return f
}

func TestFrameRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		keys := planetest.Keys()
		f := drawFrame(t)
		b := wire.AppendFrame([]byte("before"), &f, keys)
		if len(b) != len("before")+wire.FrameLen {
			t.Fatalf("%d bytes appended", len(b)-len("before"))
		}
		got, why := wire.ParseFrame(b[len("before"):], keys)
		if why != rules.ReasonNone {
			t.Fatalf("parse: %v", why)
		}
		if diff := cmp.Diff(f, got, reportPadding); diff != "" {
			t.Fatalf("frame (-want +got):\n%s", diff)
		}
	})
}

// TestEveryBitIsSigned checks that flipping any single bit of a frame is detected.
func TestEveryBitIsSigned(t *testing.T) {
	for _, v := range vectors {
		f, keys := v.frame(), planetest.Keys()
		good := wire.AppendFrame(nil, &f, keys)
		for bit := range 8 * wire.FrameLen {
			b := append([]byte(nil), good...)
			b[bit/8] ^= 1 << (bit % 8)
			want := rules.ReasonBadTag
			switch at := bit / 8; {
			case at < wire.AtKind:
				want = rules.ReasonBadVersion
			case at == wire.AtKey && b[at] >= wire.KeySlots:
				want = rules.ReasonUnknownKey
			case at == wire.AtKind && (b[at] == 0 || b[at] > byte(rules.KindHandOver)):
				want = rules.ReasonBadKind
			}
			got, why := wire.ParseFrame(b, keys)
			if why != want {
				t.Errorf("%s with bit %d of byte %d flipped: %v, want %v", v.name, bit%8, bit/8, why, want)
			}
			if got != (rules.Frame{}) {
				t.Errorf("%s with byte %d changed: ParseFrame returned a partial frame", v.name, bit/8)
			}
		}
	}
}

func TestFrameOfWrongLengthIsRejected(t *testing.T) {
	f, keys := planetest.Heartbeat(), planetest.Keys()
	good := wire.AppendFrame(nil, &f, keys)
	long := append(good[:wire.FrameLen:wire.FrameLen], make([]byte, 2*wire.FrameLen)...)
	for n := range len(long) {
		want := rules.ReasonBadLength
		if n == wire.FrameLen {
			want = rules.ReasonNone
		}
		if _, why := wire.ParseFrame(long[:n], keys); why != want {
			t.Errorf("%d bytes: %v, want %v", n, why, want)
		}
	}
}

func TestFirstFailedCheckIsReported(t *testing.T) {
	f, keys := planetest.Heartbeat(), planetest.Keys()
	b := wire.AppendFrame(nil, &f, keys)
	b[wire.AtTag] ^= 1
	for _, step := range []struct {
		corrupt func()
		want    rules.Reason
	}{
		{func() {}, rules.ReasonBadTag},
		{func() { b[wire.AtKey] = wire.KeySlots }, rules.ReasonUnknownKey},
		{func() { b[wire.AtKind] = 0 }, rules.ReasonBadKind},
		{func() { b[wire.AtVersion]++ }, rules.ReasonBadVersion},
		{func() { b = b[1:] }, rules.ReasonBadLength},
	} {
		step.corrupt()
		if _, why := wire.ParseFrame(b, keys); why != step.want {
			t.Errorf("got %v, want %v", why, step.want)
		}
	}
}

func TestReservedBytesAreIgnored(t *testing.T) {
	ask, reply, keys := planetest.Heartbeat(), planetest.Reply(), planetest.Keys()
	for _, c := range []struct {
		frame rules.Frame
		zero  [][2]int // the start and end offsets of reserved bytes
	}{
		{ask, [][2]int{{35, 36}, {38, 40}, {118, 120}}},
		{reply, [][2]int{{35, 36}, {38, 40}, {264, wire.FrameLen}}},
	} {
		b := wire.AppendFrame(nil, &c.frame, keys)
		for _, z := range c.zero {
			for at := z[0]; at < z[1]; at++ {
				if b[at] != 0 {
					t.Errorf("kind %d: reserved byte %d is %#x", c.frame.Kind, at, b[at])
				}
				b[at] = 0xff
			}
		}
		planetest.Seal(b, keys)
		got, why := wire.ParseFrame(b, keys)
		if diff := cmp.Diff(c.frame, got, reportPadding); why != rules.ReasonNone || diff != "" {
			t.Errorf("kind %d with reserved bytes set: %v (-want +got):\n%s", c.frame.Kind, why, diff)
		}
	}
}

// FuzzParseFrame parses arbitrary bytes. If seal is true, they are signed first, so that the fuzzer gets past the tag.
// An accepted frame must survive a round trip.
func FuzzParseFrame(f *testing.F) {
	keys := planetest.Keys()
	for _, v := range vectors {
		frame := v.frame()
		b := wire.AppendFrame(nil, &frame, keys)
		f.Add(b, false)
		f.Add(b, true)
		f.Add(b[:len(b)-1], false)
		f.Add(append(b, 0), true)
	}
	f.Add([]byte(nil), true)
	f.Fuzz(func(t *testing.T, b []byte, seal bool) {
		if seal {
			planetest.Seal(b, keys)
		}
		before := string(b)
		got, why := wire.ParseFrame(b, keys)
		if string(b) != before {
			t.Fatal("parsing changed the bytes")
		}
		if why != rules.ReasonNone {
			if got != (rules.Frame{}) {
				t.Fatalf("ParseFrame returned a partial frame with reason %v", why)
			}
			return
		}
		again, why := wire.ParseFrame(wire.AppendFrame(nil, &got, keys), keys)
		if why != rules.ReasonNone || again != got {
			t.Fatalf("round trip failed: %v\n%+v\n%+v", why, got, again)
		}
	})
}

func BenchmarkAppendFrame(b *testing.B) {
	f, keys := planetest.Heartbeat(), planetest.Keys()
	buf := make([]byte, 0, wire.FrameLen)
	b.ReportAllocs()
	for b.Loop() {
		buf = wire.AppendFrame(buf[:0], &f, keys)
	}
}

func BenchmarkParseFrame(b *testing.B) {
	f, keys := planetest.Reply(), planetest.Keys()
	frame := wire.AppendFrame(nil, &f, keys)
	b.ReportAllocs()
	for b.Loop() {
		if _, why := wire.ParseFrame(frame, keys); why != rules.ReasonNone {
			b.Fatal(why)
		}
	}
}

// FuzzCutPadding checks that CutPadding loses no byte, and accepts padding only behind a ping or its reply.
func FuzzCutPadding(f *testing.F) {
	keys := planetest.Keys()
	for _, frame := range []rules.Frame{rules.NewPing(1, 0, 2, 3), {Kind: rules.KindProbe}, {Kind: rules.KindHeartbeat, Flags: rules.FlagPing}} {
		for _, length := range []int{wire.FrameLen, wire.FrameLen + 1, wire.PaddedLenMax, wire.PaddedLenMax + 1} {
			f.Add(append(wire.AppendFrame(nil, &frame, keys), make([]byte, length-wire.FrameLen)...))
		}
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		frame, padding := wire.CutPadding(payload)
		if string(frame)+string(padding) != string(payload) {
			t.Fatal("the parts differ from the payload")
		}
		parsed, why := wire.ParseFrame(payload[:min(len(payload), wire.FrameLen)], keys)
		mayPad := (parsed.IsPing() || parsed.IsPingReply()) && len(payload) <= wire.PaddedLenMax
		if why == rules.ReasonNone && len(payload) > wire.FrameLen && mayPad != (len(frame) == wire.FrameLen) {
			t.Fatalf("%d bytes that start with %+v give a frame of %d bytes", len(payload), parsed, len(frame))
		}
	})
}
