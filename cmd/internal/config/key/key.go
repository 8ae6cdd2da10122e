// Package key manages the cluster's shared secret, a file that every node holds. The keys that sign frames are derived
// from it in package dataplane, and so is the certificate authority with which daemons authenticate each other.
//
// Each line of the file is "rollcall-key-1:" followed by 64 hexadecimal digits. The file normally has one line. During
// a rotation it has two: the current key and then the next one. Only the file's owner may have access to it. A Key
// prints as a placeholder, so that it never appears in a log; use its ID instead.
package key

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/host/textfile"
	"rollcall/dataplane/wire"
)

// Size is the length of a key in bytes.
const Size = 32

const prefix = "rollcall-key-1:"

// Key is the secret that the nodes of a cluster share.
type Key struct{ secret [Size]byte }

// ID is the public identifier of a key. Its lowest bit is the key number that frames carry.
type ID uint32

// String formats the ID as eight hexadecimal digits.
func (i ID) String() string { return fmt.Sprintf("%08x", uint32(i)) }

// Ring holds the keys of a key file: the current key and, during a rotation, the next one.
type Ring []Key

// Generate returns a random key.
func Generate() Key {
	var k Key
	rand.Read(k.secret[:]) // Read never returns an error; it terminates the program instead.
	return k
}

// next returns a random key whose key number differs from that of k.
func (k Key) next() Key {
	for {
		if n := Generate(); n.number() != k.number() {
			return n
		}
	}
}

// Parse parses the one or two lines of a key file. It ignores surrounding white space, which editors and secret stores
// may change.
func Parse(text []byte) (Ring, error) {
	var r Ring
	text = bytes.TrimSpace(textfile.Decode(text))
	for line := range bytes.SplitSeq(text, []byte("\n")) {
		k, err := parseLine(bytes.TrimSpace(line))
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", len(r)+1, err)
		}
		if r = append(r, k); len(r) > wire.KeySlots {
			return nil, fmt.Errorf("more than %d keys", wire.KeySlots)
		}
	}
	_, err := r.FrameKeys()
	if err != nil {
		return nil, err
	}
	return r, nil
}

// Text returns the contents of a key file, in the format that Parse reads.
func (r Ring) Text() (text []byte) {
	for _, k := range r {
		text = fmt.Appendf(text, "%s%x\n", prefix, k.secret)
	}
	return text
}

func parseLine(line []byte) (Key, error) {
	var k Key
	digits, ok := bytes.CutPrefix(line, []byte(prefix))
	if !ok {
		return k, fmt.Errorf("not a key: must begin with %q", prefix)
	}
	if len(digits) != 2*Size {
		return k, fmt.Errorf("not a key: %d characters after %q, must be %d", len(digits), prefix, 2*Size)
	}
	if _, err := hex.Decode(k.secret[:], digits); err != nil {
		// The original error would reveal a character of the key.
		return Key{}, errors.New("not a key: it must contain only hexadecimal digits")
	}
	if k == (Key{}) {
		return k, errors.New("not a key: all digits are zero")
	}
	return k, nil
}

// FrameKeys derives the keys that sign frames.
func (r Ring) FrameKeys() (*wire.Keys, error) {
	secrets := make([][]byte, len(r))
	for i := range r {
		secrets[i] = r[i].Bytes()
	}
	return wire.NewKeys(secrets...)
}

// IDs lists the ids of the keys, in the order of the file.
func (r Ring) IDs() []string {
	l := make([]string, len(r))
	for i, k := range r {
		l[i] = k.ID().String()
	}
	return l
}

// ID derives the key's id.
func (k Key) ID() ID { return ID(wire.KeyID(k.secret[:])) }

func (k Key) number() uint8 { return wire.KeyNumber(uint32(k.ID())) }

// Bytes returns the secret, from which other packages derive keys.
func (k Key) Bytes() []byte { return k.secret[:] }

// Format implements fmt.Formatter. It hides the secret for every verb.
func (k Key) Format(s fmt.State, _ rune) { io.WriteString(s, "cluster key (secret)") }

