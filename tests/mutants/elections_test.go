package mutants

// electionMutants disable the rules for elections and leadership transfers (G8).
var electionMutants = []mutant{
	{
		name: "a leader keeps sending heartbeats without a quorum",
		patches: []patch{
			{"internal/leader/step.go", "case !sweep.Lost,", "case true,"},
			{"rules/round.go", "if s.Lost || ", "if "},
		},
		check: "sim TestDeafLeaderStopsHeartbeats", breaks: "timed out waiting until leadership moves",
	},
	{
		name: "the kernel keeps sending heartbeats after agent_grace",
		patches: []patch{{"rules/round.go",
			"now.Since(r.DaemonAt) <= time.Duration(t.GraceNS)",
			"t.GraceNS > 0"}},
		check: "sim TestStaleLeaderIsReplaced", breaks: "timed out waiting until leadership moves",
	},
	{
		name: "the kernel keeps leading while a failure waits for an unresponsive daemon",
		patches: []patch{{"rules/round.go",
			"if t.waitedTooLong(&s, r.DaemonAt) {",
			"if false {"}},
		check: "sim TestAbsentLeaderIsReplacedOnFailure", breaks: "timed out waiting until the crashed node is removed",
	},
	{
		name: "heartbeats continue under a ballot that the kernel has given up",
		patches: []patch{
			{"rules/operation.go", "if t.Away != 0 && !newPhase {", "if false {"},
			{"internal/leader/step.go", "case t.Ballot == p.ballot && t.Away != 0:", "case false:"},
		},
		check: "sim TestResignedBallotStaysSilent", breaks: "decided seq",
	},
	{
		name:    "a leader that reaches only some members directly keeps the leadership",
		patches: []patch{{"internal/leader/transfer.go", "others.And(n.Tally.Relayed)", "rules.Bitmap{}"}},
		check:   "sim TestLeaderWithBadLinkTransfersLeadership", breaks: "timed out waiting until leadership moves",
	},
	{
		name:    "members that promised another ballot count toward the leader's quorum",
		patches: []patch{{"rules/sweep.go", "h.Strayed == 0 && ", ""}},
		check:   "sim TestRefusedLeaderStopsHeartbeats", breaks: "was not elected",
	},
	{
		name:    "a leader whose link flaps keeps the leadership",
		patches: []patch{{"internal/leader/transfer.go", "troubled.Or(lossy(n, others))", "troubled.Or(rules.Bitmap{})"}},
		check:   "sim TestFlappingLeaderIsReplaced", breaks: "the node with the bad link leads",
	},
	{
		name:    "a candidate that is refused repeatedly does not raise its term faster",
		patches: []patch{{"internal/node/election.go", "term+1+min(refused, election.MaxTermSkip)", "term+1+0*min(refused, election.MaxTermSkip)"}},
		check:   "../control/internal/node TestRefusedCandidateSkipsTerms", breaks: "after 20 campaigns",
	},
	{
		name:    "an outbid candidate uses the next term instead of one above the highest that it saw",
		patches: []patch{{"internal/node/election.go", "		term = max(term, by.Term())\n", ""}},
		check:   "../control/internal/node TestRefusedCandidateSkipsTerms", breaks: "want term 39",
	},
	{
		name:    "a node that is elected while it leaves transfers the leadership immediately",
		patches: []patch{{"internal/leader/leader.go", "t.ElectedAt.Add(2 * protocol.RetryInterval)", "t.ElectedAt"}},
		check:   "../control TestTranscripts/all-leave", breaks: "+n3: follower, waiting for heartbeats from a leader with a quorum",
	},
	{
		name:    "a candidate that a proposal removes withdraws although no other node knows the proposal",
		patches: []patch{{"internal/node/election.go", " && (decided || !election.Acceptors(n.State, &a, n.Tally.Promises).Empty()) {", " {"}},
		check:   "../control/internal/node TestOmittedCandidateLeadsOnlyIfNeeded",
		breaks:  "another voter accepted the view: false; the candidate leads: false",
	},
	{
		name:    "daemons that stop one after another pass the leadership on before leases are extended",
		patches: []patch{{"internal/leader/transfer.go", " && n.Now.Since(l.proposer.electedAt) >= n.Reg.Calm() {", " {"}},
		check:   "sim TestGroupKeepsLeaderWhenAllDaemonsStop", breaks: "is not valid",
	},
	{
		name:    "the leadership keeps moving while all links lose frames",
		patches: []patch{{"internal/leader/transfer.go", "if l.inherited && ", "if false && "}},
		check:   "sim TestCrashIsRemovedWhileAllLinksLose", breaks: "want at most 2",
	},
	{
		name:    "restarted heartbeats stop immediately if no quorum answered the last ones",
		patches: []patch{{"rules/operation.go", "		t.QuorumAt = t.Round\n", ""}},
		check:   "../control/rules TestRestartedHeartbeatsGetKRounds", breaks: "attempt 1: 0 heartbeats",
	},
	{
		name:    "a candidate keeps campaigning while it receives heartbeats",
		patches: []patch{{"internal/node/election.go", "case n.Reg.HeartbeatAt > c.StartedAt && (c.Prior == 0 || c.Prepares > 4):", "case false:"}},
		check:   "../control/internal/node TestHeartbeatEndsCampaign", breaks: "sends prepare frames although heartbeats arrive",
	},
	{
		name:    "candidates without a quorum outbid each other at full speed",
		patches: []patch{{"internal/node/election.go", " + futile)", " + 0*futile)"}},
		check:   "sim TestTermsLastAYear", breaks: "so the term wraps",
	},
	{
		name:    "a candidate counts the promise of a removed node",
		patches: []patch{{"internal/node/election.go", "promises = election.StillVoting(n.State, &a, decided, promises)", ""}},
		check:   "sim TestRemovedVoterElectsNoLeader", breaks: "do not agree",
	},
	{
		name:    "a leaving leader transfers its role to a dead voter",
		patches: []patch{{"internal/leader/transfer.go", "l.answering(n, others.Minus(l.failures.leaving))", "others.Minus(l.failures.leaving)"}},
		check:   "../control/internal/leader TestLeavingLeaderOutlastsSilentSuccessor", breaks: "no other voter answers",
	},
}
