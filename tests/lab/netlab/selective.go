package netlab

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"unsafe"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
)

// Selective describes the faults of a link that drop only certain IP packets. They apply to both directions.
type Selective struct {
	// DeadClasses has a bit for each DSCP value whose packets the link drops.
	DeadClasses uint64
	// MTU is the size of the largest IP packet that passes, or 0. The link drops larger ones without an ICMP error.
	MTU uint16
	// Paths is the number of bond members or ECMP paths, of which one is dead, or 0. Addresses and ports select a path.
	Paths uint16
	// CutFirst and CutLast are a range of host numbers whose packets the link drops, or 0. CutBetween sets them.
	CutFirst, CutLast uint16
}

func (s Selective) describe() (faults []string) {
	if s.DeadClasses != 0 {
		faults = append(faults, fmt.Sprintf("drops classes %#x", s.DeadClasses))
	}
	if s.MTU != 0 {
		faults = append(faults, fmt.Sprintf("MTU %d", s.MTU))
	}
	if s.Paths != 0 {
		faults = append(faults, fmt.Sprintf("1 of %d paths dead", s.Paths))
	}
	if s.CutLast != 0 {
		faults = append(faults, "cut from some nodes")
	}
	return faults
}

// hostNumber returns the last two bytes of the node's IPv4 address, which identify the node on its rail.
func (n Node) hostNumber() uint16 { return binary.BigEndian.Uint16(n.IPv4.AsSlice()[2:]) }

// CutBetween drops all IP packets between two sets of nodes, on all rails. Unlike after Split, both sets still reach
// all other nodes. Each set must consist of consecutive nodes. The cut replaces any previous cut of these nodes.
func (n *Network) CutBetween(a, b []string) error {
	if slices.ContainsFunc(a, func(name string) bool { return slices.Contains(b, name) }) {
		return errors.New("the two sets of nodes overlap")
	}
	firstA, lastA, errA := n.span(a)
	firstB, lastB, errB := n.span(b)
	err := errors.Join(errA, errB)
	for rail := 0; err == nil && rail < n.config.rails(); rail++ {
		from := func(first, last Node) func(*Link) {
			return func(l *Link) { l.CutFirst, l.CutLast = first.OnRail(rail).hostNumber(), last.OnRail(rail).hostNumber() }
		}
		err = errors.Join(n.ChangeRail(rail, from(firstB, lastB), a...), n.ChangeRail(rail, from(firstA, lastA), b...))
	}
	return err
}

// span returns the first and the last of the named nodes, which must be consecutive.
func (n *Network) span(names []string) (first, last Node, err error) {
	nodes := slices.DeleteFunc(slices.Clone(n.nodes), func(node Node) bool { return !slices.Contains(names, node.Name) })
	if len(nodes) == 0 || len(nodes) != len(names) || nodes[len(nodes)-1].Number-nodes[0].Number >= len(nodes) {
		return first, last, fmt.Errorf("%v is not a range of consecutive nodes of lab %s", names, n.config.Lab)
	}
	return nodes[0], nodes[len(nodes)-1], nil
}

// Field offsets in Link.
const (
	linkClasses  = int16(unsafe.Offsetof(Link{}.Selective) + unsafe.Offsetof(Selective{}.DeadClasses))
	linkMTU      = int16(unsafe.Offsetof(Link{}.Selective) + unsafe.Offsetof(Selective{}.MTU))
	linkPaths    = int16(unsafe.Offsetof(Link{}.Selective) + unsafe.Offsetof(Selective{}.Paths))
	linkCutFirst = int16(unsafe.Offsetof(Link{}.Selective) + unsafe.Offsetof(Selective{}.CutFirst))
	linkCutLast  = int16(unsafe.Offsetof(Link{}.Selective) + unsafe.Offsetof(Selective{}.CutLast))
)

const (
	ethernetSize = 14
	ipHeader     = -56 // ipHeader is the position on the stack of a copy of the IP header and the ports.
)

// selectiveFaults returns TC code that jumps to the label "drop" if the Link in R8 drops the packet in R6. All labels
// of the code start with prefix.
func selectiveFaults(prefix string) asm.Instructions {
	const golden = 0x61c88647 // golden is a multiplier that spreads consecutive sums over all paths.
	end := prefix + "end"
	return slices.Concat(asm.Instructions{
		asm.LoadMem(asm.R1, asm.R8, linkClasses, asm.DWord),
		asm.LoadMem(asm.R2, asm.R8, linkMTU, asm.DWord), // This loads the remaining four fields.
		asm.Or.Reg(asm.R1, asm.R2),
		asm.JEq.Imm(asm.R1, 0, end),
	}, parseIP(prefix, end), asm.Instructions{
		asm.LoadMem(asm.R1, asm.R8, linkClasses, asm.DWord).WithSymbol(prefix + "parsed"),
		asm.RSh.Reg(asm.R1, asm.R3),
		asm.JSet.Imm(asm.R1, 1, "drop"),

		asm.LoadMem(asm.R1, asm.R8, linkMTU, asm.Half),
		asm.JEq.Imm(asm.R1, 0, prefix+"fits"),
		asm.Add.Imm(asm.R1, ethernetSize),
		asm.LoadMem(asm.R2, asm.R6, skbLen, asm.Word),
		asm.JGT.Reg(asm.R2, asm.R1, "drop"),

		asm.LoadMem(asm.R1, asm.R8, linkPaths, asm.Half).WithSymbol(prefix + "fits"),
		asm.JEq.Imm(asm.R1, 0, prefix+"routed"),
		asm.Mul.Imm32(asm.R5, golden),
		asm.Mul.Reg(asm.R5, asm.R1),
		asm.RSh.Imm(asm.R5, 32),
		asm.JEq.Imm(asm.R5, 0, "drop"),

		asm.LoadMem(asm.R1, asm.R8, linkCutLast, asm.Half).WithSymbol(prefix + "routed"),
		asm.JEq.Imm(asm.R1, 0, end),
		asm.JGT.Reg(asm.R4, asm.R1, end),
		asm.LoadMem(asm.R1, asm.R8, linkCutFirst, asm.Half),
		asm.JGE.Reg(asm.R4, asm.R1, "drop"),

		asm.Mov.Imm(asm.R0, 0).WithSymbol(end),
	})
}

