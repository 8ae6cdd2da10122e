package mutants

// stallMutants disable the rules for network stalls, which may remove only unreachable nodes (G12).
var stallMutants = []mutant{
	{
		name:    "nodes get no time to return after a stall without a quorum",
		patches: []patch{{"internal/member/away.go", "protocol.ReconnectTime(n.Cfg.FoundWait)", "protocol.ReconnectTime(0)"}},
		check:   "stalls", breaks: "G12", seeds: "300",
	},
	{
		name:    "late nodes block a graceful departure",
		patches: []patch{{"internal/leader/leave_requests.go", "l.stopAwaitingVoters(n)", ""}},
		check:   "sim TestAwaitedNodesBlockNoDeparture", breaks: "could not leave",
	},
	{
		name:    "a group is removed if its former leader returns first",
		patches: []patch{{"internal/leader/child_leaders.go", " || n.Now.Before(n.Away.ReturnBy)", ""}},
		check:   "sim TestGroupStaysIfItsPortsReturnOneByOne", breaks: "live nodes were removed",
	},
	{
		name:    "a new root awaits the nodes that have returned under its predecessor",
		patches: []patch{{"internal/leader/away.go", "missing.Minus(n.Reg.Heard)", "missing.Or(n.Reg.Heard)"}},
		check:   "sim TestWaitEndsForNodesThatHaveReturned", breaks: "do not agree",
	},
	{
		name:    "a deposed leader claims its group's slot under the ballot of a failed candidacy",
		patches: []patch{claimsPromisedBallot},
		check:   "../control/internal/hierarchy TestFormerLeaderClaimsNoFailedBallot", breaks: "claims the slot under",
	},
	{
		name: "a reelected leader keeps its decision to release its slot",
		patches: []patch{{"internal/handover/representative.go",
			"n.Leaving && !leaving",
			"false"}},
		check: "sim TestReelectedLeaderKeepsItsGroup", breaks: "G12",
	},
	{
		name:    "a deposed leader releases its slot while it is cut off",
		patches: []patch{{"internal/handover/representative.go", "now.Since(reg.HeartbeatAt) >= reg.Calm() {", "false {"}},
		check:   "sim TestNetworkStallRemovesNoNode", breaks: "gives up its slot during the stall",
	},
	{
		name:    "a leader proposes a removal while no quorum answers",
		patches: []patch{{"rules/sweep.go", "s.Witnessed = s.Over == 0 ||", "s.Witnessed = !quorate ||"}},
		check:   "sim TestNoRemovalIsProposedDuringANetworkStall", breaks: "G12",
	},
	{
		name:    "a group is removed although some of its members were not probed",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", "p.complete && p.rounds >= p.limit", "p.rounds >= p.limit"}},
		check:   "../control/internal/hierarchy TestOutdatedAddressesCanKeepAGroup", breaks: "not all of its members",
	},
	{
		name:    "a group is not probed until all of its addresses are known",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", "g == nil {\n\t\treturn k", "g == nil || d == nil || !d.covers(g) {\n\t\treturn k"}},
		check:   "../control/internal/hierarchy TestOutdatedAddressesCanKeepAGroup", breaks: "a quorum answers",
	},
	{
		name:    "a late notice about the previous generation removes a node from the next",
		patches: []patch{{"internal/node/join.go", "generation = n.Reg.Promised.Generation()", "generation = n.Reg.Accepted.Ballot.Generation()"}},
		check:   "../control/internal/node TestLateNoticeSparesTheNextGeneration", breaks: "generation 2: false",
	},
	{
		name:    "probes that no quorum answered are evidence",
		patches: []patch{probesWithoutQuorum},
		check:   "sim TestProbesWithoutQuorumAreNoEvidence", breaks: "G12",
	},
	{
		name:    "a former leader is removed because of probes from before a stall",
		patches: []patch{oldProbes},
		check:   "sim TestOldProbesAreNoEvidence", breaks: "G12",
	},
	{
		name:    "the leader of a pair removes its partner without a witness",
		patches: []patch{{"internal/leader/detect.go", "n.LacksWitness && others.Len() == 1", "false"}},
		check:   "stall-walks", breaks: "G12", seeds: "100",
	},
	{
		name:    "the leader of a pair removes its partner as soon as a stall ends",
		patches: []patch{{"internal/hierarchy/witness.go", "c.missing = h.cfg.Rounds", "c.missing = 1"}},
		check:   "sim TestPairWaitsForALatePort", breaks: "a node was removed",
	},
	{
		name:    "the leader of a pair takes any contact as its witness",
		patches: []patch{{"internal/hierarchy/witness.go", "n.Hints()", "h.cfg.Contacts"}},
		check:   "sim TestLeaderOfPairIsNotItsOwnWitness", breaks: "G12",
	},
	{
		name:    "the leader of a pair has no witness except the root",
		patches: []patch{{"internal/hierarchy/witness.go", "	h.out.TCPProbes = append(h.out.TCPProbes, c.asked...)\n", ""}},
		check:   "sim TestPairRemovesAsFastAsLargerGroups", breaks: "the partner was the root: true",
	},
	{
		name:    "a stall uses up the time that founders leave for an election",
		patches: []patch{{"internal/bootstrap/next_generation.go", "min(f.quietTime(n), n.Now().Since(e.since))", "f.quietTime(n)"}},
		check:   "sim TestLongStallKeepsTheGeneration", breaks: "the top level restarted",
	},
	{
		name:    "a group that was unreachable is removed although it answers again",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", "if d.rpc == rpc && ", "if k.rounds < k.limit && d.rpc == rpc && "}},
		check:   "../control/internal/hierarchy TestGroupThatAnswersAgainIsKept", breaks: "a quorum answers again",
	},
	{
		name:    "a stall uses up the time that a group has to elect a leader",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", " || p.rounds >= rules.SuspectAfter(p.limit) {", " {"}},
		check:   "../control/internal/hierarchy TestStallDoesNotUseUpTheTimeToElect", breaks: "soon after its stall",
	},
	{
		name: "a group is not probed while its successor is overdue",
		patches: []patch{{"internal/leader/admit_above.go",
			" && n.Now.Since(max(ad.batch.since, ad.batch.startedAt)) < protocol.JoinerTimeout/4",
			""}},
		check: "../control/internal/hierarchy TestOverdueSuccessorLeavesTheGroup", breaks: "although a quorum answers",
	},
	{
		name:    "a leader needs a higher ballot to replace its own dead incarnation",
		patches: []patch{{"internal/handover/slot.go", " && !s.mayReclaim(ballot)", ""}},
		check:   "../control/internal/leader TestLeaderReclaimsItsSlot", breaks: "is refused",
	},
	{
		name:    "a joining node mistakes heartbeats to its earlier incarnation for its own",
		patches: []patch{{"internal/member/state.go", "(n.Cfg.Level == 0 || n.Reg.Accepted.Seq == 0)", "n.Cfg.Level == 0"}},
		check:   "../control/internal/node TestJoinerIgnoresHeartbeatsToItsPredecessor", breaks: "does not ask again",
	},
	{
		name:    "the leader of an earlier generation takes the slot that is meant for the next",
		patches: []patch{{"internal/handover/representative.go", "assignedBallot(n).Generation() > ballot.Generation()", "false"}},
		check:   "../control/internal/hierarchy TestEarlierGenerationGetsNoSlot", breaks: "for generation 2: true",
	},
	{
		name:    "a VM command that needs the removed founders keeps them from rejoining",
		patches: []patch{{"internal/leader/batch.go", "case !ad.isDurable(n, ad.proposer.view.New):", "case false:"}},
		check:   "../control/internal/leader TestVMRequestDoesNotBlockFounders", breaks: "still waits",
	},
	{
		name:    "a delayed roster of an earlier generation makes a member discard its register",
		patches: []patch{{"internal/node/join.go", "if m.Version != 0 && m.Version < uint64(c.Ballot.Generation()) {", "if false {"}},
		check:   "../control/internal/node TestRosterOfEarlierGenerationIsIgnored", breaks: "outdates",
	},
	{
		name:    "a group that the root cannot probe gets no time to elect a leader",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", "p.complete && p.rounds >= p.limit", "p.rounds >= p.limit"}},
		check:   "../control/internal/hierarchy TestUnprobedGroupGetsTimeToElect", breaks: "without its addresses",
	},
	{
		name:    "a group whose state the root lacks gets no time to elect a leader",
		patches: []patch{{"internal/handover/slot.go", "viewUnknown :=", "viewUnknown := false &&"}},
		check:   "../control/internal/hierarchy TestUnprobedGroupGetsTimeToElect", breaks: "without its state",
	},
	{
		name: "a group whose state the root lacks is removed when its representative retires",
		patches: []patch{{"internal/leader/child_leaders.go",
			"if !handover.MayHaveSuccessor(n, s) ||", "if g := n.Children.At(s); g == nil || g.Len() <= 1 ||"}},
		check: "../control/internal/leader TestRetiredSlotIsKeptWhileStateIsUnknown", breaks: "keeps the slot: false",
	},
	{
		name:    "a node obeys a notice of removal for its previous incarnation",
		patches: []patch{{"internal/node/join.go", "m.Removed != 0 && m.Removed != n.Reg.Incarnation", "false"}},
		check:   "sim TestDelayedNoticeRemovesNoLaterIncarnation", breaks: "was removed after a stall",
	},
	{
		name:    "the leader of a pair overlooks a stall that has just ended",
		patches: []patch{{"internal/hierarchy/witness.go", "return rules.SuspectAfter(h.cfg.Rounds)", "return 1"}},
		check:   "../control/internal/hierarchy TestPairNoticesStallThatHasJustEnded", breaks: "needs 1 rounds",
	},
	{
		name:    "a replaced root keeps the epoch that it proposed to itself",
		patches: []patch{{"internal/hierarchy/interrupted_epoch.go", "== g && !leads {", "== g && false {"}},
		check:   "sim TestStallDuringVoteLosesNoEpoch", breaks: "no valid view",
	},
	{
		name:    "a root forgets the epoch that it proposed when its term ends",
		patches: []patch{{"internal/hierarchy/group_state.go", "d.completeProposal(h)", ""}},
		check:   "sim TestStallDuringVoteLosesNoEpoch/member/crash/none/0", breaks: "no valid view",
	},
	{
		name:    "a redirected node blames a duplicate cluster",
		patches: []patch{{"internal/node/join.go", "|| a.Leader == n.Cfg.Self.RPC {", "|| true {"}},
		check:   "sim TestRedirectedNodeBlamesNoOtherCluster", breaks: "G1",
	},
}

// These patches disable two rules that also delay the removals by which some other mutants are detected. Those mutants
// therefore apply them too.
var (
	probesWithoutQuorum = patch{
		"internal/election/follower.go",
		"return n.IsQuorum(answered, n.Reg.Accepted.New) && n.IsQuorum(answered, n.Reg.Accepted.Old)", "return true",
	}
	oldProbes = patch{"internal/leader/detect.go", "age := w.SinceQuorumAnswered(n)", "age := time.Duration(0)"}
)

var (
	claimsPromisedBallot = patch{
		"internal/hierarchy/host_state.go", "[0].Accepted.Ballot, 1)", "[0].Promised, 1)",
	}
	keepsAskingForSlot = patch{"internal/handover/representative.go", "joining && assignedBallot(n).Term() == 0", "joining"}
	asksWithoutLeading = patch{"internal/node/join.go", "Ask(n.State, !n.LeadsBelow)", "Ask(n.State, false)"}
)
