package rpc

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/tests/must"
)

// probeAll probes the addresses and returns the ones that answered, in the order of the reports.
func probeAll(addresses ...string) (answered []string) {
	s := NewSender(nil, zerolog.Nop())
	defer s.Close()
	s.prober.neighborOverflows = func() uint64 { return 0 } // other tests on this host share the real count
	s.Probe(addresses, func(address string) { answered = append(answered, address) })
	s.Flush()
	return answered
}

// closedPort returns a loopback port without a listener.
func closedPort(t *testing.T) uint16 {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer l.Close()
	return netip.MustParseAddrPort(l.Addr().String()).Port()
}

// A host answers a probe whether or not the port is open. An invalid address is skipped.
func TestProbeDetectsOpenAndClosedPorts(t *testing.T) {
	open, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer open.Close()
	want := []string{open.Addr().String(), fmt.Sprintf("127.0.0.1:%d", closedPort(t))}
	if got := probeAll(want[0], "n01", want[1]); !slices.Equal(got, want) {
		t.Errorf("%v answered, want %v", got, want)
	}
}

// The last addresses of a round are witnesses, which are known to be alive, and their answers make the round count.
// They must therefore not be reported before the probes to all other hosts have left, however many hosts there are.
func TestProbeAnswersKeepTheirOrder(t *testing.T) {
	port := closedPort(t)
	var hosts []string
	for at := netip.MustParseAddr("127.0.0.1"); len(hosts) <= probeSocketsMax; at = at.Next() {
		hosts = append(hosts, netip.AddrPortFrom(at, port).String())
	}
	if got := probeAll(hosts...); !slices.Equal(got, hosts) {
		t.Errorf("%d of %d hosts answered, starting with %v", len(got), len(hosts), got[:min(len(got), 3)])
	}
}

func TestProbeDoesNotWakeDaemon(t *testing.T) {
	l, err := (&net.ListenConfig{Control: prepareListener}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer l.Close()
	if got := probeAll(l.Addr().String()); len(got) != 1 {
		t.Fatalf("%v answered", got)
	}
	caller, err := net.Dial("tcp", l.Addr().String())
	must.Do(t, err)
	defer caller.Close()
	_, err = caller.Write([]byte("hello"))
	must.Do(t, err)
	must.Do(t, l.(*net.TCPListener).SetDeadline(time.Now().Add(readTimeout)))
	first, err := l.Accept()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("a client that sent data was not accepted")
	}
	must.Do(t, err)
	defer first.Close()
	if first.RemoteAddr().String() != caller.LocalAddr().String() {
		t.Errorf("accepted the probe from %v before the client at %v", first.RemoteAddr(), caller.LocalAddr())
	}
}

// AcceptsTCP dials all rails, and cancels the other dials after the first success. Those connections must end with a
// reset too, because the peer would otherwise warn of a failed handshake.
func TestTCPCheckOnSeveralRailsIsNoRejection(t *testing.T) {
	s := NewSender(nil, zerolog.Nop())
	defer s.Close()
	var rails []string
	var listeners []net.Listener
	var readers sync.WaitGroup
	var graceful atomic.Int32
	for rail := range 4 {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.%d:0", rail+1))
		must.Do(t, err)
		rails, listeners = append(rails, l.Addr().String()), append(listeners, l)
		readers.Go(func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				if _, err := c.Read(make([]byte, 1)); errors.Is(err, io.EOF) {
					graceful.Add(1)
				}
				c.Close()
			}
		})
	}
	s.rails.byAddress = map[string][]string{rails[0]: rails}
	for range 200 {
		if _, err := s.AcceptsTCP(t.Context(), rails[0], false); err != nil {
			t.Error(err)
		}
	}
	for _, l := range listeners {
		l.Close()
	}
	readers.Wait()
	if graceful.Load() > 0 {
		t.Errorf("%d connections ended without a reset", graceful.Load())
	}
}
