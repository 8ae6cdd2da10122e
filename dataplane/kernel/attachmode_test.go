package kernel

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// tunGroup is a group of three kernel planes on devices without an Ethernet header. The plane in slot 0 leads.
type tunGroup struct {
	*planetest.TunSwitch
	nodes  [3]*testNode
	roster rules.Roster
}

func newTunGroup(t *testing.T, six bool) *tunGroup {
	t.Helper()
	g := &tunGroup{TunSwitch: planetest.NewTunSwitch(t, 3)}
	for i := range g.nodes {
		g.Enter(t, i)
		opt := planetest.Options(planetest.PinDir(t))
		opt.Pacer = plane.PacerKernel
		if six {
			opt.Rails[0].Address = g.Six(i)
		}
		s := &testNode{Plane: openKernel(t, opt), slot: uint16(i)}
		if d := s.Describe(); d.Attach != plane.AttachTC || len(d.Refused)+len(d.Warnings) != 0 {
			t.Fatalf("attach auto resulted in %+v", d)
		}
		g.nodes[i] = s
		g.roster.Entries = append(g.roster.Entries, rules.Entry{Slot: s.slot, Peer: rules.Peer{
			Name: fmt.Sprint("cn", i), Incarnation: s.incarnation(), RPC: "x:1", Rails: planetest.Endpoints(s),
		}})
	}
	for i, s := range g.nodes {
		g.Enter(t, i)
		planetest.Join(t, s, rules.Operation{Cluster: s.opt.ClusterID, Instance: 1, Slot: s.slot}, &g.roster)
	}
	return g
}

// lead makes the kernel of the first plane send heartbeats by itself.
func (g *tunGroup) lead(t *testing.T) {
	t.Helper()
	g.Enter(t, 0)
	c := heartbeatOperation(&g.roster, rules.Of(0, 1, 2))
	c.Heartbeats.Committed, c.Heartbeats.Rounds, c.Heartbeats.IntervalUS = 1, 60, 100_000 // The switch may stall for 6 s.
	g.nodes[0].Stamp(0)
	must.Do(t, g.nodes[0].Apply(c))
}

// awaitCount waits until the plane has counted n more frames with the given reason. It does not call Wait, so the
// plane's thread neither sends frames nor moves its entry program.
func (s *testNode) awaitCount(t *testing.T, reason rules.Reason, n uint64) {
	t.Helper()
	n += s.Stats()[reason]
	for end := time.Now().Add(testTimeout); s.Stats()[reason] < n; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("slot %d did not count %d frames as %v: %v", s.slot, n, reason, planetest.Counted(s))
		}
	}
}

// prependLinkHeader adds a filter, ahead of the existing ones, that gives each incoming packet a link header of the
// given length. The header starts with ones, because hfi1 leaves it uninitialized.
func prependLinkHeader(t *testing.T, length int32) {
	t.Helper()
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.SchedCLS, License: "Dual BSD/GPL", Instructions: asm.Instructions{
		asm.Mov.Reg(asm.R6, asm.R1),
		asm.Mov.Imm(asm.R2, length),
		asm.Mov.Imm(asm.R3, 0),
		asm.FnSkbChangeHead.Call(),
		asm.StoreImm(asm.RFP, -4, -1, asm.Word),
		asm.Mov.Reg(asm.R1, asm.R6),
		asm.Mov.Imm(asm.R2, 0),
		asm.Mov.Reg(asm.R3, asm.RFP),
		asm.Add.Imm(asm.R3, -4),
		asm.Mov.Imm(asm.R4, 4),
		asm.Mov.Imm(asm.R5, 0),
		asm.FnSkbStoreBytes.Call(),
		asm.Mov.Imm(asm.R0, -1), // TC_ACT_UNSPEC
		asm.Return(),
	}})
	must.Do(t, err)
	defer p.Close()
	must.Do(t, ReplaceFilter(linkOf(t, planetest.Interface).Attrs().Index, netlink.HANDLE_MIN_INGRESS, 1, p, "link-header"))
}

// The lengths are those of tunnels (0), IPoIB (24) and hfi1 (48), and the edge cases of bpf/packet/link.h.
func TestKernelServesAnyLinkHeader(t *testing.T) {
	for _, c := range []struct {
		length int32
		six    bool
	}{{0, false}, {0, true}, {24, false}, {24, true}, {48, false}, {48, true}, {4, false}, {14, true}, {15, false}, {128, true}} {
		t.Run(fmt.Sprintf("%d bytes, IPv6 %v", c.length, c.six), func(t *testing.T) {
			useFilters(t, c.length > 0)
			g := newTunGroup(t, c.six)
			for i := range g.nodes {
				if g.Enter(t, i); c.length > 0 {
					prependLinkHeader(t, c.length)
				}
			}
			g.lead(t)
			leader, member := g.nodes[0], g.nodes[2]
			member.awaitCount(t, rules.ReasonHeartbeatTaken, 2)
			leader.awaitCount(t, rules.ReasonReplyTaken, 2)

			g.Block(0, 2)
			leader.awaitCount(t, rules.ReasonRelayedReply, 1)
			if n := leader.threadHeartbeats[0].Load(); n > 1 {
				t.Errorf("the leader's thread sent %d heartbeats, want only the first", n)
			}
		})
	}
}

