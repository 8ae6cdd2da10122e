package fence

import (
	"net"
	"testing"
	"time"

	"github.com/cilium/ebpf"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// TestBasicFenceAgreesWithFullFence changes each byte of a packet and of an ARP packet, and truncates both.
func TestBasicFenceAgreesWithFullFence(t *testing.T) {
	planetest.NeedBPF(t)
	full, basic := fence(t, &Fence{MAC: fencedMAC, Address: fencedIP}), fence(t, &Fence{MAC: fencedMAC, Address: fencedIP, Basic: true})
	for _, frame := range [][]byte{packetOut, arpOut} {
		for at := range frame {
			if changed := with(frame, at, frame[at]+1); basic(changed) != full(changed) {
				t.Errorf("%x passes the basic fence: %v", changed, basic(changed))
			}
			if short := frame[:max(at, ipEnd)]; basic(short) != full(short) {
				t.Errorf("%x passes the basic fence: %v", short, basic(short))
			}
		}
	}
}

func TestBasicFenceFiltersAndCounts(t *testing.T) {
	planetest.NeedBPF(t)
	loaded, err := (&Fence{MAC: fencedMAC, Address: fencedIP, Basic: true}).load(nil)
	must.Do(t, err)
	defer loaded.close()
	var want [countFrozen + 1]uint64
	for _, c := range []struct {
		what      string
		frame     []byte
		shutUntil rules.Time
		counter   uint32
	}{
		{"a packet", packetOut, 0, countPassed},
		{"a spoofed MAC address", with(packetOut, 11, 8), 0, countSpoofed},
		{"a spoofed IP address", with(packetOut, 29, 8), 0, countSpoofed},
		{"spoofed ARP", with(arpOut, 31, 8), 0, countSpoofed},
		{"a packet during a pause", packetOut, rules.MaxTime, countFrozen},
		{"a packet just after a pause", packetOut, plane.Now().Add(time.Hour), countFrozen},
		{"ARP just after a pause", arpOut, plane.Now().Add(time.Hour), countPassed},
		{"a packet long after a pause", packetOut, plane.Now().Add(-time.Second), countPassed},
	} {
		must.Do(t, loaded.frozen.Put(uint32(0), plane.BytesOf(&frozen{ShutUntil: c.shutUntil})))
		verdict, err := loaded.fence.Run(&ebpf.RunOptions{Data: c.frame})
		must.Do(t, err)
		var counted uint64
		must.Do(t, loaded.counts.Lookup(c.counter, &counted))
		if want[c.counter]++; (verdict == tcPasses) != (c.counter == countPassed) || counted != want[c.counter] {
			t.Errorf("%s: the verdict is %#x, and counter %d is %d", c.what, verdict, c.counter, counted)
		}
	}
}

func TestBasicFenceAttachesButRefusesLease(t *testing.T) {
	planetest.NeedBPF(t)
	planetest.NewWire(t).Enter(t, 0)
	f := Fence{MAC: net.HardwareAddr{2, 0, 0, 0, 0, 1}, Address: fencedIP, Basic: true}
	for range 2 {
		must.Do(t, f.Hang(planetest.Interface))
	}
	must.Do(t, Freeze(planetest.Interface, time.Minute))
	must.Do(t, Thaw(planetest.Interface))
	_, err := Count(planetest.Interface)
	must.Do(t, err)
	if f.Right = new(Right); f.Hang(planetest.Interface) == nil {
		t.Error("a fence that cannot close was attached for a VM that depends on the host's lease")
	}
}
