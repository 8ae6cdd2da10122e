package mutants

// quarantineMutants disable the rules for quarantine, toward which only the failures of a single node may count (G13).
var quarantineMutants = []mutant{
	{
		name:    "nodes that fail in one view are counted",
		patches: []patch{{"internal/quarantine/shared_failures.go", `return together || alone == "", earlier`, "return together, earlier"}},
		check:   "../control TestSharedFailuresAreNotCounted", breaks: "G13",
	},
	{
		name:    "a leader is excused by the interruption that it causes",
		patches: []patch{{"internal/quarantine/shared_failures.go", "(name != i.leader ||", "(true ||"}},
		check:   "../control TestFlappingNodeIsQuarantined", breaks: "G13",
	},
	{
		name:    "an interruption excuses all later failures",
		patches: []patch{{"internal/quarantine/shared_failures.go", " && n.Now.Since(i.until) <= aftermath(&n.Reg)", ""}},
		check:   "../control TestFlappingNodeIsQuarantined", breaks: "G13",
	},
	{
		name:    "nodes that flap alternately excuse each other",
		patches: []patch{{"internal/quarantine/shared_failures.go", " && n.Now.Since(s.lastFailedAt) <= togetherWithin(&n.Reg)", ""}},
		check:   "../control TestIndependentFlappersAreQuarantined", breaks: "G13",
	},
	{
		name:    "a reboot excuses a failed probation",
		patches: []patch{{"internal/leader/probation.go", "!r.HasFailedProbation() && ", ""}},
		check:   "../control TestTranscripts/probation-failed-reboot", breaks: "led by n0, valid",
	},
}