func TestKernelAnswersOnIPDeviceUntilDetached(t *testing.T) {
	for _, filters := range []bool{false, true} {
		t.Run(fmt.Sprint("filters ", filters), func(t *testing.T) {
			useFilters(t, filters)
			g := newTunGroup(t, false)
			g.lead(t)
			g.Enter(t, 1)
			member := g.nodes[1]
			filter := member.rails[0].handle.filter
			member.Close()
			g.nodes[2].Close()
			g.nodes[0].awaitCount(t, rules.ReasonReplyTaken, 6)

			member = &testNode{Plane: openKernel(t, member.opt)}
			member.awaitCount(t, rules.ReasonHeartbeatTaken, 3)
			if !member.Describe().Adopted || member.incarnation() != g.roster.Entries[1].Incarnation {
				t.Errorf("the restarted plane has a new incarnation: %+v", member.Describe())
			}
			if n := countAttached(t, planetest.Interface); n != 1 || member.rails[0].handle.filter != filter {
				t.Errorf("the restart left %d entry programs, and filter %d in place of %d", n, member.rails[0].handle.filter, filter)
			}

			must.Do(t, errors.Join(member.Close(), Detach(member.opt.PinDir, member.opt.Cluster)))
			if n := countAttached(t, planetest.Interface); n != 0 {
				t.Errorf("detaching left %d entry programs", n)
			}
		})
	}
}

// A bond that changes its type leaves the entry program for Ethernet on a device that has no Ethernet header.
func TestKernelReplacesEthernetEntryOnIPDevice(t *testing.T) {
	for _, filters := range []bool{false, true} {
		t.Run(fmt.Sprint("filters ", filters), func(t *testing.T) {
			useFilters(t, filters)
			g := newTunGroup(t, false)
			g.Enter(t, 1)
			member := g.nodes[1]
			member.awaitPrograms(t)
			dir, r := member.report.About.PinDir, member.rails[0]
			d, err := readRecord(member.record, 0)
			r.Link.Header = "ether"
			must.Do(t, errors.Join(err, member.replaceEntryProgram(dir, r, &d), member.Close()))

			member = &testNode{Plane: openKernel(t, member.opt)}
			g.lead(t)
			member.awaitCount(t, rules.ReasonHeartbeatTaken, 3)
		})
	}
}

// Datagrams that are not frames for this host must reach the stack unchanged, or be dropped and counted.
func TestKernelLeavesOtherTrafficOnIPDevice(t *testing.T) {
	useFilters(t, true)
	g := newTunGroup(t, false)
	g.Enter(t, 1)
	prependLinkHeader(t, 24)
	member := g.nodes[1]
	otherPort := netip.AddrPortFrom(g.Four(1), plane.DefaultPort+1)
	otherAddress := netip.AddrPortFrom(g.Six(1), plane.DefaultPort)
	payload := signedFrame(goodHeartbeat())
	send := func(to netip.AddrPort, payload []byte) {
		g.Enter(t, 0)
		c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
		must.Do(t, err)
		defer c.Close()
		_, err = c.Write(payload)
		must.Do(t, err)
	}
	send(netip.AddrPortFrom(g.Four(1), plane.DefaultPort), payload[:100])
	for _, to := range []netip.AddrPort{otherPort, otherAddress} {
		g.Enter(t, 1)
		c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(to))
		must.Do(t, err)
		defer c.Close()
		send(to, payload)
		must.Do(t, c.SetReadDeadline(time.Now().Add(testTimeout)))
		got := make([]byte, 1500)
		if n, err := c.Read(got); err != nil || string(got[:n]) != string(payload) {
			t.Errorf("the datagram to %v arrived as %x, %v", to, got[:n], err)
		}
	}
	if got := member.Stats(); got != [rules.Reasons]uint64{rules.ReasonBadLength: 1, rules.ReasonBadDestination: 1} {
		t.Errorf("counted %v", planetest.Counted(member))
	}
}

// Queues and the egress map of a VLAN device classify by the priority that a packet has at the egress hook.
func TestKernelRepliesHavePriority(t *testing.T) {
	for _, transport := range []string{plane.TransportUDP, plane.TransportEther} {
		t.Run(transport, func(t *testing.T) {
			w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach, o.Transport = plane.AttachTC, transport })
			w.Enter(t, 1)
			dropUnless(t, skbPriority, 6)
			w.Enter(t, 0)
			pair[0].heartbeat(t, roster)
			pair[0].awaitReply(t, 1, 1)
		})
	}
	t.Run("relays without an Ethernet header", func(t *testing.T) {
		g := newTunGroup(t, false)
		for i := range g.nodes {
			g.Enter(t, i)
			dropUnless(t, skbPriority, 6)
		}
		g.lead(t)
		g.nodes[2].awaitCount(t, rules.ReasonHeartbeatTaken, 2)
		g.Block(0, 2)
		g.nodes[0].awaitCount(t, rules.ReasonRelayedReply, 1)
	})
}

// Offsets of fields in struct __sk_buff.
const (
	skbLength   = 0
	skbVLANTag  = 24
	skbPriority = 32
)

// dropUnless drops outgoing packets that are long enough to be frames, unless their field has the given value.
func dropUnless(t *testing.T, field int16, value int32) {
	t.Helper()
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.SchedCLS, License: "Dual BSD/GPL", Instructions: asm.Instructions{
		asm.Mov.Imm(asm.R0, 0), // TC_ACT_OK
		asm.LoadMem(asm.R2, asm.R1, skbLength, asm.Word),
		asm.JLT.Imm(asm.R2, 288, "exit"),
		asm.LoadMem(asm.R2, asm.R1, field, asm.Word),
		asm.JEq.Imm(asm.R2, value, "exit"),
		asm.Mov.Imm(asm.R0, 2), // TC_ACT_SHOT
		asm.Return().WithSymbol("exit"),
	}})
	must.Do(t, err)
	defer p.Close()
	must.Do(t, ReplaceFilter(linkOf(t, planetest.Interface).Attrs().Index, netlink.HANDLE_MIN_EGRESS, 1, p, "priority"))
}
