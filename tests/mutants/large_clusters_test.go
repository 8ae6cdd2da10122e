package mutants

// largeClusterMutants disable the rules for limiting the load in a large cluster (G15).
var largeClusterMutants = []mutant{
	{
		name:    "every waiting node asks the contacts",
		patches: []patch{{"internal/hierarchy/host_state.go", "return c.Top > 0 && c.NodeCount() >", "return false && c.NodeCount() >"}},
		check:   "../control/internal/hierarchy TestOneRelayAsksForEachGroup", breaks: "the founder is asked by",
	},
	{
		name:    "a founder does not introduce the nodes of a group to their relay",
		patches: []patch{{"internal/bootstrap/waiting_nodes.go", "return w.groups[i].RPC", `return ""`}},
		check:   "../control/internal/hierarchy TestOneRelayAsksForEachGroup", breaks: "the founder is asked by",
	},
	{
		name:    "the contacts send every fallback request to the root",
		patches: []patch{{"internal/hierarchy/route.go", "cmp.Or(h.leaderForFallback(m), h.leaderAbove())", "h.leaderAbove()"}},
		check:   "../control/internal/hierarchy TestSeatRedirectsFallbackToGroup", breaks: "want a redirect to leader",
	},
	{
		name:    "all nodes fall back to the contacts at the same time",
		patches: []patch{{"internal/join/fallback.go", "FallbackAfter + period*rank/time.Duration(len(r.ranking))", "FallbackAfter"}},
		check:   "../control/internal/hierarchy TestFallbackIsSpreadByRank", breaks: "99 of 99 nodes",
	},
	{
		name:    "every node that the root tells to wait keeps asking the root",
		patches: []patch{{"internal/join/relay.go", "!inGroup && !r.speaksForGroup(n)", "false"}},
		check:   "../control/internal/hierarchy TestUnreachableNodeBacksOff", breaks: "asked the root",
	},
	{
		name:    "unsuccessful fallback requests do not back off",
		patches: []patch{{"internal/join/fallback.go", "maxFallbackPause, f.futile)", "maxFallbackPause, 0)"}},
		check:   "../control/internal/hierarchy TestUnreachableNodeBacksOff", breaks: "asked the root",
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
		name:    "a relay does not pass on the leader's address",
		patches: []patch{{"internal/hierarchy/host.go", "		h.passRequestsOn()\n", ""}},
		check:   "../control/internal/hierarchy TestRelayPassesRequestsOn", breaks: "redirected 0 nodes",
	},
	{
		name:    "a node asks the contacts although its leader answers",
		patches: []patch{{"internal/join/join.go", "n.Cfg.Level == 0 && n.IsCrowded() && rpc != n.Cfg.Self.RPC", "false"}},
		check:   "../control/internal/node TestJoinsBackOffWithJitter", breaks: "although the leader answers",
	},
	{
		name:    "retries have no jitter",
		patches: []patch{{"internal/member/retry.go", "hash>>56", "hash&0"}},
		check:   "../control/internal/node TestJoinsBackOffWithJitter", breaks: "different pauses",
	},
	{
		name:    "retries do not back off",
		patches: []patch{{"internal/member/retry.go", "protocol.Backoff(first, limit, attempt))", "first)"}},
		check:   "../control/internal/hierarchy TestWantsBackOff", breaks: "asked the leader",
	},
	{
		name:    "every member asks the contacts for the group state",
		patches: []patch{{"internal/hierarchy/group_state_requests.go", "case n.Config().UsesRelays:", "case false:"}},
		check:   "../control/internal/hierarchy TestWantsBackOff", breaks: "asked the founder",
	},
	{
		name:    "a member asks elsewhere for the group state although its leader answers",
		patches: []patch{{"internal/hierarchy/group_state.go", "defer d.requests.heard(h)", "_ = 0"}},
		check:   "../control/internal/hierarchy TestLeaderThatAnswersIsNotBypassed", breaks: "want only the leader",
	},
	{
		name:    "each delta that does not apply causes a request",
		patches: []patch{{"internal/hierarchy/group_state_requests.go", "if h.now.Before(p.senderNext) {", "if false {"}},
		check:   "../control/internal/hierarchy TestUselessDeltasCauseFewRequests", breaks: "at most 10 times",
	},
	{
		name:    "members ask the contacts for their group's roster",
		patches: []patch{{"internal/join/fetch_roster.go", "case !n.Cfg.UsesRelays:", "case true:"}},
		check:   "../control/internal/hierarchy TestFetchesBackOff", breaks: "the founder 1 times",
	},
	{
		name: "a failed candidate sleeps until its next turn",
		patches: []patch{{"internal/node/election.go",
			"min(n.Follower.CampaignAt, n.Now.Add(protocol.PromptRetryInterval))",
			"n.Follower.CampaignAt"}},
		check: "../control/internal/hierarchy TestFailedCandidateKeepsAsking", breaks: "sleeps for",
	},
}
