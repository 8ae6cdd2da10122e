package fence

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"

	"rollcall/control/rules"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// The addresses of the fenced VM, and packets that it sends.
var (
	fencedMAC = net.HardwareAddr{2, 0x76, 10, 78, 0, 7}
	fencedIP  = netip.AddrFrom4([4]byte{10, 78, 0, 7})
	packetOut = slices.Concat(ethernet(fencedMAC, 0x0800), []byte{0x45, 0, 0, 20, 0, 0, 0, 0, 64, 17, 0, 0}, fencedIP.AsSlice(), make([]byte, 26))
	arpOut    = slices.Concat(ethernet(fencedMAC, 0x0806), []byte{0, 1, 8, 0, 6, 4, 0, 1}, fencedMAC, fencedIP.AsSlice(), make([]byte, 10))
)

func ethernet(from net.HardwareAddr, kind uint16) []byte {
	return slices.Concat([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, from, []byte{byte(kind >> 8), byte(kind)})
}

// with returns a copy of a frame with one byte changed.
func with(frame []byte, at int, b byte) []byte {
	other := slices.Clone(frame)
	other[at] = b
	return other
}

func TestFenceDropsSpoofedPackets(t *testing.T) {
	planetest.NeedBPF(t)
	passes := fence(t, &Fence{MAC: fencedMAC, Address: fencedIP})
	for name, c := range map[string]struct {
		frame []byte
		want  bool
	}{
		"a packet":                          {packetOut, true},
		"an ARP packet":                     {arpOut, true},
		"a spoofed MAC address":             {with(packetOut, 11, 8), false},
		"a spoofed IP address":              {with(packetOut, 29, 8), false},
		"ARP with a spoofed IP address":     {with(arpOut, 31, 8), false},
		"ARP with a spoofed MAC address":    {with(arpOut, 27, 8), false},
		"IPv6":                              {with(with(packetOut, 12, 0x86), 13, 0xdd), false},
		"a VLAN-tagged frame":               {with(with(packetOut, 12, 0x81), 13, 0), false},
		"a frame with Rollcall's EtherType": {with(with(packetOut, 12, 0x88), 13, 0xb5), false},
		"an announcement":                   {announcement(fencedMAC), true},
		"an announcement from another MAC":  {with(announcement(fencedMAC), 11, 8), false},
		"RARP with a spoofed sender":        {with(announcement(fencedMAC), 27, 8), false},
		"RARP with a sender's IP address":   {with(announcement(fencedMAC), 31, 8), false},
		"RARP about another MAC address":    {with(announcement(fencedMAC), 37, 8), false},
		"RARP with a target's IP address":   {with(announcement(fencedMAC), 41, 8), false},
		"a RARP reply":                      {with(announcement(fencedMAC), 21, 4), false},
		"a truncated ARP packet":            {arpOut[:38], false},
	} {
		if got := passes(c.frame); got != c.want {
			t.Errorf("%s passes: %v", name, got)
		}
	}
}

// TestFenceCloses checks that the fence is open while the host has its lease, and stays closed after the host was
// removed from the view.
func TestFenceCloses(t *testing.T) {
	planetest.NeedBPF(t)
	pins := planetest.PinDir(t)
	register := pinRegister(t, pins, "tofu")
	now := plane.Now()
	member := rules.Register{State: rules.RegisterMember, Incarnation: 5, LeaseUntil: now + rules.Time(time.Hour), UpperUntil: rules.MaxTime}
	member.Committed.Ballot = rules.NewBallot(3, 1, 1)
	put := func(r *rules.Register) {
		must.Do(t, register.Put(uint32(0), plane.BytesOf(r)))
	}
	put(&member)
	passes := fence(t, &Fence{MAC: fencedMAC, Address: fencedIP, Right: &Right{PinDir: pins, Cluster: "tofu", Incarnation: 5, Generation: 3}})
	for _, c := range []struct {
		name   string
		change func(*rules.Register)
		want   bool
	}{
		{"a member", func(*rules.Register) {}, true},
		{"the lease has expired", func(r *rules.Register) { r.LeaseUntil = now }, false},
		{"the upper lease has expired", func(r *rules.Register) { r.UpperUntil = now }, false},
		{"the host was removed", func(r *rules.Register) { r.State = rules.RegisterOut }, false},
		{"the host rejoined with a new incarnation", func(r *rules.Register) { r.Incarnation++ }, false},
		{"the group was re-formed", func(r *rules.Register) { r.Committed.Ballot = rules.NewBallot(4, 1, 1) }, false},
		{"a later leader", func(r *rules.Register) { r.Committed.Ballot = rules.NewBallot(3, 9, 7) }, true},
	} {
		r := member
		c.change(&r)
		put(&r)
		if got := passes(packetOut); got != c.want {
			t.Errorf("%s: frames pass: %v", c.name, got)
		}
		if got := passes(announcement(fencedMAC)); got != c.want {
			t.Errorf("%s: announcements pass: %v", c.name, got)
		}
	}
}

// pinRegister pins a register map, which is the only part of the kernel data plane that the fence needs.
func pinRegister(t *testing.T, pinDir, cluster string) *ebpf.Map {
	t.Helper()
	spec, err := readObject()
	must.Do(t, err)
	m, err := ebpf.NewMap(spec.Maps[kernel.MapGroup])
	must.Do(t, err)
	t.Cleanup(func() { m.Close() })
	must.Do(t, errors.Join(os.MkdirAll(kernel.PinPath(pinDir, cluster), 0o750),
		m.Pin(filepath.Join(kernel.PinPath(pinDir, cluster), kernel.MapGroup))))
	return m
}

// fence loads a fence, and returns a function that reports whether a frame passes it.
func fence(t *testing.T, f *Fence) func(frame []byte) bool {
	t.Helper()
	loaded, err := f.load(nil)
	must.Do(t, err)
	t.Cleanup(loaded.close)
	return func(frame []byte) bool {
		t.Helper()
		verdict, _, err := loaded.fence.Test(frame)
		must.Do(t, err)
		const pass, drop = 0xffffffff, 2
		if verdict != pass && verdict != drop {
			t.Fatalf("verdict %#x", verdict)
		}
		return verdict == pass
	}
}

// TestReplacedFenceKeepsCounters checks that an attached fence counts packets, and that its replacement keeps the
// counters.
func TestReplacedFenceKeepsCounters(t *testing.T) {
	planetest.NeedBPF(t)
	w := planetest.NewWire(t)
	if _, err := Count(planetest.Interface); err == nil {
		t.Error("Count succeeded without a fence")
	}
	w.Enter(t, 1)
	vm, err := netlink.LinkByName(planetest.Interface)
	must.Do(t, err)
	from, err := net.Dial("udp", netip.AddrPortFrom(w.Addrs[0], 9).String())
	must.Do(t, err)
	defer from.Close()
	w.Enter(t, 0)
	passed := uint64(0) // the count of the previous fence
	for _, c := range []struct {
		fence  Fence
		counts func(Counts) (right, wrong uint64)
	}{
		// The kernel at the other end may also send IPv6 packets, which count as spoofed.
		{Fence{MAC: vm.Attrs().HardwareAddr, Address: w.Addrs[1]}, func(c Counts) (uint64, uint64) { return c.Passed, c.Closed }},
		{Fence{MAC: vm.Attrs().HardwareAddr, Address: w.Addrs[0]},
			func(c Counts) (uint64, uint64) { return c.Strange, c.Passed - passed + c.Closed }},
	} {
		must.Do(t, c.fence.Hang(planetest.Interface))
		if before, err := Count(planetest.Interface); err != nil || before.Passed < passed {
			t.Fatalf("%d frames had passed, but the new fence starts with %+v, %v", passed, before, err)
		} else {
			passed = before.Passed
		}
		for deadline := time.Now().Add(10 * time.Second); ; { // Packets may be delayed by address resolution.
			_, _ = from.Write([]byte("x")) // The port is closed, so errors are expected.
			counted, err := Count(planetest.Interface)
			must.Do(t, err)
			if right, wrong := c.counts(counted); right > 0 && wrong == 0 {
				passed = counted.Passed
				break
			} else if time.Now().After(deadline) {
				t.Fatalf("counted %+v", counted)
			}
		}
	}
	if list, err := kernel.Filters(indexOf(t), netlink.HANDLE_MIN_INGRESS); err != nil || len(list) != 1 {
		t.Errorf("%d fences are attached (%v), want 1", len(list), err)
	}
}

func indexOf(t *testing.T) int {
	t.Helper()
	l, err := netlink.LinkByName(planetest.Interface)
	must.Do(t, err)
	return l.Attrs().Index
}
