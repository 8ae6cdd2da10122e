package kernel

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// reopenIn restarts a data plane with another attach mode.
func reopenIn(t *testing.T, k *Plane, attach string) *Plane {
	t.Helper()
	opt := k.opt
	opt.Attach = attach
	must.Do(t, k.Close())
	return openKernel(t, opt)
}

// expectMode checks the mode in use, that exactly one program is attached, and that the only warning contains a text.
// An empty text means no warning.
func expectMode(t *testing.T, k *Plane, attach, warning string) {
	t.Helper()
	d := k.Describe()
	if d.Attach != attach || len(d.Warnings) != min(len(warning), 1) || !strings.Contains(d.Warning, warning) {
		t.Fatalf("the mode is %s with the warnings %q, want %s with %q", d.Attach, d.Warnings, attach, warning)
	}
	if n := countAttached(t, d.Rails[0].Interface); n != 1 {
		t.Fatalf("%d programs are attached", n)
	}
}

func TestMemberAnswersAfterEveryChangeOfMode(t *testing.T) {
	const tc, native, generic = plane.AttachTC, plane.AttachNative, plane.AttachGeneric
	for _, filters := range []bool{false, true} {
		t.Run(fmt.Sprint("filters ", filters), func(t *testing.T) {
			useFilters(t, filters)
			w, pair, roster := newPair(t, func(end int, o *plane.Options) { o.Attach = []string{native, tc}[end] })
			member := pair[1].Plane
			for round, attach := range []string{native, generic, tc, generic, native, tc} { // This includes each ordered pair.
				w.Enter(t, 1)
				member = reopenIn(t, member, attach)
				expectMode(t, member, attach, "")
				w.Enter(t, 0)
				pair[0].heartbeat(t, roster)
				pair[0].awaitReply(t, 1, uint64(round)+1)
			}
		})
	}
}

func TestFailedChangeOfModeKeepsTheEntryProgram(t *testing.T) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	w.Enter(t, 1)
	other, err := link.AttachXDP(link.XDPOptions{Program: program(t, ebpf.XDP, "other", 2), Interface: pair[1].rails[0].Link.Index})
	must.Do(t, err)
	defer other.Close()
	member := reopenIn(t, pair[1].Plane, plane.AttachNative)
	must.Do(t, other.Close())
	expectMode(t, member, plane.AttachTC, `uses attach "tc" instead of "native"`)

	must.Do(t, detachHook(member.report.About.PinDir, 0, &attachRecord{Ifindex: uint32(member.rails[0].Link.Index)}, hookTC))
	member.onWorker(member.checkAttachmentsNow)
	if d := member.Describe(); d.Attach != plane.AttachTC {
		t.Errorf("after another tool detached the program, the mode is %s", d.Attach)
	}
	w.Enter(t, 0)
	pair[0].heartbeat(t, roster)
	pair[0].awaitReply(t, 1, 1)
}

// A tap device stands for a network card whose driver resets the link for native XDP.
func TestDisruptiveChangeOfModeWaitsUntilTheNodeHasLeft(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	opt.Rails, opt.Attach = []plane.Rail{planetest.AddTun(t, netlink.TUNTAP_MODE_TAP)}, plane.AttachTC
	k := openKernel(t, opt)
	for _, change := range [][2]string{{plane.AttachTC, plane.AttachNative}, {plane.AttachNative, plane.AttachTC}} {
		must.Do(t, k.Apply(rules.Operation{Kind: rules.OperationJoin, Cluster: k.opt.ClusterID, Instance: 1}))
		k = reopenIn(t, k, change[1])
		expectMode(t, k, change[0], "driver tun may reset the link")
		must.Do(t, k.Apply(rules.Operation{Kind: rules.OperationVacate}))
		k = reopenIn(t, k, change[1])
		expectMode(t, k, change[1], "")
	}
}

// A bridge has no native XDP at any MTU, so it stands for a driver that refuses a large one.
func TestRefusalOfNativeXDPNamesDriverAndMTU(t *testing.T) {
	planetest.NewWire(t)
	must.Do(t, netlink.LinkAdd(&netlink.Bridge{Name: "jumbo", MTU: 9000}))
	must.Do(t, planetest.AddAddress("jumbo", "10.88.0.1/24"))
	opt := planetest.Options(planetest.PinDir(t))
	opt.Rails[0].Interface, opt.Attach = "jumbo", plane.AttachNative
	k, err := Open(opt)
	if err == nil {
		k.Close()
	}
	if text := fmt.Sprint(err); !strings.Contains(text, "driver bridge") || !strings.Contains(text, "MTU of 9000") {
		t.Errorf("Open returned the error %v", err)
	}
}
