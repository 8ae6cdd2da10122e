package socket

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// savingGroup returns a group of socket data planes that have register files and have committed a view.
func savingGroup(t *testing.T, n int) (*planetest.Group, []plane.Options) {
	t.Helper()
	all := make([]plane.Options, n)
	g := planetest.NewGroup(t, n, func(i int) plane.Plane {
		all[i] = planetest.UDPOptions(t, loopback4(i))
		all[i].Registers = filepath.Join(t.TempDir(), "registers")
		s, err := Open(all[i])
		must.Do(t, err)
		return s
	})
	planetest.Agree(t, g)
	return g, all
}

// afterKill returns options for a new daemon whose register file is a copy of the current one, as if the daemon had
// just been killed.
func afterKill(t *testing.T, opt plane.Options) plane.Options {
	t.Helper()
	b, err := os.ReadFile(opt.Registers)
	must.Do(t, err)
	next := planetest.UDPOptions(t, opt.Rails[0].Address.String())
	next.Registers = filepath.Join(t.TempDir(), "registers")
	must.Do(t, os.WriteFile(next.Registers, b, 0o600))
	return next
}

// rewrite modifies the register file.
func rewrite(t *testing.T, opt plane.Options, to func(b []byte) []byte) {
	t.Helper()
	b, err := os.ReadFile(opt.Registers)
	if err == nil {
		err = os.WriteFile(opt.Registers, to(b), 0o600)
	}
	must.Do(t, err)
}

// mustOpen opens a data plane, and returns it with its level 0 register and its description.
func mustOpen(t *testing.T, opt plane.Options) (*Plane, rules.Register, plane.Description) {
	t.Helper()
	s, err := Open(opt)
	must.Do(t, err)
	t.Cleanup(func() { s.Close() })
	var r rules.Register
	s.Snapshot(0, &r, nil, rules.Bitmap{})
	return s, r, s.Describe()
}

