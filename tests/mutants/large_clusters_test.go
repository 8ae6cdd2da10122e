package mutants

// largeClusterMutants disable the rules for limiting the load in a large cluster (G15).
var largeClusterMutants = []mutant{
	{
		name:    "a node that returns after a stall waits for a wave",
		patches: []patch{{"internal/leader/admit.go", "m.Removed != 0", "false"}},
		check:   "scale TestReturningNodeWaitsForNoWave", breaks: "miss the grace period",
	},
	{
		name:    "every waiting node asks the contacts",
		patches: []patch{{"internal/hierarchy/host_state.go", "return c.Top > 0 && c.NodeCount() >", "return false && c.NodeCount() >"}},
		check:   "../control/internal/hierarchy TestOneRelayAsksForEachGroup", breaks: "the founder is asked by",
	},
	{
		name:    "all nodes fall back to the contacts at the same time",
		patches: []patch{{"internal/join/fallback.go", "FallbackAfter + period*rank/time.Duration(len(r.ranking))", "FallbackAfter"}},
		check:   "../control/internal/hierarchy TestFallbackIsSpreadByRank", breaks: "99 of 99 nodes",
	},
	{
		name:    "nodes rely forever on a relay that makes no progress",
		patches: []patch{{"internal/join/fallback.go", "if r.isKept(n) && r.Keeper.rank != notRelay {", "if false {"}},
		check:   "../control/internal/hierarchy TestIsolatedRelayIsBypassed", breaks: "never heard from the group",
	},
	{
		name:    "a relay reports a group as complete although a node holds a register",
		patches: []patch{{"internal/join/relay.go", "allVacant = allVacant && w.Message.Instance == 0", "_ = w"}},
		check:   "../control/internal/hierarchy TestFounderTrustsOnlyCompleteReports", breaks: "one holds a seat",
	},
	{
		name:    "a founder accepts a complete report about other nodes",
		patches: []patch{{"internal/bootstrap/waiting_nodes.go", "return g.Complete == hash &&", "return g.Complete&hash != 0 &&"}},
		check:   "../control/internal/hierarchy TestFounderTrustsOnlyCompleteReports", breaks: "other nodes named",
	},
	{
		name:    "every member asks the contacts for the group state",
		patches: []patch{{"internal/hierarchy/group_state_requests.go", "case n.Config().UsesRelays:", "case false:"}},
		check:   "../control/internal/hierarchy TestWantsBackOff", breaks: "asked the founder",
	},
	{
		name: "a failed candidate sleeps until its next turn",
		patches: []patch{{"internal/node/election.go",
			"min(n.Follower.CampaignAt, n.Now.Add(protocol.PromptRetryInterval))",
			"n.Follower.CampaignAt"}},
		check: "../control/internal/hierarchy TestFailedCandidateKeepsAsking", breaks: "sleeps for",
	},
}
