package kernel

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"slices"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/socket"
	"rollcall/dataplane/wire"
)

// This file is a Go model of the packet handling around the rules (bpf/packet/parse.h and serve.h), which the tests
// compare with the BPF programs.

// verdict is the action that a program takes on a packet.
type verdict int

const (
	passed verdict = iota
	dropped
	sent
)

// carrier is the transport of a frame.
type carrier int

const (
	overEther carrier = iota
	overUDP4
	overUDP6
)

var carriers = []carrier{overEther, overUDP4, overUDP6}

func (t carrier) String() string { return [...]string{"ether", "udp4", "udp6"}[t] }

// at returns the offset of the frame in its packet.
func (t carrier) at() int { return [...]int{14, 42, 62}[t] }

var (
	peerMAC = [6]byte{2, 0, 0, 0, 0, 9}
	peerIP4 = [4]byte{10, 1, 2, 9}
	peerIP6 = [16]byte{0xfd, 0x52, 15: 9}
)

// packet builds a packet from the peer to the test host on the first rail.
func packet(t carrier, payload []byte) []byte { return packetBy(0, t, payload) }

func packetBy(rail int, t carrier, payload []byte) []byte {
	own := &hosts[rail]
	b := append(append([]byte(nil), own.mac[:]...), peerMAC[:]...)
	udp := binary.BigEndian.AppendUint16(nil, plane.DefaultPort)
	udp = binary.BigEndian.AppendUint16(udp, plane.DefaultPort)
	udp = binary.BigEndian.AppendUint16(udp, uint16(8+len(payload)))
	udp = append(append(udp, 0, 0), payload...)
	switch t {
	case overUDP4:
		b = binary.BigEndian.AppendUint16(b, 0x0800)
		ip := []byte{0x45, 0xc0, 0, 0, 0, 1, 0x40, 0, 64, 17, 0, 0}
		binary.BigEndian.PutUint16(ip[2:], uint16(20+len(udp)))
		ip = append(append(ip, peerIP4[:]...), own.ip4[:]...)
		binary.BigEndian.PutUint16(ip[10:], ^sum(ip))
		return append(append(b, ip...), udp...)
	case overUDP6:
		b = binary.BigEndian.AppendUint16(b, 0x86dd)
		ip := []byte{0x6c, 0, 0, 0, 0, 0, 17, 64}
		binary.BigEndian.PutUint16(ip[4:], uint16(len(udp)))
		ip = append(append(ip, peerIP6[:]...), own.ip6[:]...)
		binary.BigEndian.PutUint16(udp[6:], udp6Sum(ip, udp))
		return append(append(b, ip...), udp...)
	}
	b = binary.BigEndian.AppendUint16(b, plane.DefaultEtherType)
	return append(b, payload...)
}

// sum is the ones' complement sum of RFC 1071.
func sum(parts ...[]byte) uint16 {
	total := uint64(0)
	for _, b := range parts {
		for i := 0; i+1 < len(b); i += 2 {
			total += uint64(binary.BigEndian.Uint16(b[i:]))
		}
		if len(b)%2 == 1 {
			total += uint64(b[len(b)-1]) << 8
		}
	}
	for total > 0xffff {
		total = total>>16 + total&0xffff
	}
	return uint16(total)
}

func udp6Sum(ip, udp []byte) uint16 {
	length := binary.BigEndian.AppendUint32(nil, uint32(len(udp)))
	if s := ^sum(ip[8:40], length, []byte{0, 17}, udp[:6], udp[8:]); s != 0 {
		return s
	}
	return 0xffff
}

// model holds the state that the BPF programs are expected to have.
type model struct {
	registers [rules.Places]rules.Register
	tallies   [rules.Levels]rules.Tally
	relays    [rules.Levels]rules.Relays
	stats     [rules.Reasons]uint64
	rails     [rules.RailsMax]host // the host's rails, of which any may be absent
	isTC      bool                 // true if the programs run on the TC hook
	orphaned  uint32               // 1 if the daemon has exited
	event     testEvent            // the event that the last frame caused, or zero
}

// parsed is what an entry program finds in a packet.
type parsed struct {
	carrier carrier
	ours    bool
	tagged  bool
	length  int // the length of the frame and its padding according to the headers, or 0 if they disagree
}

