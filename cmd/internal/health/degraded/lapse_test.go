package degraded

import (
	"strings"
	"testing"
	"time"
)

// TestLapseOfAnUplinkBlamesNoPath lets the evidence about the uplink of b lapse after a few seconds.
// The uplink still explains the claims about the path.
func TestLapseOfAnUplinkBlamesNoPath(t *testing.T) {
	const lasting = "b0 far, c0 far, a1 group b, b2 group a"
	for name, lapsed := range map[string]string{
		"a claim ends":                lasting,
		"the witness reports trouble": lasting + ", b1 far, a2 far",
	} {
		decide := judgeOf()
		for at := time.Duration(0); at < claimLife; at += time.Second {
			claims := lasting + ", b1 far"
			if at >= tentativeDelay-time.Second {
				claims = lapsed
			}
			if got := decide(at, strings.Split(claims, ", ")...); got != "uplink[1]" {
				t.Errorf("D2: %s: after %s the verdict blames %q, want only the uplink of b", name, at, got)
				break
			}
		}
	}
}
