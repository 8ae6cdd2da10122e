package kernel

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// TestKernelRound checks, for every transport and attach mode, that the other kernel answers a heartbeat, that the
// replies are counted, and that the quorum wakes the leader's daemon.
func TestKernelRound(t *testing.T) {
	for _, attach := range []string{plane.AttachNative, plane.AttachTC, plane.AttachGeneric} {
		for _, transport := range []string{"udp4", "udp6", plane.TransportEther} {
			t.Run(attach+"/"+transport, func(t *testing.T) {
				w := (*planetest.Wire)(nil)
				w, pair, roster := newPair(t, func(end int, o *plane.Options) {
					o.Attach, o.Transport = attach, plane.TransportUDP
					switch transport {
					case plane.TransportEther:
						o.Transport = plane.TransportEther
					case "udp6":
						o.Rails[0].Address = w.Six(end)
					}
				})
				w.Enter(t, 0)
				leader, member := pair[0], pair[1]
				if got := leader.Describe().Attach; got != attach {
					t.Fatalf("attached %s, want %s", got, attach)
				}
				leader.heartbeat(t, roster)
				leader.waitFor(t, rules.WakeQuorum)
				r, tally := leader.state(both)
				if tally.Votes != both || tally.Quorate != 1 || tally.Round != 1 {
					t.Errorf("tally: votes %v quorate %d round %d", tally.Votes, tally.Quorate, tally.Round)
				}
				if r.Accepted.Seq != 1 || r.Accepted.Digest != 77 {
					t.Errorf("leader's own register accepted %+v", r.Accepted)
				}
				for slot := range pair {
					m, h := &tally.Members[slot], &tally.Heard[slot]
					if h.Round != 1 || h.Answered != 1 || h.InTime != 1 || m.Round != 1 || m.Accepted.Seq != 1 {
						t.Errorf("slot %d: %+v, %+v; counters %v", slot, m, h, planetest.Counted(pair[slot]))
					}
				}
				r, _ = member.state(both)
				if r.Promised != rules.NewBallot(0, 1, 0) || r.Accepted.Seq != 1 || r.HeartbeatRound != 1 {
					t.Errorf("member's register: %+v", r)
				}
				if n := member.Stats()[rules.ReasonHeartbeatTaken]; n != 1 {
					t.Errorf("the member accepted %d heartbeats, want 1: %v", n, planetest.Counted(member))
				}
			})
		}
	}
}

// TestKernelAdopt closes and reopens a data plane. The node must answer in between, and keep its incarnation and
// promises.
func TestKernelAdopt(t *testing.T) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	w.Enter(t, 0)
	leader, member := pair[0], pair[1]
	if member.Describe().Adopted {
		t.Error("a new data plane reports Adopted")
	}
	must.Do(t, member.Close())
	leader.heartbeat(t, roster)
	leader.waitFor(t, rules.WakeQuorum) // The member's kernel voted without a daemon.
	before, _ := leader.state(both)

	w.Enter(t, 1)
	again := &testNode{Plane: openKernel(t, member.opt), slot: 1}
	r, _ := again.state(both)
	if !again.Describe().Adopted {
		t.Error("pinned state was not adopted")
	}
	if r.Incarnation != roster.Entries[1].Incarnation || r.Promised != before.Promised || r.Accepted != before.Accepted {
		t.Errorf("adopted register: %+v", r)
	}
	if got := again.Describe(); got.Attach != plane.AttachTC || len(got.Refused) != 0 || got.Pacing.Refused != plane.ByConfiguration {
		t.Errorf("description after adoption: %+v", got)
	}
	w.Enter(t, 0)
	leader.heartbeat(t, roster)
	again.waitFor(t, rules.WakeSilent) // The leader stops, and the adopted timer reports it.
}

// TestKernelVacate checks that vacating leaves the group and generates a new incarnation.
func TestKernelVacate(t *testing.T) {
	_, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	s := pair[1]
	must.Do(t, s.Apply(rules.Operation{Kind: rules.OperationVacate}))
	r, _ := s.state(both)
	if r.State != rules.RegisterVacant || r.Incarnation == 0 || r.Incarnation == roster.Entries[1].Incarnation {
		t.Errorf("vacated register: %+v", r)
	}
}

