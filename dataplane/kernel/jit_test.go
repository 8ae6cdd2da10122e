package kernel

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// TestProbesReportMissingFeatures checks the errors with which old kernels refuse the probes, and a program that this
// kernel really refuses.
func TestProbesReportMissingFeatures(t *testing.T) {
	for cause, missing := range map[error]bool{unix.EINVAL: true, errNotCompiled: true, unix.EPERM: false, unix.ENOMEM: false} {
		if err := classifyProbe(&ebpf.VerifierError{Cause: cause}); errors.Is(err, ErrMissing) != missing {
			t.Errorf("%v: got %v, want missing = %v", cause, err, missing)
		}
	}
	planetest.NeedBPF(t)
	unknownHelper := func(*ebpf.Map) asm.Instructions {
		return asm.Instructions{asm.BuiltinFunc(1 << 20).Call(), asm.Return()}
	}
	if err := probeProgram(unknownHelper); !errors.Is(err, ErrMissing) {
		t.Errorf("a program that no kernel can run: %v", err)
	}
}

// TestAtomicProbeFetches checks the encoding of the probe. Without BPF_FETCH it would pass on every kernel.
func TestAtomicProbeFetches(t *testing.T) {
	var code bytes.Buffer
	must.Do(t, fetchingAtomic(nil).Marshal(&code, binary.LittleEndian))
	if fetchAdd := []byte{0xdb, 0x0a, 0xf8, 0xff, unix.BPF_FETCH, 0, 0, 0}; !bytes.Contains(code.Bytes(), fetchAdd) {
		t.Errorf("the probe is % x", code.Bytes())
	}
}
