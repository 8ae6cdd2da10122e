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

// TestProcess tells a process from a later one of the same number.
func TestProcess(t *testing.T) {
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
		t.Fatal("a process was killed that is another one")
	default:
	}
	if err := p.kill(time.Minute); err != nil {
		t.Error(err)
	}
	<-ended
	if err := p.kill(time.Second); err != nil {
		t.Errorf("one that has ended: %v", err)
	}
}

// TestMonitor talks to a qemu that says events between its answers.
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
	m, err := attend(t.Context(), here, func(name string) { events <- name })
	must.Do(t, err)
	var now struct{ Status string }
	if err := m.do(t.Context(), "query-status", nil, &now); err != nil || now.Status != "shutdown" || <-events != "SHUTDOWN" {
		t.Errorf("the status is %+v, %v", now, err)
	}
	if err := m.do(t.Context(), "no-such", nil, nil); err == nil || err.Error() != "no-such: never heard of it" {
		t.Errorf("a wrong command: %v", err)
	}
	late, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := m.do(late, "silence", nil, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("without an answer: %v", err)
	}
	if err := m.do(t.Context(), "quit", nil, nil); !errors.Is(err, errGone) {
		t.Errorf("when qemu ends: %v", err)
	}
	if err := m.do(t.Context(), "query-status", nil, nil); !errors.Is(err, errGone) {
		t.Errorf("after qemu has ended: %v", err)
	}
}

// FuzzMonitor survives whatever comes from the other end.
func FuzzMonitor(f *testing.F) {
	f.Add([]byte(`{"QMP": {}} {"return": {}, "id": 1} {"event": "STOP"} {"error": {}, "id": 7} []`))
	f.Fuzz(func(t *testing.T, said []byte) {
		here, there := net.Pipe()
		go io.Copy(io.Discard, there)
		go func() {
			_, _ = there.Write(said)
			there.Close()
		}()
		if m, err := attend(t.Context(), here, func(string) {}); err == nil {
			<-m.over
		}
	})
}

func TestAddress(t *testing.T) {
	at, by := netip.MustParsePrefix("10.78.1.7/20"), netip.MustParseAddr("10.78.0.1")
	if got := Address("mpi1", at, by); got != "ip=10.78.1.7::10.78.0.1:255.255.240.0:mpi1:eth0:off" {
		t.Error(got)
	}
	if got := Address("mpi1", at, by, by, by, by); got != "ip=10.78.1.7::10.78.0.1:255.255.240.0:mpi1:eth0:off:10.78.0.1:10.78.0.1" {
		t.Error(got)
	}
	if got := Address("mpi1", at, netip.Addr{}); got != "ip=10.78.1.7:::255.255.240.0:mpi1:eth0:off" {
		t.Error(got)
	}
}
