package mutants

// healthRules break the rules by which nodes report their state truthfully, and keep clear of a duplicate cluster.
var healthRules = []mutant{
	{
		name:    "a founder bootstraps next to a duplicate cluster",
		patches: []patch{{"internal/bootstrap/duplicate_cluster.go", "if !w.hearsFrames(n, n.Now()) {", "if true {"}},
		check:   "../control/internal/hierarchy TestFounderWaitsForDuplicateToStop", breaks: "next to a duplicate",
	},
	{
		name:    "a founder bootstraps before it has listened for a duplicate cluster",
		patches: []patch{{"internal/bootstrap/duplicate_cluster.go", "if w.polledAt.Since(w.since) < 2*n.Config().Interval {", "if false {"}},
		check:   "../control/internal/hierarchy TestFounderWaitsForDuplicateToStop", breaks: "next to a duplicate",
	},
	{
		name:    "a founder mistakes its own cluster for a duplicate",
		patches: []patch{{"internal/bootstrap/duplicate_cluster.go", " || f.knowsOfMember(n)", ""}},
		check:   "../control/internal/hierarchy TestFounderBootstrapsWithoutDuplicate", breaks: "from its own cluster",
	},
	{
		name:    "a member trusts heartbeats that announce a different view",
		patches: []patch{{"internal/node/duplicate_cluster.go", "r.EpochDigest != c.Digest", "false"}},
		check:   "../control/internal/node TestForeignHeartbeatsAreDetected", breaks: "another view of that number",
	},
	{
		name:    "a founder installs no view while its disk is busy",
		patches: []patch{{"internal/node/install.go", "r != nil || n.Joiner.DeferredRoster == nil {", "true {"}},
		check:   "sim TestSlowDiskDelaysNoView", breaks: "waits for its disk",
	},
	{
		name:    "a reelected leader forgets why it proposed a view",
		patches: []patch{{"internal/member/state.go", "if p.Digest == digest {", "if false {"}},
		check:   "../control TestReelectedLeaderKeepsItsReason", breaks: "does not know why",
	},
}
