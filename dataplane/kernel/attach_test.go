package kernel

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// greedy returns a TC program that hides all packets from later programs.
func greedy(t testing.TB) *ebpf.Program { return program(t, ebpf.SchedCLS, "greedy", 0) }

// greedyFilter attaches greedy in the way that Cilium attaches its filters.
func greedyFilter(t testing.TB) {
	t.Helper()
	l := linkOf(t, planetest.Interface)
	netlink.QdiscAdd(clsact(l.Attrs().Index))
	must.Do(t, netlink.FilterReplace(&netlink.BpfFilter{
		LinkIndex: l.Attrs().Index, Parent: netlink.HANDLE_MIN_INGRESS, Handle: 1, Protocol: unix.ETH_P_ALL, Priority: 1,
		Fd: greedy(t).FD(), Name: "cil_from_netdev", DirectAction: true,
	}))
}

func deleteQdisc(t testing.TB) {
	t.Helper()
	l := linkOf(t, planetest.Interface)
	must.Do(t, netlink.QdiscDel(clsact(l.Attrs().Index)))
}

// TestKernelReattachesEntryProgram checks that a node keeps answering whatever another tool does to its entry program.
// Some changes cause a netlink notification, and the others are detected through silence.
func TestKernelReattachesEntryProgram(t *testing.T) {
	for _, c := range []struct {
		name, attach string
		filters      bool
		damage       func(t *testing.T, k *Plane)
		harmless     bool
	}{
		{"qdisc deleted", plane.AttachTC, true, func(t *testing.T, _ *Plane) { deleteQdisc(t) }, false},
		{"filter before filter", plane.AttachTC, true, func(t *testing.T, _ *Plane) { greedyFilter(t) }, false},
		{"filter after tcx", plane.AttachTC, false, func(t *testing.T, _ *Plane) { greedyFilter(t) }, true},
		{"tcx before tcx", plane.AttachTC, false, func(t *testing.T, k *Plane) {
			l, err := link.AttachTCX(link.TCXOptions{
				Program: greedy(t), Interface: k.rails[0].Link.Index, Attach: ebpf.AttachTCXIngress, Anchor: link.Head(),
			})
			if errors.Is(err, ebpf.ErrNotSupported) {
				must.SkipForHost(t, "this kernel lacks tcx, which needs Linux 6.6")
			}
			must.Do(t, err)
			t.Cleanup(func() { l.Close() })
		}, false},
		{"link detached", plane.AttachNative, false, func(t *testing.T, k *Plane) {
			l, err := link.LoadPinnedLink(filepath.Join(k.report.About.PinDir, pinXDPLink), nil)
			must.Do(t, err)
			defer l.Close()
			must.Do(t, l.Detach())
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			useFilters(t, c.filters)
			w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = c.attach })
			leader, member := pair[0], pair[1]
			w.Enter(t, 0)
			leader.heartbeat(t, roster)
			leader.awaitReply(t, 1, 1)
			w.Enter(t, 1)
			rail := member.rails[0]
			member.onWorker(func() { rail.reattach.checkedAt = plane.Now().Add(time.Hour) }) // Prevent the periodic check.
			c.damage(t, member.Plane)
			if lost := rail.handle.check(rail.Link.Index); (lost == nil) != c.harmless {
				t.Fatalf("unexpected result of the attachment check: %v", lost)
			}
			planetest.DescribedAs(t, member, "the reattachment", func(d *plane.Description) bool {
				var lost error
				member.onWorker(func() { lost = rail.handle.check(rail.Link.Index) })
				return lost == nil && d.Attach == c.attach && planetest.Warns("was reattached")(d) != c.harmless
			})
			w.Enter(t, 0)
			leader.heartbeat(t, roster)
			leader.awaitReply(t, 1, 2)
			w.Enter(t, 1)
			must.Do(t, member.Close())
			must.Do(t, Detach(member.opt.PinDir, member.opt.Cluster))
		})
	}
}

