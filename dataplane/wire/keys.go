package wire

import (
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/dchest/siphash"

	"rollcall/control/rules"
)

// KeySlots is the number of keys that can be valid at the same time. During a key rotation, frames that are signed with
// either the old or the new key are accepted.
const KeySlots = rules.KeySlots

// Keys holds the keys that sign frames. Each key is in the slot given by its number, and each frame carries the number
// of its key. An all-zero key marks an empty slot, and frames that refer to it are rejected.
type Keys struct {
	Slots [KeySlots][16]byte
	// IDs are the key IDs that this node advertises. An ID is 0 if the key is still accepted but no longer advertised.
	IDs    rules.KeyIDs
	First  uint8 // First is the key that signs until the first heartbeat arrives.
	Newest uint8 // Newest is the key that will sign once all members hold it.
}

// NewKeys derives frame keys from the secrets of a key file, given oldest first.
func NewKeys(secrets ...[]byte) (*Keys, error) {
	k := &Keys{}
	for i, secret := range secrets {
		id := KeyID(secret)
		number := KeyNumber(id)
		if k.Has(number) {
			return nil, fmt.Errorf("keys %08x and %08x have the same number, %d: create the newer key with `rollcall key rotate`",
				k.IDs[number], id, number)
		}
		k.Slots[number], k.IDs[number], k.Newest = deriveKey(secret), id, number
		if i == 0 {
			k.First = number
		}
	}
	return k, nil
}

// KeyID derives the public identifier of a secret. It is never 0.
func KeyID(secret []byte) uint32 {
	b := derive(secret, "rollcall key id", 4)
	return max(binary.BigEndian.Uint32(b), 2)
}

// KeyNumber returns the key slot that belongs to a key ID.
func KeyNumber(id uint32) uint8 { return uint8(id % KeySlots) }

// deriveKey derives the SipHash key from a secret in the cluster's key file. The caller must have checked that the
// secret is long enough.
func deriveKey(clusterKey []byte) (key [16]byte) {
	copy(key[:], derive(clusterKey, "rollcall frame tag", len(key)))
	return key
}

func derive(secret []byte, label string, length int) []byte {
	b, err := hkdf.Key(sha256.New, secret, nil, label, length)
	if err != nil {
		panic("derive " + label + ": " + err.Error()) // HKDF only fails for very long outputs.
	}
	return b
}

// KeyWords returns a key as the two words that SipHash takes.
func KeyWords(key [16]byte) (k0, k1 uint64) {
	return binary.LittleEndian.Uint64(key[:8]), binary.LittleEndian.Uint64(key[8:])
}

// ClusterID returns the number that identifies a cluster in frames.
func ClusterID(name string) uint64 {
	h := sha256.Sum256([]byte("rollcall cluster " + name))
	return binary.BigEndian.Uint64(h[:8])
}

// Has reports whether the slot exists and holds a key.
func (k *Keys) Has(slot uint8) bool {
	return slot < KeySlots && k.Slots[slot] != [16]byte{}
}

// MayReplace checks whether k can replace the keys recorded in the register. It returns a KeySignsError if k lacks the
// key that currently signs the group's frames.
func (k *Keys) MayReplace(r *rules.Register) error {
	if r.State == rules.RegisterVacant || r.Keys == (rules.KeyIDs{}) {
		return nil
	}
	signingID := r.Keys[r.Key%KeySlots]
	if k.Has(r.Key) && (signingID == 0 || signingID == k.IDs[r.Key]) {
		return nil
	}
	return &KeySignsError{signingID}
}

// ErrKeySigns reports that a new set of keys lacks the key that currently signs the group's frames.
var ErrKeySigns = errors.New("the group signs its frames with key")

// KeySignsError wraps ErrKeySigns, and adds the ID of the missing key.
type KeySignsError struct{ ID uint32 }

func (e *KeySignsError) Error() string {
	return fmt.Sprintf("%v %08x: keep it in the key file until `rollcall key status` on the leader shows that another key is signing",
		ErrKeySigns, e.ID)
}

func (e *KeySignsError) Unwrap() error { return ErrKeySigns }

// Operation returns the operation that records the keys in the register at p.
func (k *Keys) Operation(p rules.Place) rules.Operation {
	return rules.Operation{Kind: rules.OperationKeys, Level: p.Level(), Seat: p.Seat(), Keys: k.IDs, Key: k.First, Newest: k.Newest}
}

// Seal signs an encoded frame with the key in the frame's key slot.
func (k *Keys) Seal(frame *[FrameLen]byte) {
	binary.BigEndian.PutUint64(frame[AtTag:], 0)
	binary.BigEndian.PutUint64(frame[AtTag:], k.tag(frame[AtKey], frame))
}

// tag computes the tag of a frame whose tag bytes are zero.
func (k *Keys) tag(slot uint8, frame *[FrameLen]byte) uint64 {
	k0, k1 := KeyWords(k.Slots[slot])
	return siphash.Hash(k0, k1, frame[:])
}