// datagramLoss returns TC code that jumps to the label "drop" if the packet in R6 is a datagram between daemons, and
// the Link in R8 randomly loses it.
func datagramLoss() asm.Instructions {
	const udp4, udp6 = ethernetSize + 20 + 8, ethernetSize + 40 + 8 // the offsets of a UDP payload
	code := asm.Instructions{
		asm.LoadMem(asm.R7, asm.R8, int16(unsafe.Offsetof(Link{}.DatagramLoss)), asm.DWord),
		asm.JEq.Imm(asm.R7, 0, "datagram_end"),
		asm.FnGetPrandomU32.Call(),
		asm.Mod.Imm(asm.R0, TotalLoss),
		asm.JGE.Reg(asm.R0, asm.R7, "datagram_end"),
	}
	for _, offset := range []int32{udp4, udp6} {
		code = append(code,
			asm.Mov.Reg(asm.R1, asm.R6),
			asm.Mov.Imm(asm.R2, offset),
			asm.Mov.Reg(asm.R3, asm.RFP),
			asm.Add.Imm(asm.R3, ipHeader),
			asm.Mov.Imm(asm.R4, 4),
			asm.FnSkbLoadBytes.Call(),
			asm.JNE.Imm(asm.R0, 0, "datagram_end"),
			asm.LoadMem(asm.R1, asm.RFP, ipHeader, asm.Word),
			asm.HostTo(asm.BE, asm.R1, asm.Word),
			asm.JEq.Imm(asm.R1, plane.DatagramMagic, "drop"),
		)
	}
	return append(code, asm.Mov.Imm(asm.R0, 0).WithSymbol("datagram_end"))
}

// parseIP returns code that loads the DSCP into R3, the sender's host number into R4, and the sum of the ports and of
// the ends of the addresses into R5. It then jumps to prefix+"parsed". It jumps to other if the frame is not IP.
func parseIP(prefix, other string) asm.Instructions {
	// field adds the big-endian 16-bit field at an offset of the IP header to a register.
	field := func(to asm.Register, offset int16) asm.Instructions {
		return asm.Instructions{
			asm.LoadMem(asm.R1, asm.RFP, ipHeader+offset, asm.Half), asm.HostTo(asm.BE, asm.R1, asm.Half), asm.Add.Reg(to, asm.R1),
		}
	}
	version := func(label string, ports int16, classShift int32, source, destination int16) asm.Instructions {
		return slices.Concat(asm.Instructions{
			asm.Mov.Reg(asm.R1, asm.R6).WithSymbol(prefix + label),
			asm.Mov.Imm(asm.R2, ethernetSize),
			asm.Mov.Reg(asm.R3, asm.RFP),
			asm.Add.Imm(asm.R3, ipHeader),
			asm.Mov.Imm(asm.R4, int32(ports)+4),
			asm.FnSkbLoadBytes.Call(),
			asm.JNE.Imm(asm.R0, 0, other),
			asm.Mov.Imm(asm.R3, 0), asm.Mov.Imm(asm.R4, 0), asm.Mov.Imm(asm.R5, 0),
		}, field(asm.R3, 0), asm.Instructions{asm.RSh.Imm(asm.R3, classShift), asm.And.Imm(asm.R3, 63)},
			field(asm.R4, source), field(asm.R5, source), field(asm.R5, destination), field(asm.R5, ports), field(asm.R5, ports+2))
	}
	return slices.Concat(asm.Instructions{
		asm.LoadMem(asm.R1, asm.R6, skbProtocol, asm.Word),
		asm.HostTo(asm.BE, asm.R1, asm.Half),
		asm.JEq.Imm(asm.R1, unix.ETH_P_IPV6, prefix+"six"),
		asm.JNE.Imm(asm.R1, unix.ETH_P_IP, other),
	}, version("four", 20, 2, 14, 18), asm.Instructions{asm.Ja.Label(prefix + "parsed")},
		version("six", 40, 6, 22, 38), asm.Instructions{
			// An IPv6 address has the segment's number in its eighth byte.
			asm.LoadMem(asm.R1, asm.RFP, ipHeader+15, asm.Byte), asm.LSh.Imm(asm.R1, 8), asm.Add.Reg(asm.R4, asm.R1),
		})
}
