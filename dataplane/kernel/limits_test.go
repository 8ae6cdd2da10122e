package kernel

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/btf"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// These are the verifier's limits, and the share of them that the programs may use. Other kernels and compilers count
// slightly differently, so a program that is close to a limit here would be rejected somewhere else.
const (
	stackLimit  = 512
	stackSpare  = 64
	stepsLimit  = 1_000_000
	stepsBudget = stepsLimit / 10
	framesLimit = 8

	// staticStepsBudget applies to a kernel that verifies some functions once per call (makePointerFunctionsStatic).
	staticStepsBudget = stepsLimit / 3
)

var vendorKernel = flag.Bool("vendor-kernel", false, "allow more verifier steps, and requested heartbeats that the thread sends")

// TestProgramsLoad loads each program into the running kernel, and checks the cost of verifying it. It needs only BPF,
// so that it can also run as a compiled test in a small VM.
func TestProgramsLoad(t *testing.T) {
	planetest.NeedBPF(t)
	budget := stepsBudget
	if *vendorKernel {
		budget = stepsLimit
	} else if errors.Is(probePointerArguments(), ErrMissing) {
		budget = staticStepsBudget
	}
	for _, name := range sortedPrograms(builtIn(t)) {
		t.Run(name, func(t *testing.T) {
			spec := builtIn(t)
			for other := range spec.Programs {
				if other != name {
					delete(spec.Programs, other)
				}
			}
			began := time.Now()
			coll, err := ebpf.NewCollectionWithOptions(spec, ebpf.CollectionOptions{
				Programs: ebpf.ProgramOptions{LogLevel: ebpf.LogLevelStats},
			})
			if v := (*ebpf.VerifierError)(nil); errors.As(err, &v) {
				t.Fatalf("refused: %v\n%s", err, strings.Join(v.Log[max(0, len(v.Log)-20):], "\n"))
			}
			if err != nil {
				t.Fatalf("not loaded: %v", err)
			}
			defer coll.Close()
			took := time.Since(began)
			p := coll.Programs[name]
			steps := loggedSteps(t, p.VerifierLog)
			t.Logf("%d instructions verified in %v", steps, took.Round(time.Millisecond))
			if steps > budget {
				t.Errorf("the verifier took %d of its %d steps, want at most %d", steps, stepsLimit, budget)
			}
			compareStacks(t, p.VerifierLog, stacksOf(spec.Programs[name]))
		})
	}
	t.Run("rc_forward", testForwarderLoads)
}

// TestProgramsVerifyInOnePass checks that the verifier of Linux 7.3 accepts each program in its first pass, in which it
// merges all paths (see bpf/state/bits.h). Older verifiers have no such pass, and never log its failure.
func TestProgramsVerifyInOnePass(t *testing.T) {
	planetest.NeedBPF(t)
	coll, err := ebpf.NewCollectionWithOptions(builtIn(t), ebpf.CollectionOptions{
		Programs: ebpf.ProgramOptions{LogLevel: ebpf.LogLevelBranch},
	})
	must.Do(t, err)
	defer coll.Close()
	for name, p := range coll.Programs {
		if before, _, again := strings.Cut(p.VerifierLog, "path-sensitive run after pass"); again {
			t.Errorf("%s needs a second pass, which doubles its load time; the first pass ends with:\n%s", name, before[max(0, len(before)-1000):])
		}
	}
}

// loggedSteps returns the number of instructions that the verifier processed.
func loggedSteps(t *testing.T, log string) int {
	t.Helper()
	found := regexp.MustCompile(`(?m)^processed ([0-9]+) insns`).FindStringSubmatch(log)
	if found == nil {
		t.Fatalf("the verifier's log has no number of steps: %q", log)
	}
	steps, err := strconv.Atoi(found[1])
	must.Do(t, err)
	return steps
}

// The verifier logs the stack depths of all functions either on one line or, as in Linux 7.3, on one line each.
var (
	stacksInLine = regexp.MustCompile(`(?m)^stack depth ([0-9+]+)`)
	stackByLine  = regexp.MustCompile(`(?m)^subprog [0-9]+ .* stack ([0-9]+)$`)
)

// loggedStackDepths returns the stack depth in bytes that the verifier logged for each function.
func loggedStackDepths(log string) (depths []string) {
	if found := stacksInLine.FindStringSubmatch(log); found != nil {
		return strings.Split(found[1], "+")
	}
	for _, found := range stackByLine.FindAllStringSubmatch(log, -1) {
		depths = append(depths, found[1])
	}
	return depths
}

