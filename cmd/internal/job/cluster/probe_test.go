package cluster

import (
	"net"
	"testing"
	"time"

	"rollcall/cmd/internal/job/policy"
	"rollcall/tests/must"
)

// TestProbeSeesAnswerAfterItsTimeout uses a timeout that has passed before the wrapper can look at the socket, as it
// has if the wrapper gets no CPU.
func TestProbeSeesAnswerAfterItsTimeout(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must.Do(t, err)
	address := listener.Addr().(*net.TCPAddr).AddrPort()
	open := probeAddress(address, time.Nanosecond)
	listener.Close()
	if closed := probeAddress(address, time.Nanosecond); open != policy.Reachable || closed != policy.Refused {
		t.Errorf("got the finding %d for an open port, and %d for a closed one", open, closed)
	}
}
