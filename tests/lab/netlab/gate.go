package netlab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
)

// Gate specifies the directions in which a node's link is blocked.
type Gate uint32

// The states of a gate.
const (
	Open      Gate = 0
	ClosedIn  Gate = 1 // ClosedIn drops all frames to the node.
	ClosedOut Gate = 2 // ClosedOut drops all frames from the node.
	Closed    Gate = ClosedIn | ClosedOut
)

// String returns the state as "rollcall-lab status" shows it.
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

// Link describes the faults of a node's link. It is also the value type of the BPF map that the gate programs read.
type Link struct {
	Gate      Gate
	Side      uint32 // Side is the node's side of a partition. Frames do not pass between different sides.
	LossTo    uint32 // LossTo is the rate of random loss of frames to the node, in thousandths.
	LossFrom  uint32 // LossFrom is the rate of random loss of frames from the node, in thousandths.
	Flip      uint64 // Flip is the time in nanoseconds after which the link alternates between down and up, or 0.
	FlipBegan uint64 // FlipBegan is the start of the first down period, in nanoseconds of CLOCK_BOOTTIME.
	Selective
	// DatagramLoss is the rate of random loss of the daemons' datagrams to the node, in thousandths. Frames pass.
	DatagramLoss uint64
}

// TotalLoss is the loss rate that drops every frame.
const TotalLoss = 1000

// String lists the link's faults as "rollcall-lab status" shows them, also in its JSON output.
func (l Link) String() string {
	var faults []string
	if l.Gate != Open {
		faults = append(faults, l.Gate.String())
	}
	if l.Side != 0 {
		faults = append(faults, fmt.Sprintf("side %d", l.Side))
	}
	if l.LossTo != 0 {
		faults = append(faults, fmt.Sprintf("loses %g%% to it", float64(l.LossTo)/10))
	}
	if l.LossFrom != 0 {
		faults = append(faults, fmt.Sprintf("loses %g%% from it", float64(l.LossFrom)/10))
	}
	if l.DatagramLoss != 0 {
		faults = append(faults, fmt.Sprintf("loses %g%% of the datagrams to it", float64(l.DatagramLoss)/10))
	}
	if l.Flip != 0 {
		faults = append(faults, fmt.Sprintf("flips every %v", time.Duration(l.Flip)))
	}
	faults = append(faults, l.describe()...)
	if len(faults) == 0 {
		return Open.String()
	}
	return strings.Join(faults, ", ")
}

// gates holds the BPF map and programs that implement the gates of all ports.
type gates struct {
	table *ebpf.Map // table maps the interface index of a port to its Link.
	out   *ebpf.Program
	in    *ebpf.Program

	writtenAt atomic.Int64 // writtenAt is the CLOCK_BOOTTIME of this process's last write, in nanoseconds, or 0.
}

func gatePath(lab string) string { return filepath.Join(pinRoot(lab), "gates") }

// loadGates opens the lab's pinned map, creating it if necessary, and loads the gate programs.
func loadGates(lab string) (*gates, error) {
	if err := os.MkdirAll(pinRoot(lab), 0o750); err != nil {
		return nil, fmt.Errorf("create pin directory: %w", err)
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

// attach attaches the gate programs to a port, where they stay until the port is deleted. The caller must be in the
// bridge's namespace.
func (g *gates) attach(port netlink.Link) error {
	const native = 1 << 2 // XDP_FLAGS_DRV_MODE
	if err := netlink.LinkSetXdpFdWithFlags(port, g.out.FD(), native); err != nil {
		return fmt.Errorf("attach XDP gate: %w", err)
	}
	index := port.Attrs().Index
	err := netlink.QdiscAdd(&netlink.GenericQdisc{
		LinkIndex: index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
		QdiscType: "clsact",
	})
	if err != nil {
		return fmt.Errorf("add clsact qdisc: %w", err)
	}
	err = netlink.FilterAdd(&netlink.BpfFilter{
		LinkIndex: index, Parent: netlink.HANDLE_MIN_EGRESS, Handle: 1, Protocol: unix.ETH_P_ALL, Priority: 1,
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
	g.writtenAt.Store(int64(plane.Now()))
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

// Field offsets in the context structures that the kernel passes to the programs.
const (
	xdpIngressIfindex = 12 // struct xdp_md
	skbLen            = 0  // struct __sk_buff
	skbProtocol       = 16
	skbIngressIfindex = 36 // the port on which a forwarded frame arrived
	skbIfindex        = 40
)

const (
	xdpDrop = 1
	xdpPass = 2
	tcOK    = 0
	tcShot  = 2
)

// Field offsets in Link.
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

// lookup returns code that loads into R0 a pointer to the Link of the port in R2. The code jumps to the label missing
// if there is none.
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

// faults returns code that jumps to the label "drop" if the Link in R8 is closed in the given direction, is in a down
// period, or randomly loses this frame. The code clobbers R7.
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
		asm.Mod.Imm(asm.R0, TotalLoss),
		asm.JLT.Reg(asm.R0, asm.R7, "drop"),

		asm.Mov.Imm(asm.R0, 0).WithSymbol("lossless"),
	}
}

// outProgram returns the XDP program that applies a link's faults to frames from the node.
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

// inProgram returns the TC program that applies a link's faults to frames to the node. It also drops frames from
// another side of a partition, and applies the selective faults of both links that a frame crosses.
func inProgram(table *ebpf.Map) asm.Instructions {
	code := asm.Instructions{
		asm.Mov.Reg(asm.R6, asm.R1),
		asm.LoadMem(asm.R2, asm.R6, skbIfindex, asm.Word),
	}
	code = append(code, lookup(table, "pass")...)
	code = append(code, asm.Mov.Reg(asm.R8, asm.R0))
	code = append(code, faults(ClosedIn, linkLossTo)...)
	code = append(code, selectiveFaults("to_")...)
	code = append(code, datagramLoss()...)
	code = append(code, asm.LoadMem(asm.R2, asm.R6, skbIngressIfindex, asm.Word))
	code = append(code, lookup(table, "pass")...)
	code = append(code,
		asm.LoadMem(asm.R1, asm.R0, linkSide, asm.Word),
		asm.LoadMem(asm.R2, asm.R8, linkSide, asm.Word),
		asm.JNE.Reg(asm.R1, asm.R2, "drop"),
		asm.Mov.Reg(asm.R8, asm.R0),
	)
	code = append(code, selectiveFaults("from_")...)
	return append(code,
		asm.Mov.Imm(asm.R0, tcOK).WithSymbol("pass"),
		asm.Return(),
		asm.Mov.Imm(asm.R0, tcShot).WithSymbol("drop"),
		asm.Return(),
	)
}
