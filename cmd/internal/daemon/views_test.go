package daemon

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/hooks"
	"rollcall/cmd/internal/daemon/readers"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// largeCluster passes the epochs of a cluster of full groups through everything that a member does with them, from the
// received delta to the recorded event.
type largeCluster struct {
	viewPublisher
	full []*view.Group
	top  *view.Group
}

func newLargeCluster(t testing.TB, groups int) *largeCluster {
	c, cfg := &largeCluster{}, &config.Config{Cluster: "tofu", StateDir: t.TempDir()}
	for number := range uint16(groups) {
		g, configured := &view.View{Cluster: "tofu", Group: number}, config.Group{ID: number}
		for slot := range uint16(rules.Slots) {
			name := fmt.Sprintf("nid%03d%03d", number, slot)
			g.Members, configured.Nodes = append(g.Members, view.Identity{Name: name, Group: number, Slot: slot}), append(configured.Nodes, name)
		}
		c.full, cfg.Groups = append(c.full, view.Leaf(g)), append(cfg.Groups, configured)
	}
	publisher, err := publish.NewPublisher(make([]byte, viewSize(cfg)))
	must.Do(t, err)
	state := &snapshot.State{Config: cfg, Now: func() rules.Time { return 0 }}
	c.viewPublisher = viewPublisher{
		log: zerolog.Nop(), state: state, publisher: publisher, watchers: readers.NewWaker(), notifier: newNotifier(),
		hooks: hooks.New(hooks.Options{}), records: history.New(&survey.Survey{State: state}, nil, zerolog.Nop()),
	}
	c.receive(t, c.delta(c.full))
	return c
}

// delta encodes the step from the current epoch to one that consists of the given groups.
func (c *largeCluster) delta(groups []*view.Group) []byte {
	seq := uint64(1)
	if c.top != nil {
		seq = c.top.Seq + 1
	}
	b, _ := view.Between("tofu", 0, c.top, view.Compose("tofu", 0, 1, 0, 0, seq, groups)).AppendBinary(nil)
	return b
}

// withoutFirstNode returns the groups without their first node, which moves all other nodes in the mapped view.
func withoutFirstNode(groups []*view.Group) []*view.Group {
	groups = slices.Clone(groups)
	groups[0] = view.Leaf(&view.View{Cluster: "tofu", Epoch: 1, Members: groups[0].Members[1:]})
	return groups
}

func (c *largeCluster) receive(t testing.TB, delta []byte) {
	d, err := view.ParseDelta(delta)
	must.Do(t, err)
	top, err := d.Apply(c.top)
	must.Do(t, err)
	changes := control.GroupChanges(c.top, top)
	e := &protocol.Event{
		Kind: protocol.EventInstalled, Level: 1, From: top.Seq - 1, To: top.Seq,
		Joined: changes.Joined, Removed: changes.Removed, Leader: "root",
	}
	v := &view.ClusterView{Cluster: "tofu", Top: top}
	c.publish(v, nil)
	must.Do(t, c.published[0].err)
	c.install(v)
	c.records.Event(e, v.Hash())
	c.top = top
}

// A list of all 63,488 members takes 2 MB, and even one word for each takes 500 kB.
func TestLostNodeAllocatesLittleInLargestCluster(t *testing.T) {
	const limit = 128 << 10
	c := newLargeCluster(t, rules.PerBranch)
	for _, groups := range [][]*view.Group{c.full, c.full[:len(c.full)/2]} { // the second time, half of the nodes are gone
		c.receive(t, c.delta(groups))
		for i, next := range [][]*view.Group{withoutFirstNode(groups), groups} {
			delta := c.delta(next)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			c.receive(t, delta)
			runtime.ReadMemStats(&after)
			if got := after.TotalAlloc - before.TotalAlloc; got > limit {
				t.Errorf("with %d groups, the %s of one node allocated %d bytes, want at most %d",
					len(groups), []string{"loss", "return"}[i], got, limit)
			}
		}
	}
}

// One iteration is the loss of a node or its return.
func BenchmarkOneNodeChanges(b *testing.B) {
	for _, groups := range []int{40, rules.PerBranch} {
		b.Run(fmt.Sprint(groups*rules.Slots), func(b *testing.B) {
			c := newLargeCluster(b, groups)
			states := [][]*view.Group{withoutFirstNode(c.full), c.full}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				b.StopTimer()
				delta := c.delta(states[i%2])
				b.StartTimer()
				c.receive(b, delta)
			}
		})
	}
}

// clusterOfSize returns the configuration and the view of a cluster whose names have the given length.
func clusterOfSize(nodes, nameLength int) (*config.Config, *view.ClusterView) {
	cfg, groups := &config.Config{}, []*view.Group{}
	for first := 0; first < nodes; first += rules.Slots {
		g, configured := &view.View{Cluster: "tofu", Group: uint16(len(groups))}, config.Group{}
		for slot := range min(rules.Slots, nodes-first) {
			name := fmt.Sprintf("%0*d", nameLength, first+slot)
			g.Members = append(g.Members, view.Identity{Name: name, Group: g.Group, Slot: uint16(slot)})
			configured.Nodes = append(configured.Nodes, name)
		}
		groups, cfg.Groups = append(groups, view.Leaf(g)), append(cfg.Groups, configured)
	}
	return cfg, &view.ClusterView{Cluster: "tofu", Top: view.Compose("tofu", 0, 1, 0, 0, 1, groups)}
}

// Nodes can join as soon as their leader has the new configuration, so a daemon's own file does not bound the view. The
// manual promises these numbers.
func TestViewFitsAfterClusterOutgrowsConfiguration(t *testing.T) {
	const largest = config.GroupsMax * rules.Slots
	for _, c := range []struct{ configured, added, nameLength int }{
		{3, 10_000, 13}, {2048, 10_000, 13}, {3, 3400, rules.NameMax}, {10_000, 3400, rules.NameMax}, {largest, 0, rules.NameMax},
	} {
		cfg, _ := clusterOfSize(c.configured, c.nameLength)
		_, v := clusterOfSize(c.configured+c.added, c.nameLength)
		publisher, err := publish.NewPublisher(make([]byte, viewSize(cfg)))
		must.Do(t, err)
		if err := publisher.PublishCluster(v, layoutFor(v)); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// After mlockall(MCL_FUTURE), the kernel charges a reader for the whole page, and for two pages while it reopens.
func TestViewPageFitsUsualLimitOnLockedMemory(t *testing.T) {
	const limit = 8 << 20
	for nodes, want := range map[int]int{3: limit / 12, 2000: limit / 10, 10_000: limit / 7, config.GroupsMax * rules.Slots: limit/2 - 128<<10} {
		if cfg, _ := clusterOfSize(nodes, 13); viewSize(cfg) > want {
			t.Errorf("with %d nodes, the page has %d bytes, want at most %d", nodes, viewSize(cfg), want)
		}
	}
}