// TestKernelBacksOffReattaching checks that an occasional removal of the entry program is repaired immediately, with a
// warning, and that the daemon backs off if every reattachment is undone.
func TestKernelBacksOffReattaching(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	opt.Attach = plane.AttachTC
	useFilters(t, true)
	k := openKernel(t, opt)
	now := plane.Now()
	isAttached := func() (attached bool) {
		k.onWorker(func() { attached = k.rails[0].handle.check(k.rails[0].Link.Index) == nil })
		return attached
	}
	step := func() bool {
		now = now.Add(time.Second)
		k.onWorker(func() { k.maintainAttachments(now) })
		return isAttached()
	}
	for range 10 {
		deleteQdisc(t)
		if !step() {
			t.Fatal("the program was not reattached immediately")
		}
		if w := k.Describe().Warnings; len(w) != 1 || !strings.Contains(w[0], "was reattached") {
			t.Errorf("warnings: %q", w)
		}
		for range 30 {
			step()
		}
	}
	again := 0
	for range 600 {
		if isAttached() {
			deleteQdisc(t)
		}
		if step() {
			again++
		}
	}
	if again < 10 || again > 20 {
		t.Errorf("reattached %d times in 10 minutes of removals every second, want 10 to 20", again)
	}
	if w := k.Describe().Warnings; len(w) != 1 || !strings.Contains(w[0], "may be removed") {
		t.Errorf("warnings: %q", w)
	}
	for range 700 {
		step()
	}
	if w := k.Describe().Warnings; len(w) != 0 {
		t.Errorf("warnings after ten quiet minutes: %q", w)
	}
}

// TestKernelWarnsOfLostVethReplies checks that native XDP warns while the veth peer has no XDP program.
func TestKernelWarnsOfLostVethReplies(t *testing.T) {
	w := planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	opt.Attach = plane.AttachNative
	k := openKernel(t, opt)
	other := program(t, ebpf.XDP, "", 2)
	for _, c := range []struct {
		fd   int
		lost bool
	}{{-1, true}, {other.FD(), false}, {-1, true}} {
		w.Enter(t, 1)
		planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.LinkSetXdpFdWithFlags(l, c.fd, nl.XDP_FLAGS_DRV_MODE) })
		w.Enter(t, 0)
		planetest.DescribedAs(t, k, "the warning to follow the peer's program", func(d *plane.Description) bool {
			return planetest.Warns("replies from veth rc0")(d) == c.lost
		})
	}
}

// TestKernelEvictsStaleEntryProgram checks that an entry program whose pins were unmounted or hidden does not block the
// next daemon, provided that the daemon has claimed the interface.
func TestKernelEvictsStaleEntryProgram(t *testing.T) {
	for _, c := range []struct {
		name, attach, next string
		filters, gone      bool
	}{
		{"filter", plane.AttachTC, plane.AttachAuto, true, true},
		{"filter, hidden", plane.AttachTC, plane.AttachAuto, true, false},
		{"tcx, hidden", plane.AttachTC, plane.AttachTC, false, false},
		{"xdp, hidden", plane.AttachNative, plane.AttachNative, false, false},
		{"xdp before tc, hidden", plane.AttachNative, plane.AttachTC, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := planetest.NewWire(t)
			w.Enter(t, 1)
			attachPassAll(t) // Avoid the unrelated warning about lost native XDP replies.
			w.Enter(t, 0)
			opt := planetest.Options(planetest.PinDir(t))
			opt.Attach = c.attach
			useFilters(t, c.filters)
			openKernel(t, opt).Close()
			if c.gone {
				unmount(t, opt.PinDir)
			}
			opt.PinDir, opt.Attach = planetest.PinDir(t), c.next
			if _, err := Open(opt); err == nil || !strings.Contains(err.Error(), "another rollcalld") {
				t.Errorf("opening without claiming the interface: got error %v", err)
			}
			opt.Claimed = true
			if d := openKernel(t, opt).Describe(); len(d.Warnings) != 0 {
				t.Errorf("unexpected description: %+v", d)
			}
			if n := countAttached(t, planetest.Interface); n != 1 {
				t.Errorf("%d entry programs", n)
			}
		})
	}
}

