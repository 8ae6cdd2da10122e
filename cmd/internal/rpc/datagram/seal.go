package datagram

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"

	"rollcall/cmd/internal/config/key"
	"rollcall/dataplane/plane"
)

// session identifies one daemon process. The zero value stands for an unknown session.
type session [16]byte

func newSession() (s session) {
	rand.Read(s[:]) // Read never returns an error; it terminates the program instead.
	return s
}

// header is the part of a datagram that is authenticated but not encrypted.
type header struct {
	counter  uint64 // counter numbers the datagrams of the session from.
	from, to session
}

// These are offsets and lengths in bytes.
const (
	atCounter    = 4 // The magic comes first.
	atFrom       = atCounter + 8
	atTo         = atFrom + len(session{})
	headerLen    = atTo + len(session{})
	sealLen      = 12 + 16 // the nonce and the tag
	plaintextMax = plane.DatagramMax - headerLen - sealLen
)

// parseHeader returns the header of a datagram, or false if the datagram has the wrong length or magic.
func parseHeader(b []byte) (header, bool) {
	if len(b) < headerLen+sealLen || len(b) > plane.DatagramMax || !plane.IsDatagram(b) {
		return header{}, false
	}
	return header{binary.BigEndian.Uint64(b[atCounter:]), session(b[atFrom:]), session(b[atTo:])}, true
}

// sessionCipher seals and opens the datagrams that one session sends under one cluster key.
type sessionCipher struct{ cipher.AEAD }

// newCipher derives a session's cipher. With one key for the whole cluster, random nonces might eventually repeat. The
// HKDF label is part of the protocol and must not change.
func newCipher(k key.Key, cluster string, from session) sessionCipher {
	secret, err := hkdf.Key(sha256.New, k.Bytes(), from[:], "rollcall datagram "+cluster, 32)
	if err != nil {
		panic("derive a datagram key: " + err.Error()) // HKDF with SHA-256 can always produce 32 bytes.
	}
	block, _ := aes.NewCipher(secret)              // This fails only for an invalid length.
	aead, _ := cipher.NewGCMWithRandomNonce(block) // This fails only for another cipher than AES.
	return sessionCipher{aead}
}

// seal returns a datagram that only the node with the given name accepts.
func (c sessionCipher) seal(h header, receiver string, plaintext []byte) []byte {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, headerLen+len(plaintext)+sealLen), plane.DatagramMagic)
	b = binary.BigEndian.AppendUint64(b, h.counter)
	b = append(append(b, h.from[:]...), h.to[:]...)
	return c.Seal(b, nil, plaintext, associatedData(b, receiver))
}

// open verifies and decrypts a datagram that parseHeader has accepted.
func (c sessionCipher) open(b []byte, receiver string) (plaintext []byte, ok bool) {
	plaintext, err := c.Open(nil, nil, b[headerLen:], associatedData(b, receiver))
	return plaintext, err == nil
}

func associatedData(b []byte, receiver string) []byte {
	return append(b[:headerLen:headerLen], receiver...)
}
