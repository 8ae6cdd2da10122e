package netlab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Gate says which way a node's link is closed.
type Gate uint32

// The gates.
const (
	Open      Gate = 0
	ClosedIn  Gate = 1 // nothing reaches the node
	ClosedOut Gate = 2 // nothing that the node sends arrives
	Closed    Gate = ClosedIn | ClosedOut
)

// String says what is closed, as status tables show it.
func (g Gate) String() string {
	switch g {
	case Open:
		return "open"
	case ClosedIn:
		return "closed in"
	case ClosedOut:
		return "closed out"
	}
	return "closed"
}

// Link is how a node's link fares, both as users see it and as the programs read it from
// their table.
type Link struct {
	Gate      Gate
	Side      uint32 // frames do not pass from one side of the network to another
	LossTo    uint32 // per mille of the frames to the node that are lost, by chance
	LossFrom  uint32 // per mille of those from the node
	Flip      uint64 // ns that the link is closed, then open, in turn; 0: it stays as it is
	FlipBegan uint64 // ns of CLOCK_BOOTTIME: closed first from then on
}

// Whole is a loss of every frame.
const Whole = 1000

// String says what is wrong with the link, as status tables show it.
func (l Link) String() string {
	var wrong []string
	if l.Gate != Open {
		wrong = append(wrong, l.Gate.String())
	}
	if l.Side != 0 {
		wrong = append(wrong, fmt.Sprintf("side %d", l.Side))
	}
	if l.LossTo != 0 {
		wrong = append(wrong, fmt.Sprintf("loses %g%% to it", float64(l.LossTo)/10))
	}
	if l.LossFrom != 0 {
		wrong = append(wrong, fmt.Sprintf("loses %g%% from it", float64(l.LossFrom)/10))
	}
	if l.Flip != 0 {
		wrong = append(wrong, fmt.Sprintf("flips every %v", time.Duration(l.Flip)))
	}
	if len(wrong) == 0 {
		return Open.String()
	}
	return strings.Join(wrong, ", ")
}

// gates are the gates of all ports, and the programs that keep them.
type gates struct {
	table *ebpf.Map // port's interface index: Link
	out   *ebpf.Program
	in    *ebpf.Program
}

func gatePath(lab string) string { return filepath.Join(pinRoot(lab), "gates") }

// loadGates finds the lab's gates, or makes and pins them.
func loadGates(lab string) (*gates, error) {
	if err := os.MkdirAll(pinRoot(lab), 0o750); err != nil {
		return nil, fmt.Errorf("make pin directory: %w", err)
	}
	table, err := ebpf.LoadPinnedMap(gatePath(lab), nil)
	if errors.Is(err, os.ErrNotExist) {
		table, err = ebpf.NewMap(&ebpf.MapSpec{
			Name: "rclab_gates", Type: ebpf.Array, KeySize: 4, ValueSize: uint32(unsafe.Sizeof(Link{})), MaxEntries: maxIndex + 1,
		})
		if err == nil {
			err = table.Pin(gatePath(lab))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open gates of lab %s: %w", lab, err)
	}
	g := &gates{table: table}
	g.out, err = loadGate(ebpf.XDP, outProgram(table))
	if err == nil {
		g.in, err = loadGate(ebpf.SchedCLS, inProgram(table))
	}
	if err != nil {
		g.close()
		return nil, err
	}
	return g, nil
}

// attach puts the gate on a port; the caller is in the bridge's namespace. It ends with the port.
func (g *gates) attach(port netlink.Link) error {
	const native = 1 << 2 // XDP_FLAGS_DRV_MODE
	if err := netlink.LinkSetXdpFdWithFlags(port, g.out.FD(), native); err != nil {
		return fmt.Errorf("attach XDP gate: %w", err)
	}
	index := port.Attrs().Index
	err := netlink.QdiscAdd(&netlink.GenericQdisc{
		QdiscAttrs: netlink.QdiscAttrs{LinkIndex: index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT},
		QdiscType:  "clsact",
	})
	if err != nil {
		return fmt.Errorf("add clsact qdisc: %w", err)
	}
	err = netlink.FilterAdd(&netlink.BpfFilter{
		FilterAttrs: netlink.FilterAttrs{
			LinkIndex: index, Parent: netlink.HANDLE_MIN_EGRESS, Handle: 1, Protocol: unix.ETH_P_ALL, Priority: 1,
		},
		Fd: g.in.FD(), Name: "rclab_gate", DirectAction: true,
	})
	if err != nil {
		return fmt.Errorf("attach TC gate: %w", err)
	}
	return nil
}

func (g *gates) read(port int) (l Link, err error) {
	if err := g.table.Lookup(uint32(port), &l); err != nil {
		return l, fmt.Errorf("read gate: %w", err)
	}
	return l, nil
}

func (g *gates) write(port int, l Link) error {
	if err := g.table.Put(uint32(port), &l); err != nil {
		return fmt.Errorf("set gate: %w", err)
	}
	return nil
}

func (g *gates) close() {
	g.table.Close()
	if g.out != nil {
		g.out.Close()
	}
	if g.in != nil {
		g.in.Close()
	}
}

// Offsets in the contexts that the kernel hands to programs.
const (
	xdpIngressIfindex = 12 // struct xdp_md
	skbIngressIfindex = 36 // struct __sk_buff: where a forwarded frame came in
	skbIfindex        = 40
)

const (
	xdpDrop = 1
	xdpPass = 2
	tcOK    = 0
	tcShot  = 2
)

// Offsets in a Link.
const (
	linkGate      = int16(unsafe.Offsetof(Link{}.Gate))
	linkSide      = int16(unsafe.Offsetof(Link{}.Side))
	linkLossTo    = int16(unsafe.Offsetof(Link{}.LossTo))
	linkLossFrom  = int16(unsafe.Offsetof(Link{}.LossFrom))
	linkFlip      = int16(unsafe.Offsetof(Link{}.Flip))
	linkFlipBegan = int16(unsafe.Offsetof(Link{}.FlipBegan))
)

func loadGate(kind ebpf.ProgramType, code asm.Instructions) (*ebpf.Program, error) {
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "rclab_gate", Type: kind, License: "Apache-2.0", Instructions: code})
	if err != nil {
		return nil, fmt.Errorf("load gate program (%s): %w", kind, err)
	}
	return p, nil
}

