package e2e

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
)

// pingedRail is the part of the output of rollcall ping that the tests check.
type pingedRail struct {
	Transport    string
	AnsweredBy   string `json:"answered_by"`
	DaemonExited bool   `json:"daemon_exited"`
	Sent         int
	Received     int
	MinNS        int64 `json:"rtt_min_ns"`
	MaxNS        int64 `json:"rtt_max_ns"`
}

// rollcallOn runs the command in a node's network namespace with the node's configuration, decodes its JSON output into
// result, and returns the exit code.
func (r *rig) rollcallOn(node string, result any, args ...string) int {
	r.Helper()
	n := r.named(node)
	var out, errs bytes.Buffer
	c := exec.CommandContext(r.waitContext(), labtest.Command("rollcall"), append(args, "--config", n.Config(), "-o", "json")...)
	c.Stdout, c.Stderr = &out, &errs
	r.must(r.Network().Start(node, c))
	_ = c.Wait() // The caller checks the exit code.
	if err := json.Unmarshal(out.Bytes(), result); err != nil {
		r.Fatalf("%s: rollcall %v wrote %q and %q: %v", node, args, &out, &errs, err)
	}
	return c.ProcessState.ExitCode()
}

// ping runs rollcall ping on a node, and fails the test unless it has the exit code and one result for each responder.
func (r *rig) ping(from string, args []string, code int, responders ...string) []pingedRail {
	r.Helper()
	var report struct{ Rails []pingedRail }
	got := r.rollcallOn(from, &report, append([]string{"ping", "--count", "50", "--interval", "2ms"}, args...)...)
	if got != code || len(report.Rails) != len(responders) {
		r.Fatalf("ping %v: exit code %d, want %d: %+v", args, got, code, report)
	}
	for i, rail := range report.Rails {
		if rail.AnsweredBy != responders[i] || rail.Sent != 50 || (rail.MinNS > 0) != (rail.Received > 0) || rail.MaxNS < rail.MinNS {
			r.Errorf("ping %v, rail %d: want replies from %q: %+v", args, i, responders[i], rail)
		}
	}
	return report.Rails
}

// TestPingInRunningCluster pings over two rails: a kernel, a socket, a rail that loses some or all frames, and a node
// whose daemon is stopped. The cluster's view must not change.
func TestPingInRunningCluster(t *testing.T) { retryOnStall(testPingInRunningCluster)(t) }

func testPingInRunningCluster(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 4, Rails: 2, AttachOf: map[string]string{"n04": "socket"}, Interval: 200 * time.Millisecond})
	peer, from := "n02", r.first.Leader
	if from == peer {
		peer = "n03"
	}
	r.ping(from, []string{peer}, 0, "kernel", "kernel")
	r.ping(from, []string{"n04"}, 1, "socket", "socket")
	r.ping("n04", []string{peer}, 0, "kernel", "kernel")

	r.must(r.SetRailLoss(1, netlab.TotalLoss/2, 0, peer))
	if rails := r.ping(from, []string{peer}, 1, "kernel", "kernel"); rails[0].Received != 50 || rails[1].Received == 50 {
		t.Errorf("half of the frames on the second rail are lost, but ping reports %+v", rails)
	}
	r.ping(from, []string{peer, "--max-loss", "99"}, 0, "kernel", "kernel")
	r.must(r.SetRailLoss(1, netlab.TotalLoss, 0, peer))
	r.ping(from, []string{peer}, 4, "kernel", "none")
	r.must(r.HealRail(1, peer))

	r.must(r.Signal(syscall.SIGSTOP, peer))
	r.ping(from, []string{peer}, 0, "kernel", "kernel")
	r.must(r.Signal(syscall.SIGCONT, peer))
	if now := r.agreed(r.Names()...); now.Epoch != r.first.Epoch {
		t.Errorf("the epoch is %d, and was %d before the pings", now.Epoch, r.first.Epoch)
	}
}

// TestPingBeforeClusterForms pings the only node that was started, from a node without a daemon, with each transport.
// The kernel must still answer after the daemon was killed.
func TestPingBeforeClusterForms(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]cluster.Options{
		"IPv6":     {Nodes: 3, Attach: "tc", Transport: "udp", IPv6: true},
		"Ethernet": {Nodes: 3, Attach: "tc", Transport: "ether"},
	} {
		t.Run(name, func(t *testing.T) {
			r := build(t, o)
			r.must(r.Start("n02"))
			r.must(r.WaitForAPI(r.waitContext(), "n02"))
			n := r.named("n02")
			peer := []string{n.IPv4.String()}
			if o.IPv6 {
				peer = []string{n.IPv6.String()}
			}
			if rail := r.ping("n01", peer, 0, "kernel")[0]; rail.DaemonExited || rail.Transport != o.Transport {
				t.Errorf("while the daemon runs: %+v", rail)
			}
			r.must(r.Terminate(syscall.SIGKILL, "n02"))
			// The kernel notices the exit a moment later.
			for ctx := r.waitContext(); !r.ping("n01", peer, 0, "kernel")[0].DaemonExited; {
				r.must(ctx.Err())
			}
		})
	}
}
