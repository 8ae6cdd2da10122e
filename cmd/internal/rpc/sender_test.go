package rpc

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// The state of 63,488 nodes with long names is queued as many parts at the same time. All parts must arrive, in order.
func TestLargestContentArrives(t *testing.T) {
	k := key.Generate()
	_, addr, taken := serve(t, k)
	sender := NewSender(identity(t, k, "tofu", "cn002"), zerolog.Nop())
	defer sender.Close()
	const parts = (rules.PerBranch*rules.Slots*(rules.NameMax+16) + protocol.PartMax - 1) / protocol.PartMax
	m := hello("cn002")
	m.Kind, m.Instance, m.Level = protocol.MessageGroupState, 1, 1
	random := rand.NewChaCha8([32]byte{}) // Random data is the worst case for compression.
	for i := range parts {
		m.GroupState = &protocol.GroupState{Seq: 7, Part: i, Parts: parts, Body: make([]byte, protocol.PartMax)}
		_, _ = random.Read(m.GroupState.Body)
		sender.Send(protocol.Envelope{To: addr, Message: m})
	}
	for i := range parts {
		if got := <-taken; got.GroupState.Part != i || len(got.GroupState.Body) != protocol.PartMax {
			t.Fatalf("part %d with %d bytes arrived at position %d", got.GroupState.Part, len(got.GroupState.Body), i)
		}
	}
	if _, failed := sender.Counts(); failed != 0 {
		t.Errorf("%d of %d parts failed", failed, parts)
	}
}

func TestLargeMessagesAreCompressed(t *testing.T) {
	k := key.Generate()
	_, addr, taken := serve(t, k)
	sender := NewSender(identity(t, k, "tofu", "cn002"), zerolog.Nop())
	defer sender.Close()
	m := hello("cn002")
	m.Kind, m.Instance, m.Roster = protocol.MessageRoster, 1, &rules.Roster{}
	for slot := range uint16(rules.Slots) {
		m.Roster.Entries = append(m.Roster.Entries, rules.Entry{
			Slot: slot, Peer: rules.Peer{Name: fmt.Sprintf("cn%03d", slot), Incarnation: 1, RPC: "10.0.0.1:7746"},
		})
	}
	sender.Send(protocol.Envelope{To: addr, Message: m})
	if got := <-taken; got.Roster.Version() != m.Roster.Version() {
		t.Error("a different roster arrived")
	}
	body := []byte(strings.Repeat("cn001 ", 2000))
	if b, compressed := compress(body); !compressed || len(b) > len(body)/10 {
		t.Errorf("%d bytes became %d", len(body), len(b))
	}
	if b, compressed := compress(body[:100]); compressed || len(b) != 100 {
		t.Error("a short message was compressed")
	}
}

// Decompression stops at the message size limit, however far the input would expand.
func TestDecompressStopsAtSizeLimit(t *testing.T) {
	var bomb bytes.Buffer
	z := gzip.NewWriter(&bomb)
	for range 64 {
		z.Write(make([]byte, protocol.MessageMax))
	}
	z.Close()
	n, err := io.Copy(io.Discard, decompress(&bomb, "gzip"))
	if !errors.Is(err, errTooLarge) || n > protocol.MessageMax+1 {
		t.Errorf("decompressed %d bytes, error %v", n, err)
	}
	for _, bad := range []string{"", "not compressed at all"} {
		if _, err := io.ReadAll(decompress(strings.NewReader(bad), "gzip")); err == nil {
			t.Errorf("%q was decompressed without an error", bad)
		}
	}
	if b, err := io.ReadAll(decompress(strings.NewReader("plain"), "")); err != nil || string(b) != "plain" {
		t.Errorf("plain: %q, %v", b, err)
	}
}

func FuzzDecompress(f *testing.F) {
	b, _ := compress([]byte(strings.Repeat("seed ", compressMin)))
	f.Add(b)
	f.Add([]byte{0x1f, 0x8b})
	f.Fuzz(func(t *testing.T, b []byte) {
		if n, _ := io.Copy(io.Discard, decompress(bytes.NewReader(b), "gzip")); n > protocol.MessageMax+1 {
			t.Errorf("decompressed %d bytes", n)
		}
	})
}
