package mutants

// probes break the rule that a TCP probe that never left the host is no evidence.
var probes = []mutant{
	{
		name:    "a group is removed although the root could not send its TCP probes",
		patches: []patch{{"internal/leader/child_groups.go", "k.ElectableSince != 0 || k.Blind", "k.ElectableSince != 0"}},
		check:   "sim TestUnsentProbesAreNoEvidence", breaks: "live nodes were removed",
	},
	{
		name:    "a round of TCP probes counts although no witness answered",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", "	case k.heard:\n", "	case k.at != 0:\n"}},
		check:   "sim TestUnsentProbesAreNoEvidence", breaks: "live nodes were removed",
	},
}
