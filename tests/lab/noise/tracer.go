package noise

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"
)

// causes counts what has run on the job's CPU. BPF programs write it, and the job reads it after each repetition.
type causes struct {
	service   uint32 // service counts the service's softirqs and time slices.
	unrelated uint32 // unrelated counts the time slices of other processes.
}

// tracer keeps the BPF programs attached that maintain the causes.
type tracer struct {
	causes *causes
	mapped []byte
	attachments
}

// startTracer counts the causes on a CPU. The service's process is pid, or 0 for none.
func startTracer(cpu, pid int) (t *tracer, err error) {
	var namespace unix.Stat_t
	if err := unix.Stat("/proc/self/ns/pid", &namespace); err != nil {
		return nil, err
	}
	const size = uint32(unsafe.Sizeof(causes{}))
	m, err := ebpf.NewMap(&ebpf.MapSpec{
		Name: "rclab_noise", Type: ebpf.Array, KeySize: 4, ValueSize: size, MaxEntries: 1, Flags: unix.BPF_F_MMAPABLE,
	})
	if err != nil {
		return nil, err
	}
	t = &tracer{attachments: attachments{m}}
	if t.mapped, err = unix.Mmap(m.FD(), 0, os.Getpagesize(), unix.PROT_READ, unix.MAP_SHARED); err == nil {
		t.causes = (*causes)(unsafe.Pointer(&t.mapped[0]))
		err = errors.Join(t.count("softirq_entry", m, cpu, classifySoftirq()), t.count("sched_switch", m, cpu, classifyThread(pid, &namespace)))
	}
	if err != nil {
		t.close()
		return nil, err
	}
	return t, nil
}

func (t *tracer) close() {
	t.attachments.close()
	unix.Munmap(t.mapped)
}

// count runs classify at a tracepoint on one CPU. That code finds the tracepoint's arguments at R6, and must end with
// a jump to the label "service", "unrelated" or "exit".
func (t *tracer) count(tracepoint string, m *ebpf.Map, cpu int, classify asm.Instructions) error {
	code := asm.Instructions{
		asm.Mov.Reg(asm.R6, asm.R1),
		asm.FnGetSmpProcessorId.Call(),
		asm.JNE.Imm(asm.R0, int32(cpu), "exit"),
	}
	code = append(code, classify...)
	code = append(code,
		asm.LoadMapValue(asm.R1, m.FD(), uint32(unsafe.Offsetof(causes{}.service))).WithSymbol("service"),
		asm.Ja.Label("count"),
	)
	if _, used := classify.ReferenceOffsets()["unrelated"]; used { // The verifier rejects unreachable code.
		code = append(code, asm.LoadMapValue(asm.R1, m.FD(), uint32(unsafe.Offsetof(causes{}.unrelated))).WithSymbol("unrelated"))
	}
	code = append(code,
		asm.Mov.Imm(asm.R2, 1).WithSymbol("count"),
		asm.StoreXAdd(asm.R1, asm.R2, asm.Word),
		asm.Mov.Imm(asm.R0, 0).WithSymbol("exit"),
		asm.Return(),
	)
	return t.attach(tracepoint, code)
}

// attachments holds the links and the maps of tracing programs.
type attachments []io.Closer

func (a *attachments) close() {
	for _, c := range *a {
		c.Close()
	}
}

// attach loads a program and attaches it to a tracepoint.
func (a *attachments) attach(tracepoint string, code asm.Instructions) error {
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "rclab_noise", Type: ebpf.RawTracepoint, License: "Dual BSD/GPL", Instructions: code})
	if err != nil {
		return fmt.Errorf("load the program for %s: %w", tracepoint, err)
	}
	defer program.Close()
	l, err := link.AttachRawTracepoint(link.RawTracepointOptions{Name: tracepoint, Program: program})
	if err != nil {
		return fmt.Errorf("attach to %s: %w", tracepoint, err)
	}
	*a = append(*a, l)
	return nil
}

// These are the numbers of softirqs, from linux/interrupt.h.
const netTX, netRX, hrtimer = 2, 3, 8

// classifySoftirq attributes the softirqs that process packets, and those that run BPF timers, to the service.
func classifySoftirq() asm.Instructions {
	return asm.Instructions{
		asm.LoadMem(asm.R1, asm.R6, 0, asm.DWord),
		asm.JEq.Imm(asm.R1, netTX, "service"),
		asm.JEq.Imm(asm.R1, netRX, "service"),
		asm.JEq.Imm(asm.R1, hrtimer, "service"),
		asm.Ja.Label("exit"),
	}
}

// classifyThread classifies the thread that gives up the CPU. It ignores the job's own process, and also ksoftirqd,
// whose work classifySoftirq covers.
func classifyThread(pid int, namespace *unix.Stat_t) asm.Instructions {
	return asm.Instructions{
		asm.Mov.Reg(asm.R1, asm.RFP),
		asm.Add.Imm(asm.R1, -16),
		asm.Mov.Imm(asm.R2, 16),
		asm.FnGetCurrentComm.Call(),
		asm.LoadMem(asm.R1, asm.RFP, -16, asm.DWord),
		asm.LoadImm(asm.R2, int64(binary.NativeEndian.Uint64([]byte("ksoftirq"))), asm.DWord),
		asm.JEq.Reg(asm.R1, asm.R2, "exit"),

		asm.LoadImm(asm.R1, int64(namespace.Dev), asm.DWord),
		asm.LoadImm(asm.R2, int64(namespace.Ino), asm.DWord),
		asm.Mov.Reg(asm.R3, asm.RFP),
		asm.Add.Imm(asm.R3, -8),
		asm.Mov.Imm(asm.R4, 8),
		asm.FnGetNsCurrentPidTgid.Call(),
		asm.JNE.Imm(asm.R0, 0, "unrelated"),
		asm.LoadMem(asm.R1, asm.RFP, -4, asm.Word), // This is the field tgid of struct bpf_pidns_info.
		asm.JEq.Imm(asm.R1, int32(os.Getpid()), "exit"),
		asm.JEq.Imm(asm.R1, int32(pid), "service"),
		asm.Ja.Label("unrelated"),
	}
}
