package kernel

import (
	"errors"
	"os"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// The key sets during a rotation. The lowest bit of each key's ID is its number.
var (
	oldKey  = &wire.Keys{Slots: [wire.KeySlots][16]byte{{1, 2}}, IDs: rules.KeyIDs{0x10}}
	newKey  = &wire.Keys{Slots: [wire.KeySlots][16]byte{1: {3, 4}}, IDs: rules.KeyIDs{1: 0x21}, First: 1, Newest: 1}
	anyKey  = &wire.Keys{Slots: [wire.KeySlots][16]byte{{1, 2}, {3, 4}}, IDs: rules.KeyIDs{0x10, 0x21}, Newest: 1}
	allKeys = []*wire.Keys{oldKey, newKey, anyKey}
)

// TestKernelKeys rotates the key of a running kernel data plane. No frame may be lost, the signing key cannot be
// removed, and frames with a retired key count as unknown_key.
func TestKernelKeys(t *testing.T) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach, o.Keys = plane.AttachTC, oldKey })
	w.Enter(t, 0)
	leader, member := pair[0], pair[1]
	round := uint64(0)
	send := func(key uint8) {
		t.Helper()
		round++
		leader.Stamp(0)
		c := heartbeatOperation(roster, both)
		c.Heartbeats.Key, c.Heartbeats.IntervalUS = key, 1_000_000_000 // so long that no other heartbeat follows
		must.Do(t, errors.Join(leader.Apply(c), leader.Trouble()))
	}
	until := func(what string, ok func() bool) {
		t.Helper()
		for end := leader.Now().Add(10 * time.Second); !ok(); {
			if _, err := leader.Wait(leader.Now().Add(time.Millisecond)); err != nil || end.Before(leader.Now()) {
				t.Fatalf("timed out waiting for the %s %d: %v; the member counted %v", what, round, err, planetest.Counted(member))
			}
		}
	}
	// The member must answer the next round and advertise these keys.
	answered := func(key uint8, advertised *wire.Keys) {
		t.Helper()
		send(key)
		until("reply to round", func() bool {
			_, tally := leader.state(both)
			return tally.Members[1].Round == round && tally.Members[1].Keys == advertised.IDs
		})
	}
	set := func(s *testNode, keys *wire.Keys) {
		t.Helper()
		must.Do(t, s.SetKeys(keys))
	}
	answered(0, oldKey)
	if err := member.SetKeys(newKey); !errors.Is(err, wire.ErrKeySigns) {
		t.Errorf("removing the signing key: got error %v, want ErrKeySigns", err)
	}
	set(leader, anyKey)
	set(member, anyKey)
	answered(0, anyKey)
	answered(1, anyKey)
	for _, s := range pair {
		if r, _ := s.state(both); r.Key != 1 {
			t.Errorf("slot %d signs with key %d", s.slot, r.Key)
		}
	}
	if err := member.SetKeys(oldKey); !errors.Is(err, wire.ErrKeySigns) {
		t.Errorf("removing the signing key: got error %v, want ErrKeySigns", err)
	}
	set(member, newKey)
	send(0)
	until("rejection of round", func() bool { return member.Stats()[rules.ReasonUnknownKey] == 1 })
	answered(1, newKey)

	// A daemon that starts with a key file from before the rotation must fail and change nothing.
	member.Close()
	w.Enter(t, 1)
	opt := member.opt
	opt.Keys = oldKey
	if k, err := Open(opt); !errors.Is(err, wire.ErrKeySigns) {
		if err == nil {
			k.Close()
		}
		t.Fatalf("opening without the signing key: got error %v, want ErrKeySigns", err)
	}
	w.Enter(t, 0)
	answered(1, newKey)
	w.Enter(t, 1)
	opt.Keys = newKey
	member = &testNode{Plane: openKernel(t, opt), slot: 1}
	if !member.Describe().Adopted {
		t.Error("pinned state was not adopted")
	}
	w.Enter(t, 0)
	answered(1, newKey)
}

// TestMayReplaceRequiresSigningKey checks that a member must keep the key that signs, while a vacant register accepts
// any keys.
func TestMayReplaceRequiresSigningKey(t *testing.T) {
	withdrawn := &wire.Keys{Slots: anyKey.Slots, IDs: oldKey.IDs} // The new key is accepted but not advertised.
	for _, c := range []struct {
		name string
		r    rules.Register
		keys *wire.Keys
		want bool
	}{
		{"old key signs, both are held", rules.Register{Keys: oldKey.IDs}, anyKey, true},
		{"old key signs, only the new one is held", rules.Register{Keys: anyKey.IDs}, newKey, false},
		{"new key signs, only the old one is held", rules.Register{Keys: anyKey.IDs, Key: 1}, oldKey, false},
		{"new key signs, only the new one is held", rules.Register{Keys: anyKey.IDs, Key: 1}, newKey, true},
		{"the signing key is withdrawn", rules.Register{Keys: anyKey.IDs, Key: 1}, withdrawn, false},
		{"a withdrawn key started signing", rules.Register{Keys: oldKey.IDs, Key: 1}, oldKey, false},
		{"another key of the same number", rules.Register{Keys: rules.KeyIDs{0x12}}, oldKey, false},
		{"a register without key IDs", rules.Register{}, newKey, true},
	} {
		c.r.State = rules.RegisterMember
		if err := c.keys.MayReplace(&c.r); (err == nil) != c.want {
			t.Errorf("%s: %v", c.name, err)
		}
		c.r.State = rules.RegisterVacant
		for _, keys := range allKeys {
			if err := keys.MayReplace(&c.r); err != nil {
				t.Errorf("%s, outside of a group: %v", c.name, err)
			}
		}
	}
}

// TestPinsAreClosed checks that other users cannot access the pins, and that the keys are not pinned.
func TestPinsAreClosed(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	openKernel(t, opt)
	dir := PinPath(opt.PinDir, opt.Cluster)
	for _, path := range []string{opt.PinDir, dir} {
		info, err := os.Stat(path)
		must.Do(t, err)
		if info.Mode().Perm()&0o027 != 0 {
			t.Errorf("%s has mode %04o", path, info.Mode().Perm())
		}
	}
	pins, err := os.ReadDir(dir)
	if err != nil || len(pins) == 0 {
		t.Fatalf("%d pins, %v", len(pins), err)
	}
	for _, pin := range pins {
		info, err := pin.Info()
		must.Do(t, err)
		if pin.Name() == MapKey || info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %04o", pin.Name(), info.Mode().Perm())
		}
	}
}
