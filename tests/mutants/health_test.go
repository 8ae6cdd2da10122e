package mutants

// healthRules break the rules by which nodes report their state truthfully, and keep clear of a duplicate cluster.
var healthRules = []mutant{
	{
		name:    "a founder bootstraps next to a duplicate",
		patches: []patch{{"found_duplicate.go", "if !w.hearsFrames(n, n.now) {", "if true {"}},
		check:   "../control TestFounderWaitsForDuplicateToStop", breaks: "next to a duplicate",
	},
	{
		name:    "a founder bootstraps before it has listened",
		patches: []patch{{"found_duplicate.go", "if w.polledAt.Since(w.since) < 2*n.cfg.Interval {", "if false {"}},
		check:   "../control TestFounderWaitsForDuplicateToStop", breaks: "next to a duplicate",
	},
	{
		name:    "a founder takes its own cluster for a duplicate",
		patches: []patch{{"found_duplicate.go", " || f.knowsOfMember(n)", ""}},
		check:   "../control TestFounderBootstrapsWithoutDuplicate", breaks: "from its own cluster",
	},
	{
		name:    "a member trusts heartbeats that announce another view",
		patches: []patch{{"node_duplicate.go", "r.EpochDigest != c.Digest", "false"}},
		check:   "../control TestForeignHeartbeatsAreDetected", breaks: "another view of that number",
	},
	{
		name:    "a founder installs no view while its disk is busy",
		patches: []patch{{"node_install.go", "r != nil || n.join.roster == nil {", "true {"}},
		check:   "sim TestSlowDiskDelaysNoView", breaks: "waits for its disk",
	},
	{
		name:    "a leader that is elected again forgets why it proposed a view",
		patches: []patch{{"leader.go", "if p.digest == digest {", "if false {"}},
		check:   "../control TestReelectedLeaderKeepsItsReason", breaks: "does not know why",
	},
}
