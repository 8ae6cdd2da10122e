package vmd

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/key"
	"rollcall/cmd/internal/vmd/qemu"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// fakeMover runs machines that can go to another host.
type fakeMover struct {
	*fakeDriver
	plugged int
}

// fakeGuest is such a machine. All of it is a word.
type fakeGuest struct {
	*fakeMachine
	from   *os.File
	stands bool
}

func (d *fakeMover) Start(ctx context.Context, folder string, o *order) (running, error) {
	m, err := d.fakeDriver.Start(ctx, folder, o)
	if err != nil {
		return nil, err
	}
	return &fakeGuest{fakeMachine: m.(*fakeMachine)}, nil
}

func (d *fakeMover) Receive(_ context.Context, folder string, _ *order, from *arrival) (running, error) {
	fd, err := unix.Dup(int(from.from.Fd())) // as a process has it
	m := &fakeMachine{d.fakeDriver, folder, make(chan struct{})}
	d.runs[folder] = m
	return &fakeGuest{m, os.NewFile(uintptr(fd), "from"), true}, err
}

func (d *fakeMover) Plug(uint64) error { d.plugged++; return nil }
func (d *fakeMover) Accelerator(context.Context, *order) (qemu.Accelerator, error) {
	return qemu.Emulated, nil
}

const allOfIt = "memory"

func (g *fakeGuest) Type(context.Context) (string, error) { return "pc", nil }
func (g *fakeGuest) Gone(context.Context) bool            { return g.stands }
func (g *fakeGuest) Continue(context.Context) error       { g.stands = false; return nil }

func (g *fakeGuest) Send(_ context.Context, to io.Writer) error {
	_, err := io.WriteString(to, allOfIt)
	g.stands = true
	return err
}

func (g *fakeGuest) Receive(context.Context) error {
	defer g.from.Close()
	came, err := io.ReadAll(g.from)
	if err == nil && string(came) != allOfIt {
		err = errors.New("a part is missing")
	}
	return err
}

// TestMoves: a machine goes to another host when the cluster says so. If that ends on the way, the one that has it by
// the next table goes on with it, or starts it anew where the other one may have gone on.
func TestMoves(t *testing.T) {
	keyFile := filepath.Join(t.TempDir(), "key")
	must.Do(t, os.WriteFile(keyFile, key.Ring{key.Generate()}.Text(), 0o600))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer l.Close()
	stands := func(node string) (*hands, *fakeMover) {
		d := &fakeMover{fakeDriver: &fakeDriver{runs: map[string]*fakeMachine{}}}
		h := standing(t, t.TempDir(), d.fakeDriver)
		h.driver, h.node, h.cluster, h.keyFile = d, node, "lab", keyFile
		return h, d
	}
	for _, c := range []struct {
		name, disk    string // where the other host takes over: with whom the table has the disk
		moves, starts int
	}{{"handed over", "", 1, 0}, {"taken over", "n1", 0, 1}} {
		t.Run(c.name, func(t *testing.T) {
			from, _ := stands("n1")
			to, takes := stands("n2")
			go func() {
				if conn, err := l.Accept(); err == nil {
					to.attend(t.Context(), conn)
				}
			}()
			said := func(change func(*publish.VirtualMachine), here bool) *publish.HostedDocument {
				hosted := *pair()
				change(&hosted.Machines[1])
				d := &publish.HostedDocument{Valid: true, Moves: true, Ways: map[string]string{"n2": l.Addr().String()}}
				if here {
					d.Clusters = []publish.HostedCluster{hosted}
				} else {
					d.Coming = []publish.HostedCluster{hosted}
				}
				return d
			}
			moving := func(m *publish.VirtualMachine) { m.Moving, m.Next, m.Ordered = true, "n2", 5 }
			from.settle(t.Context(), said(func(*publish.VirtualMachine) {}, true), false)
			to.settle(t.Context(), said(moving, false), false)
			from.settle(t.Context(), said(moving, true), false)
			m := from.machines[8]
			<-m.leaves.done
			from.settle(t.Context(), said(moving, true), false)
			if r := m.report.Move; r == nil || r.Why != "" || r.Ordered != 5 || !m.now.(*fakeGuest).stands {
				t.Fatalf("it was sent: %+v, %v", r, m.leaves.err)
			}

			to.settle(t.Context(), said(func(m *publish.VirtualMachine) { m.Ordered, m.Disk = 5, c.disk }, true), false)
			if now := to.machines[8].now; now == nil || now.(*fakeGuest).stands || takes.plugged != c.moves || takes.started != c.starts {
				t.Errorf("the other host has it: %d came, %d starts, %+v", takes.plugged, takes.started, now)
			}
			from.settle(t.Context(), said(func(m *publish.VirtualMachine) { m.Ordered = 5 }, true), false)
			if m.now.(*fakeGuest).stands || !strings.Contains(m.report.Move.Why, "n2 is gone") {
				t.Errorf("it is to stay: %+v", m.report.Move)
			}
		})
	}
}
