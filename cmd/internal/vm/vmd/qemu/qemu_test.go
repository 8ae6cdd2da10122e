package qemu

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
)

// TestKillChecksProcessIdentity checks that kill spares a different process that has the same PID.
func TestKillChecksProcessIdentity(t *testing.T) {
	c := exec.Command("sleep", "100")
	must.Do(t, c.Start())
	ended := make(chan error)
	go func() { ended <- c.Wait() }()
	p, err := identify(c.Process.Pid)
	must.Do(t, err)
	for _, other := range []process{{p.PID, p.Born + "0", p.Boot}, {p.PID, p.Born, "another"}} {
		if err := other.kill(time.Second); err != nil {
			t.Error(err)
		}
	}
	select {
	case <-ended:
		t.Fatal("a different process with the same PID was killed")
	default:
	}
	if err := p.kill(time.Minute); err != nil {
		t.Error(err)
	}
	<-ended
	if err := p.kill(time.Second); err != nil {
		t.Errorf("kill of an exited process: %v", err)
	}
}

// TestMonitor checks responses, errors, timeouts and disconnection against a fake QEMU that also sends events.
func TestMonitor(t *testing.T) {
	here, there := net.Pipe()
	go func() {
		fmt.Fprintln(there, `{"QMP": {"version": {}, "capabilities": []}}`)
		for commands := bufio.NewScanner(there); commands.Scan(); {
			_, id, _ := strings.Cut(strings.TrimSuffix(commands.Text(), "}"), `"id":`)
			switch line := commands.Text(); {
			case strings.Contains(line, "qmp_capabilities"):
				fmt.Fprintf(there, `{"return": {}, "id": %s}`+"\n", id)
			case strings.Contains(line, "query-status"):
				fmt.Fprintf(there, `{"event": "SHUTDOWN", "data": {"guest": true}} {"return": {"status": "shutdown"}, "id": %s}`+"\n", id)
			case strings.Contains(line, "no-such"):
				fmt.Fprintf(there, `{"error": {"class": "CommandNotFound", "desc": "never heard of it"}, "id": %s}`+"\n", id)
			case strings.Contains(line, "quit"):
				there.Close()
			}
		}
	}()
	events := make(chan string, 1)
	m, err := newMonitor(t.Context(), here, func(name string) { events <- name })
	must.Do(t, err)
	var now struct{ Status string }
	if err := m.do(t.Context(), "query-status", nil, &now); err != nil || now.Status != "shutdown" || <-events != "SHUTDOWN" {
		t.Errorf("query-status = %+v, %v; want shutdown", now, err)
	}
	if err := m.do(t.Context(), "no-such", nil, nil); err == nil || err.Error() != "no-such: never heard of it" {
		t.Errorf("unexpected error for an unknown command: %v", err)
	}
	late, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := m.do(late, "silence", nil, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("unanswered command: %v, want a timeout", err)
	}
	if err := m.do(t.Context(), "quit", nil, nil); !errors.Is(err, errDisconnected) {
		t.Errorf("command during which QEMU exits: %v, want errDisconnected", err)
	}
	if err := m.do(t.Context(), "query-status", nil, nil); !errors.Is(err, errDisconnected) {
		t.Errorf("command after QEMU exited: %v, want errDisconnected", err)
	}
}

// FuzzMonitor checks that the monitor survives arbitrary input.
func FuzzMonitor(f *testing.F) {
	f.Add([]byte(`{"QMP": {}} {"return": {}, "id": 1} {"event": "STOP"} {"error": {}, "id": 7} []`))
	f.Fuzz(func(t *testing.T, output []byte) {
		here, there := net.Pipe()
		go io.Copy(io.Discard, there)
		go func() {
			_, _ = there.Write(output)
			there.Close()
		}()
		if m, err := newMonitor(t.Context(), here, func(string) {}); err == nil {
			<-m.closed
		}
	})
}

func TestAddress(t *testing.T) {
	at, accel := netip.MustParsePrefix("10.78.1.7/20"), netip.MustParseAddr("10.78.0.1")
	if got := Address("mpi1", at, accel); got != "ip=10.78.1.7::10.78.0.1:255.255.240.0:mpi1:eth0:off" {
		t.Error(got)
	}
	if got := Address("mpi1", at, accel, accel, accel, accel); got != "ip=10.78.1.7::10.78.0.1:255.255.240.0:mpi1:eth0:off:10.78.0.1:10.78.0.1" {
		t.Error(got)
	}
	if got := Address("mpi1", at, netip.Addr{}); got != "ip=10.78.1.7:::255.255.240.0:mpi1:eth0:off" {
		t.Error(got)
	}
}
