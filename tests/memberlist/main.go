// Command lab-memberlist runs one agent of github.com/hashicorp/memberlist, for comparison with Rollcall. The bench and
// ladder commands of rollcall-lab start it on every node. It prints one line of JSON for each change of its member
// list.
//
// It is a separate module, so that no shipped code depends on memberlist.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sys/unix"
)

func main() {
	name := flag.String("name", "", "`name` of this node")
	address := flag.String("address", "", "IPv4 `address` of this node")
	contacts := flag.String("contacts", "", "`addresses` of the nodes to join, separated by commas")
	probe := flag.Duration("probe", defaultProbeInterval, "`time` between probes, which determines the other timers; 0 selects the LAN defaults")
	flag.Parse()
	if err := run(*name, *address, strings.Split(*contacts, ","), *probe); err != nil {
		fmt.Fprintln(os.Stderr, "lab-memberlist:", err)
		os.Exit(1)
	}
}

// defaultProbeInterval is the shortest interval that was stable in a test with 16 agents on two CPUs, next to the
// Rollcall daemons and one other process. Without faults, the agents removed no node in 30 s. At 100 ms they removed
// 12.
const defaultProbeInterval = 150 * time.Millisecond

// config returns the fastest configuration for a probe interval. An indirect probe follows if there is no reply within
// half the interval, and a suspected node has two intervals to refute the suspicion. An interval of 0 selects
// memberlist's defaults for a LAN.
func config(probe time.Duration) *memberlist.Config {
	if probe == 0 {
		return memberlist.DefaultLANConfig()
	}
	c := memberlist.DefaultLocalConfig()
	c.ProbeInterval, c.ProbeTimeout = probe, probe/2
	c.IndirectChecks = 3
	c.SuspicionMult, c.SuspicionMaxTimeoutMult = 2, 1
	c.RetransmitMult = 4
	c.GossipInterval, c.GossipNodes = probe/10, 3
	c.DisableTcpPings = true
	c.TCPTimeout = time.Second
	c.EnableCompression = false
	c.DeadNodeReclaimTime = time.Nanosecond // Admit a rebooted node immediately.
	return c
}

func run(name, address string, contacts []string, probe time.Duration) error {
	if name == "" || address == "" || probe < 0 {
		return errors.New("--name and --address are required, and --probe must not be negative")
	}
	c := config(probe)
	c.Name, c.BindAddr, c.AdvertiseAddr, c.LogOutput = name, address, address, io.Discard
	c.Events = &eventPrinter{json.NewEncoder(os.Stdout)}
	list, err := memberlist.Create(c)
	if err != nil {
		return err
	}
	end := make(chan os.Signal, 1)
	signal.Notify(end, syscall.SIGTERM, syscall.SIGINT)
	for list.NumMembers() < 2 { // Retry until one of the contacts is up.
		_, _ = list.Join(contacts)
		select {
		case <-end:
			return list.Shutdown()
		case <-time.After(100 * time.Millisecond):
		}
	}
	<-end
	return list.Shutdown()
}

// eventPrinter prints changes of the member list. memberlist never calls it concurrently.
type eventPrinter struct{ out *json.Encoder }

// change is one line of output.
type change struct {
	Kind string `json:"kind"` // Kind is "joined" or "removed".
	Node string `json:"node"`
	AtNS uint64 `json:"at_ns"` // AtNS is the time in nanoseconds of CLOCK_BOOTTIME.
}

func (t *eventPrinter) print(kind string, n *memberlist.Node) {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		return
	}
	_ = t.out.Encode(change{kind, n.Name, uint64(now.Nano())})
}

func (t *eventPrinter) NotifyJoin(n *memberlist.Node)   { t.print("joined", n) }
func (t *eventPrinter) NotifyLeave(n *memberlist.Node)  { t.print("removed", n) }
func (t *eventPrinter) NotifyUpdate(n *memberlist.Node) {}