// TestKernelRejectsSecondDaemon checks that a second daemon cannot use the same pins or interface, and that the error
// identifies the first.
func TestKernelRejectsSecondDaemon(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	opt.Attach = plane.AttachAuto
	openKernel(t, opt)
	_, err := Open(opt)
	if err == nil || !strings.Contains(err.Error(), "another rollcalld (pid ") || strings.Contains(err.Error(), "unknown") {
		t.Fatalf("second open: %v", err)
	}
	opt.PinDir = planetest.PinDir(t)
	opt.Attach = plane.AttachTC
	opt.Transport = plane.TransportEther // The UDP port is in use too.
	if _, err = Open(opt); err == nil || !strings.Contains(err.Error(), "rc_tc_door") {
		t.Fatalf("attaching a second entry program to the interface: got error %v", err)
	}
	if _, err := os.Stat(opt.PinDir); err == nil {
		t.Error("a failed Open left pins behind")
	}
}

// TestOccupiedXDPHook checks that the error names the program on the hook and the command that detaches it, and that
// mode auto falls back to TC.
func TestOccupiedXDPHook(t *testing.T) {
	planetest.NewWire(t)
	program := attachPassAll(t)
	opt := planetest.Options(planetest.PinDir(t))
	opt.Attach = plane.AttachNative
	_, err := Open(opt)
	if err == nil || !strings.Contains(err.Error(), "pass_all") || !strings.Contains(err.Error(), "`bpftool link detach id ") {
		t.Fatalf("occupied hook: got error %v", err)
	}
	second := addRail(t, 1)
	l := linkOf(t, second.Interface)
	// Attach without a link, as `ip link` does.
	if err := netlink.LinkSetXdpFdWithFlags(l, program.FD(), nl.XDP_FLAGS_DRV_MODE); err != nil {
		t.Fatal(err)
	}
	if who, off := describeXDP(second.Interface); !strings.HasPrefix(who, "pass_all ") || off != "`ip link set dev rail1 xdp off`" {
		t.Errorf("without a link: got program %s and command %s", who, off)
	}
	opt.Attach = plane.AttachAuto
	k := openKernel(t, opt)
	if d := k.Describe(); d.Attach != plane.AttachTC || len(d.Refused) != 1 {
		t.Errorf("description: %+v", d)
	}
}

// TestDeviceWithoutNativeXDP checks the error for a device without native XDP, and that mode auto falls back to TC.
func TestDeviceWithoutNativeXDP(t *testing.T) {
	planetest.NewWire(t)
	bridge := &netlink.Bridge{Name: "br0"}
	if err := netlink.LinkAdd(bridge); err != nil {
		t.Fatal("create a bridge:", err)
	}
	opt := planetest.Options(planetest.PinDir(t))
	opt.Rails, opt.Transport, opt.Attach = []plane.Rail{{Interface: "br0"}}, plane.TransportEther, plane.AttachNative
	_, err := Open(opt)
	if err == nil || !strings.Contains(err.Error(), "does not support this XDP mode") {
		t.Fatalf("native on a bridge: %v", err)
	}
	opt.Attach = plane.AttachAuto
	k := openKernel(t, opt)
	if d := k.Describe(); d.Attach != plane.AttachTC || len(d.Refused) != 1 {
		t.Errorf("description: %+v", d)
	}
}

// TestKernelNativeOnVeth checks that native mode is used on request, with a warning that replies are lost.
func TestKernelNativeOnVeth(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	opt.Attach = plane.AttachNative
	k := openKernel(t, opt)
	if d := k.Describe(); d.Attach != plane.AttachNative || !strings.Contains(d.Warning, "other end") {
		t.Errorf("description: %+v", d)
	}
	k.Close()
	if d := openKernel(t, opt).Describe(); !d.Adopted || !strings.Contains(d.Warning, "other end") {
		t.Errorf("description after a restart: %+v", d)
	}
}

