package dataplane

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// mustOpenKernel opens a kernel data plane, which the test may close early.
func mustOpenKernel(t *testing.T, opt plane.Options) *kernel.Plane {
	t.Helper()
	k, err := kernel.Open(opt)
	must.Do(t, err)
	t.Cleanup(func() { k.Close() })
	return k
}

func TestOpenWithoutEthernetNeedsTCAndUDP(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	opt.Rails = append(opt.Rails, planetest.AddTun(t, netlink.TUNTAP_MODE_TUN))
	for _, c := range []struct{ attach, transport, remedy string }{
		{plane.AttachNative, plane.TransportUDP, `choose attach "auto"`},
		{plane.AttachGeneric, plane.TransportUDP, `choose attach "auto"`},
		{plane.AttachTC, plane.TransportEther, `choose transport "udp"`},
	} {
		opt.Attach, opt.Transport = c.attach, c.transport
		if _, err := Open(opt); !errors.Is(err, kernel.ErrNoEthernet) || !strings.Contains(err.Error(), c.remedy) {
			t.Errorf("attach %s with transport %s: %v", c.attach, c.transport, err)
		}
	}
	opt.Attach, opt.Transport = plane.AttachAuto, plane.TransportUDP
	p, err := Open(opt)
	must.Do(t, err)
	defer p.Close()
	if d := p.Describe(); d.Plane != "kernel" || d.Rails[1].Attach != plane.AttachTC || len(d.Warnings) != 0 {
		t.Errorf("unexpected description: %+v", d)
	}
}

// TestOpenWarnsOfFallback checks that Open warns about the socket data plane only if it was not requested.
func TestOpenWarnsOfFallback(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(t.TempDir()) // not a BPF file system
	for attach, warnings := range map[string]int{plane.AttachAuto: 1, plane.AttachSocket: 0} {
		opt.Attach = attach
		p, err := Open(opt)
		must.Do(t, err)
		if d := p.Describe(); d.Attach != plane.AttachSocket || len(d.Warnings) != warnings || (d.Warning != "") != (warnings > 0) {
			t.Errorf("attach %s: %+v", attach, d)
		}
		p.Close()
	}
}

// TestOpenFallsBackToSocket checks that Open falls back to the socket data plane and gives the reason, but does not
// open it while the kernel holds a register.
func TestOpenFallsBackToSocket(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(filepath.Join(t.TempDir(), "pins")) // not a bpffs
	p, err := Open(opt)
	must.Do(t, err)
	if d := p.Describe(); d.Plane != "socket" || d.Pacing.Refused == "" || len(d.Refused) != 1 || !strings.Contains(d.Refused[0], "mount -t bpf") {
		t.Errorf("description: %+v", d)
	}
	if err := p.Close(); err != nil {
		t.Error(err)
	}
	opt.PinDir = planetest.PinDir(t)
	mustOpenKernel(t, opt).Close()
	opt.Attach = plane.AttachSocket
	if _, err := Open(opt); err == nil || !strings.Contains(err.Error(), "rollcall detach") {
		t.Errorf("opening the socket data plane while a register is pinned: got error %v", err)
	}
}

// TestKernelThatCannotLeadFallsBack checks that a node whose kernel rejects only the leader's program continues on the
// socket data plane with the same incarnation, and that no other failure detaches a pinned register.
func TestKernelThatCannotLeadFallsBack(t *testing.T) {
	planetest.NewWire(t)
	opt, err := planetest.Options(planetest.PinDir(t)).WithDefaults()
	must.Do(t, err)
	opt.Attach, opt.Claimed, opt.Registers = plane.AttachAuto, true, filepath.Join(t.TempDir(), "registers")
	var before, after rules.Register
	first := mustOpenKernel(t, opt)
	must.Do(t, first.Apply(rules.Operation{Kind: rules.OperationJoin, Cluster: opt.ClusterID, Instance: 1}))
	first.Snapshot(0, &before, nil, rules.Bitmap{})
	must.Do(t, first.Close())

	unclaimed, withVMs := opt, opt
	unclaimed.Claimed, withVMs.RunsVMs = false, true
	for name, c := range map[string]struct {
		opt     plane.Options
		refused error
	}{
		"another failure":   {opt, errors.New("no such device")},
		"a lack of memory":  {opt, fmt.Errorf("%w: %w", kernel.ErrCannotLead, unix.ENOMEM)},
		"an unclaimed host": {unclaimed, kernel.ErrCannotLead},
		"a host with VMs":   {withVMs, kernel.ErrCannotLead},
	} {
		if _, err := fallBack(c.opt, c.refused); err == nil || !isPinned(opt) {
			t.Fatalf("%s: the register was detached; error %v", name, err)
		}
	}
	p, err := fallBack(opt, kernel.ErrCannotLead)
	must.Do(t, err)
	defer p.Close()
	p.Snapshot(0, &after, nil, rules.Bitmap{})
	if d := p.Describe(); d.Plane != "socket" || d.Warning == "" || isPinned(opt) || after.Incarnation != before.Incarnation {
		t.Errorf("incarnation %x, was %x; description %+v", after.Incarnation, before.Incarnation, d)
	}
}

// TestOpenSocketDetachesKernel checks that selecting the socket data plane detaches the kernel data plane of an earlier
// daemon.
func TestOpenSocketDetachesKernel(t *testing.T) {
	planetest.NewWire(t)
	opt := planetest.Options(planetest.PinDir(t))
	first := mustOpenKernel(t, opt)
	opt.Attach, opt.Claimed = plane.AttachSocket, true
	if _, err := Open(opt); err == nil || !strings.Contains(err.Error(), "another rollcalld") {
		t.Errorf("opening while another daemon is running: got error %v", err)
	}
	first.Close()
	p, err := Open(opt)
	must.Do(t, err)
	defer p.Close()
	if d := p.Describe(); d.Plane != "socket" || d.GaveUp != opt.Cluster || isPinned(opt) {
		t.Errorf("unexpected description: %+v", d)
	}
	if d, err := kernel.InspectDevice(planetest.Interface); err != nil || d.Door != "" {
		t.Errorf("want no entry program on the device, got %+v, %v", d, err)
	}
}