// TestKernelDetachesOtherCluster covers an interface with the pinned entry program of another cluster. A daemon that
// has claimed the interface detaches that cluster and reports it, unless that cluster's daemon is running.
func TestKernelDetachesOtherCluster(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	opt.Attach = plane.AttachTC
	first := openKernel(t, opt)
	other := opt
	other.Cluster, other.Port = "other", 7800
	if _, err := Open(other); err == nil || !strings.Contains(err.Error(), "`rollcall detach --cluster test`") {
		t.Errorf("opening without claiming the interface: got error %v", err)
	}
	other.Claimed = true
	if _, err := Open(other); err == nil || !strings.Contains(err.Error(), "another rollcalld") {
		t.Errorf("opening while the other cluster's daemon runs: got error %v", err)
	}
	first.Close()
	if d := openKernel(t, other).Describe(); d.GaveUp != opt.Cluster {
		t.Errorf("unexpected description: %+v", d)
	}
	_, err := os.Stat(PinPath(opt.PinDir, opt.Cluster))
	if n := countAttached(t, planetest.Interface); n != 1 || err == nil {
		t.Errorf("%d entry programs; the first cluster's pins: %v", n, err)
	}
}

func unmount(t *testing.T, pinDir string) {
	t.Helper()
	if err := unix.Unmount(strings.TrimSuffix(pinDir, "/rollcall"), 0); err != nil {
		t.Fatal(err)
	}
}

// loadHook loads and installs the programs of a hook, and returns all programs that are loaded. It does so on the
// worker, which may be adding the leader's program to the same set.
func loadHook(t *testing.T, k *Plane, h *hook) (programs programSet) {
	t.Helper()
	err := errors.New("the worker did not load the hook in time")
	k.onWorker(func() {
		err = k.openHook(h)
		programs = k.programs
	})
	must.Do(t, err)
	return programs
}

// attachSecondEntry attaches an entry program next to the tcx link.
func attachSecondEntry(t *testing.T, k *Plane, mode attachMode) {
	t.Helper()
	dir, at := k.report.About.PinDir, k.rails[0].Link.Index
	d := attachRecord{Ifindex: uint32(at), Attach: mode}
	programs := loadHook(t, k, mode.hook())
	var errs []error
	if mode == modeNative {
		l, err := link.AttachXDP(link.XDPOptions{Program: programs.XDPEntry, Interface: at, Flags: link.XDPDriverMode})
		must.Do(t, err)
		defer l.Close()
		errs = append(errs, l.Pin(filepath.Join(dir, pinXDPLink)))
	} else {
		d.Clsact = 1
		p, err := programs.TCEntry.Clone()
		must.Do(t, err)
		defer p.Close()
		errs = append(errs, p.Pin(filepath.Join(dir, pinTCFilter)), netlink.QdiscAdd(clsact(at)), netlink.FilterAdd(&netlink.BpfFilter{
			LinkIndex: at, Parent: netlink.HANDLE_MIN_INGRESS, Handle: 1, Protocol: unix.ETH_P_ALL, Priority: 1,
			Fd: p.FD(), Name: filterName, DirectAction: true,
		}))
	}
	old, err := readRecord(k.record, 0)
	d.Layout, d.Frags = old.Layout, old.Frags
	must.Do(t, errors.Join(append(errs, err, writeRecord(k.record, 0, d))...))
}

// awaitReply waits until a member has answered the heartbeat of a round.
func (s *testNode) awaitReply(t *testing.T, slot int, round uint64) {
	t.Helper()
	for end := plane.Now().Add(planetest.Patience); ; {
		if _, tally := s.state(rules.Of(uint16(slot))); tally.Members[slot].Round == round {
			return
		}
		if plane.Now() > end {
			t.Fatalf("round %d was not answered; counters %v", round, planetest.Counted(s))
		}
		time.Sleep(time.Millisecond)
	}
}

