package rpc

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/tests/must"
)

var testWitnesses = []string{"127.0.1.1:7746", "127.0.1.2:7746", "127.0.1.3:7746"}

// inOwnNetwork reruns the test in a process with its own network namespace, in which only loopback exists. It reports
// whether the caller is that process.
func inOwnNetwork(t *testing.T) bool {
	const variable = "ROLLCALL_TEST_OWN_NETWORK"
	if os.Getenv(variable) != "" {
		lo, err := netlink.LinkByName("lo")
		must.Do(t, err)
		must.Do(t, netlink.LinkSetUp(lo))
		return true
	}
	must.NeedRoot(t, "creating a network namespace requires root")
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=2m")
	child.Env, child.SysProcAttr = append(os.Environ(), variable+"=1"), &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET}
	out, err := child.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	must.SkipIfChildSkipped(t, out)
	return false
}

// probeRound probes the hosts and then the witnesses, and returns the hosts that answered and whether the round counts.
func probeRound(s *Sender, hosts ...string) (answered []string, counts bool) {
	s.Probe(slices.Concat(hosts, testWitnesses), func(address string) {
		if slices.Contains(testWitnesses, address) {
			counts = true
		} else {
			answered = append(answered, address)
		}
	})
	s.done.Wait()
	return answered, counts
}

func newProbeSender(t *testing.T) *Sender {
	s := NewSender(nil, zerolog.Nop())
	s.prober.neighborOverflows = func() uint64 { return 0 } // other tests on this host share the real count
	t.Cleanup(s.Close)
	return s
}

func TestRoundDoesNotCountIfAProbeDidNotLeave(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	const live, unrouted = "127.0.0.2:7746", "192.0.2.1:7746"
	expect := func(what string, s *Sender, wantCounts bool, hosts ...string) {
		t.Helper()
		if answered, counts := probeRound(s, hosts...); counts != wantCounts || !slices.Contains(answered, live) {
			t.Errorf("%s: %v answered and the round counts: %t; want an answer from %s and %t", what, answered, counts, live, wantCounts)
		}
	}
	expect("no fault", newProbeSender(t), true, live)
	expect("no route", newProbeSender(t), false, unrouted, live)

	s := newProbeSender(t)
	s.AddPeer(&rules.Peer{RPC: live, Rails: []rules.Endpoint{{UDP: netip.MustParseAddrPort(live)}, {UDP: netip.MustParseAddrPort(unrouted)}}})
	expect("no route on one of two rails", s, true, live)

	overflows := uint64(0)
	s.prober.neighborOverflows = func() uint64 { overflows++; return overflows }
	expect("a full neighbor table", s, false, live)
	s.prober.neighborOverflows = func() uint64 { return overflows }
	s.prober.noteFault() // in case this test was paused
	expect("a round that overlaps a failed one", s, false, live)
	s.prober.fault.Store(new(time.Now().Add(-distrustFor)))
	expect("after the fault", s, true, live)

	// A host's only local port is taken, while the witnesses can still be reached from it.
	must.Do(t, os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte("40000 40000"), 0))
	occupyPort(t, "127.0.0.3:7746")
	expect("no free port", newProbeSender(t), false, "127.0.0.3:7746", live)
}

// occupyPort connects to a new listener at address.
func occupyPort(t *testing.T, address string) {
	l, err := net.Listen("tcp", address)
	must.Do(t, err)
	t.Cleanup(func() { l.Close() })
	c, err := net.Dial("tcp", address)
	must.Do(t, err)
	t.Cleanup(func() { c.Close() })
}

func TestRoundDoesNotCountWithoutFileDescriptors(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	var hosts []string
	for i := range 100 {
		hosts = append(hosts, fmt.Sprintf("127.0.0.%d:7746", i+2))
	}
	must.Do(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 50, Max: 50}))
	if answered, counts := probeRound(newProbeSender(t), hosts...); counts || len(answered) == 0 {
		t.Errorf("%d of %d hosts answered and the round counts: %t", len(answered), len(hosts), counts)
	}
}
