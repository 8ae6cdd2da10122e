package placement

import (
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/virtual"
	"rollcall/view"
)

// GroupsOf converts the view of a single group to a list of groups.
func GroupsOf(v *view.View) []*view.Group {
	return []*view.Group{{Number: v.Group, Generation: v.Generation, Members: v.Members}}
}

// Presence returns a function that reports whether a host of the given tables is a member of one of the groups.
func Presence(groups []*view.Group, tables ...*virtual.Table) func(virtual.Home) bool {
	in := map[virtual.Home]bool{}
	// Filter by incarnation first, because only a few of tens of thousands of members may run VMs.
	known := map[uint64]bool{}
	for _, t := range tables {
		for i := range t.Hosts {
			known[t.Hosts[i].Incarnation] = true
		}
	}
	for _, g := range groups {
		for i := range g.Members {
			if m := &g.Members[i]; known[m.Incarnation] {
				in[virtual.Home{Name: m.Name, Incarnation: m.Incarnation, Generation: g.Generation}] = true
			}
		}
	}
	return func(h virtual.Home) bool { return in[h] }
}

// homesOf looks the named hosts up in the groups of a view. If a name is in two groups because the node has moved,
// the entry that the table knows is returned.
func homesOf(hosts []string, groups []*view.Group, t *virtual.Table) map[string]virtual.Home {
	homes, names := map[string]virtual.Home{}, member.NameSet(hosts)
	for _, g := range groups {
		for i := 0; i < len(g.Members) && len(names) > 0; i++ {
			m := &g.Members[i]
			if !names[m.Name] {
				continue
			}
			home, known := virtual.Home{Name: m.Name, Incarnation: m.Incarnation, Generation: g.Generation}, t.Home(m.Name)
			if _, twice := homes[m.Name]; !twice || known != nil && *known == home {
				homes[m.Name] = home
			}
		}
	}
	return homes
}

// HostsIn returns the members of the groups that can run VMs, with the capacity that offers lists for each. A host that
// offers nothing, is away or is drained keeps its VMs in t and gets no new ones. A node that has moved to another group
// can briefly appear in both groups; the entry that has the VMs is then returned.
func HostsIn(groups []*view.Group, offers []virtual.Host, t *virtual.Table) (hosts []virtual.Host) {
	offered := make(map[string]*virtual.Host, len(offers))
	for i := range offers {
		offered[offers[i].Name] = &offers[i]
	}
	at := map[string]int{} // index into hosts, by name
	for _, g := range groups {
		for i := range g.Members {
			m := &g.Members[i]
			h := virtual.Host{Home: virtual.Home{Name: m.Name, Incarnation: m.Incarnation, Generation: g.Generation}, Group: g.Number}
			h.NoStorage = t.LacksStorage(m.Name)
			home, offer := t.Home(m.Name), offered[m.Name]
			if _, away := slices.BinarySearch(t.Away, m.Name); away {
				offer = nil
			}
			if _, drained := slices.BinarySearch(t.Drained, m.Name); drained {
				offer = nil
			}
			has := home != nil && *home == h.Home
			if offer != nil {
				h.CPUs, h.Memory = offer.CPUs, offer.Memory
			}
			switch other, twice := at[m.Name]; {
			case offer == nil && !has:
			case !twice:
				at[m.Name] = len(hosts)
				hosts = append(hosts, h)
			case has:
				hosts[other] = h
			}
		}
	}
	return hosts
}

// RunsIn returns the placement that results from table t in the epoch g. It is the default implementation of
// protocol.Tables.Runs.
func RunsIn(t *virtual.Table, g *view.Group) *virtual.Table { return t.At(Presence(g.Below, t)) }