// lookup leaves in R0 the Link of the port that R2 names, and goes on at the label missing
// without one.
func lookup(table *ebpf.Map, missing string) asm.Instructions {
	return asm.Instructions{
		asm.StoreMem(asm.RFP, -4, asm.R2, asm.Word),
		asm.LoadMapPtr(asm.R1, table.FD()),
		asm.Mov.Reg(asm.R2, asm.RFP),
		asm.Add.Imm(asm.R2, -4),
		asm.FnMapLookupElem.Call(),
		asm.JEq.Imm(asm.R0, 0, missing),
	}
}

// faults goes on at the label drop when the Link in R8 is closed that way, flipped, or loses
// this frame. It clobbers R7.
func faults(closed Gate, loss int16) asm.Instructions {
	return asm.Instructions{
		asm.LoadMem(asm.R1, asm.R8, linkGate, asm.Word),
		asm.And.Imm(asm.R1, int32(closed)),
		asm.JNE.Imm(asm.R1, 0, "drop"),

		asm.LoadMem(asm.R7, asm.R8, linkFlip, asm.DWord),
		asm.JEq.Imm(asm.R7, 0, "steady"),
		asm.FnKtimeGetBootNs.Call(),
		asm.LoadMem(asm.R1, asm.R8, linkFlipBegan, asm.DWord),
		asm.Sub.Reg(asm.R0, asm.R1),
		asm.Div.Reg(asm.R0, asm.R7),
		asm.And.Imm(asm.R0, 1),
		asm.JEq.Imm(asm.R0, 0, "drop"),

		asm.LoadMem(asm.R7, asm.R8, loss, asm.Word).WithSymbol("steady"),
		asm.JEq.Imm(asm.R7, 0, "lossless"),
		asm.FnGetPrandomU32.Call(),
		asm.Mod.Imm(asm.R0, Whole),
		asm.JLT.Reg(asm.R0, asm.R7, "drop"),

		asm.Mov.Imm(asm.R0, 0).WithSymbol("lossless"),
	}
}

// outProgram drops what a node sends while its link says so.
func outProgram(table *ebpf.Map) asm.Instructions {
	code := asm.Instructions{asm.LoadMem(asm.R2, asm.R1, xdpIngressIfindex, asm.Word)}
	code = append(code, lookup(table, "pass")...)
	code = append(code, asm.Mov.Reg(asm.R8, asm.R0))
	code = append(code, faults(ClosedOut, linkLossFrom)...)
	return append(code,
		asm.Mov.Imm(asm.R0, xdpPass).WithSymbol("pass"),
		asm.Return(),
		asm.Mov.Imm(asm.R0, xdpDrop).WithSymbol("drop"),
		asm.Return(),
	)
}

// inProgram drops what a node would receive while its link says so, or when it comes from
// another side.
func inProgram(table *ebpf.Map) asm.Instructions {
	code := asm.Instructions{
		asm.Mov.Reg(asm.R6, asm.R1),
		asm.LoadMem(asm.R2, asm.R6, skbIfindex, asm.Word),
	}
	code = append(code, lookup(table, "pass")...)
	code = append(code, asm.Mov.Reg(asm.R8, asm.R0))
	code = append(code, faults(ClosedIn, linkLossTo)...)
	code = append(code, asm.LoadMem(asm.R2, asm.R6, skbIngressIfindex, asm.Word))
	code = append(code, lookup(table, "pass")...)
	return append(code,
		asm.LoadMem(asm.R1, asm.R0, linkSide, asm.Word),
		asm.LoadMem(asm.R2, asm.R8, linkSide, asm.Word),
		asm.JNE.Reg(asm.R1, asm.R2, "drop"),
		asm.Mov.Imm(asm.R0, tcOK).WithSymbol("pass"),
		asm.Return(),
		asm.Mov.Imm(asm.R0, tcShot).WithSymbol("drop"),
		asm.Return(),
	)
}