// compareStacks compares the stack depths computed from the object with those that the verifier logged.
func compareStacks(t *testing.T, log string, functions []function) {
	t.Helper()
	depths := loggedStackDepths(log)
	if depths == nil {
		t.Fatalf("the verifier's log has no stack depths: %q", log)
	}
	for i, f := range functions {
		if i >= len(depths) {
			t.Fatalf("the kernel knows %d functions, the object has %d", len(depths), len(functions))
		}
		if depth, _ := strconv.Atoi(depths[i]); (depth+7)/8*8 != f.stack { // Linux 5.10 does not round up to a slot.
			t.Errorf("%s uses %s bytes of stack, but the test computed %d", f.name, depths[i], f.stack)
		}
	}
}

// TestProgramsLeaveStack checks that the deepest call chain leaves a stack margin. It rounds each frame up to 32 bytes,
// as kernels such as 6.1 do.
func TestProgramsLeaveStack(t *testing.T) {
	spec := builtIn(t)
	for _, name := range sortedPrograms(spec) {
		functions := stacksOf(spec.Programs[name])
		for _, root := range roots(functions) {
			stack, path := deepest(functions, root, nil)
			t.Logf("%s: %d bytes by %s", name, stack, strings.Join(path, ", "))
			if stack > stackLimit-stackSpare {
				t.Errorf("%s needs %d bytes of stack, more than %d minus a margin of %d, through %v", name, stack, stackLimit, stackSpare, path)
			}
		}
	}
}

// builtIn returns the embedded object, without BPF_F_XDP_HAS_FRAGS and the programs that this kernel does not need.
func builtIn(t testing.TB) *ebpf.CollectionSpec {
	t.Helper()
	spec, err := readObject()
	must.Do(t, err)
	if len(spec.Programs) == 0 {
		t.Fatal("the object has no programs")
	}
	if !HasTimers() {
		delete(spec.Programs, progWatch)
	}
	for _, p := range spec.Programs {
		p.Flags &^= unix.BPF_F_XDP_HAS_FRAGS
	}
	return spec
}

// function is one function of a BPF program.
type function struct {
	name     string
	stack    int      // bytes
	calls    []string // the functions that it calls
	callback bool     // true if the kernel calls it, on a separate stack
}

// stacksOf returns a program's functions in instruction order, each with its stack depth.
func stacksOf(p *ebpf.ProgramSpec) (functions []function) {
	var callbacks []string
	var copied [asm.R10 + 1]bool // registers that hold the frame pointer
	for i := range p.Instructions {
		ins := &p.Instructions[i]
		if f := btf.FuncMetadata(ins); f != nil {
			functions = append(functions, function{name: f.Name})
			copied = [asm.R10 + 1]bool{asm.R10: true}
		}
		f := &functions[len(functions)-1]
		reach := 0
		switch op := ins.OpCode; {
		case ins.IsFunctionCall():
			f.calls = append(f.calls, ins.Reference())
		case ins.IsLoadOfFunctionPointer():
			callbacks = append(callbacks, ins.Reference())
		case op.Class().IsLoad() && ins.Src == asm.R10, op.Class().IsStore() && ins.Dst == asm.R10:
			reach = -int(ins.Offset)
		case op == asm.Add.Op(asm.ImmSource) && copied[ins.Dst]:
			reach = -int(ins.Constant)
		}
		f.stack = max(f.stack, (reach+7)/8*8) // The verifier counts slots of 8 bytes.
		if ins.OpCode.Class().IsALU() || ins.OpCode.Class().IsLoad() {
			copied[ins.Dst] = ins.OpCode == asm.Mov.Op(asm.RegSource) && copied[ins.Src]
		}
	}
	for i := range functions {
		for _, name := range callbacks {
			functions[i].callback = functions[i].callback || functions[i].name == name
		}
	}
	return functions
}

// roots returns the functions that start a call stack.
func roots(functions []function) (names []string) {
	for i, f := range functions {
		if i == 0 || f.callback {
			names = append(names, f.name)
		}
	}
	return names
}

// deepest returns the call chain that needs the most stack, and its size.
func deepest(functions []function, name string, above []string) (stack int, path []string) {
	if len(above) == framesLimit {
		panic(fmt.Sprintf("more than %d calls deep: %v", framesLimit, above))
	}
	for _, f := range functions {
		if f.name != name {
			continue
		}
		for _, called := range f.calls {
			if below, through := deepest(functions, called, append(above, name)); below > stack {
				stack, path = below, through
			}
		}
		return stack + (max(f.stack, 1)+31)/32*32, append([]string{fmt.Sprintf("%s (%d)", name, f.stack)}, path...)
	}
	panic("no function " + name)
}

func sortedPrograms(spec *ebpf.CollectionSpec) []string {
	return slices.Sorted(maps.Keys(spec.Programs))
}
