package placement

import (
	"slices"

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
	known := map[uint64]bool{} // incarnations: of tens of thousands of members few may run machines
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

// HostsIn are those members of the groups that run virtual machines, with what nodes offer to these by name. One that
// offers nothing any more, is away or drained, keeps the machines that it has in the table, and gets no others. If a
// node has moved to another group, its name may be in both for a while: the one that has machines counts.
func HostsIn(groups []*view.Group, offers []virtual.Host, t *virtual.Table) (hosts []virtual.Host) {
	offered := make(map[string]*virtual.Host, len(offers))
	for i := range offers {
		offered[offers[i].Name] = &offers[i]
	}
	at := map[string]int{} // into hosts, by name
	for _, g := range groups {
		for i := range g.Members {
			m := &g.Members[i]
			h := virtual.Host{Home: virtual.Home{Name: m.Name, Incarnation: m.Incarnation, Generation: g.Generation}, Group: g.Number}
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

// RunsIn is what Tables.Runs gives.
func RunsIn(t *virtual.Table, g *view.Group) *virtual.Table { return t.At(Presence(g.Below, t)) }