// TestKernelAutoOnVeth checks that mode auto uses native XDP only if the veth peer can receive the replies.
func TestKernelAutoOnVeth(t *testing.T) {
	t.Run("bare", func(t *testing.T) {
		planetest.NewWire(t)
		k := openKernel(t, planetest.Options(planetest.PinDir(t)))
		if d := k.Describe(); d.Attach != plane.AttachTC || len(d.Refused) != 1 || !strings.Contains(d.Refused[0], "other end") {
			t.Errorf("description: %+v", d)
		}
	})
	t.Run("passing", func(t *testing.T) {
		w := planetest.NewWire(t)
		w.Enter(t, 1)
		attachPassAll(t)
		w.Enter(t, 0)
		k := openKernel(t, planetest.Options(planetest.PinDir(t)))
		if d := k.Describe(); d.Attach != plane.AttachNative || len(d.Refused) != 0 || d.Warning != "" {
			t.Errorf("description: %+v", d)
		}
	})
}

// TestKernelOverflow overflows the event ring. Wait must report all confirmable wake reasons, and no others.
func TestKernelOverflow(t *testing.T) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	w.Enter(t, 0)
	leader, member := pair[0], pair[1]
	// Drop the roster, so that every heartbeat causes an event.
	if err := member.Apply(rules.Operation{Kind: rules.OperationHold}); err != nil {
		t.Fatal(err)
	}
	for round := uint64(1); round <= 3000; round++ {
		b := heartbeatRequest(leader, roster, round)
		b.To = rules.Of(1)
		b.Frame.Ask.IntervalUS = 100_000_000 // so long that the leader never counts as silent
		must.Do(t, leader.Send([]rules.Outgoing{b}))
	}
	if n := member.Stats()[rules.ReasonRosterMissing]; n != 3000 {
		t.Fatalf("%d heartbeats arrived: %v", n, planetest.Counted(member))
	}
	wake, err := member.Wait(member.Now())
	if err != nil || wake != (plane.Wakes{plane.Confirmable}) {
		t.Errorf("wake %#x, want %#x; %v", wake, plane.Confirmable, err)
	}
	if wake, err = member.Wait(member.Now()); wake.Any() || err != nil {
		t.Errorf("wake %#x after all events were consumed; %v", wake, err)
	}
	if wake, _ := member.state(rules.Bitmap{}); wake.HeartbeatRound != 3000 {
		t.Errorf("last round %d", wake.HeartbeatRound)
	}
}

// TestKernelInterrupt checks that another goroutine can interrupt a Wait without a deadline.
func TestKernelInterrupt(t *testing.T) {
	planetest.NewWire(t)
	k := openKernel(t, planetest.Options(planetest.PinDir(t)))
	go k.Interrupt()
	if wake, err := k.Wait(rules.MaxTime); wake.Any() || err != nil {
		t.Errorf("wake %#x, %v", wake, err)
	}
	k.Close()
	k.Interrupt() // This must be harmless after Close.
}

// TestKernelPages checks that clients can read the register and the view, but cannot write them.
func TestKernelPages(t *testing.T) {
	planetest.NewWire(t)
	k := openKernel(t, planetest.Options(planetest.PinDir(t)))
	p := k.Pages()
	copy(p.ViewPage, "view")
	k.Stamp(7)
	for _, c := range []struct {
		fd, size int
		check    func(b []byte) bool
	}{
		{p.View, len(p.ViewPage), func(b []byte) bool { return strings.HasPrefix(string(b), "view") }},
		{p.Register, p.RegisterSize, func(b []byte) bool {
			r := (*rules.Register)(unsafe.Pointer(&b[0]))
			return r.Incarnation != 0 && r.Health == 7 && r.DaemonAt != 0 && r.State == rules.RegisterVacant
		}},
	} {
		if _, err := unix.Mmap(c.fd, 0, c.size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err == nil {
			t.Error("a client mapped the page for writing")
		}
		b, err := unix.Mmap(c.fd, 0, c.size, unix.PROT_READ, unix.MAP_SHARED)
		must.Do(t, err)
		if !c.check(b) {
			t.Errorf("page reads % x…", b[:64])
		}
		unix.Munmap(b)
	}
}

// TestKernelName checks that Name sets and clears the members' names and incarnations.
func TestKernelName(t *testing.T) {
	_, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	s := pair[0]
	states := [rules.Slots]uint32{1: 3}
	s.Show(&states)
	_, tally := s.state(both)
	m := &tally.Members[1]
	if m.Expected != roster.Entries[1].Incarnation || strings.TrimRight(string(m.Name[:]), "\x00") != "cn002" || m.State != 3 {
		t.Errorf("named member: %+v", m)
	}
	must.Do(t, s.Name(0, &rules.Roster{Entries: roster.Entries[:1]}))
	_, tally = s.state(both)
	if m := &tally.Members[1]; m.Expected != 0 || m.Name != [64]byte{} {
		t.Errorf("member that was removed from the roster: %+v", m)
	}
}

// TestKernelContinuesPastUnreachableSlot checks that one slot without an address does not block the heartbeats to the
// others.
func TestKernelContinuesPastUnreachableSlot(t *testing.T) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	w.Enter(t, 0)
	leader := pair[0]
	leader.Stamp(0)
	if err := leader.Apply(heartbeatOperation(roster, rules.Of(0, 1, 9))); err != nil { // Slot 9 is not in the roster.
		t.Fatal(err)
	}
	if err := leader.Trouble(); err == nil || !strings.Contains(err.Error(), "slot 9") {
		t.Errorf("sending to a slot without an address: got error %v", err)
	}
	leader.waitFor(t, rules.WakeQuorum)
}