func find(b []byte) (f parsed) {
	if len(b) < 14 {
		return f
	}
	at := 12
	for range 2 {
		if kind := binary.BigEndian.Uint16(b[at:]); kind != 0x8100 && kind != 0x88a8 {
			break
		}
		if len(b) < at+6 {
			return f
		}
		f.tagged = true
		at += 4
	}
	kind, b := binary.BigEndian.Uint16(b[at:]), b[at+2:]
	switch {
	case kind == plane.DefaultEtherType:
		f.carrier, f.ours = overEther, true
		f.length = len(b)
	case kind == 0x0800 && len(b) >= 28:
		udp := b[20:]
		f.carrier = overUDP4
		f.ours = b[0] == 0x45 && b[9] == 17 && b[6]&^0x40 == 0 && b[7] == 0 && binary.BigEndian.Uint16(udp[2:]) == plane.DefaultPort
		f.length = udpPayload(udp, int(binary.BigEndian.Uint16(b[2:]))-20)
	case kind == 0x86dd && len(b) >= 48:
		udp := b[40:]
		f.carrier = overUDP6
		f.ours = b[0]>>4 == 6 && b[6] == 17 && binary.BigEndian.Uint16(udp[2:]) == plane.DefaultPort
		f.length = udpPayload(udp, int(binary.BigEndian.Uint16(b[4:])))
	}
	return f
}

// udpPayload returns parsed.length for a datagram that has the given length according to its IP header.
func udpPayload(udp []byte, length int) int {
	if int(binary.BigEndian.Uint16(udp[4:])) != length {
		return 0
	}
	return max(length-8, 0)
}

// hasValidLength reports whether payload starts with a whole frame that may be padded to the given length. The programs
// never read the padding, so they do not notice if it is missing.
func hasValidLength(payload []byte, length int) bool {
	stated := make([]byte, length)
	copy(stated, payload)
	frame, _ := wire.CutPadding(stated)
	return len(payload) >= wire.FrameLen && len(frame) == wire.FrameLen
}

// testDevice is the index of the device on which a test run presents its packet. That device's MAC address is zero.
const testDevice = 1

// railOf returns the rail that the packet is addressed to, or -1.
func (m *model) railOf(b []byte, t carrier) int {
	isAccepted := m.isTC && [6]byte(b) == [6]byte{} // The kernel has classified the packet as addressed to this host.
	return slices.IndexFunc(m.rails[:], func(own host) bool {
		switch mac := [6]byte(b) == own.mac || isAccepted && own.device == testDevice; {
		case own.transports == 0:
			return false
		case t == overUDP4:
			return mac && bytes.Equal(b[30:34], own.ip4[:])
		case t == overUDP6:
			return mac && bytes.Equal(b[38:54], own.ip6[:])
		default:
			return mac || bytes.Equal(b[:6], own.groupMAC[:])
		}
	})
}

// replyPacket builds the packet that carries the reply to b.
func replyPacket(rail int, b []byte, t carrier, reply []byte) []byte {
	out := slices.Clone(b)
	copy(out[t.at():], reply)
	copy(out, b[6:12])
	copy(out[6:], hosts[rail].mac[:])
	swap := func(at, length int) {
		copy(out[at:], b[at+length:at+2*length])
		copy(out[at+length:], b[at:at+length])
	}
	switch t {
	case overUDP4:
		swap(26, 4)
		swap(34, 2)
		out[40], out[41] = 0, 0
	case overUDP6:
		swap(22, 16)
		swap(54, 2)
		udp := make([]byte, binary.BigEndian.Uint16(out[58:])) // The checksum is valid only if the padding is zero.
		copy(udp, out[54:54+8+wire.FrameLen])
		binary.BigEndian.PutUint16(out[60:], udp6Sum(out[14:54], udp))
	}
	return out
}

// untagged removes a packet's only VLAN tag if the tag has ID 0.
func untagged(b []byte) []byte {
	tag := func(at int) bool {
		kind := binary.BigEndian.Uint16(b[at:])
		return kind == 0x8100 || kind == 0x88a8
	}
	if tag(12) && b[14]&0x0f == 0 && b[15] == 0 && !tag(16) {
		return slices.Delete(slices.Clone(b), 12, 16)
	}
	return b
}

