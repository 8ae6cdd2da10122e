package nodesync

import (
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/must"
	"rollcall/view"
)

// TestLargeUpdateIsSplit checks that an update of many nodes is split into calls whose arguments fit.
func TestLargeUpdateIsSplit(t *testing.T) {
	u := update{state: "DOWN", reason: "rollcall: it's \"gone\""}
	for i := range 2*callMax + 1 {
		u.nodes = append(u.nodes, fmt.Sprintf("%s-%d-x", strings.Repeat("n", 50), i)) // These names do not fold.
	}
	calls := u.calls()
	if len(calls) != 3 {
		t.Errorf("%d calls", len(calls))
	}
	for _, call := range calls {
		// scontrol strips one pair of quotes.
		if longest := len(call[1]); longest > 128<<10 || call[3] != `Reason="`+u.reason+`"` {
			t.Errorf("%d bytes of nodes, %q", longest, call[2:])
		}
	}
	u.nodes = u.nodes[:0]
	for i := range callMax {
		u.nodes = append(u.nodes, fmt.Sprintf("n%04d", i))
	}
	if calls := u.calls(); len(calls) != 1 || calls[0][1] != "NodeName=n[0000-0999]" {
		t.Errorf("got %q", calls)
	}
}

// shown is shortened output of scontrol 22.05.
const shown = `NodeName=n01 Arch=x86_64 CoresPerSocket=1 
   CPUAlloc=0 CPUEfctv=1 CPUTot=1 CPULoad=6.92
   NodeAddr=127.0.0.1 NodeHostName=localhost Port=27001 Version=22.05.8
   OS=Linux 6.18.44 #1 SMP PREEMPT_DYNAMIC @0 
   State=IDLE+NOT_RESPONDING ThreadsPerCore=1 TmpDisk=0 Weight=1 Owner=N/A MCS_label=N/A
   BootTime=2026-12-21T04:01:06 SlurmdStartTime=2026-12-21T07:20:13

NodeName=n02 CoresPerSocket=1 
   NodeAddr=fd00::2 NodeHostName=n02 
   Comment=State=DOWN
   State=DOWN ThreadsPerCore=1 TmpDisk=0 Weight=1 Owner=N/A MCS_label=N/A
   Reason=rollcall: 5 rounds, [since] a@b State=IDLE [root@2026-12-21T07:20:13]
          Reason=more
   Comment=mine
          too
NodeName=n03 Arch=x86_64
   NodeAddr=n03 NodeHostName=n03 
   State=DOWN*+DRAIN
   Reason=bad DIMM [ops@Unknown]

`

func TestParseNodes(t *testing.T) {
	got, err := parseNodes(strings.NewReader(shown))
	want := []Node{
		{Name: "n01", Host: "localhost", Address: "127.0.0.1", Port: "27001", State: "IDLE+NOT_RESPONDING",
			BootedAt: time.Date(2026, 12, 21, 4, 1, 6, 0, time.Local)},
		{Name: "n02", Host: "n02", Address: "fd00::2", State: "DOWN", Reason: "rollcall: 5 rounds, [since] a@b State=IDLE\nReason=more",
			Set: time.Date(2026, 12, 21, 7, 20, 13, 0, time.Local)},
		{Name: "n03", Host: "n03", Address: "n03", State: "DOWN*+DRAIN", Reason: "bad DIMM"},
	}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
}

func FuzzParseNodes(f *testing.F) {
	f.Add(shown)
	f.Add("NodeName=\n   NodeAddr=\n   State=\n   Reason=\nNodeName")
	f.Fuzz(func(t *testing.T, text string) {
		nodes, err := parseNodes(strings.NewReader(text))
		if named := strings.Count("\n"+text, "\nNodeName="); err == nil && len(nodes) != named {
			t.Errorf("%d nodes of %d", len(nodes), named)
		}
		for _, n := range nodes {
			if n.crashAffectsJobs() && n.downedByRollcall() {
				t.Errorf("%+v counts as both in use and set DOWN", n)
			}
		}
	})
}

