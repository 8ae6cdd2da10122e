package mutants

// probes break the rule that a TCP probe that never left the host is no evidence.
var probes = []mutant{
	{
		name:    "a group is removed although the root could not probe it",
		patches: []patch{{"leader_above.go", "(k.electableSince != 0 || k.blind)", "k.electableSince != 0"}},
		check:   "sim TestUnsentProbesAreNoEvidence", breaks: "live nodes were removed",
	},
	{
		name:    "a round of probes counts although no witness answered",
		patches: []patch{{"host_knock.go", "	case k.heard:\n", "	case k.at != 0:\n"}},
		check:   "sim TestUnsentProbesAreNoEvidence", breaks: "live nodes were removed",
	},
}