// TestSocketAdopts checks that a register survives repeated restarts of the daemon until it is vacated.
func TestSocketAdopts(t *testing.T) {
	g, all := savingGroup(t, 3)
	for i := range all {
		want, opt := g.Register(i), afterKill(t, all[i])
		for range 2 {
			s, got, about := mustOpen(t, opt)
			if want.DaemonAt = got.DaemonAt; got != want || !about.Adopted || len(about.Refused)+len(about.Warnings) > 0 {
				t.Errorf("plane %d: adopted %v, refused %v, warnings %v, got\n%+v, want\n%+v",
					i, about.Adopted, about.Refused, about.Warnings, got, want)
			}
			if wakes, err := s.Wait(0); err != nil || wakes[0]&plane.Confirmable != plane.Confirmable || wakes[1] != 0 {
				t.Errorf("woken for %b, %v", wakes, err)
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		}
		s, _, _ := mustOpen(t, opt)
		must.Do(t, s.Apply(rules.Operation{Kind: rules.OperationVacate}))
		_, got, _ := mustOpen(t, afterKill(t, opt))
		if got.State != rules.RegisterVacant || got.Incarnation == want.Incarnation || got.Incarnation != s.registers[0].Incarnation {
			t.Errorf("register after vacating: %+v", got)
		}
	}
	if info, err := os.Stat(all[0].Registers); err != nil || info.Mode() != 0o600 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
}

// fakeReceiver delivers one frame, and calls onReply when the data plane answers it.
type fakeReceiver struct {
	frame   []byte
	onReply func()
}

func (e *fakeReceiver) railNumber() int { return 0 }

func (e *fakeReceiver) descriptor() int { return -1 }

func (e *fakeReceiver) close() error { return nil }

func (e *fakeReceiver) receive(*[receiveBufferLen]byte) ([]byte, unix.Sockaddr, rules.Reason, error) {
	f := e.frame
	if e.frame = nil; f == nil {
		return nil, nil, rules.ReasonNone, unix.EAGAIN
	}
	return f, nil, rules.ReasonNone, nil
}

func (e *fakeReceiver) answer([]byte, unix.Sockaddr) error {
	e.onReply()
	return nil
}

// TestRegisterIsSavedBeforeReply checks that no vote or promise is sent before it is saved.
func TestRegisterIsSavedBeforeReply(t *testing.T) {
	g, all := savingGroup(t, 2)
	s := socketOf(g, 1)
	next := rules.NewBallot(0, 2, 0)
	for _, kind := range []rules.Kind{rules.KindPrepare, rules.KindHeartbeat} {
		f := g.Ask(kind, rules.Ask{Seq: 2, Digest: 0xd2, Roster: g.Roster.Version(), New: g.Everybody(), Old: g.Everybody(), Committed: 1}).Frame
		f.Ballot, f.Round, f.Flags, f.Ask.Prior = next, g.Round+1, rules.FlagHandOver, g.Ballot
		if kind == rules.KindHeartbeat {
			f.Flags, f.Ask.Prior = 0, 0
		}
		answered := 0
		fake := &fakeReceiver{frame: wire.AppendFrame(nil, &f, planetest.Keys()), onReply: func() {
			answered++
			saved, _, err := openRegisterFile(afterKill(t, all[1]).Registers, planetest.TestCluster)
			if err != nil || saved == nil {
				t.Fatal(saved, err)
			}
			if saved[0] != s.registers[0] || saved[0].Promised != next || (kind == rules.KindHeartbeat) != (saved[0].Accepted.Seq == 2) {
				t.Errorf("kind %d was answered while the saved register was\n%+v", kind, saved[0])
			}
		}}
		if err := s.drain(fake); err != nil || answered != 1 {
			t.Fatalf("kind %d was answered %d times, %v", kind, answered, err)
		}
	}
}

// TestOnlyValidRegisterFileIsAdopted checks that only intact registers of this boot and cluster are adopted.
func TestOnlyValidRegisterFileIsAdopted(t *testing.T) {
	g, all := savingGroup(t, 2)
	before := g.Register(1)
	own := currentHeader(planetest.TestCluster)
	newest := func(b []byte) int {
		_, writeCount := own.newest(b, 0)
		return own.copyAt(0, writeCount)
	}
	for name, c := range map[string]struct {
		change          func(b []byte) []byte
		adopts, refuses bool
	}{
		"unchanged": {func(b []byte) []byte { return b }, true, false},
		"killed during a write": {func(b []byte) []byte {
			b[newest(b)+copyPrefixLen+80]++
			return b
		}, true, false},
		"both copies damaged": {func(b []byte) []byte {
			b[own.copyAt(0, 0)+copyPrefixLen]++
			b[own.copyAt(0, 1)+copyPrefixLen]++
			return b
		}, false, true},
		"another boot":        {func(b []byte) []byte { return bytes.Replace(b, []byte(plane.BootID()[:8]), []byte("01234567"), 1) }, false, false},
		"another cluster":     {func(b []byte) []byte { return bytes.Replace(b, []byte(`"test"`), []byte(`"tset"`), 1) }, false, false},
		"truncated":           {func(b []byte) []byte { return b[:headerSize+100] }, false, true},
		"empty":               {func([]byte) []byte { return nil }, false, true},
		"not a register file": {func([]byte) []byte { return []byte("registers\n") }, false, true},
		"inconsistent sizes": {func(b []byte) []byte {
			return bytes.Replace(b, []byte(`"places":8`), []byte(`"places":9`), 1)
		}, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			opt := afterKill(t, all[1])
			rewrite(t, opt, c.change)
			_, got, about := mustOpen(t, opt)
			if about.Adopted != c.adopts || (got.Incarnation == before.Incarnation) != c.adopts || (len(about.Refused) > 0) != c.refuses {
				t.Errorf("adopted %v, refused %v, incarnation %x, was %x", about.Adopted, about.Refused, got.Incarnation, before.Incarnation)
			}
			if _, again, about := mustOpen(t, afterKill(t, opt)); again.Incarnation != got.Incarnation || !about.Adopted {
				t.Errorf("the next daemon has incarnation %x, adopted %v", again.Incarnation, about.Adopted)
			}
		})
	}
}

