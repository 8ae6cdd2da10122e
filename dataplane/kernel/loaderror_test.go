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

// TestExplainLoadError checks that the message gives the root cause, and not the place where loading first failed.
func TestExplainLoadError(t *testing.T) {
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
		{"a missing feature", memlock, []string{"global functions"}, nil,
			[]string{"global functions are missing in Linux 5.10.0", "CONFIG_DEBUG_INFO_BTF", `attach = "socket"`}},
		{"unprivileged user", memlock, nil, []string{"CAP_BPF", "CAP_NET_ADMIN"}, []string{"without CAP_BPF and CAP_NET_ADMIN", "root"}},
		{"one capability missing", judged, nil, []string{"CAP_PERFMON"}, []string{"without CAP_PERFMON"}},
		{"root under lockdown", memlock, nil, nil, []string{"lockdown"}},
		{"a verifier", judged, nil, nil,
			[]string{"the verifier of Linux 5.10.0 rejects program rc_tick: R3 max value is outside of the allowed memory range", "6.1"}},
		{"memory", fmt.Errorf("map rc_tally: %w", unix.ENOMEM), nil, nil, []string{"map rc_tally: cannot allocate memory"}},
	} {
		err := addRemedy(explainLoadError(c.err, "5.10.0", c.features, c.capabilities))
		for _, want := range c.want {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: error %q does not contain %q", c.name, err, want)
			}
		}
		if strings.Count(err.Error(), socketOnlyRemedy) > 1 {
			t.Errorf("%s: %q repeats its remedy", c.name, err)
		}
		if strings.Contains(err.Error(), "MEMLOCK") {
			t.Errorf("%s: %q mentions MEMLOCK, which is not the cause", c.name, err)
		}
		if !errors.Is(err, c.err) {
			t.Errorf("%s: the error does not wrap its cause", c.name)
		}
	}
}

// TestRefusedByVerifier checks the error for a program that the running kernel really rejects.
func TestRefusedByVerifier(t *testing.T) {
	planetest.NeedBPF(t)
	spec := builtIn(t)
	spec.Programs[progXDPDispatch].Instructions = asm.Instructions{asm.LoadMem(asm.R0, asm.R5, 0, asm.DWord), asm.Return()}
	coll, err := loadPrograms(spec, nil)
	if err == nil {
		coll.Close()
		t.Fatal("the kernel accepted a program that reads an uninitialized register")
	}
	refused := (*RefusedError)(nil)
	if !errors.As(err, &refused) || refused.Program != progXDPDispatch || !strings.Contains(strings.Join(refused.Log, "\n"), "R5 !read_ok") {
		t.Errorf("rejected for another reason: %v, %+v", err, refused)
	}
}

func TestTryKernel(t *testing.T) {
	planetest.NeedBPF(t)
	if took, err := Try(); err != nil || took <= 0 {
		t.Errorf("Try failed on the kernel that the other tests use: %v, in %v", err, took)
	}
}