// serve processes one packet, and returns the verdict and the resulting packet.
func (m *model) serve(now rules.Time, b []byte) (verdict, []byte) {
	m.event = testEvent{}
	f := find(b)
	if !f.ours {
		return passed, b
	}
	b = untagged(b)
	f = find(b)
	count := func(why rules.Reason) { m.stats[why]++ }
	rail := -1
	if !f.tagged {
		rail = m.railOf(b, f.carrier)
	}
	switch {
	case f.tagged:
		count(rules.ReasonVLANTagged)
		return passed, b
	case rail < 0:
		count(rules.ReasonBadDestination)
		return passed, b
	case f.carrier != overEther && f.length >= 4 && plane.IsDatagram(b[f.carrier.at():]):
		return passed, b
	case !hasValidLength(b[f.carrier.at():], f.length):
		count(rules.ReasonBadLength)
		return dropped, b
	}
	frame := b[f.carrier.at():][:wire.FrameLen]
	switch ping, _ := wire.ParseFrame(frame, &testKeys); {
	case ping.IsPing():
		count(rules.ReasonProbeAnswered)
		ping.AnswerPing(rules.HealthKernel | uint16(m.orphaned)*rules.HealthOrphaned)
		return sent, replyPacket(rail, b, f.carrier, signedFrame(ping))
	case ping.IsPingReply():
		count(rules.ReasonAnswerTaken)
		return passed, b
	}
	o, reply := m.apply(now, rail, frame)
	if o.PassOn {
		if b, ok := passOn(rail, f.carrier, b[f.carrier.at():]); ok {
			count(o.Reason)
			return sent, b
		}
		o = rules.Outcome{Reason: rules.ReasonNoWay}
	}
	count(o.Reason)
	if !o.Reply {
		return dropped, b
	}
	return sent, replyPacket(rail, b, f.carrier, reply)
}

// testPeer returns the header for a slot on a rail, if it has one. The slot number determines the transport.
func testPeer(rail int, slot uint16) (p peer, ok bool) {
	own := &hosts[rail]
	from := netip.AddrPortFrom(netip.AddrFrom4(own.ip4), plane.DefaultPort)
	to := netip.AddrPortFrom(netip.AddrFrom4(peerIP4), plane.DefaultPort)
	from6 := netip.AddrPortFrom(netip.AddrFrom16(own.ip6), plane.DefaultPort)
	to6 := netip.AddrPortFrom(netip.AddrFrom16(peerIP6), plane.DefaultPort)
	mac := peerMAC
	mac[3], mac[4] = byte(rail), byte(slot)
	switch slot % 4 {
	case 0:
		return etherPeer(1, own.mac, mac, plane.DefaultEtherType), true
	case 1:
		return udpPeer(1, own.mac, mac, from, to, 48), true
	case 2:
		return udpPeer(1, own.mac, mac, from6, to6, 48), true
	}
	return peer{}, false
}

// passOn builds the packet that relays a frame, and any trailing bytes, to its destination slot.
func passOn(rail int, t carrier, payload []byte) ([]byte, bool) {
	p, ok := testPeer(rail, wire.Addressee(payload))
	if !ok || int(p.length) != t.at() {
		return nil, false
	}
	b := append(p.header[:p.length:p.length], payload...)
	if t == overUDP6 {
		binary.BigEndian.PutUint16(b[60:], udp6Sum(b[14:54], b[54:54+8+wire.FrameLen]))
	}
	return b, true
}

func (m *model) apply(now rules.Time, rail int, frame []byte) (rules.Outcome, []byte) {
	if f, why := wire.ParseFrame(frame, &testKeys); why == rules.ReasonNone && f.Level < rules.Levels {
		if !m.registers[rules.PlaceOf(f.Level, f.Via)].Passes(&f) {
			m.registers[rules.PlaceOf(f.Level, f.To)].Orphaned = m.orphaned
		}
	}
	p, o, reply := socket.Serve(now, rail, rules.KernelOf(&m.registers, &m.tallies, &m.relays), &testKeys, frame, nil)
	if o.Wake != 0 {
		f, _ := wire.ParseFrame(frame, &testKeys)
		m.event = testEvent{wake: o.Wake, place: uint32(p), at: now, ballot: f.Ballot, seq: m.registers[p].Committed.Seq}
		if !wire.IsAsk(f.Kind) && o.Reason != rules.ReasonHigherInstance {
			m.event.seq = m.tallies[f.Level].Seq
		}
	}
	return o, reply
}
