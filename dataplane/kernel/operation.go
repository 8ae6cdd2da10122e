package kernel

import (
	"errors"
	"fmt"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// opHeader has the layout of struct rc_op_header in bpf/daemon/operation.h. It starts every operation.
type opHeader struct {
	op     uint32
	level  uint32
	seat   uint32
	reason uint32
	wake   uint32
	sent   uint32
	to     rules.Bitmap
}

const (
	opApply     = 1
	opDeliver   = 2
	opWatch     = 3
	opHeartbeat = 4

	opHeaderLen = int(unsafe.Sizeof(opHeader{}))
)

// opResult has the layout of struct rc_result in bpf/daemon/operation.h.
type opResult struct {
	operations uint64 // the number of operations that have succeeded
	header     opHeader
	frame      [wire.FrameLen]byte
}

// maxOpAttempts limits how often an operation is started while signals interrupt it.
const maxOpAttempts = 100

// opRunner executes operations by running a BPF program. This is how the daemon changes registers and tallies under the
// same lock as the frame logic.
type opRunner struct {
	control *ebpf.Program // rc_control, which executes opApply
	watch   *ebpf.Program // rc_watch, which executes opWatch; nil if the kernel has no BPF timers
	tick    *ebpf.Program // rc_tick, which executes opDeliver and opHeartbeat; nil until awaitTick has succeeded
	in      [opHeaderLen + 2*wire.FrameLen]byte
	result  *opResult // the mapped value of rc_result
	mapped  []byte
	runOnce func(*ebpf.Program, []byte, *skb) (uint32, error) // the function runOnce, except in tests
}

// open prepares the runner for the loaded programs.
func (c *opRunner) open(o *objects) (err error) {
	if c.mapped, err = mapPages(o.maps.Result, unsafe.Sizeof(opResult{}), 0); err != nil {
		return fmt.Errorf("mmap %s: %w", mapResult, err)
	}
	c.result = (*opResult)(unsafe.Pointer(&c.mapped[0]))
	c.control, c.watch, c.runOnce = o.programs.Control, o.programs.Watch, runOnce
	return nil
}

// close releases the mapped result. Later operations fail.
func (c *opRunner) close() {
	unix.Munmap(c.mapped)
	c.result, c.mapped = &opResult{}, nil
}

// run executes an operation on a place exactly once. Its body is the n bytes that follow the header in c.in. It returns
// the resulting header, and leaves the resulting frame in c.result.
func (c *opRunner) run(program *ebpf.Program, op uint32, p rules.Place, n int) (opHeader, error) {
	*(*opHeader)(unsafe.Pointer(&c.in)) = opHeader{op: op, level: uint32(p.Level()), seat: uint32(p.Seat())}
	before := c.result.operations
	for attempt := 1; ; attempt++ {
		_, err := c.runOnce(program, c.in[:opHeaderLen+n], nil)
		switch {
		case c.result.operations != before:
			return c.result.header, nil
		case err == nil:
			return opHeader{}, fmt.Errorf("the BPF program failed to execute operation %d", op)
		case !errors.Is(err, unix.EINTR) || attempt == maxOpAttempts:
			return opHeader{}, err
		}
	}
}

// apply executes an operation.
func (c *opRunner) apply(cmd rules.Operation) error {
	n := copy(c.in[opHeaderLen:], plane.BytesOf(&cmd))
	if _, err := c.run(c.control, opApply, cmd.Place(), n); err != nil {
		return fmt.Errorf("apply command %d: %w", cmd.Kind, err)
	}
	return nil
}

// deliver passes one of this node's own requests to the register at p and to the level's tally. It returns the request
// with its timestamp and tag. The bytes are valid until the next operation.
func (c *opRunner) deliver(p rules.Place, f *rules.Frame, keys *wire.Keys) ([]byte, rules.Wake, error) {
	wire.AppendFrame(c.in[:opHeaderLen], f, keys)
	clear(c.in[opHeaderLen+wire.FrameLen:])
	back, err := c.run(c.tick, opDeliver, p, 2*wire.FrameLen)
	if err != nil {
		return nil, 0, fmt.Errorf("deliver a request to the local register: %w", err)
	}
	return c.result.frame[:], rules.Wake(back.wake), nil
}

// startSilenceTimer starts or restarts the silence timer, with the callback of this daemon's program.
func (c *opRunner) startSilenceTimer(p rules.Place) error {
	clear(c.in[opHeaderLen : opHeaderLen+8])
	if _, err := c.run(c.watch, opWatch, p, 8); err != nil {
		return fmt.Errorf("start the silence timer: %w", err)
	}
	return nil
}

// skb is the start of struct __sk_buff. Its mark passes one word to a program along with the packet.
type skb struct {
	_    [2]uint32 // length, packet type
	mark uint32
}

// testRun is the member of union bpf_attr for BPF_PROG_TEST_RUN.
type testRun struct {
	program, result             uint32
	packetSize, outSize         uint32
	packet, out                 unsafe.Pointer
	repeat, duration            uint32
	contextSize, contextOutSize uint32
	context, contextOut         unsafe.Pointer
	flags, cpu, batch, _        uint32
}

// runOnce runs a program on a packet, and returns the program's result. In kernels without commit 607b9cc92bd7, a
// pending signal replaces the result with EINTR although the program has run.
//
// Unlike ebpf.Program.Run, it does not notify Go's scheduler of the system call, which takes only microseconds.
// Notifying it would wake the runtime's monitor thread, which costs as much as everything else that an idle daemon
// does.
func runOnce(program *ebpf.Program, packet []byte, context *skb) (uint32, error) {
	run := testRun{
		program:    uint32(program.FD()),
		packetSize: uint32(len(packet)), packet: unsafe.Pointer(unsafe.SliceData(packet)),
	}
	if context != nil {
		run.contextSize, run.context = uint32(unsafe.Sizeof(*context)), unsafe.Pointer(context)
	}
	if _, _, err := unix.RawSyscall(unix.SYS_BPF, unix.BPF_PROG_TEST_RUN, uintptr(unsafe.Pointer(&run)), unsafe.Sizeof(run)); err != 0 {
		return 0, fmt.Errorf("run program: %w", err)
	}
	return run.result, nil
}

// stamper writes the daemon's two fields in every register: the current time, and the health from the packet's mark. It
// is a BPF program because rc_group is frozen, which lets any client map it while only programs can write it. A
// read-only descriptor is no alternative, because the kernel does not mmap a BPF map through one.
type stamper struct {
	program *ebpf.Program
	packet  [14]byte // BPF_PROG_TEST_RUN needs at least an Ethernet header.
}

func newStamper(register *ebpf.Map) (*stamper, error) {
	var r rules.Register
	code := asm.Instructions{
		asm.LoadMem(asm.R6, asm.R1, int16(unsafe.Offsetof(skb{}.mark)), asm.Word),
		asm.FnKtimeGetBootNs.Call(),
		asm.Mov.Reg(asm.R7, asm.R0),
	}
	for place := range int64(rules.Places) {
		code = append(code,
			asm.LoadMapPtr(asm.R1, register.FD()),
			asm.StoreImm(asm.RFP, -4, place, asm.Word),
			asm.Mov.Reg(asm.R2, asm.RFP),
			asm.Add.Imm(asm.R2, -4),
			asm.FnMapLookupElem.Call(),
			asm.JEq.Imm(asm.R0, 0, "out"),
			asm.StoreMem(asm.R0, int16(unsafe.Offsetof(r.Health)), asm.R6, asm.Word),
			asm.StoreMem(asm.R0, int16(unsafe.Offsetof(r.DaemonAt)), asm.R7, asm.DWord),
		)
	}
	code = append(code, asm.Mov.Imm(asm.R0, 0).WithSymbol("out"), asm.Return())
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: "rc_stamp", Type: ebpf.SchedCLS, License: "Dual BSD/GPL",
		Instructions: code,
	})
	if err != nil {
		return nil, fmt.Errorf("load the program that stamps the register: %w", err)
	}
	return &stamper{program: p}, nil
}