// TestRegisterFileIsMigrated adopts a file from a release whose fields have other offsets, and which has both extra and
// missing fields.
func TestRegisterFileIsMigrated(t *testing.T) {
	g, all := savingGroup(t, 2)
	before := g.Register(1)
	opt := afterKill(t, all[1])
	other := currentHeader(planetest.TestCluster)
	for name, at := range other.Fields {
		other.Fields[name] = [2]uint32{at[0] + 24, at[1]}
	}
	other.Size, other.Places = other.Size+24, 6
	other.Fields["Later"] = [2]uint32{8, 8}
	delete(other.Fields, "SilenceUS")
	write := func([]byte) []byte {
		b := make([]byte, other.copyAt(other.Places, 0))
		copy(b, other.line())
		for p := range other.Places {
			writeCopy(b[other.copyAt(p, 1):], 1, append(make([]byte, 24), plane.BytesOf(&socketOf(g, 1).registers[p])...))
		}
		return b
	}
	rewrite(t, opt, write)
	s, got, about := mustOpen(t, opt)
	if before.SilenceUS = 0; !about.Adopted || got != before {
		t.Errorf("adopted %v, got\n%+v, want\n%+v", about.Adopted, got, before)
	}
	if s.registers[7].Incarnation == 0 || s.registers[7].Incarnation == s.registers[6].Incarnation {
		t.Error("places that the other release lacked have no unique incarnation")
	}

	other.Fields["Promised"] = [2]uint32{other.Fields["Promised"][0], 4}
	opt = afterKill(t, opt)
	rewrite(t, opt, write)
	if _, got, about := mustOpen(t, opt); about.Adopted || got.Incarnation == before.Incarnation ||
		len(about.Refused) != 1 || !strings.Contains(about.Refused[0], "Promised had 4 bytes") {
		t.Errorf("a Promised field of another size: adopted %v, refused %v", about.Adopted, about.Refused)
	}
}

// TestRegisterFileIsExclusive checks that neither another daemon nor an operator can take the registers of a running
// daemon.
func TestRegisterFileIsExclusive(t *testing.T) {
	g, all := savingGroup(t, 2)
	second := planetest.UDPOptions(t, loopback4(0))
	second.Registers = all[0].Registers
	if _, err := Open(second); !errors.Is(err, plane.ErrServed) {
		t.Errorf("opening a second data plane on the file: got error %v, want ErrServed", err)
	}
	if _, err := Forget(all[0].Registers); !errors.Is(err, plane.ErrServed) {
		t.Errorf("Forget on a file in use: got error %v, want ErrServed", err)
	}
	must.Do(t, g.Planes[0].Close())
	another := second
	another.Keys = &wire.Keys{Slots: planetest.Keys().Slots, IDs: rules.KeyIDs{5, 6}}
	first, _, _ := mustOpen(t, second)
	first.registers[0].Keys = rules.KeyIDs{7, 8}
	first.save(0)
	first.Close()
	if _, err := Open(another); !errors.Is(err, wire.ErrKeySigns) {
		t.Errorf("opening without the group's key: got error %v, want ErrKeySigns", err)
	}
	if existed, err := Forget(all[0].Registers); !existed || err != nil {
		t.Errorf("forgot: %v, %v", existed, err)
	}
	if existed, err := Forget(all[0].Registers); existed || err != nil {
		t.Errorf("Forget on a missing file: %v, %v", existed, err)
	}
	mustOpen(t, another)
}

// TestRegisterFileCreationIsRetried checks that a data plane that cannot create its register file warns, and creates it
// later.
func TestRegisterFileCreationIsRetried(t *testing.T) {
	opt := planetest.UDPOptions(t, "127.0.0.1")
	dir := filepath.Join(t.TempDir(), "later")
	opt.Registers = filepath.Join(dir, "registers")
	s, r, about := mustOpen(t, opt)
	if len(about.Warnings) != 1 || !strings.Contains(about.Warnings[0], "counts as a reboot") {
		t.Errorf("warnings %q", about.Warnings)
	}
	must.Do(t, os.Mkdir(dir, 0o700))
	s.Stamp(0)
	if _, err := os.Stat(opt.Registers); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the data plane retried immediately: %v", err)
	}
	planetest.DescribedAs(t, s, "the end of the warning", func(d *plane.Description) bool { return len(d.Warnings) == 0 })
	if _, again, _ := mustOpen(t, afterKill(t, opt)); again.Incarnation != r.Incarnation {
		t.Errorf("incarnation %x, was %x", again.Incarnation, r.Incarnation)
	}
}

// TestFieldsKeepTheirStoredNames compares the layout with the first line of a register file that release 0.8 wrote.
// Layout.Carry skips a name that it does not know, so a renamed field would be zero after an upgrade.
func TestFieldsKeepTheirStoredNames(t *testing.T) {
	text, err := os.ReadFile("testdata/header-0.8.json")
	must.Do(t, err)
	var released fileHeader
	must.Do(t, json.Unmarshal(text, &released))
	current := currentHeader(released.Cluster)
	current.Boot = released.Boot
	if diff := cmp.Diff(released, current); diff != "" {
		t.Errorf("header (-0.8 +current):\n%s", diff)
	}
}
