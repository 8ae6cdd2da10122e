package wire_test

import (
	"bytes"
	"encoding/hex"
	"testing"

	"rollcall/control/rules"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
)

// derived returns the frame key that is derived from a secret.
func derived(secret []byte) [16]byte {
	keys, _ := wire.NewKeys(secret)
	return keys.Slots[keys.First]
}

func TestKeyDerivation(t *testing.T) {
	// The expected value is HKDF (RFC 5869) with SHA-256 and no salt, from an independent implementation.
	key := derived(bytes.Repeat([]byte{0x0b}, 32))
	if got, want := hex.EncodeToString(key[:]), derivedHex; got != want {
		t.Errorf("derived key %s, want %s", got, want)
	}
	if other := derived(bytes.Repeat([]byte{0x0c}, 32)); other == key {
		t.Error("two different secrets produced the same key")
	}
	keys, err := wire.NewKeys(bytes.Repeat([]byte{0x0b}, 32))
	number := wire.KeyNumber(wire.KeyID(bytes.Repeat([]byte{0x0b}, 32)))
	if err != nil || keys.Slots[number] != key || keys.First != number || keys.Has(1-number) {
		t.Errorf("new keys: %+v, %v", keys, err)
	}
}

// TestKeyNumberIsIndependentOfOrder checks that a key's number does not depend on its position in the file.
func TestKeyNumberIsIndependentOfOrder(t *testing.T) {
	var secrets [wire.KeySlots][][]byte // secrets by number
	for i := byte(1); len(secrets[0]) < 2 || len(secrets[1]) < 2; i++ {
		secret := bytes.Repeat([]byte{i}, 32)
		number := wire.KeyNumber(wire.KeyID(secret))
		secrets[number] = append(secrets[number], secret)
	}
	a, b := secrets[0][0], secrets[1][0]
	for _, c := range [][2][]byte{{a, b}, {b, a}} {
		keys, err := wire.NewKeys(c[0], c[1])
		if err != nil {
			t.Fatal(err)
		}
		if keys.Slots != [wire.KeySlots][16]byte{derived(a), derived(b)} || keys.IDs != (rules.KeyIDs{wire.KeyID(a), wire.KeyID(b)}) {
			t.Errorf("keys are not in the slots of their numbers: %+v", keys)
		}
		if keys.First != wire.KeyNumber(wire.KeyID(c[0])) || keys.Newest != wire.KeyNumber(wire.KeyID(c[1])) {
			t.Errorf("First is %d and Newest is %d, which does not match the file's order", keys.First, keys.Newest)
		}
	}
	if _, err := wire.NewKeys(secrets[1][0], secrets[1][1]); err == nil {
		t.Error("NewKeys accepted two keys with the same number")
	}
}

func TestClusterID(t *testing.T) {
	if got, want := wire.ClusterID("tofu"), uint64(tofuID); got != want {
		t.Errorf("cluster id %#x, want %#x", got, want)
	}
}

// TestKeyRotation checks that a node accepts frames signed with any key that it holds, and counts other key slots as
// unknown.
func TestKeyRotation(t *testing.T) {
	both := planetest.Keys()
	oldOnly := &wire.Keys{Slots: [wire.KeySlots][16]byte{both.Slots[0]}}
	newOnly := &wire.Keys{Slots: [wire.KeySlots][16]byte{1: both.Slots[1]}}
	another := &wire.Keys{Slots: [wire.KeySlots][16]byte{both.Slots[1], both.Slots[0]}}
	for _, c := range []struct {
		name     string
		signer   *wire.Keys
		key      uint8
		receiver *wire.Keys
		want     rules.Reason
	}{
		{"a node with both keys accepts the old key", oldOnly, 0, both, rules.ReasonNone},
		{"a node with both keys accepts the new key", newOnly, 1, both, rules.ReasonNone},
		{"a node with the new key rejects the old key", oldOnly, 0, newOnly, rules.ReasonUnknownKey},
		{"a node with the old key rejects the new key", newOnly, 1, oldOnly, rules.ReasonUnknownKey},
		{"a key in the wrong slot is rejected", another, 1, both, rules.ReasonBadTag},
	} {
		frame := planetest.Heartbeat()
		frame.Key = c.key
		if _, why := wire.ParseFrame(wire.AppendFrame(nil, &frame, c.signer), c.receiver); why != c.want {
			t.Errorf("%s: %v, want %v", c.name, why, c.want)
		}
	}
}

// TestEmptyKeySlotIsRejected checks that a frame that is signed with an all-zero key does not match an empty slot.
func TestEmptyKeySlotIsRejected(t *testing.T) {
	keys := &wire.Keys{Slots: [wire.KeySlots][16]byte{planetest.Keys().Slots[0]}}
	frame := planetest.Heartbeat()
	frame.Key = 1
	forged := wire.AppendFrame(nil, &frame, &wire.Keys{})
	for slot := 1; slot < 256; slot++ {
		forged[wire.AtKey] = byte(slot)
		if _, why := wire.ParseFrame(forged, keys); why != rules.ReasonUnknownKey {
			t.Errorf("key slot %d: %v, want unknown_key", slot, why)
		}
	}
}
