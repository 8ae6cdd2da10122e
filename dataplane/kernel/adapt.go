package kernel

import (
	"bytes"
	"errors"
	"runtime"
	"slices"
	"sync"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/btf"
	"github.com/cilium/ebpf/features"
	"golang.org/x/sys/unix"
)

// The programs in bpf/ use three features that Linux 5.10 lacks, and each one has a replacement that is used if its
// probe fails. A kernel's version decides nothing, because distributions backport features.

// HasTimers reports whether the kernel has BPF timers (Linux 5.15). Without them, the daemon watches for a silent
// leader itself (silence.go).
func HasTimers() bool { return !errors.Is(probeTimers(), ErrMissing) }

// These probes run once. Each returns an error that wraps ErrMissing if the kernel lacks the feature.
var (
	probeTimers           = sync.OnceValue(func() error { return features.HaveProgramHelper(ebpf.SchedCLS, asm.FnTimerInit) })
	probeFetchingAtomics  = sync.OnceValue(func() error { return probeProgram(fetchingAtomic) })
	probePointerArguments = sync.OnceValue(func() error { return probeProgram(globalCallWithPointer) })
)

// atomicsAreBarriers is true if every atomic instruction of this architecture is a full memory barrier.
const atomicsAreBarriers = runtime.GOARCH == "amd64"

// ReadObject parses an object that was compiled from bpf/, and adapts its programs to the running kernel.
func ReadObject(object []byte) (*ebpf.CollectionSpec, error) {
	spec, err := ebpf.LoadCollectionSpecFromReader(bytes.NewReader(object))
	if err != nil {
		return nil, err
	}
	for _, p := range spec.Programs {
		if atomicsAreBarriers && errors.Is(probeFetchingAtomics(), ErrMissing) {
			dropFetches(p.Instructions)
		}
		if errors.Is(probePointerArguments(), ErrMissing) {
			makePointerFunctionsStatic(p.Instructions)
		}
	}
	return spec, nil
}

// dropFetches turns atomic additions that return the old value (Linux 5.12) into plain atomic additions. The programs
// never use that value, and request it only to get a memory barrier (see rc_add_with_barrier).
func dropFetches(code asm.Instructions) {
	for i := range code {
		if ins := &code[i]; ins.OpCode.AtomicOp() == asm.FetchAdd {
			ins.OpCode = asm.AddAtomic.OpCode(ins.OpCode.Size())
			ins.Constant &^= unix.BPF_FETCH
		}
	}
}

// makePointerFunctionsStatic declares all global functions static that take a pointer to memory (Linux 5.12). That
// changes no instruction. The verifier then checks such a function again for each call, so loading takes longer.
func makePointerFunctionsStatic(code asm.Instructions) {
	for i := 1; i < len(code); i++ { // The first function is the program itself.
		f := btf.FuncMetadata(&code[i])
		if f == nil || !slices.ContainsFunc(f.Type.(*btf.FuncProto).Params, pointsToMemory) {
			continue
		}
		static := *f
		static.Linkage = btf.StaticFunc
		code[i] = btf.WithFuncMetadata(code[i], &static)
	}
}

// pointsToMemory reports whether a parameter is a pointer to anything but the packet's context.
func pointsToMemory(p btf.FuncParam) bool {
	pointer, ok := btf.As[*btf.Pointer](p.Type)
	return ok && btf.UnderlyingType(pointer.Target).TypeName() != contextType
}

// contextType is the name of the struct that a TC program receives.
const contextType = "__sk_buff"

// globalCallWithPointer returns a program that passes a null pointer to a global function.
func globalCallWithPointer(*ebpf.Map) asm.Instructions {
	return globalCall(&btf.Int{Name: "long", Size: 8}, asm.Mov.Imm(asm.R1, 0))
}

// globalCallWithContext returns a program that passes its context to a global function. The kernel needs its own BTF to
// recognize that type.
func globalCallWithContext(*ebpf.Map) asm.Instructions {
	return globalCall(&btf.Struct{Name: contextType}, asm.Mov.Reg(asm.R1, asm.R1))
}

// globalCall returns a program that sets the argument and calls a global function, which takes a pointer to target.
func globalCall(target btf.Type, setArgument asm.Instruction) asm.Instructions {
	begin := func(name string, target btf.Type, first asm.Instruction) asm.Instruction {
		return btf.WithFuncMetadata(first.WithSymbol(name), &btf.Func{Name: name, Linkage: btf.GlobalFunc, Type: &btf.FuncProto{
			Return: &btf.Int{Name: "int", Size: 4, Encoding: btf.Signed},
			Params: []btf.FuncParam{{Name: "p", Type: &btf.Pointer{Target: target}}},
		}})
	}
	return asm.Instructions{
		begin("probe", &btf.Struct{Name: contextType}, setArgument),
		asm.Call.Label("function"),
		asm.Return(),
		begin("function", target, asm.Mov.Imm(asm.R0, 0)),
		asm.Return(),
	}
}
