package netlab

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// waitTimeout limits how long a test waits for an expected event.
const waitTimeout = 10 * time.Second

const testEtherType = 0x88b6

// build creates a network with the given number of nodes, and removes it when the test ends.
func build(t *testing.T, nodes int, ipv6 bool) *Network {
	t.Helper()
	c := Config{Lab: fmt.Sprintf("t%d", os.Getpid()), IPv6: ipv6}
	for i := range nodes {
		c.Nodes = append(c.Nodes, fmt.Sprintf("n%02d", i+1))
	}
	return buildFrom(t, c)
}

func buildFrom(t *testing.T, c Config) *Network {
	t.Helper()
	if os.Geteuid() != 0 {
		skipOrFail(t, "root is required to create network namespaces")
	}
	n, err := Create(c)
	if err != nil {
		skipOrFail(t, err.Error())
	}
	t.Cleanup(func() {
		n.Close()
		if err := Remove(c.Lab); err != nil {
			t.Error(err)
		}
		names, err := namespacesOf(c.Lab)
		if err != nil || len(names) > 0 {
			t.Errorf("namespaces left after Remove: %v, %v", names, err)
		}
		if _, err := os.Stat(pinRoot(c.Lab)); !os.IsNotExist(err) {
			t.Errorf("pins left after Remove: %v", err)
		}
	})
	return n
}

func skipOrFail(t *testing.T, why string) {
	t.Helper()
	must.Need(t, "needs the lab", errors.New(why))
}

// wire is a packet socket on a node's interface.
type wire struct {
	node Node
	fd   int
}

func open(t *testing.T, n *Network, name string) *wire {
	t.Helper()
	node, err := n.Node(name)
	must.Do(t, err)
	w := &wire{node: node}
	const proto = testEtherType<<8&0xff00 | testEtherType>>8
	err = n.Inside(name, func() error {
		eth, err := net.InterfaceByName(Interface)
		if err != nil {
			return err
		}
		if w.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, proto); err != nil {
			return err
		}
		return unix.Bind(w.fd, &unix.SockaddrLinklayer{Protocol: proto, Ifindex: eth.Index})
	})
	must.Do(t, err)
	t.Cleanup(func() { unix.Close(w.fd) })
	return w
}

// send sends a frame that contains a number.
func (w *wire) send(t *testing.T, to net.HardwareAddr, number uint32) {
	t.Helper()
	f := append([]byte(to), w.node.MAC...)
	f = binary.BigEndian.AppendUint16(f, testEtherType)
	f = binary.BigEndian.AppendUint32(f, number)
	f = append(f, make([]byte, 64)...)
	must.Do(t, unix.Send(w.fd, f, 0))
}

// next returns the number in the next incoming frame, or false on timeout.
func (w *wire) next(t *testing.T, within time.Duration) (uint32, bool) {
	t.Helper()
	tv := unix.NsecToTimeval(within.Nanoseconds())
	must.Do(t, unix.SetsockoptTimeval(w.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &tv))
	b := make([]byte, 2048)
	for {
		size, from, err := unix.Recvfrom(w.fd, b, 0)
		if err == unix.EAGAIN {
			return 0, false
		}
		must.Do(t, err)
		if l, ok := from.(*unix.SockaddrLinklayer); ok && l.Pkttype == unix.PACKET_OUTGOING {
			continue
		}
		return binary.BigEndian.Uint32(b[14:size]), true
	}
}

