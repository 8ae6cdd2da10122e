package large

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/cilium/ebpf"

	"rollcall/cmd/testbridge"
	"rollcall/control/rules"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
)

// A leader has a hundred times the work of a member, and on a real host a CPU for it. Linux would give it no more than
// any of the members that it has just woken. Their requests would then time out, and their retries would take the rest
// of the leader's share. The lab therefore gives each daemon that begins to lead the largest normal share.
const (
	leaderNice = -20
	leaderPoll = 500 * time.Millisecond
)

// favorLeaders raises the share of each daemon that leads a group or the cluster, until ctx ends. It needs the kernel
// data plane to find them.
func favorLeaders(ctx context.Context, c *cluster.Cluster, started <-chan *cluster.Node) {
	followers := map[*cluster.Node]*ebpf.Map{}
	for cluster.Sleep(ctx, leaderPoll) == nil {
		for len(started) > 0 {
			n := <-started
			path := filepath.Join(kernel.PinPath(n.PinDir(), c.Options().Lab), kernel.MapGroup)
			if registers, err := ebpf.LoadPinnedMap(path, nil); err == nil {
				defer registers.Close()
				followers[n] = registers
			}
		}
		for n, registers := range followers {
			if leads(registers) && favor(n.PID()) {
				delete(followers, n)
			}
		}
	}
}

// leads reports whether one of a node's registers receives the node's own heartbeats.
func leads(registers *ebpf.Map) bool {
	for level := range uint8(2) {
		var r rules.Register
		if registers.Lookup(uint32(rules.SeatAt(level)), plane.BytesOf(&r)) == nil && r.HeartbeatBallot != 0 && r.Leader() == r.Slot {
			return true
		}
	}
	return false
}

// favor reports whether it has given a process the share of a leader.
func favor(pid int) bool {
	// The file is missing if the kernel has no autogroups, and the threads' own value counts then.
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/autogroup", pid), fmt.Append(nil, leaderNice), 0)
	return testbridge.Nice(leaderNice).ApplyToPID(pid) == nil
}