// TestOpenErrorsGiveRemedies checks that Open's errors state the problem and the remedy, and that nothing stays pinned.
func TestOpenErrorsGiveRemedies(t *testing.T) {
	planetest.NewWire(t)
	pins := planetest.PinDir(t)
	for _, c := range []struct {
		name   string
		change func(o *plane.Options)
		words  []string
	}{
		{"no interface", func(o *plane.Options) { o.Rails = []plane.Rail{{Interface: "none0"}} },
			[]string{"interface none0 does not exist", "ip link"}},
		{"no bpffs", func(o *plane.Options) { o.PinDir = filepath.Join(t.TempDir(), "a", "b") }, []string{"mount -t bpf bpf"}},
		{"other address", func(o *plane.Options) { o.Rails[0].Address = (&planetest.Wire{}).Six(5) }, []string{"no address fd77::6"}},
		{"no key", func(o *plane.Options) { o.Keys = &wire.Keys{} }, []string{"key"}},
		{"attach", func(o *plane.Options) { o.Attach = "best" }, []string{"best", "native"}},
		{"socket", func(o *plane.Options) { o.Attach = plane.AttachSocket }, []string{"socket"}},
	} {
		opt := planetest.Options(pins)
		c.change(&opt)
		_, err := Open(opt)
		if err == nil {
			t.Errorf("%s: opened", c.name)
			continue
		}
		for _, word := range c.words {
			if !strings.Contains(err.Error(), word) {
				t.Errorf("%s: error %q does not contain %q", c.name, err, word)
			}
		}
	}
	if _, err := os.Stat(pins); err == nil {
		t.Error("something is left pinned")
	}
}

// TestKernelUnprivileged checks that the error lists the required capabilities.
func TestKernelUnprivileged(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	errs := make(chan error)
	here, err := netns.Get()
	must.Do(t, err)
	defer here.Close()
	go func() { // Use a separate thread, which drops its privileges and is then discarded.
		runtime.LockOSThread()
		if err := netns.Set(here); err != nil {
			errs <- err
			return
		}
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, 65534, 65534, 65534); errno != 0 {
			errs <- errno
			return
		}
		_, err := Open(opt)
		errs <- err
	}()
	if err := <-errs; err == nil || !strings.Contains(err.Error(), "CAP_BPF, CAP_PERFMON and CAP_NET_ADMIN") {
		t.Errorf("opened without privilege: %v", err)
	}
}

