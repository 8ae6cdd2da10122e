package fence

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/google/go-cmp/cmp"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// The addresses of another VM in the virtual cluster.
var (
	otherMAC = net.HardwareAddr{2, 0x76, 10, 78, 0, 9}
	otherIP  = netip.AddrFrom4([4]byte{10, 78, 0, 9})
)

const (
	tcPasses    = 0xffffffff
	tcDrops     = 2
	tcRedirects = 7
)

// standIn is a loaded fence, whose programs a test can run on packets in either direction.
type standIn struct {
	*testing.T
	*objects
}

func newStandIn(t *testing.T) *standIn {
	t.Helper()
	planetest.NeedBPF(t)
	loaded, err := (&Fence{MAC: fencedMAC, Address: fencedIP, Keys: planetest.Keys()}).load(nil)
	must.Do(t, err)
	t.Cleanup(loaded.close)
	return &standIn{t, loaded}
}

func (s *standIn) run(program *ebpf.Program, packet []byte) (verdict uint32, out []byte) {
	s.Helper()
	verdict, out, err := program.Test(packet)
	must.Do(s, err)
	return verdict, out
}

func (s *standIn) set(f frozen) {
	s.Helper()
	must.Do(s, s.frozen.Put(uint32(0), plane.BytesOf(&f)))
}

// datagram builds a packet that carries a frame between two VMs.
func datagram(fromMAC, toMAC net.HardwareAddr, from, to netip.Addr, f *rules.Frame) []byte {
	const port, length = plane.DefaultPort, 8 + wire.FrameLen
	ip := []byte{0x45, 0, (20 + length) >> 8, (20 + length) & 0xff, 0, 0, 0x40, 0, 64, 17, 0, 0}
	udp := []byte{port >> 8, port & 0xff, port >> 8, port & 0xff, length >> 8, length & 0xff, 0, 0}
	return wire.AppendFrame(slices.Concat(toMAC, fromMAC, []byte{8, 0}, ip, from.AsSlice(), to.AsSlice(), udp), f, planetest.Keys())
}

func toVM(f *rules.Frame) []byte { return datagram(otherMAC, fencedMAC, otherIP, fencedIP, f) }

func fromVM(f *rules.Frame) []byte { return datagram(fencedMAC, otherMAC, fencedIP, otherIP, f) }

// TestStandInAnswers compares the host's replies for a paused VM with the specification, rules.Frame.AnswerFrozen. The
// fence learns the VM's slot from the VM's last frame.
func TestStandInAnswers(t *testing.T) {
	s := newStandIn(t)
	const slot = 3
	rng := rand.New(rand.NewPCG(1, 2))
	if verdict, _ := s.run(s.fence, fromVM(&rules.Frame{Kind: rules.KindReply, From: slot})); verdict != tcPasses {
		t.Fatalf("the VM's own frame: verdict %#x", verdict)
	}
	// relayed for another member
	s.run(s.fence, fromVM(&rules.Frame{Kind: rules.KindReply, From: slot + 1, Flags: rules.FlagRelay}))
	var state frozen
	if err := s.frozen.Lookup(uint32(0), plane.BytesOf(&state)); err != nil || state.Slot != slot || state.Known != 1 {
		t.Fatalf("the fence did not learn the VM's slot: %+v, %v", state, err)
	}
	heartbeat := toVM(&rules.Frame{Kind: rules.KindHeartbeat, To: rules.ToAll, Ask: rules.Ask{LeaseUS: 9}})
	if verdict, out := s.run(s.standIn, heartbeat); verdict != tcPasses || !slices.Equal(out, heartbeat) {
		t.Errorf("a heartbeat to a running VM: verdict %#x", verdict)
	}
	state.VouchedUntil = plane.Now().Add(time.Hour)
	s.set(state)
	answered := 0
	for range 2000 {
		f := rules.Frame{
			Kind: rules.Kind(1 + rng.IntN(7)), Flags: rules.Flags(rng.Uint32()),
			Cluster: rng.Uint64(), Instance: rng.Uint32(), Group: uint16(rng.Uint32()),
			From: uint16(rng.IntN(256)), To: [...]uint16{slot, rules.ToAll, slot, rules.ToAll, 0}[rng.IntN(5)],
			Via: uint16(rng.IntN(256)), Key: uint8(rng.IntN(wire.KeySlots)),
			Ballot: rules.Ballot(rng.Uint64()), Round: rng.Uint64(), Sent: rules.Time(rng.Uint64()),
		}
		if wire.IsAsk(f.Kind) {
			f.Ask = rules.Ask{Seq: rng.Uint64(), New: rules.Bitmap{rng.Uint64()}, Stale: rules.Bitmap{3: rng.Uint64()}}
		}
		packet := toVM(&f)
		verdict, out := s.run(s.standIn, packet)
		if !f.AnswerFrozen(slot) {
			if verdict != tcDrops {
				t.Fatalf("%+v: %#x, want it to be dropped", f, verdict)
			}
			continue
		}
		answered++
		if want := fromVM(&f); verdict != tcRedirects || !slices.Equal(out, want) {
			t.Fatalf("%+v: %#x (-want +got):\n%s", f, verdict, cmp.Diff(want, out))
		}
		if verdict, _ := s.run(s.fence, out); verdict != tcPasses {
			t.Fatalf("the fence drops the host's reply: verdict %#x", verdict)
		}
	}
	if answered < 500 {
		t.Errorf("answered %d", answered)
	}
	s.run(s.standIn, heartbeat)
	if err := s.frozen.Lookup(uint32(0), plane.BytesOf(&state)); err != nil || state.LeaseUS != 9 {
		t.Errorf("the fence did not learn the lease duration: %+v, %v", state, err)
	}
	forged := slices.Clone(heartbeat)
	forged[len(forged)-1]++
	if verdict, out := s.run(s.standIn, forged); verdict != tcPasses || !slices.Equal(out, forged) {
		t.Errorf("a frame with a bad tag: verdict %#x", verdict)
	}
	state.VouchedUntil = 1
	s.set(state)
	if verdict, _ := s.run(s.standIn, heartbeat); verdict != tcDrops {
		t.Errorf("a heartbeat after the host stopped answering for the VM: verdict %#x", verdict)
	}
}

