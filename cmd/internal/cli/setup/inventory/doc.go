// Package inventory plans the groups of a cluster from its network topology, for `rollcall config generate` and
// `rollcall init`.
//
// The input is a list of racks in the order of the fabric, where a rack is the set of nodes on one leaf switch. A large
// rack is split into several groups, and small neighbors below the same switch are merged. If there is an existing
// inventory, no node ever changes its group.
//
// slurm.go parses Slurm's topology files, slurm_conf.go parses slurm.conf, and slurm_hosts.go combines the two. plan.go
// forms the groups, and write.go formats them as TOML.
package inventory

// Rack is a set of nodes that share a switch.
type Rack struct {
	Name   string // Name is the name of the switch. It is empty if only the nodes are known.
	Parent string // Parent is the switch above this one. It is empty at the top.
	Nodes  []string
}
