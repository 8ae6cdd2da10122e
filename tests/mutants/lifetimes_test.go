package mutants

// lifetimeMutants disable the rules that hold between two lifetimes of a cluster. Random runs must find the first few
// without a script.
var lifetimeMutants = []mutant{
	{
		name:    "a founder without a record counts toward the majority",
		patches: []patch{{"internal/bootstrap/votes.go", " && f.coversLastMajority(n, known, votes)", ""}},
		check:   "sites", breaks: "G1", seeds: "150",
	},
	{
		name:    "founders ask the voters only at their recorded addresses",
		patches: []patch{{"internal/bootstrap/answers.go", "len(f.silent) == 0 || ", "true || "}},
		check:   "sites", breaks: "liveness", seeds: "300",
	},
	{
		name:    "founders restart the top level although no frames arrive",
		patches: []patch{{"internal/bootstrap/next_generation.go", "if lacksFrames ||", "if lacksFrames = false; lacksFrames ||"}},
		check:   "outages", breaks: "liveness", seeds: "100",
	},
	{
		name: "a proposer withdraws because the answers have aged",
		patches: []patch{{"internal/bootstrap/propose.go",
			"asked(name) }) ||\n\t\t!f.Suffices(n, &known,",
			"asked(name) && f.mayVote(n, name, answerTTL(n)) }) ||\n\t\tn.Now() == 0 && !f.Suffices(n, &known,"}},
		check: "sites", breaks: "liveness", seeds: "300",
	},
	{
		name:    "a founder keeps querying only a leader that has failed",
		patches: []patch{{"internal/bootstrap/answers.go", "n.Now().Since(s.at) <= 2*PollInterval(n) && ", ""}},
		check:   "sim TestJoiningFounderQueriesOnlyTheLeader", breaks: "no further query",
	},
	{
		name: "a later answer erases the report of a leader",
		patches: []patch{{"internal/bootstrap/answers.go",
			"\t\t*s = heard\n", "\t\tif *s = heard; m.State.Register == 0 {\n\t\t\tf.LeaderReports = nil\n\t\t}\n"}},
		check: "sim TestJoiningFoundersAbandonNoRunningInstance", breaks: "abandoned the running instance",
	},
	{
		name:    "a shutdown closes the instance without a quorum",
		patches: []patch{{"internal/node/shutdown.go", "n.leaveInstance(forced)", "n.leaveInstance(true)"}},
		check:   "shutdowns", breaks: "G3", seeds: "400",
	},
	{
		name:    "the root gives seats to compute nodes although the founders should hold all",
		patches: []patch{{"internal/leader/seats.go", "return n.Cfg.FoundersHoldSeats && ", "return n.Now == 0 && "}},
		check:   "service-nodes", breaks: "G18", seeds: "20",
	},
	{
		name:    "a compute node stays the root although the founders should hold all seats",
		patches: []patch{{"internal/leader/transfer.go", "OnlyFoundersVote(n) && !n.IsNamedFounder(n.Cfg.Self.Name)", "n.Now == 0"}},
		check:   "sim TestFoundersTakeOverAllSeats", breaks: "do not hold all seats",
	},
	{
		name:    "the root takes seats back although most founders are off",
		patches: []patch{{"internal/leader/seats.go", " && !n.HasFounderMajority(ad.proposer.roster, voters)", " && n.Now == 0"}},
		check:   "sim TestSeatsStayWhileMostFoundersAreOff", breaks: "seats remain",
	},
	{
		name: "the last founder closes the instance, and restarts it while the leases of its groups run",
		patches: []patch{
			{"internal/node/lead.go", "!leader.OnlyFoundersVote(n.State)", "true"},
			{"internal/bootstrap/propose.go", "if f.closed ||", "if known.Closed ||"},
		},
		check: "sim TestServiceNodesWaitForLeasesOfGroups", breaks: "G3",
	},
	{
		name: "a founder rejoins its group in the instance that it has abandoned, and then waits again",
		patches: []patch{
			{"internal/hierarchy/route.go", " || m.Instance <= h.abandoned()", ""},
			{"internal/node/leave.go", "n.Founder.NoteMember(n.ForBootstrap(), n.Reg.Instance)", "n.Founder.MemberHeardAt = n.Now"},
		},
		check: "losses", breaks: "liveness", seeds: "100",
	},
	{
		name:    "a join command outlasts the outage",
		patches: []patch{{"internal/node/node.go", "n.Founder.Abandoned, n.rejoinInstance = 0, 0", "n.Founder.Abandoned = 0"}},
		check:   "sim TestEarlierJoinDoesNotUndoShutdown", breaks: "has not stayed down",
	},
	{
		name: "a founder that belongs to its group refuses to abandon an instance",
		patches: []patch{{"internal/hierarchy/host.go",
			"|| h.in.Registers[0].Valid(h.now):", "|| h.nodes[0].Role() != member.Absent:"}},
		check: "losses", breaks: "liveness", seeds: "100",
	},
	{
		name:    "an instance begins while the leases of a closed one run",
		patches: []patch{{"internal/bootstrap/propose.go", "wait = max(wait, leaseWait(n))", ""}},
		check:   "shutdowns", breaks: "G3", seeds: "400",
	},
	{
		name:    "a decided number of an earlier generation counts (random runs)",
		patches: []patch{{"rules/register.go", "r.Committed.Ballot.Generation() != r.Accepted.Ballot.Generation()", "false"}},
		check:   "reforms", breaks: "G1", seeds: "100",
	},
	{
		name:    "a founder without a record copies the record of any node",
		patches: []patch{{"internal/bootstrap/blank.go", "if leads {", "if true || leads {"}},
		check:   "sim TestBlankFounderCopiesNoOtherRecord", breaks: "unexpectedly decided",
	},
	{
		name:    "a founder without a record copies the outdated record of a new leader",
		patches: []patch{{"internal/bootstrap/answers.go", "isCurrent :=", "isCurrent := true ||"}},
		check:   "sim TestBlankFounderCopiesNoOutdatedRecordOfLeader", breaks: "G3",
	},
	{
		name:    "a founder without a record never learns from the leader",
		patches: []patch{{"internal/bootstrap/blank.go", "if leads {", "if false && leads {"}},
		check:   "sim TestReplacedFoundersLearnFromLeader", breaks: "both founders have seats",
	},
	{
		name:    "a founder that has stored only its vote counts as reinstalled",
		patches: []patch{{"internal/bootstrap/blank.go", "if voted ||", "if false && voted ||"}},
		check:   "sim TestFounderThatHasOnlyVotedCounts", breaks: "do not agree",
	},
	{
		name:    "a proposer counts the vote of a founder that no longer confirms it",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "return name != n.Config().Self.Name && ", "return false && "}},
		check:   "sim TestVoteOfAbsentFounderExpires", breaks: "a founder that is long gone",
	},
	{
		name:    "founders leave the proposals to a founder from which no frames arrive",
		patches: []patch{{"internal/bootstrap/propose.go", " || f.missesProbes(n, name)", ""}},
		check:   "sim TestBootstrapWithoutFramesOfFirstFounder", breaks: "do not agree",
	},
	{
		name:    "the root appoints a host from which no frames arrive",
		patches: []patch{{"internal/leader/batch.go", "if !b.appointees().Minus(ready).Empty() {", "if false {"}},
		check:   "../control/internal/leader TestUnreachableAppointeeUsesNoGeneration", breaks: "names generation 2",
	},
	{
		name:    "the root takes an appointed host's message as proof that its frames arrive",
		patches: []patch{{"internal/leader/batch.go", "unproven, members := b.appointees(), ", "unproven, members := rules.Bitmap{}, "}},
		check:   "outages", breaks: "liveness", seeds: "40",
	},
	{
		name:    "a new request makes the root forget that a node's appointment has failed",
		patches: []patch{{"internal/hierarchy/leaderless_groups.go", "l.list[i].since, l.list[i].triedAt", "l.list[i].since, 0"}},
		check:   "../control/internal/hierarchy TestFailedAppointmentTriesNextNode", breaks: "appointment 2 went to a",
	},
	{
		name:    "nodes rely on their relay however long it makes no progress",
		patches: []patch{{"internal/join/fallback.go", "Add(rank*CheckInPerRank)", "Add(rank*time.Hour)"}},
		check:   "sim TestGroupFormsWithoutFramesOfItsRelay", breaks: "do not agree",
	},
	{
		name:    "founders that miss each other's probes propose at the same time",
		patches: []patch{{"internal/bootstrap/propose.go", "place+len(unheard)", "place+0*len(unheard)"}},
		check:   "sim TestFoundersWithoutFramesTakeTurns", breaks: "have tried generation",
	},
	{
		name:    "the root's roster names a host as the leader of two groups",
		patches: []patch{{"internal/leader/batch.go", "r = r.With(former)", "r = r.With(*e)"}},
		check:   "sim TestLeaderOfRemovedGroupLeadsAnother", breaks: "FAIL",
	},
	{
		name:    "the root ignores that a seat's holder waits for a group without a daemon",
		patches: []patch{{"internal/hierarchy/leaderless_groups.go", "if m.Standing.Ballot == 0 {", "if m.Instance == 0 {"}},
		check:   "sim TestSeatHoldersJoinGroupWithoutDaemon", breaks: "do not agree",
	},
	{
		name:    "founders that have voted for a lifetime wait found_wait again before each proposal",
		patches: []patch{{"internal/bootstrap/propose.go", "len(record.PossiblyRunning(&known, 0)) > 0", "record.MayBeRunning(&known)"}},
		check:   "sim TestRecoveryIfProposerDiesAfterFirstRoster", breaks: "do not agree",
	},
	{
		name:    "a new root relies on a report that was confirmed under its predecessor",
		patches: []patch{{"internal/member/state.go", "if r.IsStale(n.Reg.Promised) {", "if false {"}},
		check:   "sim TestLostProposalMakesNoReportBinding", breaks: "G2",
	},
	{
		name:    "a restart without a founder's vote blocks the next one",
		patches: []patch{{"internal/bootstrap/answers.go", "f.States[i].state.Volatile {", "false {"}},
		check:   "sim TestRestartWithoutAFoundersVoteIsOutbid", breaks: "do not agree",
	},
	{
		name:    "a founder accepts evidence that omits its vote",
		patches: []patch{{"internal/bootstrap/votes.go", "if !n.Config().IsFounder() {", "if true {"}},
		check:   "sim TestLateVoteOfAFounderPreventsOutbidding", breaks: "G3",
	},
	{
		name:    "a proposer ignores the votes for a later instance",
		patches: []patch{{"internal/bootstrap/answers.go", "v.Generation > 1 && ", ""}},
		check:   "sim TestVoteForAnOpenInstanceIsNotOutbid", breaks: "a valid view",
	},
	{
		name:    "a compute node keeps its vote for an instance whose proposer is lost",
		patches: []patch{{"internal/bootstrap/votes.go", "v.Generation == 1 || ", ""}},
		check:   "sim TestInstanceWithoutAFoundersVoteBlocksNothing", breaks: "do not agree",
	},
	{
		name:    "a compute node keeps a vote that bars it from a running cluster",
		patches: []patch{{"internal/bootstrap/votes.go", "(n.Now(), f.States)", "(n.Now(), nil)"}},
		check:   "sim TestVoterRejoinsARunningClusterWithoutItsProposer", breaks: "do not agree",
	},
	{
		name:    "a node forgets its vote and keeps its incarnation",
		patches: []patch{{"internal/node/bootstrap.go", "n.Operate(rules.Operation{Kind: rules.OperationVacate})", ""}},
		check:   "sim TestVoterRejoinsARunningClusterWithoutItsProposer", breaks: "a new incarnation",
	},
	{
		name:    "a node forgets a vote for a restart that may have begun",
		patches: []patch{{"internal/bootstrap/votes.go", "v.Generation == 1 || ", "true || "}},
		check:   "sim TestVoterKeepsItsIncarnationWhileNoClusterRuns", breaks: "the same incarnations",
	},
	{
		name:    "a node forgets a vote for an open proposal",
		patches: []patch{{"internal/bootstrap/votes.go", "&& !isOpen", "&& (!isOpen || true)"}},
		check:   "sim TestNewFounderWithAnOldFileBlocksNoInstance", breaks: "until all agree",
	},
	{
		name:    "a founder forgets its vote",
		patches: []patch{{"internal/bootstrap/votes.go", ":= !n.Config().IsFounder()", ":= v.Proposer != n.Config().Self.Name"}},
		check:   "sim TestCancelVoteKeepsTheAnchor", breaks: "the founder awaits",
	},
	{
		name:    "a host rejoins the instance that it has voted to replace",
		patches: []patch{{"internal/node/join.go", "max(n.HostInstance, n.VotedInstance)", "n.HostInstance"}},
		check:   "sim TestInstanceOutlastsItsProposerBesideRunningGroups", breaks: "no slot in the old instance",
	},
	{
		name:    "a founder waits for the instance that it has voted to replace",
		patches: []patch{{"internal/bootstrap/wait.go", ", n.Host().VotedInstance", ""}},
		check:   "sim TestInstanceOutlastsItsProposerBesideRunningGroups", breaks: "a prompt proposal",
	},
	{
		name:    "a founder rejoins the instance that another has voted to replace",
		patches: []patch{{"internal/bootstrap/votes.go", "range f.States {", "range f.States[:0] {"}},
		check:   "sim TestFoundersWithoutAVoteReplaceTheInstance", breaks: "do not agree",
	},
	{
		name:    "a joining voter never campaigns",
		patches: []patch{{"internal/node/election.go", "&& !isOnItsOwn {", "&& (!isOnItsOwn || n.Reg.Accepted.Seq != 0) {"}},
		check:   "sim TestJoiningVoterContinuesFromTheViewThatAddsIt", breaks: "do not agree",
	},
	{
		name:    "a proposer ignores a vote for its own number",
		patches: []patch{{"internal/bootstrap/answers.go", "record.VotedFor(&v).Before(f.Proposed)", "true"}},
		check:   "sim TestRestartWithAnEqualGenerationIsWithdrawn", breaks: "want 3",
	},
	{
		name:    "a proposer reuses the number of an ignored restart",
		patches: []patch{{"internal/bootstrap/answers.go", "range reported {", "range reported[:0] {"}},
		check:   "sim TestOutbiddingSkipsTheGenerationOfARebootedVoter", breaks: "want 1 and 3",
	},
	{
		name:    "a proposer omits a vote whose owner cannot learn of the withdrawal",
		patches: []patch{{"internal/bootstrap/answers.go", "f.freshAnswer(n, v.Proposer, answerTTL(n))", "f.answerOf(v.Proposer)"}},
		check:   "sim TestWithdrawalThatAVoterMissedBlocksNothing", breaks: "do not agree",
	},
}