// bounce attaches a native XDP program to a node that reflects every test frame to its sender.
func bounce(t *testing.T, n *Network, name string) {
	t.Helper()
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.XDP, License: "Apache-2.0", Instructions: asm.Instructions{
		asm.LoadMem(asm.R2, asm.R1, 0, asm.Word), // data
		asm.LoadMem(asm.R3, asm.R1, 4, asm.Word), // data_end
		asm.Mov.Reg(asm.R4, asm.R2),
		asm.Add.Imm(asm.R4, 14),
		asm.JGT.Reg(asm.R4, asm.R3, "pass"),
		asm.LoadMem(asm.R5, asm.R2, 12, asm.Half),
		asm.JNE.Imm(asm.R5, testEtherType<<8&0xff00|testEtherType>>8, "pass"),
		asm.LoadMem(asm.R5, asm.R2, 0, asm.Word), // Swap the MAC addresses.
		asm.LoadMem(asm.R6, asm.R2, 6, asm.Word),
		asm.StoreMem(asm.R2, 0, asm.R6, asm.Word),
		asm.StoreMem(asm.R2, 6, asm.R5, asm.Word),
		asm.LoadMem(asm.R5, asm.R2, 4, asm.Half),
		asm.LoadMem(asm.R6, asm.R2, 10, asm.Half),
		asm.StoreMem(asm.R2, 4, asm.R6, asm.Half),
		asm.StoreMem(asm.R2, 10, asm.R5, asm.Half),
		asm.Mov.Imm(asm.R0, 3), // XDP_TX
		asm.Return(),
		asm.Mov.Imm(asm.R0, xdpPass).WithSymbol("pass"),
		asm.Return(),
	}})
	must.Do(t, err)
	defer p.Close()
	err = n.Inside(name, func() error {
		eth, err := netlink.LinkByName(Interface)
		if err != nil {
			return err
		}
		return netlink.LinkSetXdpFdWithFlags(eth, p.FD(), 1<<2)
	})
	must.Do(t, err)
}

// exchange sends frames to a reflecting node until one comes back. It retries because frames can be lost while a port
// comes up.
func exchange(t *testing.T, w *wire, to net.HardwareAddr, number uint32) bool {
	t.Helper()
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); {
		w.send(t, to, number)
		for {
			got, ok := w.next(t, 100*time.Millisecond)
			if !ok {
				break
			}
			if got == number {
				return true
			}
		}
	}
	return false
}

func TestNativeXDPAnswersAcrossTheBridge(t *testing.T) {
	n := build(t, 4, false)
	w := open(t, n, "n01")
	for i, node := range n.Nodes()[1:] {
		bounce(t, n, node.Name)
		if !exchange(t, w, node.MAC, uint32(i+1)) {
			t.Errorf("no answer from the XDP program of %s", node.Name)
		}
	}
}

// passed reports whether the most recently sent frame arrived. To be sure, it sends further numbered frames until one
// of them arrives. These can be lost while a port comes up.
func (w *wire) passed(t *testing.T, to *wire, number *uint32) (passed bool) {
	t.Helper()
	tried := *number
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); {
		*number++
		w.send(t, to.node.MAC, *number)
		for {
			got, ok := to.next(t, 100*time.Millisecond)
			if !ok {
				break
			}
			passed = passed || got == tried
			if got == *number {
				return passed
			}
		}
	}
	t.Fatalf("%s cannot reach %s although the link has no fault", w.node.Name, to.node.Name)
	return false
}

func TestBridgesBypassNetfilter(t *testing.T) {
	const setting = "/proc/sys/net/bridge/bridge-nf-call-iptables"
	ofHost, err := os.ReadFile(setting)
	if err != nil {
		must.SkipForHost(t, "br_netfilter is not loaded")
	}
	var ofLab []byte
	err = inside(switchNamespace(build(t, 1, false).config.Lab), func() (err error) {
		ofLab, err = os.ReadFile(setting)
		return err
	})
	if err != nil || string(ofLab) != "0\n" {
		t.Errorf("the setting in the lab is %q, want 0: %v", ofLab, err)
	}
	if now, err := os.ReadFile(setting); err != nil || string(now) != string(ofHost) {
		t.Errorf("the host's setting changed from %q to %q: %v", ofHost, now, err)
	}
}

