package infiniband

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"rollcall/cmd/testbridge"
	"rollcall/control/rules"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

func TestSecondRailOutlastsFailover(t *testing.T) {
	r := start(t, Options{Ethernet: true})
	r.kernelAnswers(t)
	r.undisturbed(t, func(l *leases) { failOver(t, l) })

	// The IPoIB rail must have recovered, because it now has to carry the cluster alone.
	r.undisturbed(t, func(l *leases) {
		r.awaitIPoIBRail(t, l)
		must.Do(t, r.CutRail(1, netlab.Closed, r.Names()...))
		l.observe(outage, poll)
		must.Do(t, r.HealRail(1, r.Names()...))
	})
}

// awaitIPoIBRail waits until the leader reaches every member on the first rail. After a failover, the kernel retries
// its multicast joins and path queries with a backoff, so the time varies by several seconds.
func (r *rig) awaitIPoIBRail(t *testing.T, l *leases) {
	t.Helper()
	leader, _ := r.roles(t)
	began, ctx := time.Now(), labtest.Within(t, timeout)
	for len(r.status(t, leader).Rails[0].LostTo) > 0 {
		must.Do(t, context.Cause(ctx))
		l.observe(outage/10, poll)
	}
	t.Logf("the IPoIB rail had recovered after %v", time.Since(began).Round(time.Millisecond))
}

// The guest starts daemons slowly, so a node may be removed and rejoin. The cluster must keep its instance.
func TestUpgrade(t *testing.T) {
	r := start(t, Options{Daemon: *previous})
	first := r.settled(t)
	for _, n := range r.Nodes() {
		before := r.status(t, n.Name).Version
		n.SetBinary("/bin/rollcalld")
		must.Do(t, r.Restart(n.Name))
		must.Do(t, r.WaitForAPI(labtest.Within(t, timeout), n.Name))
		if r.status(t, n.Name).Version == before {
			t.Fatalf("%s still runs the version %s", n.Name, before)
		}
		time.Sleep(outage)
		if now := r.settled(t); now.Instance != first.Instance {
			t.Errorf("after the upgrade of %s, the instance is %d", n.Name, now.Instance)
		}
	}
	r.kernelAnswers(t)
}

// TestFaults runs one cluster through all faults, because starting daemons takes most of the time. It must be the last
// test, because Monopolize turns real-time throttling off permanently, and a daemon that starts afterwards can occupy
// the only CPU forever.
func TestFaults(t *testing.T) {
	r := start(t, Options{})
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"the kernel answers", r.kernelAnswers},
		{"the kernel answers pings", r.kernelAnswersPings},
		{"the kernel answers full-size pings", r.kernelAnswersFullSizePings},
		{"a member's daemon is killed and restarted", r.killMemberDaemon},
		{"a member's daemon is stopped", func(t *testing.T) { _, member := r.roles(t); r.stopDaemon(t, member) }},
		{"the leader's daemon is stopped", func(t *testing.T) { leader, _ := r.roles(t); r.stopDaemon(t, leader) }},
		{"a real-time loop starves all daemons", r.starveDaemons},
		{"the leader reaches a member only through others", r.breakDirectPath},
		{"the active port of a bond fails", r.failBondPort},
		{"a member is cut off and its VM is fenced", r.fenceIsolatedMember},
		{"the leader is cut off", r.isolateLeader},
		{"the subnet manager fails over", r.failOverOnlyRail},
		{"the leader crashes under a real-time loop", r.crashLeaderUnderLoad},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

func (r *rig) kernelAnswers(t *testing.T) {
	for _, name := range r.Names() {
		s := r.status(t, name)
		if s.Plane != "kernel" || s.Pacing.Pacer != "kernel" || s.Interface != Device || s.Attach != "tc" {
			t.Errorf("%s: plane %s, pacer %s, attached to %s by %s; refused: %q", name, s.Plane, s.Pacing.Pacer, s.Interface, s.Attach, s.Refused)
		}
	}
}

// kernelAnswersPings relies on the exit code, which is 0 only if the peer's kernel answered every ping.
func (r *rig) kernelAnswersPings(t *testing.T) {
	from, to := r.Nodes()[1], r.Nodes()[2]
	var out bytes.Buffer
	ping := exec.Command("rollcall", "ping", "--config", from.Config(), "--count", "10", address(to).String())
	ping.Stdout, ping.Stderr = &out, &out
	must.Do(t, r.Network().Start(from.Name, ping))
	if err := ping.Wait(); err != nil {
		t.Errorf("%v:\n%s", err, &out)
	}
}

// kernelAnswersFullSizePings stops the peer's daemon, and sends pings that fill the device's MTU or the longest ping.
func (r *rig) kernelAnswersFullSizePings(t *testing.T) {
	from, to := r.Nodes()[1], r.Nodes()[2]
	keys, err := r.Keys()
	must.Do(t, err)
	opt, err := plane.Options{Cluster: from.Lab, Keys: keys, Rails: []plane.Rail{{Interface: Device, Address: address(from)}}}.WithDefaults()
	must.Do(t, err)
	var pings []testbridge.Ping
	for flow := range uint8(8) {
		pings = append(pings, testbridge.Ping{To: rules.Endpoint{UDP: netip.AddrPortFrom(address(to), opt.Port)}, Full: true, Flow: flow})
	}
	must.Do(t, r.Signal(syscall.SIGSTOP, to.Name))
	defer r.Signal(syscall.SIGCONT, to.Name)
	var results []testbridge.PingResult
	must.Do(t, r.Network().Inside(from.Name, func() error {
		p := testbridge.NewProber(testbridge.ProberOptions{Options: opt, Key: keys.First})
		defer p.Close()
		p.Send(pings)
		time.Sleep(time.Until(p.Due()))
		results = p.Collect(nil)
		return nil
	}))
	if len(results) != len(pings) {
		t.Fatalf("%d results for %d pings", len(results), len(pings))
	}
	mtu := r.device(t, from.Name).MTU
	t.Logf("MTU %d, pings of %d bytes", mtu, results[0].Size)
	for _, result := range results {
		if result.Outcome != testbridge.PingAnswered || result.Size < min(mtu, wire.PaddedLenMax) {
			t.Errorf("a ping of %d bytes is %v (%v), with an MTU of %d", result.Size, result.Outcome, result.Err, mtu)
		}
	}
}

