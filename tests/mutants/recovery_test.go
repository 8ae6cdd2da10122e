package mutants

// recoveryMutants disable the rules for anchors and generations, by which a cluster recovers from a power failure or a
// lost quorum (G3).
var recoveryMutants = []mutant{
	{
		name: "a recovery continues in the generation that lost its quorum",
		patches: []patch{{"internal/node/recovery.go",
			"record.NextGeneration(&n.Record.InstanceRecord, max(n.Reg.Promised, t.Outbid).Generation())",
			"n.Reg.Promised.Generation()"}},
		check: "sim TestRecoverAfterQuorumLoss", breaks: "FAIL: TestRecoverAfterQuorumLoss",
	},
	{
		name:    "a host with several registers ignores a message about a later instance",
		patches: []patch{{"internal/hierarchy/route.go", "held != 0 && record.LatestInstance(m.State) > held {", "held != 0 && false {"}},
		check:   "../control/internal/hierarchy TestLaterInstanceDiscardsAllRegisters", breaks: "holds registers of the earlier instance",
	},
	{
		name:    "a node with a register of an earlier instance ignores the later one",
		patches: []patch{{"internal/node/bootstrap.go", "n.Reg.Serves() && record.LatestInstance", "false && record.LatestInstance"}},
		check:   "../control/internal/node TestLaterInstanceWins", breaks: "follower of instance 2 heard of instance 3: gave up false",
	},
	{
		name:    "a group of a dead instance is admitted",
		patches: []patch{{"internal/join/join.go", "instance := max(n.Reg.Instance, n.HostInstance)", "instance := n.Reg.Instance"}},
		check:   "../control/internal/join TestRequestNamesHostInstance", breaks: "its host is in 3",
	},
	{
		name: "a group of a dead instance is admitted, and its host keeps the register",
		patches: []patch{
			{"internal/join/join.go", "instance := max(n.Reg.Instance, n.HostInstance)", "instance := n.Reg.Instance"},
			{"internal/hierarchy/host.go", "h.in.Registers[p].Instance < latest", "latest == 0"},
		},
		check: "../control/internal/hierarchy TestHostStaysInOneInstance", breaks: "it keeps its register",
	},
	{
		name:    "founders do not wait for late answers",
		patches: []patch{{"internal/bootstrap/propose.go", "wait += slowAnswerTime", ""}},
		check:   "sim TestSlowSurvivorsKeepIncarnations", breaks: "in instance 2, want",
	},
	{
		name:    "a first attempt omits a founder that answers late",
		patches: []patch{{"internal/bootstrap/propose.go", "Founders, isLate)", "Founders, isLate) && hasFailed"}},
		check:   "sim TestLateFounderKeepsProposerFromRunningAlone", breaks: "hosts do not agree",
	},
	{
		name:    "a first view omits a founder that has just started",
		patches: []patch{{"internal/bootstrap/propose.go", "&& s.isAvailable() {", "&& f.mayVote(n, name, answerTTL(n)) {"}},
		check:   "sim TestStartingFounderKeepsProposerFromRunningAlone", breaks: "hosts do not agree",
	},
	{
		name:    "a proposer gives up on a voter that is storing its vote",
		patches: []patch{{"internal/bootstrap/propose.go", "return f.mayVote(n, name, turnLength(n))", "return f.mayVote(n, name, answerTTL(n))"}},
		check:   "sim TestProposalOutlastsWritesOfItsVoters", breaks: "want at most 2",
	},
	{
		name:    "a founder forgets an earlier proposer while they write one after the other",
		patches: []patch{{"internal/bootstrap/propose.go", "2*turnLength(n)))", "turnLength(n)))"}},
		check:   "sim TestSlowFoundersStopCompeting", breaks: "want at most 3",
	},
	{
		name:    "a group without founders waits for the record of its host",
		patches: []patch{{"internal/member/record.go", "k.node.HasFounders() && k.node.Cfg.WriteBehind", "k.node.Cfg.WriteBehind"}},
		check:   "sim TestGroupAdmitsNodesWhileItsFounderWrites", breaks: "waits for its disk",
	},
	{
		name:    "the answer of a freshly rebooted node ends the lease that its vote supported",
		patches: []patch{{"internal/bootstrap/wait.go", "return record.MayBeRunning(known) &&", "return false &&"}},
		check:   "../control/internal/node TestRebootedVoterWaitsForOldLease", breaks: "voted while the old lease may still run",
	},
	{
		name:    "a host that joins a later instance keeps its registers of the earlier one",
		patches: []patch{{"internal/hierarchy/host.go", "h.in.Registers[p].Instance < latest", "latest == 0"}},
		check:   "../control/internal/hierarchy TestHostStaysInOneInstance", breaks: "keeps its register",
	},
	{
		name: "a view is decided without a quorum of its anchor",
		patches: []patch{{"rules/tally.go",
			"Decides(f.Level, t.Votes, t.Old) && Decides(f.Level, t.Votes, t.New)",
			"Decides(f.Level, t.Votes, t.New)"}},
		check: "sim", breaks: "G1", seeds: "100",
	},
	{
		name: "a leader keeps the leadership and extends leases without a quorum of the anchor",
		patches: []patch{{"rules/sweep.go",
			"return Decides(level, have, t.New) && Decides(level, have, t.Old)",
			"return Decides(level, have, t.New)"}},
		check: "sim TestLeaseNeedsQuorumOfAnchor", breaks: "G3",
	},
	{
		name: "a candidate that knows a view to be decided is elected without a quorum of its anchor",
		patches: []patch{{"internal/node/election.go",
			"anchorAgrees := decided && !n.HasFounders()",
			"anchorAgrees := decided"}},
		check: "../control TestTranscripts/anchor", breaks: "led by n6, not valid",
	},
	{
		name:    "a view becomes its own anchor as soon as one founder has it on disk",
		patches: []patch{{"internal/leader/anchor.go", "if n.FounderQuorums().AreMetBy(w.founders) &&", "if len(founder.Name) > 0 &&"}},
		check:   "../control/internal/leader TestAnchorMoves", breaks: "after a recorded view 6, the next view is 7",
	},
	{
		name:    "a view becomes its own anchor as soon as it is decided",
		patches: []patch{{"internal/leader/anchor.go", "\tif !n.HasFounders() || n.SameVoters(p.view.New, p.view.Old) {\n", "\tif true {\n"}},
		check:   "../control/internal/leader TestAnchorMoves", breaks: "after nobody recorded view 6, the next view is 7",
	},
	{
		name:    "a voter that must wait before it leaves keeps dead nodes in the view",
		patches: []patch{{"internal/leader/remove.go", "if l.proposer.awaitsFounders(n, available.Minus(out)) {", "if false {"}},
		check:   "sim TestLeavingVoterBlocksNoRemoval", breaks: "timed out waiting until the crashed nodes are removed",
	},
	{
		name:    "a node whose blocked departure was canceled stays without a lease",
		patches: []patch{{"internal/leader/detect.go", "l.expireLeaveRequests(n)", ""}},
		check:   "sim TestCanceledDepartureEnds", breaks: "5 hosts do not agree",
	},
	{
		name:    "stopping the daemon cancels a blocked departure",
		patches: []patch{{"internal/leader/leave_requests.go", ".Minus(stopped)", ".Minus(stopped.Minus(stopped))"}},
		check:   "sim TestBlockedDepartureOutlastsDaemon", breaks: "regained its lease",
	},
	{
		name: "a node that released its seat but is still leaving its group reports the cluster as running",
		patches: []patch{{"internal/member/state.go",
			"n.IsOutside()",
			"n.Role == Absent"}},
		check: "sim TestLeavingVoterBlocksNoRemoval", breaks: "15 hosts do not agree",
	},
	{
		name:    "founders record a view without its anchor",
		patches: []patch{{"internal/member/record.go", "k.learnView(k.votersIn(a.Old))", "k.learnView(nil)"}},
		check:   "../control/internal/member TestRecordKeepsAnchorUntilSettled", breaks: "the view's anchor has 5 members",
	},
	{
		name: "founders forget the earlier anchor before a quorum knows that it is obsolete",
		patches: []patch{{"internal/leader/anchor.go",
			"n.SameVoters(p.view.New, p.view.Old) && n.IsQuorum(informed, p.view.New)",
			"n.SameVoters(p.view.New, p.view.Old) && informed != p.view.New.Or(rules.Of(rules.Slots-1))"}},
		check: "../control/internal/leader TestAnchorSettles", breaks: "settled although only 0 of 4",
	},
	{
		name: "a new generation starts although a quorum of the anchor may still run",
		patches: []patch{{"record/record.go",
			"if candidate.Voters = r.Anchor; len(r.Anchor) > 0 {",
			"if candidate.Voters = r.Anchor; false {"}},
		check:  "../control/internal/node TestVotesMustDenyOldViewsAQuorum",
		breaks: "view abcd, anchor \"abcde\", proposed \"\": the votes of ab suffice: true",
	},
	{
		name: "a new generation starts although a quorum of the last view may still run",
		patches: []patch{{"internal/bootstrap/votes.go",
			"record.PossiblyRunning(known, f.Abandoned), mayContinue",
			"record.PossiblyRunning(known, known.Instance), mayContinue"}},
		check: "blackouts", breaks: "G3", seeds: "200",
	},
	{
		name: "a node votes for the next generation before its register has promised it",
		patches: []patch{{"internal/bootstrap/next_generation.go",
			"\tif n.Register().State == rules.RegisterVacant {\n\t\treturn true\n",
			"\tif n.Now() > 0 {\n\t\treturn true\n"}},
		check: "../control/internal/node TestRegisterGivesUpOldGeneration", breaks: "takes part before its register has promised",
	},
	{
		name: "a node that follows a leader votes for the next generation",
		patches: []patch{{"internal/bootstrap/next_generation.go",
			"case n.Role() == member.Leader || n.FollowedLeader() != \"\":",
			"case n.Role() != member.Leader:\n\t\treturn true\n\tcase n.Role() == member.Leader:"}},
		check: "../control/internal/node TestRegisterGivesUpOldGeneration", breaks: "gives up its generation while it follows a leader",
	},
	{
		name: "a node that has just heard a leader votes for the next generation",
		patches: []patch{{"internal/bootstrap/next_generation.go",
			"return n.Register().State == rules.RegisterVacant || n.HasLostLeader()",
			"return true"}},
		check: "../control/internal/node TestRegisterGivesUpOldGeneration", breaks: "although it has just heard a leader",
	},
	{
		name: "a register that promised the next generation campaigns in the previous one",
		patches: []patch{{"internal/member/state.go",
			"return n.Reg.Accepted.Ballot.Generation() <",
			"return false && n.Reg.Accepted.Ballot.Generation() <"}},
		check: "../control/internal/node TestRegisterGivesUpOldGeneration", breaks: "campaigns in the generation that it gave up",
	},
	{
		name:    "a slot of the anchor is reassigned",
		patches: []patch{{"internal/leader/batch.go", "busy := ad.proposer.InView().Or(ad.proposer.view.Old)", "busy := ad.proposer.InView()"}},
		check:   "../control/internal/leader TestAnchorKeepsItsSlots", breaks: "e gets slot 4",
	},
	{
		name:    "a view whose anchor is not the previous view does not skip a sequence number",
		patches: []patch{{"internal/leader/anchor.go", "return v.Seq + 2, v.Old", "return v.Seq + 1, v.Old"}},
		check:   "sim", breaks: "G3", seeds: "100",
	},
	{
		name:    "two generations begin with the same epoch",
		patches: []patch{reusesFirstEpoch},
		check:   "sim TestTwoRestartsUseDifferentEpochs", breaks: "G1",
	},
	{
		name:    "two generations share epochs after random power failures",
		patches: []patch{reusesFirstEpoch},
		check:   "restarts", breaks: "G1", seeds: "1000",
	},
	{
		name:    "a register keeps the anchor with which the view was proposed",
		patches: []patch{{"rules/register.go", "		r.Accepted.Old = a.Old\n", ""}},
		check:   "../control/rules TestRegisterUpdatesAnchor", breaks: "round 2 proposes view 6",
	},
	{
		name:    "founders record a view of which they do not know the anchor",
		patches: []patch{{"internal/member/record.go", " || !n.IsAcceptedDecided() {", " {"}},
		check:   "../control/internal/member TestRecordTakesOnlyCompleteViews", breaks: "the next view is already accepted",
	},
	{
		name: "a founder forgets its votes when it records something else",
		patches: []patch{{"internal/member/record.go",
			"\tr := k.InstanceRecord\n\tif r.Learn(o)",
			"\tr := k.InstanceRecord\n\tr.Votes = nil\n\tif r.Learn(o)"}},
		check: "../control/internal/member TestRecordKeepsItsVote", breaks: "lacks the view or the vote",
	},
	{
		name: "the proposer of a restart gives its slot to a register with a newer view",
		patches: []patch{{"internal/bootstrap/next_generation.go",
			"\tif n.Register().Serves() {\n\t\tr = r.With",
			"\tif n.Register().Serves() && r.At(n.Register().Slot) == nil {\n\t\tr = r.With"}},
		check: "../control/internal/node TestProposerOfRestartKeepsItsSlot", breaks: "proposes the roster",
	},
	{
		name:    "a restart assigns generations that a group has already used",
		patches: []patch{ignoresReservedRanges},
		check:   "../control/record TestNextGenerationSkipsEveryKnownNumber", breaks: "want 8",
	},
	{
		name:    "a group is formed twice in one generation after random power failures",
		patches: []patch{ignoresReservedRanges},
		check:   "uplinks", breaks: "G1", seeds: "700",
	},
	{
		name: "a restarted root admits a group unchanged if the group's generation is not below the root's range",
		patches: []patch{ignoresReservedRanges, ignoresIsolation, {"internal/placement/scheduler.go", "&& ballot.Term() != 0",
			"&& ballot.Term() != 0 && (l.proposer.Roster().At(slot) != nil || int(ballot.Generation()) <= 64*(int(l.proposer.Ballot().Generation())-1))"}},
		check: "uplinks", breaks: "V1", seeds: "1200",
	},
	{
		name:    "a founder in a later generation drops the roster from a node without a register",
		patches: []patch{{"internal/node/join.go", "generation == 0 && m.Instance == n.Record.Instance", "false"}},
		check:   "../control/internal/node TestFounderHoldsRosterWithoutGeneration", breaks: "generation 0: held is false",
	},
	{
		name:    "a restarted root publishes an epoch before the running groups have reported",
		patches: []patch{{"internal/leader/child_states.go", "return beganWithRestart", "return beganWithRestart && false"}},
		check:   "sim TestRestartKeepsRunningGroupsInEveryEpoch", breaks: "of 4 groups",
	},
	{
		name:    "a register of an ended instance stays if no register of the next one is left",
		patches: []patch{{"record/record.go", "return max(s.Register, s.Record.Instance)", "return s.Register"}},
		check:   "../control/internal/node TestRecordOfLaterInstanceEndsRegister", breaks: "keeps its register",
	},
	{
		name:    "a node without a register forgets its vote when its daemon restarts",
		patches: []patch{{"internal/node/node.go", "if n.Record.HasForgottenVote() {", "if false {"}},
		check:   "sim TestVoteWithoutRegisterSurvivesDaemonRestart", breaks: "FAIL: TestVoteWithoutRegister",
	},
	{
		name:    "a group with a flapping uplink is re-formed without a limit",
		patches: []patch{{"internal/hierarchy/leaderless_groups.go", "max(since.Add(wait), n.Leader().ReformAt(slot))", "since.Add(wait)"}},
		check:   "sim TestFlappingGroupSavesItsGenerations", breaks: "without delay",
	},
	{
		name:    "a restarted daemon continues its view in a generation that it has only promised",
		patches: []patch{{"internal/node/election.go", "if !n.mayBeCandidate() {", "if false {"}},
		check:   "../control/internal/node TestRestartedDaemonDoesNotLeadAnotherGeneration", breaks: "of generation 2",
	},
	{
		name:    "a vote stops binding when its generation has begun",
		patches: []patch{{"record/record.go", "return l.Before(Current(r)) ||", "return l.Instance < r.Instance ||"}},
		check:   "sim TestVoteBindsAfterItsGenerationHasBegun", breaks: "G3",
	},
	{
		name:    "a register that has just got its slot votes in an earlier generation",
		patches: []patch{{"internal/node/join.go", "Ballot: rules.NewBallot(l.Generation, 0, 0),", ""}},
		check:   "sim TestVoteBindsAJoiningRegister", breaks: "G3",
	},
	{
		name:    "a recovery continues the old view in a generation that is only promised",
		patches: []patch{{"internal/node/election.go", "if !n.AwaitsNextGeneration() && n.IsQuorum", "if n.IsQuorum"}},
		check:   "sim TestRecoveryOnPromisedNodeBeginsAGeneration", breaks: "G1",
	},
	{
		name:    "a promise of a later generation ends every campaign",
		patches: []patch{{"internal/node/election.go", "case c.Outbid > c.Ballot:", "case t.Outbid > c.Ballot:"}},
		check:   "sim TestQuorumElectsBesideWithdrawnPromise", breaks: "no leader after",
	},
	{
		name:    "a promise of a later generation deposes the leader",
		patches: []patch{{"internal/leader/step.go", " && t.Members[s].Promised.Generation() == p.ballot.Generation()", ""}},
		check:   "sim TestWithdrawnPromiseDeposesNoLeader", breaks: "the ballot has changed",
	},
	{
		name:    "a proposer that remains a member of the old generation keeps its proposal",
		patches: []patch{{"internal/node/node.go", "\tn.dropUnsentVotes()\n", ""}},
		check:   "sim TestVotersRejoinAfterOvertakenRestart", breaks: "no agreement after",
	},
	{
		name: "an attempt at a later instance makes an old answer withdraw a restart",
		patches: []patch{{"record/record.go",
			"return !NewLifetime(r.Instance, r.TriedGeneration).Before(l)",
			"return !NewLifetime(r.Tried, r.TriedGeneration).Before(l)"}},
		check: "sim TestDelayedStateWithdrawsNoLaterVote", breaks: "G3",
	},
	{
		name:    "a restart admits a node that a record shows to be removed",
		patches: []patch{{"internal/node/bootstrap.go", "if n.recordShowsRemoval() ||", "if false ||"}},
		check:   "sim TestRestartReadmitsNoRemovedIncarnation", breaks: "G4",
	},
	{
		name:    "a restart keeps a register that a later view has removed",
		patches: []patch{{"internal/bootstrap/next_generation.go", "case f.isOmitted(s.From.Name):", "case false:"}},
		check:   "sim TestRestartReadmitsNoRemovedNonFounder", breaks: "G4",
	},
	{
		name:    "a restart keeps a leader that a view with the same number has removed",
		patches: []patch{{"record/record.go", "r.Epoch >= max(seq, 1) &&", "r.Epoch > seq &&"}},
		check:   "sim TestRestartReadmitsNoRemovedLeader", breaks: "G4",
	},
	{
		name:    "a restart gives a removed founder a free slot",
		patches: []patch{{"internal/bootstrap/next_generation.go", " || f.isOmitted(p.Name)", ""}},
		check:   "sim TestRestartReadmitsNoRemovedIncarnation", breaks: "G4",
	},
	{
		name: "a joining node stays bound to a generation that never began",
		patches: []patch{{"internal/member/state.go",
			"return n.Reg.Accepted.Ballot.Generation() <",
			"return n.Reg.Accepted.Seq != 0 && n.Reg.Accepted.Ballot.Generation() <"}},
		check: "../control/internal/node TestGenerationThatNeverBeganIsGivenUp", breaks: "keeps its promise",
	},
	{
		name:    "a member without a leader never asks for the leader's generation",
		patches: []patch{{"internal/node/join.go", "a.Status == protocol.AnswerMember && n.Place.Votes()", "false && n.Place.Votes()"}},
		check:   "../control/internal/node TestGenerationThatNeverBeganIsGivenUp", breaks: "keeps its promise",
	},
	{
		name:    "a restart does not ask a removed founder for its vote",
		patches: []patch{{"internal/bootstrap/propose.go", "f.isOmitted(p.Name) {", "false {"}},
		check:   "sim TestRestartNeedsRemovedFounder", breaks: "first proposals failed",
	},
	{
		name:    "a removed founder that is still joining proposes itself",
		patches: []patch{{"internal/node/bootstrap.go", "!n.Reg.Serves() || n.Reg.Accepted.Seq != 0 ||", "true ||"}},
		check:   "sim TestRestartReadmitsNoRemovedJoiningNode", breaks: "G4",
	},
	{
		name:    "a seat keeps a failed promise while its host has a leader",
		patches: []patch{{"internal/node/bootstrap.go", " && !n.isPromiseOvertaken(m) {", " {"}},
		check:   "sim TestSeatGivesUpPromiseOfFailedRestart", breaks: "still promises",
	},
	{
		name:    "a joining founder discards its register when any record omits it",
		patches: []patch{{"internal/node/bootstrap.go", "a.Seq != 0 &&", "n.Reg.Serves() &&"}},
		check:   "sim TestNeededJoinerKeepsItsRegister", breaks: "discarded its register",
	},
	{
		name:    "a restart forgets the generations of the groups",
		patches: []patch{{"internal/node/bootstrap.go", "if e.Slot < n.Cfg.FirstVoterSlot() {", "if false {"}},
		check:   "sim TestRestartKeepsGenerationsOfGroups", breaks: "is a member again",
	},
	{
		name:    "a founder keeps an unsent vote until it has a lease, for which it needs a roster",
		patches: []patch{{"internal/node/bootstrap.go", "r.HeartbeatAt != 0 && n.Now.Since(r.HeartbeatAt) < r.Calm()", "r.Leased(n.Now)"}},
		check:   "sim TestUnsentVoteBlocksNoRoster", breaks: "agree",
	},
}

var ignoresReservedRanges = patch{"record/numbers.go", "if r.Reserved.Instance == r.Instance {", "if false {"}

var reusesFirstEpoch = patch{"record/numbers.go",
	"uint64(generation-1)*EpochsPerGeneration",
	"uint64(min(generation-1, 1))*EpochsPerGeneration"}
