package mutants

// quarantineMutants disable the rules for quarantine, toward which only the failures of a single node may count (G13).
var quarantineMutants = []mutant{
	{
		name:    "nodes that fail in one view are counted",
		patches: []patch{{"internal/quarantine/shared_failures.go", `return together || alone == "", earlier`, "return together, earlier"}},
		check:   "../control TestSharedFailuresAreNotCounted", breaks: "G13",
	},
	{
		name:    "the first of several ports to fail is counted",
		patches: []patch{{"internal/quarantine/shared_failures.go", "together, earlier = true, s.lastFailed", "together = true"}},
		check:   "../control TestSharedFailuresAreNotCounted", breaks: "G13",
	},
	{
		name:    "a port that fails just before its switch is counted",
		patches: []patch{{"internal/quarantine/shared_failures.go", "return s.lastFailed\n", "return \"\"\n"}},
		check:   "../control TestSharedFailuresAreNotCounted", breaks: "G13",
	},
	{
		name:    "a port that returns late is counted",
		patches: []patch{{"internal/quarantine/shared_failures.go", " || s.interruption.explains(n, name)", ""}},
		check:   "../control TestSharedFailuresAreNotCounted", breaks: "G13",
	},
	{
		name:    "a leader ignores a short stall",
		patches: []patch{{"internal/quarantine/shared_failures.go", "r.Leader() == r.Slot && r.LeaseUntil != 0 &&", "false &&"}},
		check:   "../control TestSharedFailuresAreNotCounted", breaks: "G13",
	},
	{
		name:    "a leader ignores the end of its lease",
		patches: []patch{{"internal/quarantine/shared_failures.go", "(unanswered || n.Now", "(false && unanswered || n.Now"}},
		check:   "sim TestSwitchStallsQuarantineNoNode", breaks: "G13",
	},
	{
		name:    "a leader whose port returns late is counted",
		patches: []patch{{"internal/quarantine/shared_failures.go", " || i.isLong(n)", ""}},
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
		name:    "announced failures are counted",
		patches: []patch{{"internal/quarantine/shared_failures.go", "n.Cfg.Announced.Down[name] || n.Cfg", "n.Cfg.Announced.Down[name] && n.Cfg"}},
		check:   "../control/internal/hierarchy TestAnnouncedFailuresAreNotCounted", breaks: "G13",
	},
	{
		name:    "a reboot excuses a failed probation",
		patches: []patch{{"internal/leader/probation.go", "!r.HasFailedProbation() && ", ""}},
		check:   "../control TestRebootDoesNotExcuseFailedProbation", breaks: "was admitted",
	},
	{
		name: "a stall during probation is penalized like a bad link",
		patches: []patch{
			{"internal/quarantine/probation.go", "h.failures <= quickRetries {", "false {"},
			{"internal/quarantine/probation.go", "h.failures-quickRetries-1", "h.failures-1"},
		},
		check: "../control TestStallDuringProbationKeepsNoNodeOut", breaks: "G13",
	},
}