// address returns the node's address on the fabric.
func address(n *cluster.Node) netip.Addr {
	if *ipv6 {
		return n.IPv6
	}
	return n.IPv4
}

func (r *rig) killMemberDaemon(t *testing.T) {
	_, member := r.roles(t)
	r.undisturbed(t, func(l *leases) {
		must.Do(t, r.Terminate(syscall.SIGKILL, member))
		l.observe(outage, poll)
		must.Do(t, r.Start(member))
		must.Do(t, r.WaitForAPI(labtest.Within(t, timeout), member))
	})
}

func (r *rig) stopDaemon(t *testing.T, name string) {
	r.undisturbed(t, func(l *leases) {
		must.Do(t, r.Signal(syscall.SIGSTOP, name))
		l.observe(outage, poll)
		must.Do(t, r.Signal(syscall.SIGCONT, name))
	})
}

func (r *rig) starveDaemons(t *testing.T) {
	r.undisturbed(t, func(l *leases) {
		must.Do(t, Monopolize(AboveDaemons, func() { l.observe(outage, 0) }))
	})
}

// breakDirectPath gives the leader a wrong queue pair number for the member.
func (r *rig) breakDirectPath(t *testing.T) {
	leader, member := r.roles(t)
	wrong := &netlink.Neigh{IP: address(r.node(t, member)).AsSlice(), State: netlink.NUD_PERMANENT}
	wrong.LinkIndex = r.device(t, leader).Index
	wrong.HardwareAddr = append(net.HardwareAddr{0, 0, 0xff, 0xff}, r.device(t, member).HardwareAddr[4:]...)
	before := r.count(t, leader, rules.ReasonRelayedReply)
	r.keepsMembers(t, func() {
		must.Do(t, r.Network().Inside(leader, func() error { return netlink.NeighSet(wrong) }))
		time.Sleep(outage)
		must.Do(t, r.Network().Inside(leader, func() error { return netlink.NeighDel(wrong) }))
	})
	if r.count(t, leader, rules.ReasonRelayedReply) == before {
		t.Error("the leader received no relayed reply")
	}
}

func (r *rig) device(t *testing.T, name string) *netlink.LinkAttrs {
	var link netlink.Link
	must.Do(t, r.Network().Inside(name, func() (err error) {
		link, err = netlink.LinkByName(Device)
		return err
	}))
	return link.Attrs()
}

// count returns how many frames the node's kernel has counted with the reason.
func (r *rig) count(t *testing.T, name string, reason rules.Reason) uint64 {
	n := r.node(t, name)
	pinned, err := kernel.Inspect(n.PinDir(), n.Lab)
	must.Do(t, err)
	return pinned.Frames[reason]
}

func (r *rig) failBondPort(t *testing.T) {
	if !*bond {
		t.Skip("needs -bond")
	}
	leader, member := r.roles(t)
	for _, name := range []string{member, leader} {
		r.keepsMembers(t, func() {
			must.Do(t, r.FailActivePort(name))
			time.Sleep(outage)
		})
	}
}

func (r *rig) isolateLeader(t *testing.T) {
	leader, _ := r.roles(t)
	fault := plane.Now()
	must.Do(t, r.Isolate(leader))
	r.removed(t, fault, leader)
	must.Do(t, r.Isolate())
	r.settled(t)
}

// failOver runs a subnet manager failover during which the subnet administrator is silent for an outage.
func failOver(t *testing.T, l *leases) {
	finish, err := FailOver()
	must.Do(t, err)
	l.observe(outage, poll)
	must.Do(t, finish())
}

// In datagram mode a failover stops all traffic, so all leases lapse. Established connections need no path record.
func (r *rig) failOverOnlyRail(t *testing.T) {
	l := r.leases(t)
	r.settled(t)
	failOver(t, l)
	r.settled(t)
	if want := map[string]int{"datagram": len(r.Names()), "connected": 0}[*mode]; len(l.lapsed) != want {
		t.Errorf("the leases of %v lapsed, want %d", l.lapsed, want)
	}
}

// crashLeaderUnderLoad first lets idle connections expire and invalidates all paths. The members can then reach each
// other during the loop only because the daemons keep those paths resolved.
func (r *rig) crashLeaderUnderLoad(t *testing.T) {
	// The daemons close idle TCP connections after 20 s, and IPoIB closes its own 60 to 90 s after their last packet.
	time.Sleep(2 * time.Minute)
	// The subnet administrator must keep answering, because the kernel retries a lost query only after a backoff.
	must.Do(t, invalidatePaths())
	time.Sleep(8 * time.Second) // The daemons resolve the paths every 5 s.
	leader, _ := r.roles(t)
	fault, err := r.CrashUnderLoad(leader, outage)
	must.Do(t, err)
	if removal := r.removed(t, fault, leader); removal.Since(removal.Last().At) >= outage {
		t.Errorf("%s was removed only after the loop had ended", leader)
	}
}
