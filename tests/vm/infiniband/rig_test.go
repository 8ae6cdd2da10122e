package infiniband

import (
	"flag"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/cilium/ebpf"

	"rollcall/control/rules"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

var (
	mode     = flag.String("mode", "datagram", "IPoIB mode: datagram or connected")
	ipv6     = flag.Bool("ipv6", false, "send frames over IPv6")
	bond     = flag.Bool("bond", false, "give each node a bond of two IPoIB devices")
	previous = flag.String("previous", "", "rollcalld of the previous release, from which TestUpgrade starts")
)

const (
	// outage is how long faults last. It is three times the silence after which a node is removed.
	outage = 3 * Rounds * Interval

	// timeout bounds each wait, in the guest's virtual time.
	timeout = 3 * time.Minute
)

// rig is a running cluster under test.
type rig struct {
	*Cluster
	watch *cluster.Watch
}

// start starts a cluster with the options from the command line, and waits until all nodes are alive.
func start(t *testing.T, o Options) *rig {
	t.Helper()
	must.Suite(t, "guest")
	o.Mode, o.IPv6, o.Bond = *mode, *ipv6, *bond
	c, err := Build(o)
	must.Do(t, err)
	t.Cleanup(func() {
		must.Do(t, c.Isolate())
		labtest.Remove(t, c)
	})
	r := &rig{Cluster: c, watch: labtest.Watch(t, c.Cluster)}
	t.Cleanup(func() {
		if t.Failed() {
			r.logNeighbors(t)
		}
	})
	must.Do(t, c.Start(c.Names()...))
	r.settled(t)
	return r
}

// logNeighbors logs the neighbor table of each node, which shows whether the nodes could resolve each other.
func (r *rig) logNeighbors(t *testing.T) {
	for _, name := range r.Names() {
		var table []byte
		err := r.Network().Inside(name, func() (err error) {
			table, err = exec.Command("ip", "neigh", "show", "dev", Device).CombinedOutput()
			return err
		})
		t.Logf("the neighbors of %s (error: %v):\n%s", name, err, table)
	}
}

// settled waits until all nodes see each other alive in one valid view, and returns that view.
func (r *rig) settled(t *testing.T) *publish.Document {
	t.Helper()
	d, err := r.watch.AllAlive(labtest.Within(t, timeout), r.Names()...)
	must.Do(t, err)
	return d
}

// roles waits until the cluster has settled, and returns its leader and another member.
func (r *rig) roles(t *testing.T) (leader, member string) {
	t.Helper()
	leader = r.settled(t).Leader
	return leader, r.Without(leader)[2]
}

func (r *rig) node(t *testing.T, name string) *cluster.Node {
	t.Helper()
	n, err := r.Node(name)
	must.Do(t, err)
	return n
}

func (r *rig) status(t *testing.T, name string) *publish.StatusDocument {
	t.Helper()
	s, err := r.node(t, name).Client().Status(labtest.Within(t, timeout))
	must.Do(t, err)
	return s
}

// removed waits until all other nodes have removed the victim. Views and events arrive separately, so it waits for
// both. Otherwise a following call of settled could return a view from before the fault.
func (r *rig) removed(t *testing.T, fault rules.Time, victim string) *cluster.Removal {
	t.Helper()
	removal, err := r.watch.Removed(labtest.Within(t, timeout), fault, []string{victim}, r.Without(victim))
	must.Do(t, err)
	_, err = r.watch.Agreed(labtest.Within(t, timeout), r.Without(victim)...)
	must.Do(t, err)
	if !slices.Equal(removal.Record.Removed, []string{victim}) {
		t.Errorf("removed %v, want only %s", removal.Record.Removed, victim)
	}
	t.Logf("all nodes had removed %s after %v", victim, removal.Since(removal.Last().At).Round(time.Millisecond))
	return removal
}

// keepsMembers runs a fault, and checks that no node was removed because of it.
func (r *rig) keepsMembers(t *testing.T, fault func()) {
	t.Helper()
	before := r.settled(t)
	fault()
	time.Sleep(Rounds * Interval) // A removal that the fault caused is decided by now.
	after := r.settled(t)
	incarnations := map[string]string{}
	for _, m := range before.Members {
		incarnations[m.Name] = m.Incarnation
	}
	for _, m := range after.Members {
		if m.Incarnation != incarnations[m.Name] {
			t.Errorf("%s was removed and joined again", m.Name)
		}
	}
}

// leases reads the nodes' registers in the kernel, so it also works while no daemon runs.
type leases struct {
	registers map[string]*ebpf.Map
	lapsed    []string // lapsed lists the nodes that were seen without a valid lease.
}

func (r *rig) leases(t *testing.T) *leases {
	t.Helper()
	l := &leases{registers: map[string]*ebpf.Map{}}
	for _, n := range r.Nodes() {
		m, err := ebpf.LoadPinnedMap(filepath.Join(kernel.PinPath(n.PinDir(), n.Lab), kernel.MapGroup), &ebpf.LoadPinOptions{ReadOnly: true})
		must.Do(t, err)
		t.Cleanup(func() { m.Close() })
		l.registers[n.Name] = m
	}
	return l
}

// observe checks all leases for the duration. It sleeps for pause between checks, so it spins if pause is 0.
func (l *leases) observe(duration, pause time.Duration) {
	var r rules.Register
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(pause) {
		for name, m := range l.registers {
			now := plane.Now()
			if (m.Lookup(uint32(0), plane.BytesOf(&r)) != nil || !r.Valid(now)) && !slices.Contains(l.lapsed, name) {
				l.lapsed = append(l.lapsed, name)
			}
		}
	}
}

// poll is the pause between two checks of the leases.
const poll = 20 * time.Millisecond

// undisturbed runs a fault, and checks that no node was removed and that the fault observed no lapsed lease.
func (r *rig) undisturbed(t *testing.T, fault func(*leases)) {
	t.Helper()
	l := r.leases(t)
	r.keepsMembers(t, func() { fault(l) })
	if len(l.lapsed) > 0 {
		t.Errorf("the leases of %v lapsed", l.lapsed)
	}
}
