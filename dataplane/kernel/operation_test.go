package kernel

import (
	"errors"
	"testing"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// TestInterruptedOperationRunsOnce makes every system call return EINTR, alternately before and after it runs the
// program. Repeating an operation that has run would lose its heartbeat and its wake reasons.
func TestInterruptedOperationRunsOnce(t *testing.T) {
	k := openTestKernel(t)
	k.joinGroup()
	k.member(0, int(ownSlot)).Expected = 0xabc
	ops := opRunner{tick: k.programs.Tick}
	must.Do(t, ops.open(&k.objects))
	defer ops.close()
	calls := 0
	ops.runOnce = func(program *ebpf.Program, packet []byte, context *skb) (uint32, error) {
		if calls++; calls%2 == 0 {
			_, err := runOnce(program, packet, context)
			must.Do(t, err)
		}
		return 0, unix.EINTR
	}

	c := leaderOperation(rules.Of(ownSlot), 4)
	must.Do(t, ops.apply(c))
	signed, header, err := ops.heartbeat(0)
	must.Do(t, err)
	f, why := wire.ParseFrame(signed, &testKeys)
	if why != rules.ReasonNone || f.Round != 1 || header.sent != 1 || rules.Wake(header.wake)&rules.WakeQuorum == 0 {
		t.Errorf("got round %d (%v) and %+v, want the first heartbeat and a quorum", f.Round, why, header)
	}
	if calls != 4 {
		t.Errorf("two operations took %d system calls, want 4", calls)
	}
	if err := ops.apply(rules.Operation{Kind: 99}); !errors.Is(err, unix.EINTR) {
		t.Errorf("an invalid command returned error %v, want EINTR after the last attempt", err)
	}
}
