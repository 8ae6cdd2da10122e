package plane

import (
	"testing"
	"time"

	"rollcall/control/rules"
)

func TestGateLimitsOnlyDatagramsThatAreNotNew(t *testing.T) {
	handled, now := 0, rules.Time(time.Hour)
	g := DatagramGate{Handler: func(b []byte) ([]byte, bool) { handled++; return nil, b != nil }}
	for range 1000 { // Each new datagram has copies.
		g.Pass(now, []byte{})
		for range copiesMax {
			g.Pass(now, nil)
		}
	}
	if want := 1000 * (1 + copiesMax); handled != want || g.OpensAt(now) != 0 {
		t.Errorf("%d of %d regular datagrams have passed", handled, want)
	}
	for range 1000 { // These have no copies, which must not admit a long flood later.
		g.Pass(now, []byte{})
	}
	for _, want := range []int{allowanceMax, unwantedMax, unwantedMax} {
		handled, now = 0, now.Add(gatePeriod)
		for range 2000 {
			g.Pass(now, nil)
		}
		if opensAt := g.OpensAt(now); handled != want || opensAt != now.Add(gatePeriod) {
			t.Errorf("%d unwanted datagrams have passed, and the gate opens after %v", handled, opensAt.Since(now))
		}
	}
}