// TestSecondEntryProgramIsRemoved checks that a node that has two entry programs, as after a crash during a change of
// the attach mode, answers each heartbeat once, and that the next daemon removes one of them.
func TestSecondEntryProgramIsRemoved(t *testing.T) {
	for _, mode := range []attachMode{modeTC, modeNative} {
		t.Run(mode.String(), func(t *testing.T) {
			w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
			leader, member := pair[0], pair[1]
			if member.rails[0].handle.link == nil {
				must.SkipForHost(t, "this kernel lacks tcx, which needs Linux 6.6")
			}
			w.Enter(t, 0)
			attachPassAll(t) // Otherwise native XDP replies are lost.
			w.Enter(t, 1)
			attachSecondEntry(t, member.Plane, mode)
			w.Enter(t, 0)
			const rounds = 5
			for round := range uint64(rounds) {
				leader.heartbeat(t, roster)
				leader.awaitReply(t, 1, round+1)
			}
			if got := leader.Stats(); got != [rules.Reasons]uint64{rules.ReasonReplyTaken: rounds} {
				t.Errorf("the leader counted %v in %d rounds", planetest.Counted(leader), rounds)
			}
			if got := member.Stats(); got != [rules.Reasons]uint64{rules.ReasonHeartbeatTaken: rounds} {
				t.Errorf("the member counted %v in %d rounds", planetest.Counted(member), rounds)
			}
			w.Enter(t, 1)
			member.Close()
			opt := member.opt
			opt.Attach = plane.AttachAuto
			k := openKernel(t, opt)
			if d := k.Describe(); !d.Adopted || d.Attach != mode.String() || len(d.Warnings) != 0 {
				t.Errorf("unexpected description: %+v", d)
			}
			if n := countAttached(t, planetest.Interface); n != 1 {
				t.Errorf("%d entry programs", n)
			}
			k.Close()
			must.Do(t, Detach(opt.PinDir, opt.Cluster))
			if n := countAttached(t, planetest.Interface); n != 0 {
				t.Errorf("%d entry programs after detaching", n)
			}
		})
	}
}

// TestAutoAvoidsDisruptiveNativeXDP checks that mode auto does not attach native XDP to a driver that would reset its
// queues, but keeps an existing native attachment.
func TestAutoAvoidsDisruptiveNativeXDP(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	opt.Rails = []plane.Rail{planetest.AddTun(t, netlink.TUNTAP_MODE_TAP)}
	k := openKernel(t, opt)
	if d := k.Describe(); d.Attach != plane.AttachTC || len(d.Refused) != 1 || !strings.Contains(d.Refused[0], "driver tun") || len(d.Warnings) != 0 {
		t.Errorf("unexpected description: %+v", d)
	}
	if d, err := InspectDevice("tun0"); err != nil || !strings.HasPrefix(d.Door, progTCEntry+" ") || !d.Fragile {
		t.Errorf("InspectDevice returned %+v, %v", d, err)
	}
	k.Close()
	opt.Attach = plane.AttachNative
	openKernel(t, opt).Close()
	opt.Attach = plane.AttachAuto
	if d := openKernel(t, opt).Describe(); d.Attach != plane.AttachNative {
		t.Errorf("after an upgrade: %+v", d)
	}
}

