package dataplane

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/vishvananda/netlink"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// switchingGroup is a group of two planes that have decided a view. The plane in slot 1 can be reopened.
type switchingGroup struct {
	*planetest.Group
	host *planetest.Namespace
	opt  plane.Options
}

func newSwitchingGroup(t *testing.T, attach string) *switchingGroup {
	planetest.NeedBPF(t)
	_, hosts := planetest.NewSegment(t, 2)
	g := &switchingGroup{host: hosts[1], opt: plane.Options{
		Cluster: planetest.TestCluster, Keys: planetest.Keys(), PinDir: planetest.PinDir(t), Pacer: plane.PacerThread, Attach: attach,
		Rails: []plane.Rail{{Interface: "eth0"}}, Registers: filepath.Join(t.TempDir(), "registers"), Claimed: true,
		DeviceTimeout: planetest.Patience,
	}}
	g.host.Do(t, func() error { return planetest.AddAddress("eth0", "10.99.0.2/24") })
	g.Group = planetest.NewGroup(t, 2, func(i int) plane.Plane {
		if i == 0 {
			return openAt(t, hosts[0], 0, 1, plane.Options{Attach: plane.AttachTC})
		}
		return g.open(t)
	})
	planetest.Agree(t, g.Group)
	return g
}

func (g *switchingGroup) open(t *testing.T) (p plane.Plane) {
	g.host.Do(t, func() (err error) {
		p, err = Open(g.opt)
		return err
	})
	t.Cleanup(func() { p.Close() })
	return &planetest.Local{Plane: p, Host: g.host, T: t}
}

// reopen restarts the plane in slot 1 in another attach mode, and reports whether it kept its identity and votes.
func (g *switchingGroup) reopen(t *testing.T, attach string) bool {
	before := g.Register(1)
	must.Do(t, g.Planes[1].Close())
	g.opt.Attach = attach
	g.Planes[1] = g.open(t)
	after := g.Register(1)
	return after.Incarnation == before.Incarnation && after.Promised == before.Promised && after.Accepted == before.Accepted &&
		after.Committed == before.Committed && after.HeartbeatRound == before.HeartbeatRound && g.Planes[1].Describe().Adopted
}

func TestRegistersMoveBetweenPlanes(t *testing.T) {
	g := newSwitchingGroup(t, plane.AttachSocket)
	for _, attach := range []string{plane.AttachTC, plane.AttachSocket, plane.AttachAuto} {
		if !g.reopen(t, attach) {
			t.Fatalf("attach %s: the register is now %+v", attach, g.Register(1))
		}
		_, err := os.Stat(g.opt.Registers)
		if inKernel := attach != plane.AttachSocket; isPinned(g.opt) != inKernel || errors.Is(err, fs.ErrNotExist) != inKernel {
			t.Errorf("attach %s: want one copy of the registers; pinned: %v, file: %v", attach, isPinned(g.opt), err)
		}
		g.Heartbeat(rules.Ask{Seq: 1, Digest: 0xd1, Committed: 1, Epoch: 1})
		g.ServeUntil(1, "the heartbeat", func(r *rules.Register, _ *rules.Tally) bool { return r.HeartbeatRound == g.Round })
		g.ServeUntil(0, "the reply", func(_ *rules.Register, t *rules.Tally) bool { return t.Members[1].Round == g.Round })
	}
}

func TestHostOfVMsRejoinsWhenItLeavesTheKernel(t *testing.T) {
	g := newSwitchingGroup(t, plane.AttachTC)
	g.opt.RunsVMs = true
	if g.reopen(t, plane.AttachSocket) || g.Register(1).State != rules.RegisterVacant {
		t.Errorf("the register is now %+v", g.Register(1))
	}
}

// The kernel plane fails late, when its registers are filled, because a foreign device has the name of its clock.
func TestRegistersStayWithSocketIfKernelFails(t *testing.T) {
	g := newSwitchingGroup(t, plane.AttachSocket)
	g.opt.Pacer = plane.PacerKernel
	g.host.Do(t, func() error {
		const clock = "rc-afd071e5-t" // the clock's device name for the cluster "test"
		return netlink.LinkAdd(&netlink.Bridge{Name: clock})
	})
	if !g.reopen(t, plane.AttachAuto) || g.Planes[1].Describe().Plane != "socket" {
		t.Errorf("the register is now %+v in %+v", g.Register(1), g.Planes[1].Describe())
	}
}
