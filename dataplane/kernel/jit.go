package kernel

import (
	"errors"
	"fmt"
	"runtime"
	"syscall"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"
)

// The probes in this file are for features that each architecture's BPF JIT must implement. A kernel's version says
// little about them: arm64 got them later than x86-64, and distributions backport them.

// firstVersion returns the first Linux version that has a feature on this architecture.
func firstVersion(amd64, arm64 string) string {
	if runtime.GOARCH == "arm64" {
		return arm64
	}
	return amd64
}

// fetchingAtomic returns a program with an atomic addition that returns the old value, as in bpf/state/primitives.h.
func fetchingAtomic(*ebpf.Map) asm.Instructions {
	add := asm.FetchAdd.Mem(asm.RFP, asm.R0, asm.DWord, -8)
	add.Constant = unix.BPF_FETCH // package asm encodes a plain addition without this
	return asm.Instructions{
		asm.Mov.Imm(asm.R0, 0),
		asm.StoreMem(asm.RFP, -8, asm.R0, asm.DWord),
		add,
		asm.Return(),
	}
}

// tailCallWithSubprogram returns a program that makes a tail call and calls a function of its own, as rc_tc_enter does.
func tailCallWithSubprogram(programs *ebpf.Map) asm.Instructions {
	return asm.Instructions{
		asm.LoadMapPtr(asm.R2, programs.FD()),
		asm.Mov.Imm(asm.R3, 0),
		asm.FnTailCall.Call(),
		asm.Call.Label("function"),
		asm.Return(),
		asm.Mov.Imm(asm.R0, 0).WithSymbol("function"),
		asm.Return(),
	}
}

// probeProgram loads the program that build returns for a program array. The error wraps ErrMissing if the kernel
// cannot run such a program.
func probeProgram(build func(programs *ebpf.Map) asm.Instructions) error {
	programs, err := ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.ProgramArray, KeySize: 4, ValueSize: 4, MaxEntries: 1})
	if err != nil {
		return err
	}
	defer programs.Close()
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.SchedCLS, Instructions: build(programs), License: "Dual BSD/GPL"})
	if err != nil {
		return classifyProbe(err)
	}
	return p.Close()
}

// errNotCompiled is the kernel's internal ENOTSUPP. Loading a program fails with it if the JIT cannot compile an
// instruction and the kernel has no interpreter.
const errNotCompiled = syscall.Errno(524)

// classifyProbe distinguishes a missing feature from a probe that was not allowed to run.
func classifyProbe(err error) error {
	if errors.Is(err, unix.EINVAL) || errors.Is(err, errNotCompiled) {
		return fmt.Errorf("%w: %w", ErrMissing, err)
	}
	return err
}
