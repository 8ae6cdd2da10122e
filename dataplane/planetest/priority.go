package planetest

import (
	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// DropFramesWithoutPriority makes an interface of the thread's namespace drop outgoing frames that lack
// plane.Priority. Shorter packets, such as those of ARP, pass.
func DropFramesWithoutPriority(name string) error {
	const length, priority = 0, 32 // offsets in struct __sk_buff
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.SchedCLS, License: "Dual BSD/GPL", Instructions: asm.Instructions{
		asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_OK)),
		asm.LoadMem(asm.R2, asm.R1, length, asm.Word),
		asm.JLT.Imm(asm.R2, wire.FrameLen, "end"),
		asm.LoadMem(asm.R2, asm.R1, priority, asm.Word),
		asm.JEq.Imm(asm.R2, plane.Priority, "end"),
		asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_SHOT)),
		asm.Return().WithSymbol("end"),
	}})
	if err != nil {
		return err
	}
	defer program.Close()
	link, err := plane.FindLink(name)
	if err != nil {
		return err
	}
	err = netlink.QdiscAdd(&netlink.Clsact{
		LinkIndex: link.Index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	})
	if err != nil {
		return err
	}
	return netlink.FilterAdd(&netlink.BpfFilter{
		LinkIndex: link.Index, Parent: netlink.HANDLE_MIN_EGRESS, Protocol: unix.ETH_P_ALL,
		Fd: program.FD(), DirectAction: true,
	})
}
