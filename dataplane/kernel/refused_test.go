package kernel

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/planetest"
)

// TestWhyRefused: what an operator reads is what the kernel lacks, and not where that was noticed first.
func TestWhyRefused(t *testing.T) {
	memlock := fmt.Errorf("map rc_timer: map create: %w (MEMLOCK may be too low, consider rlimit.RemoveMemlock)", unix.EPERM)
	verifier := &ebpf.VerifierError{Cause: unix.EACCES, Log: []string{
		"; return set->word[word] @ bits.h:80", "12: (79) r1 = *(u64 *)(r3 +0)", "R3 max value is outside of the allowed memory range",
		"stack depth max 48", "subprog 0 (rc_tick) main insns_self 12 insns_total 12 stack 48", "processed 12 insns (limit 1000000)", "",
	}}
	judged := fmt.Errorf("program rc_tick: load program: %w", verifier)
	for _, c := range []struct {
		name                   string
		err                    error
		features, capabilities []string
		want                   []string
	}{
		{"5.10", memlock, []string{"BPF timers"}, nil, []string{"BPF timers are missing in Linux 5.10.0", "Linux 6.1 or later", `attach = "socket"`}},
		{"nobody in particular", memlock, nil, []string{"CAP_BPF", "CAP_NET_ADMIN"}, []string{"without CAP_BPF and CAP_NET_ADMIN", "root"}},
		{"almost root", judged, nil, []string{"CAP_PERFMON"}, []string{"without CAP_PERFMON"}},
		{"root that may not", memlock, nil, nil, []string{"lockdown"}},
		{"a verifier", judged, nil, nil,
			[]string{"the verifier of Linux 5.10.0 refuses program rc_tick: R3 max value is outside of the allowed memory range", "6.1"}},
		{"memory", fmt.Errorf("map rc_tally: %w", unix.ENOMEM), nil, nil, []string{"map rc_tally: cannot allocate memory"}},
	} {
		err := hint(whyRefused(c.err, "5.10.0", c.features, c.capabilities))
		for _, want := range c.want {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %q does not say %q", c.name, err, want)
			}
		}
		if strings.Contains(err.Error(), "MEMLOCK") {
			t.Errorf("%s: %q names MEMLOCK, which has nothing to do with it", c.name, err)
		}
		if !errors.Is(err, c.err) {
			t.Errorf("%s: the cause is lost", c.name)
		}
	}
}

// TestRefusedByVerifier has a kernel refuse a program in earnest.
func TestRefusedByVerifier(t *testing.T) {
	planetest.NeedBPF(t)
	spec := builtIn(t)
	spec.Programs[progXDPEnter].Instructions = asm.Instructions{asm.LoadMem(asm.R0, asm.R5, 0, asm.DWord), asm.Return()}
	coll, err := loadPrograms(spec, nil)
	if err == nil {
		coll.Close()
		t.Fatal("a kernel took a program that reads what it never wrote")
	}
	refused := (*RefusedError)(nil)
	if !errors.As(err, &refused) || refused.Program != progXDPEnter || !strings.Contains(strings.Join(refused.Log, "\n"), "R5 !read_ok") {
		t.Errorf("refused for another reason: %v, %+v", err, refused)
	}
}

func TestTryKernel(t *testing.T) {
	planetest.NeedBPF(t)
	if took, err := Try(); err != nil || took <= 0 {
		t.Errorf("this kernel, which the other tests use, does not take the programs: %v, in %v", err, took)
	}
}
