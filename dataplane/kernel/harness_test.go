package kernel

import (
	"encoding/binary"
	"errors"
	"os"
	"testing"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/ringbuf"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// The test host's addresses on each rail, and its two keys. It starts with the first two rails.
var (
	hostMAC   = [6]byte{2, 0, 0, 0, 0, 1}
	hostGroup = [6]byte{7, 0x52, 0x43, 0, 0, 0}
	hostIP4   = [4]byte{10, 1, 2, 3}
	hostIP6   = [16]byte{0xfd, 0x52, 15: 3}
	hosts     = [...]host{
		{mac: hostMAC, groupMAC: hostGroup, transports: 7, ip4: hostIP4, ip6: hostIP6},
		{mac: [6]byte{2, 0, 0, 0, 1, 1}, groupMAC: [6]byte{7, 0x52, 0x43, 0, 0, 1},
			transports: 7, ip4: [4]byte{10, 1, 2, 4}, ip6: [16]byte{0xfd, 0x52, 15: 4}},
		{mac: [6]byte{2, 0, 0, 0, 2, 1}, groupMAC: [6]byte{7, 0x52, 0x43, 0, 0, 2},
			transports: 7, ip4: [4]byte{10, 1, 2, 5}, ip6: [16]byte{0xfd, 0x52, 15: 5}},
		{mac: [6]byte{2, 0, 0, 0, 3, 1}, groupMAC: [6]byte{7, 0x52, 0x43, 0, 0, 3},
			transports: 7, ip4: [4]byte{10, 1, 2, 6}, ip6: [16]byte{0xfd, 0x52, 15: 6}},
	}
	testKeys = wire.Keys{Slots: [wire.KeySlots][16]byte{{1, 2, 3}, {4, 5, 6, 15: 7}}}
)

// testEntries lists the XDP and TC entry programs, with their return codes for each verdict.
var testEntries = []struct {
	name, program    string
	pass, drop, send uint32
}{
	{"xdp", "rc_xdp_door", 2, 1, 3},
	{"tc", "rc_tc_door", 0xffffffff, 2, 7},
}

// testKernel holds the loaded BPF programs, with all their state mapped into memory. With the test clock, time advances
// only through setTime.
type testKernel struct {
	testing.TB
	objects
	groupMap  []byte
	tallyMap  []byte
	memberMap []byte
	relayMap  []byte
	statsMap  []byte
	clockMap  []byte
	latestMap []byte
	ring      *ringbuf.Reader
	record    ringbuf.Record
	out       []byte
	opBuf     []byte
}

func openTestKernel(t testing.TB) *testKernel {
	t.Helper()
	return openTestKernelWithClock(t, true)
}

// openTestKernelWithClock loads the BPF programs with either the test clock or the real clock.
func openTestKernelWithClock(t testing.TB, testClock bool) *testKernel {
	t.Helper()
	planetest.NeedBPF(t)
	spec := builtIn(t)
	must.Do(t, spec.Variables["rc_test_clock"].Set(testClock))
	for _, name := range []string{"rc_stats", "rc_clock", "rc_relays", "rc_latest"} {
		spec.Maps[name].Flags |= unix.BPF_F_MMAPABLE
	}
	coll, err := ebpf.NewCollection(spec)
	if err != nil {
		t.Fatalf("load the BPF programs: %+v", err)
	}
	t.Cleanup(coll.Close)
	k := &testKernel{TB: t, out: make([]byte, 4096)}
	must.Do(t, k.assign(coll))
	k.groupMap, k.tallyMap, k.memberMap = k.mapped("rc_group"), k.mapped("rc_tally"), k.mapped("rc_member")
	k.statsMap, k.clockMap = k.mapped("rc_stats"), k.mapped("rc_clock")
	k.relayMap, k.latestMap = k.mapped("rc_relays"), k.mapped("rc_latest")
	if k.ring, err = ringbuf.NewReader(coll.Maps["rc_events"]); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { k.ring.Close() })
	for _, hook := range []string{"rc_xdp_", "rc_tc_"} {
		k.put(hook+"logic", 0, coll.Programs[hook+"serve"])
		k.put(hook+"agent", 0, coll.Programs[hook+"serve"])
		k.put(hook+"progs", 0, coll.Programs[hook+"enter"])
	}
	k.setRails([rules.RailsMax]host{hosts[0], hosts[1]})
	for rail := range hosts {
		for at := range rules.Levels * rules.Slots {
			if p, ok := testPeer(rail, uint16(at%rules.Slots)); ok {
				k.put(mapPeer, at*rules.RailsMax+rail, p)
			}
		}
	}
	for i, secret := range testKeys.Slots {
		k0, k1 := wire.KeyWords(secret)
		k.put("rc_key", i, plane.BytesOf(&key{k0: k0, k1: k1, present: 1}))
	}
	return k
}

// setRails replaces the host's rails. A zero entry is an absent rail.
func (k *testKernel) setRails(rails [rules.RailsMax]host) {
	for rail := range rails {
		must.Do(k, k.maps.Host.Put(uint32(rail), plane.BytesOf(&rails[rail])))
	}
}

func (k *testKernel) mapped(name string) []byte {
	k.Helper()
	m := k.coll.Maps[name]
	size := os.Getpagesize()
	length := (int(m.ValueSize()*m.MaxEntries()) + size - 1) / size * size
	b, err := unix.Mmap(m.FD(), 0, length, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		k.Fatalf("map %s: %v", name, err)
	}
	k.Cleanup(func() { unix.Munmap(b) })
	return b
}

