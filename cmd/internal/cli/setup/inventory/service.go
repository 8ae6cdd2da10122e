package inventory

import (
	"slices"

	"rollcall/cmd/internal/host/names"
)

// SetApart moves the service nodes into a rack of their own, which comes first. The racks need not list them, because a
// Slurm topology usually omits head nodes.
func SetApart(racks []Rack, service []string) []Rack {
	if len(service) == 0 {
		return racks
	}
	hosts := names.Hosts{}
	for _, node := range service {
		hosts.Add(node)
	}
	all := []Rack{{Name: "service", Nodes: service}}
	for _, r := range racks {
		if r.Nodes = slices.DeleteFunc(slices.Clone(r.Nodes), func(node string) bool { return hosts.Find(node) != "" }); len(r.Nodes) > 0 {
			all = append(all, r)
		}
	}
	return all
}
