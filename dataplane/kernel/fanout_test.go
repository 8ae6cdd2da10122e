package kernel

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// captureLoopback returns a socket that receives the frames sent on loopback in the calling thread's namespace.
func captureLoopback(t *testing.T) int {
	lo, err := netlink.LinkByName("lo")
	must.Do(t, err)
	must.Do(t, netlink.LinkSetUp(lo))
	socket, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	must.Do(t, err)
	t.Cleanup(func() { unix.Close(socket) })
	must.Do(t, unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 8<<20))
	all := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
	must.Do(t, unix.Bind(socket, &unix.SockaddrLinklayer{Protocol: all, Ifindex: lo.Attrs().Index}))
	return socket
}

// firstPort is the destination port of the header with the number 0.
const firstPort = 20000

// numberedPeer returns a header that sends on loopback, and whose destination port encodes a number.
func numberedPeer(number uint16) peer {
	return udpPeer(1, hostMAC, peerMAC, netip.AddrPortFrom(netip.AddrFrom4(hostIP4), plane.DefaultPort),
		netip.AddrPortFrom(netip.AddrFrom4(peerIP4), firstPort+number), 0)
}

// sentNumbers returns the numbers in the headers of the captured frames that have the given length, in their order.
func sentNumbers(socket, length int) (numbers []uint16) {
	const destinationPort = plane.EtherHeader + ip4Header + 2
	for frame := make([]byte, 1500); ; {
		n, from, err := unix.Recvfrom(socket, frame, 0)
		if err != nil {
			return numbers
		}
		if n == length && from.(*unix.SockaddrLinklayer).Pkttype == unix.PACKET_OUTGOING {
			numbers = append(numbers, binary.BigEndian.Uint16(frame[destinationPort:])-firstPort)
		}
	}
}

// The map holds headers for the absent rails too, so the test also notices a heartbeat on such a rail.
func TestHeartbeatsLeaveOnExactlyThePresentRails(t *testing.T) {
	k := openTestKernelWithClock(t, false)
	planetest.NewWire(t)
	socket := captureLoopback(t)
	for at := range rules.Slots * rules.RailsMax {
		if header := numberedPeer(uint16(at % rules.RailsMax)); at/rules.RailsMax != int(ownSlot) {
			k.put(mapPeer, at, header)
		} else {
			k.put(mapPeer, at, peer{}) // no broadcast
		}
	}
	length := numberedPeer(0).length
	k.put("rc_pace", 0, &pace{Headers: [2]uint32{length, length}, Clock: 1, Tick: 1})
	tally, packet := k.lead(rules.Slots), make([]byte, int(length)+wire.FrameLen)
	for present := range 1 << rules.RailsMax {
		var rails [rules.RailsMax]host
		var got, want [rules.RailsMax]int
		for rail := range rails {
			if present>>rail&1 != 0 {
				rails[rail], want[rail] = hosts[rail], rules.Slots-1
			}
		}
		k.setRails(rails)
		answerAllRounds(tally)
		_, err := k.programs.Tick.Run(&ebpf.RunOptions{Data: packet, Context: skb{mark: clockMark + immediateFrame}})
		must.Do(t, err)
		for _, rail := range sentNumbers(socket, len(packet)) {
			got[rail]++
		}
		if got != want {
			t.Errorf("with the rails %04b, each rail carried %v heartbeats, want %v", present, got, want)
		}
	}
}

// If a queue drops the end of each burst, no member may be at the end in every round.
func TestHeartbeatsLeaveInRotatingOrder(t *testing.T) {
	k := openTestKernelWithClock(t, false)
	w, _, _ := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	w.Enter(t, 0)
	socket := captureLoopback(t)
	k.setRails([rules.RailsMax]host{hosts[0]})
	var header peer
	for slot := range uint16(rules.Slots) { // the port identifies the slot
		header = numberedPeer(slot)
		k.put(mapPeer, int(slot)*rules.RailsMax, header)
	}
	k.put(mapPeer, int(ownSlot)*rules.RailsMax, peer{}) // no broadcast
	k.put("rc_pace", 0, &pace{Headers: [2]uint32{header.length, header.length}, Clock: 1, Tick: 1})
	tally, early := k.lead(rules.Slots), rules.Of(ownSlot)
	packet := make([]byte, int(header.length)+wire.FrameLen)
	for round := range 4 {
		answerAllRounds(tally)
		_, err := k.programs.Tick.Run(&ebpf.RunOptions{Data: packet, Context: skb{mark: clockMark + immediateFrame}})
		must.Do(t, err)
		order := sentNumbers(socket, len(packet))
		if distinct := slices.Compact(slices.Sorted(slices.Values(order))); len(order) != rules.Slots-1 || len(distinct) != len(order) {
			t.Fatalf("round %d went to slots %v, want each other slot once", round, order)
		}
		early = early.Or(rules.Of(order[:64]...))
	}
	if early.Len() != rules.Slots {
		t.Errorf("in four rounds, only %d slots were among the first 64 frames", early.Len())
	}
}
