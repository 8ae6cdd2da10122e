package e2e

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

// With a limit of one removal, any removal that counted would keep its node out (G13).
func TestOutagesQuarantineNobody(t *testing.T) { retryOnStall(testOutagesQuarantineNobody)(t) }

func testOutagesQuarantineNobody(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Groups: 3, PerGroup: 3, Interval: 50 * time.Millisecond, Quarantine: 1})
	r.waitForSeats()
	r.waitForAnchor(r.agreed(r.Names()...))
	rack := r.otherGroup()
	late := rack[2]

	t.Log("the switch of a group stalls, and one port returns late")
	r.must(r.Cut(netlab.Closed, rack...))
	r.agreed(r.without(rack...)...)
	r.must(r.Heal(rack[:2]...))
	r.agreed(r.without(late)...)
	r.must(r.Heal(late))
	r.agreed(r.Names()...)

	t.Log("a node is reset while it is expected to be down")
	r.waitForSeats()
	victim := r.Groups()[(r.named(late).Segment+2)%3][2]
	if out, code := r.rollcall(r.named(late), "expect", "down", victim, "--for", "1h", "--reason", "firmware"); code != 0 {
		t.Fatalf("expect down: exit code %d: %s", code, out)
	}
	r.must(r.Kill(victim))
	r.agreed(r.without(victim)...)
	r.must(r.Boot(victim))
	r.agreed(r.Names()...)

	t.Log("a daemon hangs, which the check of another group must report")
	r.waitForSeats()
	r.must(r.Signal(syscall.SIGSTOP, late))
	out, code := r.rollcall(r.named(victim), "check", "--warning", "5%", "--timeout", "30s")
	if code != 1 || !strings.Contains(out, "nodes silent: "+late) {
		t.Errorf("the daemon of %s hangs, but check exits with %d: %s", late, code, out)
	}
	r.must(r.Signal(syscall.SIGCONT, late))
}

// hangDisk blocks a founder's next write of its record until release is called. Each write first reads
// identity.json, and hangDisk replaces that file with a FIFO.
func (r *rig) hangDisk(name string) (release func()) {
	r.Helper()
	dir, epoch := filepath.Join(r.named(name).Dir, "state"), r.status(name).Epoch
	path := filepath.Join(dir, "identity.json")
	for ctx := r.waitContext(); ; time.Sleep(10 * time.Millisecond) { // A write in progress would replace the FIFO.
		record, err := testbridge.LoadRecord(dir)
		r.must(err)
		if record.Epoch >= epoch && record.Settled {
			break
		}
		r.must(context.Cause(ctx))
	}
	r.must(syscall.Mkfifo(path+".fifo", testbridge.StateFileMode))
	r.must(os.Rename(path+".fifo", path))
	return func() {
		fifo, err := os.OpenFile(path, os.O_RDWR, 0)
		r.must(err)
		r.must(os.Remove(path))
		r.must(fifo.Close())
	}
}

// A founder whose disk hangs keeps a valid view while other nodes come and go.
func TestHangingDiskCostsNoView(t *testing.T) { retryOnStall(testHangingDiskCostsNoView)(t) }

func testHangingDiskCostsNoView(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 4, Interval: 100 * time.Millisecond})
	founder, victim := r.without(r.first.Leader)[1], "n04"
	defer r.hangDisk(founder)()
	r.must(r.Kill(victim))
	r.agreed(r.without(victim)...)
	r.must(r.Boot(victim))
	r.agreed(r.Names()...)
}

// If the disks of all founders hang, no node is admitted. The node that waits and the founders' checks must say why.
func TestHangingDisksAreReported(t *testing.T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 5, Interval: 100 * time.Millisecond})
	founders, victim := r.Names()[:3], "n05"
	var releases []func()
	for _, name := range founders {
		releases = append(releases, r.hangDisk(name))
	}
	r.must(r.Kill(victim))
	r.agreed(r.without(victim)...)
	r.must(r.Boot(victim))
	r.eventually(r.named(victim), "the node reports that the leader waits for a disk", func(d *publish.StatusDocument) bool {
		return d.AwaitingCode == "leader" && strings.Contains(d.Awaiting, "disk")
	})
	for _, name := range founders {
		r.eventually(r.named(name), "the founder waits for its disk", func(d *publish.StatusDocument) bool { return d.AwaitingCode == "disk" })
		if out, code := r.rollcall(r.named(name), "check"); code == 0 || !strings.Contains(out, "its disk") {
			t.Errorf("the disk of %s hangs, but check exits with %d: %s", name, code, out)
		}
	}
	for _, release := range releases {
		release()
	}
	r.agreed(r.Names()...)
}

