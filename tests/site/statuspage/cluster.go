// Package statuspage tests the status page in a headless browser.
package statuspage

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/view"
	"rollcall/view/publish"
)

// Cluster is a fake cluster. It answers the status page's API requests with the same documents as a daemon.
type Cluster struct {
	testbridge.APISource // Source is nil, because the page calls no other method.

	name   string
	groups []Group

	changed  testbridge.Signal
	mu       sync.Mutex
	epoch    uint64
	at       time.Time // at is the time at which the epoch began.
	valid    bool
	members  []*publish.Member // members lists all nodes, whether or not they are in the view.
	named    map[string]*publish.Member
	events   []publish.EventDocument
	findings []publish.Finding
}

// Group is a configured group of nodes.
type Group struct {
	Name  string
	Nodes []string
}

// Racks returns groups of equal size.
func Racks(racks, nodes int) (groups []Group) {
	for r := range racks {
		g := Group{Name: fmt.Sprintf("rack%03d", r+1)}
		for n := range nodes {
			g.Nodes = append(g.Nodes, fmt.Sprintf("cn%05d", r*nodes+n+1))
		}
		groups = append(groups, g)
	}
	return groups
}

// NewCluster returns a cluster in which all nodes are alive.
func NewCluster(name string, groups []Group) *Cluster {
	c := &Cluster{name: name, groups: groups, epoch: 1, at: time.Now(), valid: true, named: map[string]*publish.Member{}}
	for g := range groups {
		for slot, node := range groups[g].Nodes {
			m := &publish.Member{Name: node, Group: uint16(g), Slot: uint16(slot), State: view.Alive}
			c.members, c.named[node] = append(c.members, m), m
		}
	}
	return c
}

// Handler serves the status page and the API, as a daemon does.
func (c *Cluster) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /v1/", &testbridge.APIServer{Source: c})
	mux.Handle("GET /", testbridge.StatusPageHandler())
	return mux
}

// change calls update with the lock held, and then notifies the watchers.
func (c *Cluster) change(update func()) {
	c.mu.Lock()
	update()
	c.mu.Unlock()
	c.changed.Raise()
}

// Set changes the state of nodes in a new epoch, and records an event with the given reason. Depending on the state,
// the nodes join or leave the view.
func (c *Cluster) Set(state view.State, why string, nodes ...string) {
	c.change(func() {
		c.epoch, c.at = c.epoch+1, time.Now()
		e := publish.EventDocument{Number: c.epoch, Kind: "installed", At: c.at, Top: true, From: c.epoch - 1, To: c.epoch, Why: why}
		for _, n := range nodes {
			c.named[n].State, c.named[n].Since = state, c.at
		}
		if inView(state) {
			e.Joined = nodes
		} else {
			e.Removed = nodes
		}
		c.events = append(c.events, e)
	})
}

func inView(s view.State) bool { return s == view.Alive || s == view.Stale || s == view.Suspect }

// Announce marks a node as expected to be down for an hour.
func (c *Cluster) Announce(node, why string) {
	c.change(func() {
		c.named[node].Expected = &publish.Expected{Until: time.Now().Add(time.Hour), Why: why, By: "root@" + node}
	})
}

// SetFindings replaces the findings.
func (c *Cluster) SetFindings(findings ...publish.Finding) {
	c.change(func() { c.findings = findings })
}

// Cut sets whether the serving node has lost its lease.
func (c *Cluster) Cut(cut bool) { c.change(func() { c.valid = !cut }) }

// Refresh implements testbridge.APISource.
func (*Cluster) Refresh(context.Context) {}

// Inquiring implements testbridge.APISource.
func (c *Cluster) Inquiring(context.Context) testbridge.APISource { return c }

// Changed implements testbridge.APISource.
func (c *Cluster) Changed() <-chan struct{} { return c.changed.Changed() }

// View implements testbridge.APISource.
func (c *Cluster) View() publish.Document {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := &view.View{Cluster: c.name, Instance: 1, Epoch: c.epoch, Leader: c.members[0].Name}
	var others []publish.Member
	for _, m := range c.members {
		if inView(m.State) {
			v.Members = append(v.Members, view.Identity{Name: m.Name, Group: m.Group, Slot: m.Slot, Incarnation: 1})
		} else {
			others = append(others, *m)
		}
	}
	d := publish.NewDocument(v, func(m view.Identity) view.State {
		if !c.valid {
			return view.Unknown
		}
		return c.named[m.Name].State
	}, others)
	for i := range d.Members {
		m := c.named[d.Members[i].Name]
		d.Members[i].Since, d.Members[i].Expected = m.Since, m.Expected
	}
	d.SetFindings(c.findings)
	d.Valid, d.At = c.valid, c.at
	return d
}

// Tree implements testbridge.APISource.
func (c *Cluster) Tree(context.Context) publish.TreeDocument {
	d := c.View()
	var branches []publish.TreeBranch
	for i, g := range c.groups {
		branches = append(branches, publish.TreeBranch{Group: uint16(i), Name: g.Name, Down: []publish.Member{}})
	}
	return publish.NewTree(&d, branches, publish.Structure{})
}

// Node implements testbridge.APISource.
func (c *Cluster) Node(_ context.Context, name string) (publish.NodeDocument, bool) {
	d := c.View()
	i := slices.IndexFunc(d.Members, func(m publish.Member) bool { return m.Name == name })
	if i < 0 {
		return publish.NodeDocument{}, false
	}
	m := &d.Members[i]
	n := publish.NodeDocument{
		Schema: publish.Schema, Cluster: d.Cluster, Group: m.Group, Expected: m.Expected, Events: []publish.EventDocument{},
		GroupEntry: publish.GroupEntry{
			Name: name, Slot: m.Slot, State: m.State, Since: m.Since, Incarnation: m.Incarnation, EchoAgeMS: -1, AgentAgeMS: -1,
		},
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.findings {
		if f.Concerns(name, m.Group) {
			n.Findings = append(n.Findings, f)
		}
	}
	for _, e := range c.events {
		if slices.Contains(slices.Concat(e.Joined, e.Removed), name) {
			n.Events = append(n.Events, e)
		}
	}
	return n, true
}
