package inventory

import (
	"fmt"
	"slices"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/names"
	"rollcall/view/hostlist"
)

// Hosts combines a slurm.conf with the racks of its topology, which may be empty. Nodes that the topology omits form a
// last rack. Every node gets its host name, because a daemon finds its node by that name, unless the existing groups in
// old list the node by its NodeName. The notes describe how the result differs from the topology.
func (c *SlurmConf) Hosts(topology []Rack, old []config.Group) (racks []Rack, notes []string) {
	note := func(nodes []string, format string) {
		if len(nodes) > 0 {
			notes = append(notes, fmt.Sprintf(format, hostlist.Fold(nodes)))
		}
	}
	hostOf := c.hostNames(old)
	placed := map[string]bool{}
	var undefined []string
	for _, r := range topology {
		for _, node := range r.Nodes {
			placed[node] = true
			if hostOf[node] == "" {
				hostOf[node] = node
				undefined = append(undefined, node)
			}
		}
	}
	var outside, future, cloud, renamed []string
	for _, n := range c.Nodes {
		if n.State == "FUTURE" && !placed[n.Name] {
			future = append(future, n.Name)
			continue
		}
		if !placed[n.Name] {
			outside = append(outside, n.Name)
		}
		if n.State == "CLOUD" {
			cloud = append(cloud, hostOf[n.Name])
		}
		if hostOf[n.Name] != n.Name {
			renamed = append(renamed, n.Name)
		}
	}
	if len(topology) > 0 {
		note(outside, "including %.300s from slurm.conf, although the topology does not list them")
	}
	note(undefined, "including %.300s from the topology, although slurm.conf does not define them")
	note(future, "omitting %.300s, because their state in slurm.conf is FUTURE")
	note(renamed, "listing %.300s by their NodeHostname, because a daemon finds its node by the host name")
	note(cloud, "%.300s are cloud nodes; list them in normally_off, or they count as missing while they are off")
	return renameNodes(append(slices.Clone(topology), Rack{Nodes: hostlist.Sorted(outside)}), hostOf), notes
}

// hostNames maps each NodeName to the name that the configuration uses for the node.
func (c *SlurmConf) hostNames(old []config.Group) map[string]string {
	configured := names.Hosts{}
	for i := range old {
		for _, node := range old[i].Nodes {
			configured.Add(node)
		}
	}
	hostOf := make(map[string]string, len(c.Nodes))
	for _, n := range c.Nodes {
		hostOf[n.Name] = n.Host
		if configured.Find(n.Name) != "" && configured.Find(n.Host) == "" {
			hostOf[n.Name] = n.Name
		}
	}
	return hostOf
}

// renameNodes replaces each node with its host. A host of several nodes keeps its first place, and racks without hosts
// are dropped.
func renameNodes(racks []Rack, hostOf map[string]string) (renamed []Rack) {
	seen := map[string]bool{}
	for _, r := range racks {
		var hosts []string
		for _, node := range r.Nodes {
			if host := hostOf[node]; !seen[host] {
				seen[host] = true
				hosts = append(hosts, host)
			}
		}
		if len(hosts) > 0 {
			renamed = append(renamed, Rack{Name: r.Name, Parent: r.Parent, Nodes: hosts})
		}
	}
	return renamed
}