// TestKernelLoadsOneHook checks that the programs of an unused hook are not loaded, and that an earlier daemon's
// programs are removed from it, because they hold that daemon's keys.
func TestKernelLoadsOneHook(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	opt.Attach = plane.AttachTC
	k := openKernel(t, opt)
	isInstalled := func(k *Plane, array string) bool {
		t.Helper()
		var program uint32
		err := k.coll.Maps[array].Lookup(uint32(0), &program)
		if err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
			t.Fatal(err)
		}
		return err == nil
	}
	if isInstalled(k, mapXDPProgs) || !isInstalled(k, mapTCProgs) {
		t.Fatal("a daemon that uses TC must install the TC programs and not the XDP programs")
	}
	loadHook(t, k, hookXDP)
	if !isInstalled(k, mapXDPProgs) || !isInstalled(k, mapXDPLogic) {
		t.Fatal("openHook did not install the XDP programs")
	}
	if err := k.Close(); err != nil {
		t.Fatal(err)
	}
	k = openKernel(t, opt)
	if isInstalled(k, mapXDPProgs) || isInstalled(k, mapXDPLogic) {
		t.Error("an earlier daemon's programs remain on an unused hook")
	}
	if !isInstalled(k, mapTCProgs) || !isInstalled(k, mapTCLogic) {
		t.Error("the attached entry program has no tail call target")
	}
}

// TestDetachRemovesEverything checks that Detach restores the interface and the file system.
func TestDetachRemovesEverything(t *testing.T) {
	for _, attach := range []string{plane.AttachNative, plane.AttachTC, plane.AttachGeneric} {
		t.Run(attach, func(t *testing.T) {
			w, pair, _ := newPair(t, func(_ int, o *plane.Options) { o.Attach, o.Transport = attach, plane.TransportEther })
			w.Enter(t, 1)
			s := pair[1]
			group := plane.GroupMAC(s.opt.ClusterID, 0, 0, 0)
			if !hasMulticast(t, group) {
				t.Error("the group's multicast address is not joined")
			}
			served := fmt.Sprintf("(pid %d) serves cluster %s here: stop it first", os.Getpid(), s.opt.Cluster)
			if err := Detach(s.opt.PinDir, s.opt.Cluster); err == nil || !strings.Contains(err.Error(), served) {
				t.Errorf("Detach while the daemon runs: got error %v, want %s", err, served)
			}
			must.Do(t, s.Close())
			done, err := DetachAll(s.opt.PinDir)
			if err != nil || len(done) != 1 || done[0] != "test" {
				t.Fatalf("detached %v: %v", done, err)
			}
			if _, err := os.Stat(s.opt.PinDir); err == nil {
				t.Error("the pin directory is still there")
			}
			if hasMulticast(t, group) {
				t.Error("the group's multicast address is still joined")
			}
			l := linkOf(t, planetest.Interface)
			if x := l.Attrs().Xdp; x != nil && x.Attached {
				t.Error("an XDP program is still attached")
			}
			qdiscs, err := netlink.QdiscList(l)
			must.Do(t, err)
			for _, q := range qdiscs {
				if q.Type() == "clsact" {
					t.Error("the clsact qdisc is still there")
				}
			}
		})
	}
}

// TestDetachKeepsForeignFilters checks that Detach keeps a qdisc that existed before or that another filter now uses,
// and keeps that filter.
func TestDetachKeepsForeignFilters(t *testing.T) {
	for _, first := range []bool{true, false} {
		planetest.NewWire(t)
		next := program(t, ebpf.SchedCLS, "next", -1)
		l := linkOf(t, planetest.Interface)
		other := &netlink.BpfFilter{
			LinkIndex: l.Attrs().Index, Parent: netlink.HANDLE_MIN_INGRESS, Handle: 1, Priority: 1, Protocol: unix.ETH_P_ALL,
			Fd: next.FD(), Name: "other", DirectAction: true,
		}
		if first {
			must.Do(t, netlink.QdiscAdd(clsact(l.Attrs().Index)))
		}
		opt := planetest.Options(planetest.PinDir(t))
		opt.Attach = plane.AttachTC
		useFilters(t, true)
		if first {
			must.Do(t, netlink.FilterAdd(other))
		}
		k := openKernel(t, opt)
		if !first {
			other.Priority = 2
			must.Do(t, netlink.FilterAdd(other))
		}
		k.Close()
		must.Do(t, Detach(opt.PinDir, opt.Cluster))
		left, err := netlink.FilterList(l, netlink.HANDLE_MIN_INGRESS)
		if err != nil || len(left) != 1 || left[0].(*netlink.BpfFilter).Name != "other" {
			t.Errorf("qdisc existed before: %v; remaining filters: %v %v", first, left, err)
		}
	}
}

