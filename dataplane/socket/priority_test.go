package socket

import (
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// dropFramesWithoutPriority makes the interface of the thread's namespace drop outgoing frames that lack
// plane.Priority. Shorter packets, such as those of ARP, pass.
func dropFramesWithoutPriority(t *testing.T) {
	t.Helper()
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
	planetest.Need(t, "load a program", err)
	defer program.Close()
	link, err := plane.FindLink(planetest.Interface)
	must.Do(t, err)
	must.Do(t, netlink.QdiscAdd(&netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: link.Index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}}))
	must.Do(t, netlink.FilterAdd(&netlink.BpfFilter{
		FilterAttrs: netlink.FilterAttrs{LinkIndex: link.Index, Parent: netlink.HANDLE_MIN_EGRESS, Protocol: unix.ETH_P_ALL},
		Fd:          program.FD(), DirectAction: true,
	}))
}

// TestFramesCarryPriority plays an election and some heartbeats over interfaces that drop every request and reply
// without the socket priority.
func TestFramesCarryPriority(t *testing.T) {
	for _, travel := range []string{"udp4", "udp6", plane.TransportEther} {
		t.Run(travel, func(t *testing.T) {
			w := planetest.NewWire(t)
			planetest.Agree(t, planetest.NewGroup(t, 2, func(end int) plane.Plane {
				w.Enter(t, end)
				dropFramesWithoutPriority(t)
				opt := planetest.Options("")
				switch opt.DSCP = 0; travel { // the priority must not depend on the DSCP
				case "udp6":
					opt.Rails[0].Address = w.Six(end)
				case plane.TransportEther:
					opt.Transport = plane.TransportEther
				}
				s, err := Open(opt)
				must.Do(t, err)
				return s
			}))
		})
	}
}
