package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/testbridge"
	"rollcall/tests/lab/cluster"
	"rollcall/view/publish"
)

// smallDisk mounts a small tmpfs on the state directory of a node that has not started yet. It returns functions that
// fill the file system and free the space again.
func (r *rig) smallDisk(name string) (fill, empty func()) {
	r.Helper()
	n := r.named(name)
	dir := filepath.Join(n.Dir, "state")
	r.must(unix.Mount("small", dir, "tmpfs", 0, "size=64k,mode=0700"))
	r.Cleanup(func() { r.must(unix.Unmount(dir, unix.MNT_DETACH)) })
	filler := filepath.Join(dir, "filler")
	return func() {
		if err := os.WriteFile(filler, make([]byte, 128<<10), 0o600); !errors.Is(err, unix.ENOSPC) {
			r.Fatalf("filling the disk of %s returned %v, want ENOSPC", name, err)
		}
	}, func() { r.must(os.Remove(filler)) }
}

// TestFullDisks checks that founders whose disks are full stay in the view, report the problem, and recover as soon as
// there is space. That includes a founder that restarts in the meantime. Only changes that must first be written to
// disk have to wait.
func TestFullDisks(t *testing.T) {
	t.Parallel()
	for _, o := range []cluster.Options{
		{Nodes: 5, Attach: "native", Interval: defaultInterval},
		// This timeout tolerates a slow restart.
		{Nodes: 5, Attach: "socket", Interval: 500 * time.Millisecond, Rounds: 10},
	} {
		t.Run(o.Attach, func(t *testing.T) {
			t.Parallel()
			r := build(t, o)
			founders, leaver := r.Names()[:3], r.Names()[4]
			var fill, empty []func()
			for _, name := range founders {
				f, e := r.smallDisk(name)
				fill, empty = append(fill, f), append(empty, e)
			}
			r.startAll()
			for _, f := range fill {
				f()
			}
			n := r.named(leaver)
			r.run(0, n.Name, "leave")
			r.agreed(r.without(leaver)...)
			waits := func(full bool) {
				for _, name := range founders {
					n := r.named(name)
					r.eventually(n, "the status shows whether the disk is full", func(d *publish.StatusDocument) bool {
						return (d.AwaitingCode == "disk") == full
					})
				}
			}
			waits(true)
			r.must(r.Respawn(syscall.SIGKILL, founders[0]))
			waits(true)
			r.agreed(r.without(leaver)...)

			for _, e := range empty {
				e()
			}
			waits(false)
			for _, kind := range []string{"disk_lost", "disk_back"} {
				r.until(kind, founders, func(s cluster.NodeState) bool {
					return slices.ContainsFunc(s.Events, func(e publish.EventDocument) bool { return e.Kind == kind })
				})
			}
			r.run(0, n.Name, "join")
			if d := r.agreed(r.Names()...); d.Instance != r.first.Instance {
				t.Errorf("the instance is %d, want it unchanged at %d", d.Instance, r.first.Instance)
			}
		})
	}
}

// freezableDisk mounts a file system that can be frozen on the state directory of a node that has not started yet.
// After a call of freeze, every write to it hangs until the test ends.
func (r *rig) freezableDisk(n *cluster.Node) (freeze func()) {
	r.Helper()
	dir, image := filepath.Join(n.Dir, "state"), filepath.Join(r.TempDir(), "disk")
	script := `truncate -s 16M "$0" && mkfs.ext4 -q "$0" && mount -o loop "$0" "$1"`
	if out, err := exec.Command("sh", "-c", script, image, dir).CombinedOutput(); err != nil {
		r.Fatalf("mount a loop device: %v: %s", err, out)
	}
	r.Cleanup(func() { r.must(unix.Unmount(dir, unix.MNT_DETACH)) })
	return func() {
		r.must(exec.Command("fsfreeze", "--freeze", dir).Run())
		r.Cleanup(func() { r.must(exec.Command("fsfreeze", "--unfreeze", dir).Run()) })
	}
}

// TestHungDiskDelaysNoAnnouncement hangs the disks of all nodes, and so of every node that forwards an announcement.
func TestHungDiskDelaysNoAnnouncement(t *testing.T) {
	t.Parallel()
	r := build(t, cluster.Options{Nodes: 3, Interval: 100 * time.Millisecond})
	var freezes []func()
	for _, n := range r.Nodes() {
		freezes = append(freezes, r.freezableDisk(n))
	}
	r.must(r.Start(r.Names()...))
	r.waitForAnchor(r.agreed(r.Names()...))
	for _, freeze := range freezes {
		freeze()
	}
	for i, from := range r.Nodes() {
		outage := publish.Expectation{Nodes: []string{from.Name}, For: time.Hour, Why: "new cable", Outage: true}
		warnings, err := from.Client().Expect(r.waitContext(), outage)
		if err != nil || len(warnings) > 0 {
			t.Fatalf("announce an outage on %s: %v, %q", from.Name, err, warnings)
		}
		for _, n := range r.Nodes() {
			if list, err := n.Client().Expected(r.waitContext()); len(list) != i+1 {
				t.Errorf("%s has %d announcements, want %d: %v", n.Name, len(list), i+1, err)
			}
		}
	}
}

// TestFounderInMemoryStartsWithWarning keeps the state of a founder and of another node on tmpfs.
func TestFounderInMemoryStartsWithWarning(t *testing.T) {
	t.Parallel()
	r := build(t, cluster.Options{Nodes: 4, Interval: 200 * time.Millisecond})
	founder, other := r.named("n01"), r.named("n04")
	for _, n := range []*cluster.Node{founder, other} {
		r.must(unix.Mount("memory", n.StateDir(), "tmpfs", 0, "mode=0700"))
		r.Cleanup(func() { r.must(unix.Unmount(n.StateDir(), unix.MNT_DETACH)) })
		r.must(os.Remove(n.StateDir() + testbridge.PersistentSuffix))
	}
	r.must(r.Start(r.Names()...))
	r.agreed(r.Names()...)
	for _, command := range [][]string{{"status"}, {"check"}, {"doctor", "--config", founder.Config()}} {
		out, code := r.rollcall(founder, command...)
		if strings.Count(out, "it is on tmpfs") != 1 || command[0] != "status" && code != 1 {
			t.Errorf("%s exits with %d: %s", command[0], code, out)
		}
	}
	if s := r.status(other.Name); s.StateDirProblem != "" {
		t.Errorf("a node that is no founder warns: %s", s.StateDirProblem)
	}
}
