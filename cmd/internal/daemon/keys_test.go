package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/control/rules"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// keyringFixture is a keyring with a fake data plane and a fake RPC transport.
type keyringFixture struct {
	*keyring
	file     string
	register rules.Register
	frames   chan *wire.Keys // the keys that the data plane received
	rpcKeys  key.Ring        // the keys of the RPC transport
	refuse   error           // the error that the data plane returns
}

func newKeyringFixture(t *testing.T) *keyringFixture {
	t.Helper()
	s := &keyringFixture{file: filepath.Join(t.TempDir(), "key"), frames: make(chan *wire.Keys, 10)}
	if _, err := key.Create(s.file); err != nil {
		t.Fatal(err)
	}
	held, err := key.Load(s.file)
	must.Do(t, err)
	s.rpcKeys, s.register.State = held, rules.RegisterMember
	s.keyring = &keyring{
		file: s.file, log: zerolog.Nop(), held: held, wait: time.Hour,
		register:   func() rules.Register { return s.register },
		setRPCKeys: func(r key.Ring) error { s.rpcKeys = r; return nil },
		setFrameKeys: func(_ context.Context, k *wire.Keys) error {
			if s.refuse != nil {
				return s.refuse
			}
			s.frames <- k
			return nil
		},
	}
	return s
}

// rotation adds a key to the file.
func (f *keyringFixture) rotation(t *testing.T) key.Ring {
	t.Helper()
	r, err := key.Rotate(f.file)
	must.Do(t, err)
	return r
}

func (f *keyringFixture) mustReload(t *testing.T) *wire.Keys {
	t.Helper()
	must.Do(t, f.reload(t.Context()))
	return <-f.frames
}

func slots(k *wire.Keys) (n int) {
	for _, s := range k.Slots {
		if s != [16]byte{} {
			n++
		}
	}
	return n
}

// During a rotation, a key that was removed from the file immediately stops being advertised, but is still accepted for
// a while.
func TestKeyringFollowsTheFile(t *testing.T) {
	s := newKeyringFixture(t)
	both := s.rotation(t)
	if k := s.mustReload(t); slots(k) != 2 || k.IDs != [2]uint32{idOf(both, 0), idOf(both, 1)} {
		t.Errorf("the data plane has %+v", k)
	}
	if !slices.Equal(s.rpcKeys, both) {
		t.Errorf("RPCs use %v, want %v", s.rpcKeys.IDs(), both.IDs())
	}
	if _, err := key.Retire(s.file); err != nil {
		t.Fatal(err)
	}
	s.wait = 0
	advertised, err := both[1:].FrameKeys()
	must.Do(t, err)
	if k := s.mustReload(t); slots(k) != 2 || k.IDs != advertised.IDs {
		t.Errorf("right after the removal, the data plane has %+v", k)
	}
	if k := <-s.frames; slots(k) != 1 || k.IDs != advertised.IDs {
		t.Errorf("after the withdrawal, the data plane has %+v", k)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.rpcKeys, both[1:]) || !slices.Equal(s.held, both[1:]) {
		t.Errorf("RPCs use %v and the keyring holds %v; want %v", s.rpcKeys.IDs(), s.held.IDs(), both[1:].IDs())
	}
}

// idOf returns the ID of the key that belongs in the given key slot.
func idOf(r key.Ring, number uint32) uint32 {
	for _, k := range r {
		if uint32(k.ID())%2 == number {
			return uint32(k.ID())
		}
	}
	return 0
}