// hasMulticast reports whether the interface has joined a multicast address.
func hasMulticast(t *testing.T, mac [6]byte) bool {
	t.Helper()
	b, err := os.ReadFile("/proc/thread-self/net/dev_mcast")
	must.Do(t, err)
	return strings.Contains(string(b), hexOf(mac))
}

func hexOf(mac [6]byte) string {
	const digits = "0123456789abcdef"
	var s strings.Builder
	for _, b := range mac {
		s.WriteByte(digits[b>>4])
		s.WriteByte(digits[b&15])
	}
	return s.String()
}

// TestKernelAdoptsWithNewPortAndEtherType checks that a daemon with another port and EtherType adopts the pins and
// updates the entry programs in every attach mode. This must also work after a crash that came before
// mapNumbers was pinned.
func TestKernelAdoptsWithNewPortAndEtherType(t *testing.T) {
	for _, c := range []struct {
		attach, transport string
		filters, earlier  bool
	}{
		{plane.AttachNative, plane.TransportUDP, false, false},
		{plane.AttachTC, plane.TransportUDP, false, true},
		{plane.AttachTC, plane.TransportEther, true, false},
	} {
		t.Run(fmt.Sprintf("%s/%s filters %v", c.attach, c.transport, c.filters), func(t *testing.T) {
			useFilters(t, c.filters)
			w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach, o.Transport = c.attach, c.transport })
			for i, s := range pair {
				w.Enter(t, i)
				s.Close()
				if pin := filepath.Join(s.report.About.PinDir, mapNumbers); c.earlier && os.Remove(pin) != nil {
					t.Fatalf("no pin %s", pin)
				}
				s.opt.Port, s.opt.EtherType = 7800, 0x88b6
				pair[i] = &testNode{Plane: openKernel(t, s.opt), slot: s.slot}
				roster.Entries[i].Rails = planetest.Endpoints(pair[i])
				if n := countAttached(t, planetest.Interface); n != 1 {
					t.Errorf("%d entry programs", n)
				}
			}
			for _, s := range pair {
				planetest.Tell(t, s, 0, roster)
			}
			w.Enter(t, 0)
			pair[0].heartbeat(t, roster)
			pair[0].waitFor(t, rules.WakeQuorum)
			if got := pair[1].incarnation(); got != roster.Entries[1].Incarnation {
				t.Errorf("incarnation %x, was %x", got, roster.Entries[1].Incarnation)
			}
		})
	}
}

// TestKernelSurvivesRecreatedDevice recreates the device under two running data planes. Both must reattach and keep
// their incarnations.
func TestKernelSurvivesRecreatedDevice(t *testing.T) {
	for _, c := range []struct {
		attach, transport string
		routed            bool
	}{
		{plane.AttachTC, plane.TransportUDP, false}, {plane.AttachNative, plane.TransportUDP, false},
		{plane.AttachTC, plane.TransportEther, false}, {plane.AttachTC, plane.TransportEther, true},
	} {
		t.Run(fmt.Sprintf("%s/%s routed %v", c.attach, c.transport, c.routed), func(t *testing.T) {
			w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach, o.Transport, o.Routed = c.attach, c.transport, c.routed })
			w.Enter(t, 0)
			l := linkOf(t, planetest.Interface)
			must.Do(t, netlink.LinkDel(l))
			for i, s := range pair { // The device is still missing.
				w.Enter(t, i)
				if _, err := s.Wait(s.Now()); err != nil {
					t.Fatal(err)
				}
			}
			w.Plug(t)
			for i, s := range pair {
				w.Enter(t, i)
				if _, err := s.Wait(s.Now()); err != nil {
					t.Fatal(err)
				}
				if d := s.Describe(); d.Attach != c.attach || len(d.Refused) != 0 {
					t.Fatalf("description: %+v", d)
				}
				roster.Entries[i].Rails = planetest.Endpoints(s)
			}
			for _, s := range pair {
				planetest.Tell(t, s, 0, roster)
			}
			w.Enter(t, 0)
			leader := pair[0]
			leader.heartbeat(t, roster)
			leader.waitFor(t, rules.WakeQuorum)
			if got := pair[1].incarnation(); got != roster.Entries[1].Incarnation {
				t.Errorf("incarnation %x, was %x", got, roster.Entries[1].Incarnation)
			}
		})
	}
}