// duplicates builds two clusters of three nodes with the same name and key on one Ethernet, and starts no daemon.
func duplicates(t T) (r *rig, first, second []string) {
	r = build(t, cluster.Options{Nodes: 6, Transport: "ether", Interval: 100 * time.Millisecond, AttachOf: map[string]string{"n05": "socket"}})
	first, second = r.Names()[:3], r.Names()[3:]
	for _, names := range [][]string{first, second} {
		var contacts []string
		for _, name := range names {
			contacts = append(contacts, `"`+r.named(name).IPv4.String()+`:7746"`)
		}
		for _, name := range names {
			text, err := os.ReadFile(r.named(name).Config())
			r.must(err)
			text = regexp.MustCompile(`(?m)^(nodes|founders) .*`).ReplaceAll(text, []byte(`$1 = "`+strings.Join(names, ",")+`"`))
			text = regexp.MustCompile(`(?m)^contacts .*`).ReplaceAll(text, []byte("contacts = ["+strings.Join(contacts, ", ")+"]"))
			r.must(os.WriteFile(r.named(name).Config(), text, 0o644))
		}
	}
	return r, first, second
}

// A second cluster with the same name and key on the same Ethernet does not bootstrap, says why, and leaves the first
// cluster alone. It bootstraps as soon as the first cluster is gone.
func TestDuplicateClusterIsNamed(t *testing.T) { retryOnStall(testDuplicateClusterIsNamed)(t) }

func testDuplicateClusterIsNamed(t T) {
	t.Parallel()
	r, first, second := duplicates(t)
	r.must(r.Start(first...))
	before := r.agreed(first...)
	r.must(r.Start(second...))
	for _, name := range second {
		r.eventually(r.named(name), "the node names the other cluster", func(d *publish.StatusDocument) bool {
			return d.AwaitingCode == "duplicate_cluster" && strings.Contains(d.Awaiting, r.Options().Lab)
		})
	}
	if after := r.agreed(first...); after.Instance != before.Instance || after.Hash != before.Hash {
		t.Errorf("the first cluster went from view %d.%d to %d.%d", before.Instance, before.Epoch, after.Instance, after.Epoch)
	}
	r.until("an event names the other cluster", second, func(s cluster.NodeState) bool {
		return slices.ContainsFunc(s.Events, func(e publish.EventDocument) bool { return e.Kind == "refused" })
	})
	for _, name := range second {
		if views := installs(r.watch.State(name), 0); len(views) > 0 {
			t.Errorf("%s installed a view next to the first cluster: %+v", name, views[0])
		}
	}
	r.must(r.Kill(first...))
	r.agreed(second...)
}

// If two running clusters with the same name and key are connected, the nodes of one follow the leader of the other.
// Their checks must not be OK.
func TestConnectedDuplicatesAreNamed(t *testing.T) { retryOnStall(testConnectedDuplicatesAreNamed)(t) }

func testConnectedDuplicatesAreNamed(t T) {
	t.Parallel()
	r, first, second := duplicates(t)
	r.must(r.Partition(second))
	r.must(r.Start(r.Names()...))
	r.agreed(first...)
	r.agreed(second...)
	r.must(r.Heal(r.Names()...))
	named := func(n *cluster.Node) bool {
		out, code := r.rollcall(n, "check")
		return code == 2 && strings.Contains(out, "another cluster named "+r.Options().Lab)
	}
	for ctx := r.waitContext(); !slices.ContainsFunc(r.Nodes(), named); time.Sleep(time.Second) {
		r.must(context.Cause(ctx))
	}
}