// TestGatesCloseOneWay checks each state of a gate. A frame counts as dropped if a later frame, sent after the gate has
// been opened, arrives without it.
func TestGatesCloseOneWay(t *testing.T) {
	n := build(t, 3, false)
	a, b, c := open(t, n, "n01"), open(t, n, "n02"), open(t, n, "n03")
	number := uint32(0)
	passes := func(gate Gate, from, to *wire) bool {
		t.Helper()
		must.Do(t, n.SetGate(gate, "n02"))
		if l, err := n.Link("n02"); err != nil || l.Gate != gate {
			t.Errorf("got link %v, error %v, want %v", l, err, gate)
		}
		number++
		from.send(t, to.node.MAC, number)
		must.Do(t, n.SetGate(Open, "n02"))
		return from.passed(t, to, &number)
	}
	passes(Open, a, b) // Wait until the ports forward frames.
	passes(Open, b, a)
	passes(Open, a, c)
	for _, tc := range []struct {
		gate           Gate
		hears, isHeard bool
	}{
		{Open, true, true},
		{Closed, false, false},
		{ClosedIn, false, true},
		{ClosedOut, true, false},
	} {
		if got := passes(tc.gate, a, b); got != tc.hears {
			t.Errorf("gate %v: frame to the node delivered: %v, want %v", tc.gate, got, tc.hears)
		}
		if got := passes(tc.gate, b, a); got != tc.isHeard {
			t.Errorf("gate %v: frame from the node delivered: %v, want %v", tc.gate, got, tc.isHeard)
		}
		if !passes(tc.gate, a, c) {
			t.Errorf("gate %v affects another node's link", tc.gate)
		}
	}
}

func TestSplitIsolatesSides(t *testing.T) {
	n := build(t, 4, false)
	var wires []*wire
	for _, name := range n.Names() {
		wires = append(wires, open(t, n, name))
	}
	number := uint32(0)
	passes := func(from, to *wire) bool { // A later frame proves the drop, as in TestGatesCloseOneWay.
		t.Helper()
		number++
		from.send(t, to.node.MAC, number)
		side, err := n.Link(from.node.Name)
		must.Do(t, err)
		other, err := n.Link(to.node.Name)
		if err == nil {
			err = n.Split(uint8(side.Side), to.node.Name)
		}
		must.Do(t, err)
		passed := from.passed(t, to, &number)
		must.Do(t, n.Split(uint8(other.Side), to.node.Name))
		return passed
	}
	for _, w := range wires[1:] { // Wait until the ports forward frames.
		passes(wires[0], w)
	}
	passes(wires[1], wires[0])
	must.Do(t, n.Split(7, "n03", "n04"))
	for i, from := range wires {
		for j, to := range wires {
			if i == j {
				continue
			}
			if got, want := passes(from, to), i/2 == j/2; got != want {
				t.Errorf("%s reaches %s: %v, want %v", from.node.Name, to.node.Name, got, want)
			}
		}
	}
	must.Do(t, n.SetGate(Closed, "n03"))
	if l, err := n.Link("n03"); err != nil || l.Gate != Closed || l.Side != 7 {
		t.Errorf("got link %v, error %v", l, err)
	}
}