// TestStandInAnswersARP checks that the host answers ARP requests for a paused VM.
func TestStandInAnswersARP(t *testing.T) {
	s := newStandIn(t)
	arp := func(from, to net.HardwareAddr, operation byte, fromIP, toIP netip.Addr, asked []byte) []byte {
		return slices.Concat(to, from, []byte{8, 6, 0, 1, 8, 0, 6, 4, 0, operation}, from, fromIP.AsSlice(), asked, toIP.AsSlice())
	}
	broadcast, unknown := net.HardwareAddr{255, 255, 255, 255, 255, 255}, make([]byte, 6)
	s.set(frozen{VouchedUntil: plane.Now().Add(time.Hour), ShutUntil: rules.MaxTime})
	verdict, out := s.run(s.standIn, arp(otherMAC, broadcast, 1, otherIP, fencedIP, unknown))
	if want := arp(fencedMAC, otherMAC, 2, fencedIP, otherIP, otherMAC); verdict != tcRedirects || !slices.Equal(out, want) {
		t.Errorf("%#x (-want +got):\n%s", verdict, cmp.Diff(want, out))
	}
	if verdict, _ := s.run(s.fence, out); verdict != tcPasses {
		t.Errorf("the fence drops the ARP reply: verdict %#x", verdict)
	}
	if verdict, _ := s.run(s.standIn, arp(otherMAC, broadcast, 1, otherIP, otherIP, unknown)); verdict != tcPasses {
		t.Errorf("an ARP request for another address: verdict %#x", verdict)
	}
}

// TestFenceStaysClosedAfterPause checks that a resumed VM can send only Rollcall frames and ARP until its old leases
// have certainly expired.
func TestFenceStaysClosedAfterPause(t *testing.T) {
	s := newStandIn(t)
	heartbeat := fromVM(&rules.Frame{Kind: rules.KindHeartbeat})
	forged := slices.Clone(heartbeat)
	forged[len(forged)-1]++
	for _, c := range []struct {
		name   string
		state  frozen
		others uint32
	}{
		{"never paused", frozen{}, tcPasses},
		{"paused", frozen{VouchedUntil: 1, ShutUntil: rules.MaxTime}, tcDrops},
		{"just resumed", frozen{ShutUntil: plane.Now().Add(time.Hour)}, tcDrops},
		{"resumed long ago", frozen{ShutUntil: plane.Now()}, tcPasses},
	} {
		s.set(c.state)
		for what, p := range map[string][]byte{"a packet": packetOut, "a frame with a bad tag": forged} {
			if verdict, _ := s.run(s.fence, p); verdict != c.others {
				t.Errorf("%s: %s: %#x", c.name, what, verdict)
			}
		}
		for what, p := range map[string][]byte{"a beat": heartbeat, "ARP": arpOut} {
			if verdict, _ := s.run(s.fence, p); verdict != tcPasses {
				t.Errorf("%s: %s: %#x", c.name, what, verdict)
			}
		}
	}
}

// TestFreezeAndThaw pauses and resumes a VM, and checks that replacing the fence preserves the pause state.
func TestFreezeAndThaw(t *testing.T) {
	planetest.NeedBPF(t)
	w := planetest.NewWire(t)
	w.Enter(t, 0)
	readState := func() (f frozen) {
		t.Helper()
		m, err := fenceMap(planetest.Interface, mapFrozen)
		must.Do(t, err)
		defer m.Close()
		must.Do(t, m.Lookup(uint32(0), plane.BytesOf(&f)))
		return f
	}
	if err := Freeze(planetest.Interface, time.Minute); err == nil {
		t.Error("Freeze succeeded without a fence")
	}
	fence := Fence{MAC: fencedMAC, Address: fencedIP, Keys: planetest.Keys()}
	must.Do(t, fence.Hang(planetest.Interface))
	must.Do(t, Thaw(planetest.Interface))
	if f := readState(); f != (frozen{}) {
		t.Errorf("Thaw changed the state of a VM that was not paused: %+v", f)
	}
	must.Do(t, Freeze(planetest.Interface, time.Minute))
	paused := readState()
	if left := paused.VouchedUntil.Since(plane.Now()); left <= 0 || left > time.Minute || paused.ShutUntil != rules.MaxTime {
		t.Errorf("paused: %+v", paused)
	}
	must.Do(t, fence.Hang(planetest.Interface))
	must.Do(t, Freeze(planetest.Interface, time.Hour))
	if f := readState(); f != paused {
		t.Errorf("a second Freeze changed the state to %+v, was %+v", f, paused)
	}
	must.Do(t, Thaw(planetest.Interface))
	if f := readState(); f.VouchedUntil != 0 || f.ShutUntil <= plane.Now() || f.ShutUntil > plane.Now().Add(minClosedAfterPause) {
		t.Errorf("state after Thaw: %+v", f)
	}
	must.Do(t, changeFrozen(planetest.Interface, func(f *frozen) { f.LeaseUS = 60e6 }))
	must.Do(t, Freeze(planetest.Interface, time.Minute))
	must.Do(t, Thaw(planetest.Interface))
	if f := readState(); f.ShutUntil <= plane.Now().Add(time.Minute) {
		t.Errorf("state after Thaw with a lease of one minute: %+v", f)
	}
}