// The keyring rejects a file that cannot be applied, and keeps its current keys.
func TestKeyringRejectsBadFiles(t *testing.T) {
	for name, c := range map[string]struct {
		corrupt func(t *testing.T, s *keyringFixture)
		wantErr string
	}{
		"an invalid file": {func(t *testing.T, s *keyringFixture) { write(t, s.file, "nonsense\n") }, "not a key"},
		"a missing file":  {func(t *testing.T, s *keyringFixture) { os.Remove(s.file) }, "no such file"},
		"another key for the same slot": {func(t *testing.T, s *keyringFixture) {
			for {
				os.Remove(s.file)
				if k, err := key.Create(s.file); err != nil {
					t.Fatal(err)
				} else if uint32(k.ID())%2 == uint32(s.held[0].ID())%2 {
					return
				}
			}
		}, "one key at a time"},
		"a file without the signing key": {func(t *testing.T, s *keyringFixture) {
			s.rotation(t)
			s.refuse = wire.ErrKeySigns
		}, "signs"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newKeyringFixture(t)
			had := s.held
			c.corrupt(t, s)
			if err := s.reload(t.Context()); err == nil || !strings.Contains(err.Error(), c.wantErr) || !strings.Contains(err.Error(), s.file) {
				t.Errorf("got %v, want an error that names the file and says %q", err, c.wantErr)
			}
			if !slices.Equal(s.held, had) || !slices.Equal(s.rpcKeys, had) || len(s.frames) != 0 {
				t.Errorf("the keyring holds %v, RPCs use %v, and the data plane got %d updates", s.held.IDs(), s.rpcKeys.IDs(), len(s.frames))
			}
		})
	}
}

// If the leader switches to a key before it learns that this node has dropped it, the withdrawal fails and the key
// stays. Restoring the key in the file cancels a pending withdrawal.
func TestSigningKeyIsNotWithdrawn(t *testing.T) {
	s := newKeyringFixture(t)
	old := s.held
	both := s.rotation(t)
	s.mustReload(t)
	text, err := os.ReadFile(s.file)
	must.Do(t, err)
	if _, err := key.Retire(s.file); err != nil {
		t.Fatal(err)
	}
	s.mustReload(t)
	s.mu.Lock()
	pending := s.reloads
	s.mu.Unlock()
	s.refuse = wire.ErrKeySigns
	advertised, err := both[1:].FrameKeys()
	must.Do(t, err)
	s.withdraw(t.Context(), both[1:], advertised, pending, zerolog.Nop())
	if len(s.held) != 2 || len(s.rpcKeys) != 2 {
		t.Errorf("the keyring holds %v and RPCs use %v; want the withdrawn key too, because it signs", s.held.IDs(), s.rpcKeys.IDs())
	}
	s.refuse = nil
	write(t, s.file, string(text))
	s.mustReload(t)
	s.withdraw(t.Context(), both[1:], advertised, pending, zerolog.Nop()) // The timer fires late.
	if !slices.Equal(s.held, both) || !slices.Contains(s.held, old[0]) {
		t.Errorf("holds %v, want both of %v", s.held.IDs(), both.IDs())
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must.Do(t, errors.Join(os.Remove(path), os.WriteFile(path, []byte(text), 0o400)))
}

// A retired key is withdrawn even if the loop's inbox is full at the first attempts.
func TestWithdrawalIsRetried(t *testing.T) {
	s := newKeyringFixture(t)
	s.rotation(t)
	s.mustReload(t)
	_, err := key.Retire(s.file)
	must.Do(t, err)
	refusals, apply := 3, s.setFrameKeys
	s.wait, s.setFrameKeys = time.Millisecond, func(ctx context.Context, k *wire.Keys) error {
		if slots(k) == 1 && refusals > 0 {
			refusals--
			return errBusy
		}
		return apply(ctx, k)
	}
	s.mustReload(t)
	select {
	case k := <-s.frames:
		s.mu.Lock()
		defer s.mu.Unlock()
		if slots(k) != 1 || len(s.rpcKeys) != 1 {
			t.Errorf("the data plane has %d keys, and RPCs use %d; want 1", slots(k), len(s.rpcKeys))
		}
	case <-time.After(30 * time.Second):
		t.Error("the retired key is still accepted")
	}
}