func TestPlugCreatesNewLink(t *testing.T) {
	n := build(t, 2, true)
	w := open(t, n, "n01")
	node, _ := n.Node("n02")
	bounce(t, n, "n02")
	if !exchange(t, w, node.MAC, 1) {
		t.Fatal("no answer before Unplug")
	}
	for range 3 {
		must.Do(t, n.Unplug("n02"))
		if _, err := os.Stat(filepath.Join(namespaceDir, node.Namespace)); !os.IsNotExist(err) {
			t.Fatalf("the namespace of an unplugged node still exists: %v", err)
		}
		must.Do(t, n.Plug("n02"))
	}
	err := n.Inside("n02", func() error {
		eth, err := netlink.LinkByName(Interface)
		if err == nil && eth.Attrs().Xdp != nil && eth.Attrs().Xdp.Attached {
			err = fmt.Errorf("the old XDP program is still attached")
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	bounce(t, n, "n02")
	if !exchange(t, w, node.MAC, 2) {
		t.Error("no answer after Plug")
	}
}

func TestTCPBetweenNodes(t *testing.T) {
	n := build(t, 2, true)
	server, _ := n.Node("n02")
	for _, ip := range []net.IP{server.IPv4.AsSlice(), server.IPv6.AsSlice()} {
		address := net.JoinHostPort(ip.String(), "7746")
		var l net.Listener
		err := n.Inside("n02", func() (err error) {
			l, err = net.Listen("tcp", address)
			return err
		})
		must.Do(t, err)
		defer l.Close()
		go func() {
			if c, err := l.Accept(); err == nil {
				io.Copy(c, c)
				c.Close()
			}
		}()
		var c net.Conn
		err = n.Inside("n01", func() (err error) {
			// Use system calls directly, because net.Dialer may use goroutines outside the namespace.
			c, err = dial(ip)
			return err
		})
		if err != nil {
			t.Fatalf("dial %s: %v", address, err)
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(waitTimeout))
		sent := bytes.Repeat([]byte("rollcall"), 1<<14)
		go c.Write(sent)
		got := make([]byte, len(sent))
		if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("echo over %s: %v", address, err)
		}
	}
}

func dial(ip net.IP) (net.Conn, error) {
	family, sa := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Port: 7746, Addr: [16]byte(ip.To16())})
	if v4 := ip.To4(); v4 != nil {
		family, sa = unix.AF_INET, &unix.SockaddrInet4{Port: 7746, Addr: [4]byte(v4)}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "tcp")
	defer f.Close()
	if err := unix.Connect(fd, sa); err != nil {
		return nil, err
	}
	return net.FileConn(f)
}

func TestCaptureSeesEachFrameOnce(t *testing.T) {
	n := build(t, 3, false)
	a, b := open(t, n, "n01"), open(t, n, "n02")
	bounce(t, n, "n02")
	if !exchange(t, a, b.node.MAC, 1) {
		t.Fatal("no answer")
	}
	var mu sync.Mutex
	seen := make(map[string]int)
	done := make(chan struct{})
	stop, err := n.Capture(func(p Packet) {
		if len(p.Data) < 18 || binary.BigEndian.Uint16(p.Data[12:]) != testEtherType {
			return
		}
		number := binary.BigEndian.Uint32(p.Data[14:])
		mu.Lock()
		defer mu.Unlock()
		if p.At == 0 {
			t.Error("a captured frame has no timestamp")
		}
		if seen[fmt.Sprint(p.Node, number)]++; number == 99 && p.Node == "n02" {
			close(done)
		}
	})
	must.Do(t, err)
	for number := uint32(10); number < 20; number++ {
		a.send(t, b.node.MAC, number)
	}
	a.send(t, b.node.MAC, 99)
	select {
	case <-done:
	case <-time.After(waitTimeout):
		t.Fatal("the last frame was not captured")
	}
	lost, err := stop()
	if err != nil || lost != 0 {
		t.Errorf("stop: %d lost, %v", lost, err)
	}
	for number := 10; number < 20; number++ {
		for _, node := range []string{"n01", "n02"} {
			if got := seen[fmt.Sprint(node, number)]; got != 1 {
				t.Errorf("frame %d of %s captured %d times", number, node, got)
			}
		}
	}
}

func TestSixtyFourNodes(t *testing.T) {
	began := time.Now()
	n := build(t, 64, false)
	t.Logf("built in %v", time.Since(began))
	list, err := namespacesOf(n.config.Lab)
	if err != nil || len(list) != 65 {
		t.Fatalf("%d namespaces, %v; want 65", len(list), err)
	}
	last := n.Nodes()[63]
	bounce(t, n, last.Name)
	if !exchange(t, open(t, n, "n01"), last.MAC, 1) {
		t.Error("no answer from the last node")
	}
}