// TestKernelLargeMTU checks that the MTU can be raised to jumbo frames and lowered again while a program is attached.
func TestKernelLargeMTU(t *testing.T) {
	for _, attach := range []string{plane.AttachNative, plane.AttachTC} {
		t.Run(attach, func(t *testing.T) {
			w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = attach })
			for round, mtu := range []int{9000, 1500} {
				for end := range pair {
					w.Enter(t, end)
					planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.LinkSetMTU(l, mtu) })
				}
				for end, s := range pair {
					w.Enter(t, end)
					planetest.DescribedAs(t, s, "the new MTU", func(d *plane.Description) bool { return len(d.Warnings) == 0 && d.Attach == attach })
				}
				w.Enter(t, 0)
				pair[0].heartbeat(t, roster)
				pair[0].awaitReply(t, 1, uint64(round)+1)
			}
		})
	}
}

// TestKernelSurvivesAddressChanges changes a member's hardware address, and checks that heartbeats are still answered.
// It then removes the leader's address and routes, and checks that the leader keeps its header for the member.
func TestKernelSurvivesAddressChanges(t *testing.T) {
	for _, transport := range []string{"udp4", "udp6"} {
		t.Run(transport, func(t *testing.T) {
			w, pair, roster := newPair(t, func(end int, o *plane.Options) { useTransport(transport, end, o) })
			leader, member := pair[0], pair[1]
			w.Enter(t, 1)
			mac := [6]byte{2, 0, 0, 0, 0, 0x66}
			planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.LinkSetHardwareAddr(l, mac[:]) })
			planetest.DescribedAs(t, member, "the new hardware address", func(d *plane.Description) bool { return d.Rails[0].At.MAC == mac })
			w.Enter(t, 0)
			leader.awaitNextHop(t, 1, mac)
			leader.heartbeat(t, roster)
			leader.waitFor(t, rules.WakeQuorum)

			ready := leader.peerEntry(t, 1)
			planetest.Change(t, planetest.Interface, func(l netlink.Link) error {
				own, err := netlink.AddrList(l, map[string]int{"udp4": netlink.FAMILY_V4, "udp6": netlink.FAMILY_V6}[transport])
				for i := range own {
					if err == nil && own[i].Scope == unix.RT_SCOPE_UNIVERSE {
						err = netlink.AddrDel(l, &own[i])
					}
				}
				return err
			})
			planetest.DescribedAs(t, leader, "the loss of the leader's address", func(d *plane.Description) bool { return len(d.Warnings) > 0 })
			leader.onWorker(func() {
				leader.rails[0].peers.checked, leader.rails[0].peers.renewed = 0, 0 // Force an immediate check.
				leader.upkeep()
			})
			if now := leader.peerEntry(t, 1); now != ready {
				t.Errorf("the member's header changed from % x to % x", ready.header, now.header)
			}
		})
	}
}