func BenchmarkKernelDeliver(b *testing.B) {
	planetest.NewWire(b)
	k := openKernel(b, planetest.Options(planetest.PinDir(b)))
	f := rules.Frame{Kind: rules.KindProbe, Cluster: k.opt.ClusterID, Instance: 1, To: rules.ToAll}
	must.Do(b, k.Apply(rules.Operation{Kind: rules.OperationJoin, Cluster: k.opt.ClusterID, Instance: 1}))
	must.Do(b, k.awaitTick())
	b.ReportAllocs()
	for b.Loop() {
		if _, _, err := k.ops.deliver(0, &f, k.opt.Keys); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkKernelSnapshot(b *testing.B) {
	planetest.NewWire(b)
	k := openKernel(b, planetest.Options(planetest.PinDir(b)))
	r, tally := &rules.Register{}, &rules.Tally{}
	for _, c := range []struct {
		name string
		of   rules.Bitmap
	}{{"none", rules.Bitmap{}}, {"16", rules.Bitmap{0xffff}}, {"256", rules.Bitmap{^uint64(0), ^uint64(0), ^uint64(0), ^uint64(0)}}} {
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				k.Snapshot(0, r, tally, c.of)
			}
		})
	}
}

func BenchmarkKernelOpen(b *testing.B) {
	planetest.NewWire(b)
	opt := planetest.Options(planetest.PinDir(b))
	openKernel(b, opt).Close()
	for b.Loop() {
		k, err := Open(opt)
		must.Do(b, err)
		b.StopTimer()
		k.Close()
		b.StartTimer()
	}
}

func BenchmarkKernelStamp(b *testing.B) {
	planetest.NewWire(b)
	k := openKernel(b, planetest.Options(planetest.PinDir(b)))
	b.ReportAllocs()
	for b.Loop() {
		k.Stamp(1)
	}
}

// TestKernelAdoptsAllPlaces checks that the next daemon finds every register unchanged.
func TestKernelAdoptsAllPlaces(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	opt.Attach = plane.AttachTC
	first := openKernel(t, opt)
	must.Do(t, first.Apply(rules.Operation{Kind: rules.OperationJoin, Level: 1, Seat: 1, Cluster: first.opt.ClusterID, Instance: 1, Slot: 250}))
	var want [rules.Places]rules.Register
	for p := range want {
		first.Snapshot(rules.Place(p), &want[p], nil, rules.Bitmap{})
	}
	first.Close()
	second := openKernel(t, opt)
	for p := range want {
		var got rules.Register
		second.Snapshot(rules.Place(p), &got, nil, rules.Bitmap{})
		if got != want[p] || got.Incarnation == 0 {
			t.Errorf("place %d: adopted %+v, want %+v", p, got, want[p])
		}
	}
	wakes, err := second.Wait(plane.Now())
	if err != nil || wakes[0] != plane.Confirmable || wakes[planetest.SeatPlace] != plane.Confirmable || wakes[planetest.LeaderPlace] != 0 {
		t.Errorf("woken for %b, %v", wakes, err)
	}
	second.Stamp(7)
	for p := range want {
		var got rules.Register
		second.Snapshot(rules.Place(p), &got, nil, rules.Bitmap{})
		if got.DaemonAt == 0 || got.Health != 7 {
			t.Errorf("place %d is not stamped: %d, health %d", p, got.DaemonAt, got.Health)
		}
	}
}

// TestRepliesReportDaemonExit checks, for XDP and TC, that heartbeat replies report when the member's daemon has exited
// and when it is back.
func TestRepliesReportDaemonExit(t *testing.T) {
	for _, attach := range []string{plane.AttachNative, plane.AttachTC} {
		t.Run(attach, func(t *testing.T) {
			w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = attach })
			w.Enter(t, 0)
			leader, member := pair[0], pair[1]
			round := uint64(0)
			await := func(orphaned bool) {
				t.Helper()
				w.Enter(t, 0)
				for end := plane.Now().Add(10 * time.Second); plane.Now().Before(end); {
					round++
					leader.heartbeat(t, roster)
					_, tally := leader.state(both)
					if m := &tally.Members[1]; m.Round == round && (m.Health&rules.HealthOrphaned != 0) == orphaned {
						return
					}
					time.Sleep(time.Millisecond)
				}
				t.Fatalf("round %d: no reply had HealthOrphaned = %v; counters %v", round, orphaned, planetest.Counted(leader))
			}
			await(false)
			if err := member.Close(); err != nil { // This closes the descriptors, as an exit would.
				t.Fatal(err)
			}
			await(true)
			w.Enter(t, 1)
			openKernel(t, member.opt)
			await(false)
		})
	}
}