func TestCreateTwiceIsRefusedAndHarmless(t *testing.T) {
	n := build(t, 2, false)
	if _, err := Create(n.config); err == nil || !strings.Contains(err.Error(), "remove it first") {
		t.Errorf("the second Create returned %v", err)
	}
	w := open(t, n, "n01")
	node, _ := n.Node("n02")
	bounce(t, n, "n02")
	if !exchange(t, w, node.MAC, 1) {
		t.Error("the second Create broke the first network")
	}
}

func TestIPNetnsFindsTheNamespaces(t *testing.T) {
	ip, err := exec.LookPath("ip")
	if err != nil {
		t.Skip("the ip command is not installed (Debian package iproute2)")
	}
	n := build(t, 2, false)
	node, _ := n.Node("n01")
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, ip, "netns", "exec", node.Namespace, ip, "-br", "address", "show", Interface).CombinedOutput()
	if err != nil || !strings.Contains(string(out), node.IPv4.String()+"/16") {
		t.Errorf("ip netns exec: %v\n%s", err, out)
	}
}

// TestRemoveAfterIPNetnsAdd checks that a namespace can still be removed if the lab was the first to use /run/netns and
// ip-netns(8) used it afterwards.
func TestRemoveAfterIPNetnsAdd(t *testing.T) {
	ip, err := exec.LookPath("ip")
	if err != nil {
		t.Skip("the ip command is not installed (Debian package iproute2)")
	}
	if os.Geteuid() != 0 {
		skipOrFail(t, "root is required to create network namespaces")
	}
	const within = "ROLLCALL_TEST_OWN_RUN"
	if os.Getenv(within) == "" { // Run in a new mount namespace, in which /run can be as empty as after a boot.
		c := exec.Command("/proc/self/exe", "-test.run=^TestRemoveAfterIPNetnsAdd$")
		c.Env = append(os.Environ(), within+"=1")
		c.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
		if out, err := c.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	must.Do(t, unix.Mount("tmpfs", "/run", "tmpfs", 0, ""))
	must.Do(t, makeNamespace("rc-first", func() error { return nil }))
	if out, err := exec.Command(ip, "netns", "add", "later").CombinedOutput(); err != nil {
		t.Fatalf("ip netns add: %v\n%s", err, out)
	}
	if err := removeNamespace("rc-first"); err != nil {
		t.Error(err)
	}
}

func TestValidate(t *testing.T) {
	for _, c := range []Config{
		{},
		{Lab: "a-b", Nodes: []string{"n1"}},
		{Lab: "a", Nodes: nil},
		{Lab: "a", Nodes: []string{"n1", "n1"}},
		{Lab: "a", Nodes: []string{"gates"}},
		{Lab: "a", Nodes: []string{"../x"}},
		{Lab: "../x", Nodes: []string{"n1"}},
		{Lab: "a", Nodes: make([]string, MaxNodes+1)},
	} {
		if err := c.Validate(); err == nil {
			t.Errorf("%.80v: no error", c)
		}
	}
}

// TestLossEachWay checks that total loss drops every frame, that partial loss drops only some, and that the two
// directions are independent.
func TestLossEachWay(t *testing.T) {
	n := build(t, 2, false)
	a, b := open(t, n, "n01"), open(t, n, "n02")
	const many = 60 // This many frames fit into a receive buffer.
	number := uint32(0)
	// received sends frames under the current loss rate and returns how many arrived.
	received := func(from, to *wire) int {
		t.Helper()
		lost, err := n.Link("n02")
		must.Do(t, err)
		first := number + 1
		for range many {
			number++
			from.send(t, to.node.MAC, number)
		}
		must.Do(t, n.Heal("n02"))
		number++
		from.send(t, to.node.MAC, number)
		count := 0
		for {
			got, ok := to.next(t, waitTimeout)
			switch {
			case !ok:
				t.Fatalf("%s cannot reach %s through the healed link", from.node.Name, to.node.Name)
			case got == number:
				must.Do(t, n.Change(func(l *Link) { *l = lost }, "n02"))
				return count
			case got >= first:
				count++
			}
		}
	}
	if !exchangeBoth(t, a, b) {
		t.Fatal("the ports do not forward frames")
	}
	for _, tc := range []struct {
		to, from              uint32
		allHeard, someHeard   bool // Whether all or some frames to the node arrive.
		allPassed, somePassed bool // Whether all or some frames from the node arrive.
	}{
		{0, 0, true, true, true, true},
		{TotalLoss, 0, false, false, true, true},
		{0, TotalLoss, true, true, false, false},
		{TotalLoss / 2, 0, false, true, true, true},
		{0, TotalLoss / 2, true, true, false, true},
	} {
		must.Do(t, n.Change(func(l *Link) { l.LossTo, l.LossFrom = tc.to, tc.from }, "n02"))
		if got := received(a, b); (got == many) != tc.allHeard || (got > 0) != tc.someHeard {
			t.Errorf("inbound loss %d: %d of %d frames arrived", tc.to, got, many)
		}
		if got := received(b, a); (got == many) != tc.allPassed || (got > 0) != tc.somePassed {
			t.Errorf("outbound loss %d: %d of %d frames arrived", tc.from, got, many)
		}
	}
}

// exchangeBoth sends frames in both directions until they arrive. Frames can be lost while a port comes up.
func exchangeBoth(t *testing.T, a, b *wire) bool {
	t.Helper()
	reaches := func(from, to *wire) bool {
		for end := time.Now().Add(waitTimeout); time.Now().Before(end); {
			from.send(t, to.node.MAC, 0)
			if _, ok := to.next(t, 100*time.Millisecond); ok {
				return true
			}
		}
		return false
	}
	return reaches(a, b) && reaches(b, a)
}

// TestFlippingLink checks that a flapping link passes frames in its up periods and drops them in its down periods.
func TestFlippingLink(t *testing.T) {
	n := build(t, 2, false)
	a, b := open(t, n, "n01"), open(t, n, "n02")
	if !exchangeBoth(t, a, b) {
		t.Fatal("the ports do not forward frames")
	}
	const period = 50 * time.Millisecond
	var began unix.Timespec
	must.Do(t, unix.ClockGettime(unix.CLOCK_BOOTTIME, &began))
	must.Do(t, n.Change(func(l *Link) { l.Flip, l.FlipBegan = uint64(period), uint64(began.Nano()) }, "n02"))
	// Record when each frame is sent, to find out which period it belongs to.
	const sent = 60
	at := make([]uint64, sent)
	for i := range at {
		var now unix.Timespec
		must.Do(t, unix.ClockGettime(unix.CLOCK_BOOTTIME, &now))
		at[i] = uint64(now.Nano() - began.Nano())
		a.send(t, b.node.MAC, uint32(i+1))
		time.Sleep(period / 8)
	}
	must.Do(t, n.Heal("n02"))
	a.send(t, b.node.MAC, sent+1)
	closed, opened := 0, 0
	for {
		number, ok := b.next(t, waitTimeout)
		if !ok {
			t.Fatal("no frame passed the healed link")
		}
		if number == sent+1 {
			break
		}
		if number == 0 {
			continue
		}
		if at[number-1]/uint64(period)%2 == 1 {
			opened++
		} else {
			closed++ // A frame that is sent at the end of a down period can pass in the next period.
		}
	}
	if opened == 0 || closed > opened {
		t.Errorf("%d frames passed in up periods and %d in down periods", opened, closed)
	}
}

func TestLinkStringListsFaults(t *testing.T) {
	for _, tc := range []struct {
		link Link
		want string
	}{
		{Link{}, "open"},
		{Link{Gate: ClosedOut, Side: 2}, "closed out, side 2"},
		{Link{LossTo: 55, LossFrom: TotalLoss}, "loses 5.5% to it, loses 100% from it"},
		{Link{Flip: uint64(time.Second)}, "flips every 1s"},
	} {
		if got := tc.link.String(); got != tc.want {
			t.Errorf("%+v: %q, want %q", tc.link, got, tc.want)
		}
	}
}