func (k *testKernel) put(name string, index int, value any) {
	k.Helper()
	if err := k.coll.Maps[name].Put(uint32(index), value); err != nil {
		k.Fatalf("put %s[%d]: %v", name, index, err)
	}
}

// entry returns one value of a mapped array.
func entry[T any](mapped []byte, index int) *T {
	var v T
	return (*T)(unsafe.Pointer(&mapped[index*int(unsafe.Sizeof(v))]))
}

func (k *testKernel) register(i int) *rules.Register {
	return entry[rules.Register](k.groupMap, i)
}

func (k *testKernel) tally(level int) *tallyPage { return entry[tallyPage](k.tallyMap, level) }

func (k *testKernel) counters() *[rules.Reasons]uint64 {
	return entry[[rules.Reasons]uint64](k.statsMap, 0)
}

func (k *testKernel) relay(level, slot int) *rules.Relay {
	return entry[rules.Relay](k.relayMap, level*rules.Slots+slot)
}

func (k *testKernel) member(level, slot int) *rules.Member {
	return entry[rules.Member](k.memberMap, level*rules.Slots+slot)
}

// setTime sets the test clock, and makes the programs forget any later time.
func (k *testKernel) setTime(now rules.Time) {
	clear(k.latestMap)
	k.readClockAt(now)
}

// readClockAt makes the next programs run on a CPU that read the clock at the given time, and has stalled since.
func (k *testKernel) readClockAt(then rules.Time) { *entry[rules.Time](k.clockMap, 0) = then }

// run runs a program on a packet. The returned bytes are valid until the next call.
func (k *testKernel) run(program string, packet []byte) (uint32, []byte) {
	opt := ebpf.RunOptions{Data: packet, DataOut: k.out[:cap(k.out)]}
	ret, err := k.coll.Programs[program].Run(&opt)
	if err != nil {
		k.Fatalf("run %s on %d bytes: %v", program, len(packet), err)
	}
	return ret, opt.DataOut
}

// testOp has the layout of struct rc_op_header.
type testOp struct {
	op, level, seat, reason, wake, sent uint32
	to                                  rules.Bitmap
}

// execute runs an operation, and returns the resulting header and body.
func (k *testKernel) execute(o testOp, body []byte) (testOp, []byte) {
	k.Helper()
	k.opBuf = append(append(k.opBuf[:0], unsafe.Slice((*byte)(unsafe.Pointer(&o)), unsafe.Sizeof(o))...), body...)
	program := progTick
	switch o.op {
	case opApply:
		program = progControl
	case opWatch:
		program = progWatch
	}
	ret, out := k.run(program, k.opBuf)
	if ret != 0 {
		k.Fatalf("operation %+v failed", o)
	}
	back := *(*testOp)(unsafe.Pointer(&out[0]))
	return back, out[unsafe.Sizeof(o):]
}

// operation runs the BPF version of rules.Apply.
func (k *testKernel) operation(index int, c *rules.Operation) {
	k.Helper()
	b := unsafe.Slice((*byte)(unsafe.Pointer(c)), unsafe.Sizeof(*c))
	k.execute(testOp{op: 1, level: uint32(index / 2), seat: uint32(index % 2)}, b)
}

// deliver runs the BPF version of rules.Deliver, and returns the frame that is ready to send.
func (k *testKernel) deliver(index int, frame []byte) (rules.Reason, rules.Wake, []byte) {
	k.Helper()
	body := append(append([]byte(nil), frame...), make([]byte, wire.FrameLen)...)
	back, out := k.execute(testOp{op: 2, level: uint32(index / 2), seat: uint32(index % 2)}, body)
	return rules.Reason(back.reason), rules.Wake(back.wake), out[:wire.FrameLen]
}

// heartbeat runs the BPF version of rules.Tally.Heartbeat, and returns the frame that is ready to send.
func (k *testKernel) heartbeat(index int) (testOp, []byte) {
	k.Helper()
	back, out := k.execute(testOp{op: 4, level: uint32(index / 2), seat: uint32(index % 2)}, make([]byte, 2*wire.FrameLen))
	return back, out[:wire.FrameLen]
}

// testEvent has the layout of struct rc_event.
type testEvent struct {
	wake   rules.Wake
	place  uint32
	at     rules.Time
	ballot rules.Ballot
	seq    uint64
}

// event returns the next event that a frame caused, or false if there is none. It skips the events of the silence
// timer, which runs in real time.
func (k *testKernel) event(wait time.Duration) (testEvent, bool) {
	for {
		if e, ok := k.anyEvent(wait); !ok || e.wake != rules.WakeSilent {
			return e, ok
		}
	}
}

// anyEvent returns the next event, or false if none arrives in time.
func (k *testKernel) anyEvent(wait time.Duration) (testEvent, bool) {
	if wait == 0 && k.ring.AvailableBytes() == 0 {
		return testEvent{}, false
	}
	k.ring.SetDeadline(time.Now().Add(wait))
	err := k.ring.ReadInto(&k.record)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return testEvent{}, false
	}
	if err != nil {
		k.Fatalf("read event: %v", err)
	}
	b := k.record.RawSample
	return testEvent{
		wake:   rules.Wake(binary.NativeEndian.Uint32(b)),
		place:  binary.NativeEndian.Uint32(b[4:]),
		at:     rules.Time(binary.NativeEndian.Uint64(b[8:])),
		ballot: rules.Ballot(binary.NativeEndian.Uint64(b[16:])),
		seq:    binary.NativeEndian.Uint64(b[24:]),
	}, true
}
