package mutants

// large holds the mutants of the rules that limit the load in a large cluster (G15).
var large = []mutant{
	{
		name:    "every waiting node asks the contacts",
		patches: []patch{{"join_relay.go", "return c.Top > 0 && c.nodes() >", "return false && c.nodes() >"}},
		check:   "../control TestOneRelayAsksForEachGroup", breaks: "the founder is asked by",
	},
	{
		name:    "a founder does not introduce the nodes of a group to their relay",
		patches: []patch{{"found_groups.go", "return w.groups[i].rpc", `return ""`}},
		check:   "../control TestOneRelayAsksForEachGroup", breaks: "the founder is asked by",
	},
	{
		name:    "the contacts send every fallback to the root",
		patches: []patch{{"host.go", "cmp.Or(h.leaderForFallback(m), h.leaderAbove())", "h.leaderAbove()"}},
		check:   "../control TestSeatRedirectsFallbackToGroup", breaks: "want a redirect to leader",
	},
	{
		name:    "a founder does not count the nodes behind a relay",
		patches: []patch{{"found_groups.go", "count += g.waiting", "count++"}},
		check:   "../control TestOneRelayAsksForEachGroup", breaks: "the status of",
	},
	{
		name:    "all nodes fall back to the contacts at the same time",
		patches: []patch{{"join_fallback.go", "fallbackAfter + period*rank/time.Duration(len(r.ranking))", "fallbackAfter"}},
		check:   "../control TestFallbackIsSpreadByRank", breaks: "99 of 99 nodes",
	},
	{
		name:    "every node that the root lets wait keeps asking the root",
		patches: []patch{{"join_relay.go", "!inGroup && !r.speaksForGroup(n)", "false"}},
		check:   "../control TestUnreachableNodeBacksOff", breaks: "asked the root",
	},
	{
		name:    "futile fallbacks do not back off",
		patches: []patch{{"join_fallback.go", "fallbackMost, f.futile)", "fallbackMost, 0)"}},
		check:   "../control TestUnreachableNodeBacksOff", breaks: "asked the root",
	},
	{
		name:    "nodes rely forever on a relay that gets nowhere",
		patches: []patch{{"join_fallback.go", "if r.isKept(n) && r.keeper.rank != notRelay {", "if false {"}},
		check:   "../control TestIsolatedRelayIsBypassed", breaks: "never heard from the group",
	},
	{
		name:    "a relay reports a group as complete although a node holds a register",
		patches: []patch{{"join_relay.go", "allVacant = allVacant && w.m.Instance == 0", "_ = w"}},
		check:   "../control TestFounderTrustsOnlyCompleteReports", breaks: "one holds a seat",
	},
	{
		name:    "a founder accepts a complete report about other nodes",
		patches: []patch{{"found_groups.go", "return g.complete == hash &&", "return g.complete&hash != 0 &&"}},
		check:   "../control TestFounderTrustsOnlyCompleteReports", breaks: "other nodes named",
	},
	{
		name:    "a relay keeps the leader's address to itself",
		patches: []patch{{"host.go", "		h.passRequestsOn()\n", ""}},
		check:   "../control TestRelayPassesRequestsOn", breaks: "redirected 0 nodes",
	},
	{
		name:    "a node asks the contacts although its leader answers",
		patches: []patch{{"join.go", "n.cfg.Level == 0 && n.isCrowded() && rpc != n.cfg.Self.RPC", "false"}},
		check:   "../control TestJoinsBackOffWithJitter", breaks: "although the leader answers",
	},
	{
		name:    "retries have no jitter",
		patches: []patch{{"retry.go", "hash>>56", "hash&0"}},
		check:   "../control TestJoinsBackOffWithJitter", breaks: "different pauses",
	},
	{
		name:    "retries do not back off",
		patches: []patch{{"retry.go", "doubled(first, limit, attempt))", "first)"}},
		check:   "../control TestWantsBackOff", breaks: "asked the leader",
	},
	{
		name:    "every member asks the contacts for content",
		patches: []patch{{"host_wants.go", "n.cfg.relayed && n.role != roleLeader", "false && n.role != roleLeader"}},
		check:   "../control TestWantsBackOff", breaks: "asked the founder",
	},
	{
		name:    "a member asks elsewhere for content although its leader answers",
		patches: []patch{{"host_content.go", "		c.wants.heard(h)\n", ""}},
		check:   "../control TestLeaderThatAnswersIsNotBypassed", breaks: "want only the leader",
	},
	{
		name:    "each delta that does not apply causes a request",
		patches: []patch{{"host_wants.go", "if h.now.Before(w.senderNext) {", "if false {"}},
		check:   "../control TestUselessDeltasCauseFewRequests", breaks: "at most 10 times",
	},
	{
		name:    "content is encoded for each receiver",
		patches: []patch{{"contents.go", "len(p.bodies) < packedMax", "false"}},
		check:   "../control TestContentIsEncodedOnce", breaks: "encoded again",
	},
	{
		name:    "a roster is sent again on every request",
		patches: []patch{{"leader_pushes.go", "last.times > 0 && n.now.Before(last.next)", "false"}},
		check:   "../control TestRosterRepeatsBackOff", breaks: "copies of the roster",
	},
	{
		name:    "members ask the contacts for their group's roster",
		patches: []patch{{"node_rosters.go", "case !n.cfg.relayed:", "case true:"}},
		check:   "../control TestFetchesBackOff", breaks: "the founder 1 times",
	},
	{
		name:    "a failed candidate sleeps until its next turn",
		patches: []patch{{"candidate.go", "min(n.watch.standAt, n.now.Add(askPromptly))", "n.watch.standAt"}},
		check:   "../control TestFailedCandidateKeepsAsking", breaks: "sleeps for",
	},
}