// Authority derives the private key of the cluster's certificate authority. Every node that holds the cluster key
// derives the same one. The HKDF label is part of the protocol and must not change.
func (k Key) Authority(cluster string) ed25519.PrivateKey {
	seed, err := hkdf.Key(sha256.New, k.secret[:], nil, "rollcall agent authority "+cluster, ed25519.SeedSize)
	if err != nil {
		panic("derive daemon authority: " + err.Error()) // HKDF with SHA-256 can always produce 32 bytes.
	}
	return ed25519.NewKeyFromSeed(seed)
}

const (
	fileMax  = 1 << 10 // fileMax is the maximum size of a key file in bytes.
	fileMode = 0o400
)

// Load reads a key file. It rejects a file to which users other than the owner have access.
func Load(path string) (Ring, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("load cluster key: %w; copy the cluster's key file there, or create one for a new cluster: rollcall keygen %s",
			err, path)
	}
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("load cluster key: %w; the file must belong to the user that reads it, so for the service run: chown root %s",
			err, path)
	}
	if err != nil {
		return nil, fmt.Errorf("load cluster key: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	switch {
	case err != nil:
		return nil, fmt.Errorf("load cluster key: %w", err)
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("load cluster key %s: not a regular file", path)
	case info.Mode().Perm()&^0o600 != 0:
		return nil, fmt.Errorf("load cluster key %s: mode %04o is too permissive; run: chmod 0400 %s",
			path, info.Mode().Perm(), path)
	}
	text, err := io.ReadAll(io.LimitReader(f, fileMax+1))
	if err != nil {
		return nil, fmt.Errorf("load cluster key: %w", err)
	}
	if len(text) > fileMax {
		return nil, fmt.Errorf("load cluster key %s: not a key file, because it is longer than %d bytes", path, fileMax)
	}
	r, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("load cluster key %s: %w", path, err)
	}
	return r, nil
}

// MissingSigningKeyError returns the error for a key file that lacks the key with which, according to the kernel's
// state, the node's group signs.
func MissingSigningKeyError(path string, signs uint32) error {
	return fmt.Errorf("%s lacks key %v, which signs the frames of this node's group; copy the cluster's key file here, "+
		"or, if that key was retired too early, run `rollcall detach --all` on the members that lack the new key and restart them", path, ID(signs))
}

// Create generates a key and durably writes it to a new file with mode 0400. It never overwrites a file, because a
// cluster cannot continue without its key.
func Create(path string) (Key, error) {
	k := Generate()
	err := disk.Create(path, Ring{k}.Text(), fileMode)
	if errors.Is(err, fs.ErrExist) {
		return Key{}, fmt.Errorf("create cluster key: %w; if the cluster no longer needs that file, move it away first", err)
	}
	if err != nil {
		return Key{}, fmt.Errorf("create cluster key: %w", err)
	}
	return k, nil
}

// Rotate generates the next key and adds it to the file. Nodes that load the file accept both keys.
func Rotate(path string) (Ring, error) {
	r, err := Load(path)
	if err != nil {
		return nil, err
	}
	if len(r) > 1 {
		return nil, fmt.Errorf("rotate cluster key %s: the file already has a next key, %v; retire %v first: rollcall key retire %s",
			path, r[1].ID(), r[0].ID(), path)
	}
	r = append(r, r[0].next())
	return r, replace(path, r)
}

// Retire removes the old key from the file.
func Retire(path string) (retired ID, err error) {
	r, err := Load(path)
	if err != nil {
		return 0, err
	}
	if len(r) < 2 {
		return 0, fmt.Errorf("retire cluster key %s: the file has only one key, %v; add the next one first: rollcall key rotate %s",
			path, r[0].ID(), path)
	}
	return r[0].ID(), replace(path, r[1:])
}

// replace writes r to an existing key file.
func replace(path string, r Ring) error {
	if err := disk.Rewrite(path, r.Text(), fileMode); err != nil {
		return fmt.Errorf("write cluster key: %w", err)
	}
	return nil
}