// TestKernelAttachesToEveryRail checks that each restart attaches to exactly the configured rails, in any order, and
// that Detach removes all entry programs.
func TestKernelAttachesToEveryRail(t *testing.T) {
	for _, attach := range []string{plane.AttachNative, plane.AttachTC, "filter"} {
		t.Run(attach, func(t *testing.T) {
			planetest.NewWire(t)
			second, third := addRail(t, 1), addRail(t, 2)
			first := plane.Rail{Interface: planetest.Interface}
			opt := planetest.Options(planetest.PinDir(t))
			if opt.Attach = attach; attach == "filter" {
				attach, opt.Attach = plane.AttachTC, plane.AttachTC
				useFilters(t, true)
			}
			var incarnation uint64
			for _, rails := range [][]plane.Rail{{first}, {first, second}, {second, first}, {third, second}, {second}, {first, second, third}} {
				opt.Rails = rails
				k := openKernel(t, opt)
				s := testNode{Plane: k}
				if incarnation == 0 {
					incarnation = s.incarnation()
				}
				if got := s.incarnation(); got != incarnation {
					t.Errorf("rails %v: incarnation %x, was %x", rails, got, incarnation)
				}
				d := k.Describe()
				for i, r := range rails {
					if about := d.Rails[i]; about.Interface != r.Interface || about.Attach != attach {
						t.Errorf("rails %v: rail %d is described as %+v", rails, i, about)
					}
				}
				for _, r := range []plane.Rail{first, second, third} {
					want := 0
					for _, own := range rails {
						if own == r {
							want = 1
						}
					}
					if got := countAttached(t, r.Interface); got != want {
						t.Errorf("rails %v: %d entry programs on %s, want %d", rails, got, r.Interface, want)
					}
				}
				must.Do(t, k.Close())
			}
			must.Do(t, Detach(opt.PinDir, opt.Cluster))
			for _, r := range []plane.Rail{first, second, third} {
				if got := countAttached(t, r.Interface); got != 0 {
					t.Errorf("%d entry programs on %s after detaching", got, r.Interface)
				}
			}
		})
	}
}

// addRail creates an interface for a rail in this thread's namespace.
func addRail(t *testing.T, number byte) plane.Rail {
	t.Helper()
	name := fmt.Sprintf("rail%d", number)
	must.Do(t, planetest.AddVeth(name))
	must.Do(t, planetest.AddAddress(name, fmt.Sprintf("10.88.%d.1/24", number)))
	return plane.Rail{Interface: name}
}

// countAttached counts the XDP and TC ingress programs on an interface.
func countAttached(t *testing.T, name string) (n int) {
	t.Helper()
	l := linkOf(t, name)
	if x := l.Attrs().Xdp; x != nil && x.Attached {
		n++
	}
	list, err := netlink.FilterList(l, netlink.HANDLE_MIN_INGRESS)
	if err != nil && err != unix.EINVAL && err != unix.ENOENT {
		t.Fatal(err)
	}
	programs, err := tcxPrograms(l.Attrs().Index)
	must.Do(t, err)
	return n + len(list) + len(programs)
}

// TestClockRejectsMixedIPVersions checks that the clock is not used if the rails have different IP versions.
func TestClockRejectsMixedIPVersions(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	six := addRail(t, 1)
	must.Do(t, planetest.AddAddress(six.Interface, "fd88::1/64"))
	six.Address = netip.MustParseAddr("fd88::1")
	opt.Rails, opt.Attach, opt.Pacer = append(opt.Rails, six), plane.AttachTC, plane.PacerAuto
	k := openKernel(t, opt)
	if p := k.Describe().Pacing; p.Pacer != plane.PacerThread || !strings.Contains(p.Refused, "different IP versions") {
		t.Errorf("pacing %+v", p)
	}
	k.Close()
	opt.Pacer = plane.PacerKernel
	if k, err := Open(opt); err == nil {
		k.Close()
		t.Error("Open succeeded with pacer kernel although the clock is unavailable")
	} else if !strings.Contains(err.Error(), "different IP versions") {
		t.Error(err)
	}
	must.Do(t, Detach(opt.PinDir, opt.Cluster))
}
