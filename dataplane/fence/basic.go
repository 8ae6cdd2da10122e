package fence

import (
	"errors"
	"slices"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
)

// The basic fence is for kernels that refuse the programs in bpf/fence.bpf.c. It is assembled here, because it must do
// without global variables, BTF and all helpers that are newer than Linux 4.18. It drops spoofed packets, and IPv4
// packets during and shortly after a pause. It knows no lease, and answers no heartbeats for a paused VM.

// These are offsets and lengths in an Ethernet frame.
const (
	sourceMACAt, etherTypeAt   = 6, 12
	ipSourceAt, ipEnd          = 26, 34
	arpSenderAt, arpEnd        = 22, 42
	vlanPresentAt, shutUntilAt = 20, 8 // These are offsets in struct __sk_buff and in struct rc_frozen.
)

// These are the indexes of Counts.Passed, Counts.Strange and Counts.Frozen in the map of counters.
const countPassed, countSpoofed, countFrozen = 0, 1, 3

// These are the verdicts TC_ACT_UNSPEC and TC_ACT_SHOT.
const verdictPass, verdictDrop = -1, 2

// The program keeps the beginning of the packet and the key of a map at these offsets from its frame pointer.
const packetSlot, keySlot = -48, -52

// loadBasic loads the basic fence. Its maps have the layout of those of the full fence, and existing ones are reused.
func (f *Fence) loadBasic(existing map[string]*ebpf.Map) (*objects, error) {
	if f.Right != nil {
		return nil, errors.New("the basic fence cannot enforce a lease")
	}
	array := func(name string, value []byte, entries uint32) *ebpf.MapSpec {
		return &ebpf.MapSpec{Name: name, Type: ebpf.Array, KeySize: 4, ValueSize: uint32(len(value)), MaxEntries: entries}
	}
	return loadObjects(&ebpf.CollectionSpec{
		Maps: map[string]*ebpf.MapSpec{
			mapFenced: array(mapFenced, plane.BytesOf(new(uint64)), countFrozen+1),
			mapFrozen: array(mapFrozen, plane.BytesOf(new(frozen)), 1),
		},
		Programs: map[string]*ebpf.ProgramSpec{
			progFence: {Name: progFence, Type: ebpf.SchedCLS, License: "Dual BSD/GPL", Instructions: f.basicProgram()},
		},
	}, existing)
}

// basicProgram returns the instructions of the basic fence. R6 holds the packet's context, R7 the index of its counter,
// and R8 the end of the closure after a pause. A check that fails jumps to "count" while R7 says "spoofed".
func (f *Fence) basicProgram() asm.Instructions {
	ip := f.Address.AsSlice()
	return slices.Concat(
		asm.Instructions{
			asm.Mov.Reg(asm.R6, asm.R1),
			asm.Mov.Imm(asm.R7, countSpoofed),
			asm.LoadMem(asm.R0, asm.R6, vlanPresentAt, asm.Word),
			asm.JNE.Imm(asm.R0, 0, "count"),
		},
		copyPacket(ipEnd),
		expectBytes(sourceMACAt, f.MAC, "count"),
		expectBytes(etherTypeAt, []byte{unix.ETH_P_IP >> 8, unix.ETH_P_IP & 0xff}, "arp"),
		expectBytes(ipSourceAt, ip, "count"),
		asm.Instructions{asm.Mov.Imm(asm.R0, 0)},
		lookUp(mapFrozen, asm.R0, "count"),
		asm.Instructions{
			asm.LoadMem(asm.R8, asm.R0, shutUntilAt, asm.DWord),
			asm.FnKtimeGetNs.Call(),
			asm.LoadImm(asm.R1, int64(timeSuspended()), asm.DWord),
			asm.Add.Reg(asm.R0, asm.R1),
			asm.JGE.Reg(asm.R0, asm.R8, "pass"),
			asm.Mov.Imm(asm.R7, countFrozen),
			asm.Ja.Label("count"),
		},
		labeled("arp", expectBytes(etherTypeAt, []byte{unix.ETH_P_ARP >> 8, unix.ETH_P_ARP & 0xff}, "count")),
		copyPacket(arpEnd),
		expectBytes(arpSenderAt, slices.Concat(f.MAC, ip), "count"),
		labeled("pass", asm.Instructions{asm.Mov.Imm(asm.R7, countPassed)}),
		labeled("count", lookUp(mapFenced, asm.R7, "verdict")),
		asm.Instructions{
			asm.Mov.Imm(asm.R1, 1),
			asm.StoreXAdd(asm.R0, asm.R1, asm.DWord),
			asm.Mov.Imm(asm.R0, verdictPass).WithSymbol("verdict"),
			asm.JEq.Imm(asm.R7, countPassed, "exit"),
			asm.Mov.Imm(asm.R0, verdictDrop),
			asm.Return().WithSymbol("exit"),
		},
	)
}

func labeled(label string, block asm.Instructions) asm.Instructions {
	block[0] = block[0].WithSymbol(label)
	return block
}

// copyPacket copies the first bytes of the packet to packetSlot. A shorter packet counts as spoofed.
func copyPacket(length int32) asm.Instructions {
	return asm.Instructions{
		asm.Mov.Reg(asm.R1, asm.R6),
		asm.Mov.Imm(asm.R2, 0),
		asm.Mov.Reg(asm.R3, asm.RFP),
		asm.Add.Imm(asm.R3, packetSlot),
		asm.Mov.Imm(asm.R4, length),
		asm.FnSkbLoadBytes.Call(),
		asm.JNE.Imm(asm.R0, 0, "count"),
	}
}

// expectBytes jumps to a label unless the copy of the packet has the given bytes at an offset.
func expectBytes(at int16, want []byte, otherwise string) (block asm.Instructions) {
	for i, b := range want {
		block = append(block, asm.LoadMem(asm.R0, asm.RFP, packetSlot+at+int16(i), asm.Byte), asm.JNE.Imm(asm.R0, int32(b), otherwise))
	}
	return block
}

// lookUp puts the address of an array's element into R0, or jumps to a label if there is none.
func lookUp(array string, index asm.Register, otherwise string) asm.Instructions {
	return asm.Instructions{
		asm.StoreMem(asm.RFP, keySlot, index, asm.Word),
		asm.LoadMapPtr(asm.R1, 0).WithReference(array),
		asm.Mov.Reg(asm.R2, asm.RFP),
		asm.Add.Imm(asm.R2, keySlot),
		asm.FnMapLookupElem.Call(),
		asm.JEq.Imm(asm.R0, 0, otherwise),
	}
}

// timeSuspended returns how far CLOCK_BOOTTIME, which Thaw uses, is ahead of the monotonic clock that the basic fence
// reads. The result errs on the low side, as it does after a later suspension, which keeps the fence closed for longer.
func timeSuspended() time.Duration {
	boot := plane.Now()
	var monotonic unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &monotonic) // This clock exists on every kernel.
	return max(0, time.Duration(int64(boot)-monotonic.Nano()))
}