// TestStateFlags checks in which states a crash affects jobs, and in which Rollcall may resume a node.
func TestStateFlags(t *testing.T) {
	for state, want := range map[string]struct{ harmed, resumable bool }{
		"IDLE": {true, false}, "IDLE*": {true, false}, "ALLOCATED+COMPLETING": {true, false}, "MIXED+CLOUD+NOT_RESPONDING": {true, false},
		"ALLOCATED*+DRAIN": {true, false}, "MIXED+INVALID_REG": {true, false}, "ALLOCATED+POWER_DOWN": {true, false},
		"ALLOCATED+MAINT": {true, false}, "IDLE+MAINT": {}, "IDLE+DRAIN": {}, "IDLE+POWER_DOWN": {}, "IDLE+REBOOT_REQUESTED": {},
		"IDLE+CLOUD+POWERED_DOWN": {}, "IDLE~": {}, "ALLOCATED+POWERING_UP": {}, "ALLOCATED+REBOOT_ISSUED": {},
		"IDLE+SOMETHING_NEW": {true, false}, "ALLOCATED+SOMETHING_NEW": {true, false}, "MIXED+DEGRADED": {true, false}, "FUTURE": {}, "": {},
		"IDLE+DRAIN+SOMETHING_NEW": {}, "DOWN+DEGRADED": {false, true},
		"DOWN": {false, true}, "DOWN*": {false, true}, "DOWN+NOT_RESPONDING+PLANNED": {false, true}, "DOWN+MAINTENANCE": {false, true},
		"DOWN+DRAIN": {}, "DOWN+INVALID_REG": {}, "DOWN+POWERED_DOWN": {}, "DOWN+SOMETHING_NEW": {false, true}, "DOWN+REBOOT_ISSUED": {},
	} {
		n := Node{State: state}
		if n.crashAffectsJobs() != want.harmed || n.resumable() != want.resumable {
			t.Errorf("%q: affects jobs %v, resumable %v", state, n.crashAffectsJobs(), n.resumable())
		}
	}
}

// TestAbandonedVMIsResumed checks that a VM that Slurm set DOWN and powered off is made available for the next job.
func TestAbandonedVMIsResumed(t *testing.T) {
	for _, c := range []struct {
		name, state, reason string
		resumed             bool
	}{
		{"mpi1", "DOWN+CLOUD+POWERED_DOWN", rebooted, true},
		{"mpi1", "DOWN+CLOUD+POWERED_DOWN+NOT_RESPONDING", silent, true},
		{"mpi1", "DOWN+CLOUD+POWERED_DOWN", late, true},
		{"mpi1", "DOWN+CLOUD+POWERED_DOWN", "bad image", false},
		{"mpi1", "DOWN+CLOUD+DRAIN+POWERED_DOWN", rebooted, false},
		{"mpi1", "DOWN+CLOUD+POWERING_DOWN", rebooted, false},
		// The VM is running, and its jobs may have failed for a real reason.
		{"mpi1", "DOWN+CLOUD", rebooted, false},
		{"mpi1", "IDLE+CLOUD+POWERED_DOWN", rebooted, false},
		{"aws1", "DOWN+CLOUD+POWERED_DOWN", rebooted, false}, // This is not one of Rollcall's VMs.
	} {
		nodes := []Node{{Name: c.name, Host: c.name, State: c.state, Reason: c.reason}}
		assessment := decide(nodes, document(true, map[string]view.State{"cn1": view.Alive}), facts{vms: map[string]bool{"mpi1": true}}, Limits{})
		list := assessment.updates(false)
		if got := len(list) == 1 && list[0].state == "RESUME" && list[0].reason == ""; got != c.resumed {
			t.Errorf("%+v: %+v", c, list)
		}
	}
}

// TestProbeAll checks that a slurmd counts as answering only if it closes the connection. The kernel of a hung slurmd
// still accepts it.
func TestProbeAll(t *testing.T) {
	listen := func() *net.TCPListener {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		must.Do(t, err)
		t.Cleanup(func() { l.Close() })
		return l
	}
	serving, hanging := listen(), listen()
	ended, err := net.Dial("tcp", hanging.Addr().String()) // This provides a port without a listener.
	must.Do(t, err)
	defer ended.Close()
	go func() {
		for {
			c, err := serving.Accept()
			if err != nil {
				return
			}
			_, _ = io.Copy(io.Discard, c)
			c.Close()
		}
	}()
	port := func(a net.Addr) string { return strconv.Itoa(a.(*net.TCPAddr).Port) }
	began := time.Now()
	got := probeAll(t.Context(), []*JudgedNode{
		{Node: Node{Name: "serving", Address: "127.0.0.1", Port: port(serving.Addr())}},
		{Node: Node{Name: "hanging", Address: "127.0.0.1", Port: port(hanging.Addr())}},
		{Node: Node{Name: "ended", Address: "127.0.0.1", Port: port(ended.LocalAddr())}}, {Node: Node{Name: "nowhere"}},
	})
	if took := time.Since(began); took > 2*closeTimeout {
		t.Errorf("took %v", took)
	}
	if a := got["serving"]; !a.answers || a.err != nil {
		t.Errorf("serving: %+v", a)
	}
	for _, name := range []string{"hanging", "ended"} {
		if a := got[name]; a.answers || a.err != nil {
			t.Errorf("%s: %+v", name, a)
		}
	}
	if a := got["nowhere"]; a.answers || a.err == nil {
		t.Errorf("without an address: %+v", a)
	}
}
