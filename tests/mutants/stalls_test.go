package mutants

// These two rules also delay the removals by which some other mutants are noticed, so those mutants break them as well.
var (
	probesWithoutQuorum = patch{"follower.go", "return n.decides(answered, n.reg.Committed.Members)", "return true"}
	oldProbes           = patch{"leader_detect.go", "age := w.sinceQuorumAnswered(n)", "age := time.Duration(0)"}
)

// stalls are the rules by which a network stall removes only unreachable nodes (G12), broken one at a time.
var stalls = []mutant{
	{
		name:    "a leader that is elected again keeps its decision to give up its slot",
		patches: []patch{{"host_represent.go", "case n.leaving && !h.leaving && reg.State != RegisterVacant:", "case false:"}},
		check:   "sim TestReelectedLeaderKeepsItsGroup", breaks: "G12",
	},
	{
		name:    "a deposed leader gives up its slot while it is cut off",
		patches: []patch{{"host_represent.go", "h.now.Since(reg.BeatAt) >= reg.Calm() {", "false {"}},
		check:   "sim TestNetworkStallRemovesNoNode", breaks: "gives up its slot during the stall",
	},
	{
		name:    "a leader proposes a removal while no quorum answers",
		patches: []patch{{"leader_detect.go", " && !l.cutOff", ""}},
		check:   "sim TestNoRemovalIsProposedDuringANetworkStall", breaks: "G12",
	},
	{
		name:    "a group is gone although some of its members were not probed",
		patches: []patch{{"host_knock.go", "k.complete && k.rounds >= k.limit", "k.rounds >= k.limit"}},
		check:   "../control TestOutdatedAddressesCanKeepAGroup", breaks: "not all of its members",
	},
	{
		name:    "a group is not probed until all of its addresses are known",
		patches: []patch{{"host_knock.go", "len(d.known()) == 0", "d == nil || !d.leadTo(g)"}},
		check:   "../control TestOutdatedAddressesCanKeepAGroup", breaks: "a quorum answers",
	},
	{
		name:    "a late notice about the last generation ends a node's part in the next",
		patches: []patch{{"join.go", "max(n.reg.Promised.Generation(), n.join.generation)", "n.reg.Promised.Generation()"}},
		check:   "../control TestLateNoticeSparesTheNextGeneration", breaks: "generation 2: false",
	},
	{
		name:    "probes that no quorum answered are evidence",
		patches: []patch{probesWithoutQuorum},
		check:   "sim TestProbesWithoutQuorumAreNoEvidence", breaks: "G12",
	},
	{
		name:    "a former leader is removed on probes from before a stall",
		patches: []patch{oldProbes},
		check:   "sim TestOldProbesAreNoEvidence", breaks: "G12",
	},
	{
		name:    "the leader of two removes its partner without a witness",
		patches: []patch{{"leader_detect.go", "n.lacksWitness && others.Len() == 1", "false"}},
		check:   "stall-walks", breaks: "G12", seeds: "100",
	},
	{
		name:    "the leader of two removes its partner as soon as a stall ends",
		patches: []patch{{"host_witness.go", "c.missing = h.cfg.Rounds", "c.missing = 1"}},
		check:   "sim TestPairWaitsForALatePort", breaks: "a node was removed",
	},
	{
		name:    "the leader of two has no witness but the root",
		patches: []patch{{"host_witness.go", "	h.out.Knocks = append(h.out.Knocks, c.asked...)\n", ""}},
		check:   "sim TestPairRemovesAsFastAsLargerGroups", breaks: "the partner was the root: true",
	},
	{
		name:    "a stall uses up the time that founders leave for an election",
		patches: []patch{{"found_again.go", "min(f.quiet(n), n.now.Since(e.since))", "f.quiet(n)"}},
		check:   "sim TestLongStallKeepsTheGeneration", breaks: "the top level restarted",
	},
	{
		name:    "a group that was unreachable stays gone",
		patches: []patch{{"host_knock.go", "			h.wakeAt(h.now) // to remove the group\n", "			k.hopeless = true\n"}},
		check:   "../control TestGroupThatAnswersAgainIsKept", breaks: "a quorum answers again",
	},
	{
		name:    "a stall uses up the time that a group has to elect a leader",
		patches: []patch{{"host_knock.go", " || k.rounds >= rules.SuspectAfter(k.limit) {", " {"}},
		check:   "../control TestStallDoesNotUseUpTheTimeToElect", breaks: "soon after its stall",
	},
	{
		name:    "a request from the time of a stall shows that a group has no leader",
		patches: []patch{{"host_knock.go", " && h.now.Since(k.electableSince) >= requestsLagFor", ""}},
		check:   "../control TestDelayedRequestsRemoveNoGroup", breaks: "a request from the time of the stall",
	},
	{
		name:    "the request by which a member joined shows that it lost its register",
		patches: []patch{{"host_knock.go", " && d.incarnation != m.From.Incarnation", ""}},
		check:   "../control TestDelayedRequestsRemoveNoGroup", breaks: "once joined",
	},
	{
		name:    "a group is not probed while its successor is overdue",
		patches: []patch{{"leader_above.go", " && n.now.Since(max(l.adm.since, l.adm.started)) < admitPatience/4", ""}},
		check:   "../control TestOverdueSuccessorLeavesTheGroup", breaks: "although a quorum answers",
	},
	{
		name:    "a leader needs a higher ballot to replace its own dead incarnation",
		patches: []patch{{"leader_above.go", " && !l.reclaims(slot, ballot)", ""}},
		check:   "../control TestLeaderReclaimsItsSlot", breaks: "is refused",
	},
	{
		name:    "a joiner takes heartbeats to its earlier incarnation for its own",
		patches: []patch{{"join.go", "(n.cfg.Level == 0 || n.reg.Accepted.Seq == 0)", "n.cfg.Level == 0"}},
		check:   "../control TestJoinerIgnoresHeartbeatsToItsPredecessor", breaks: "does not ask again",
	},
	{
		name:    "the leader of an earlier generation takes the slot that is meant for the next",
		patches: []patch{{"host_represent.go", "case r.appointedBeyond(h, level):", "case false:"}},
		check:   "../control TestEarlierGenerationGetsNoSlot", breaks: "for generation 2: true",
	},
	{
		name:    "an order that needs the removed founders keeps them out",
		patches: []patch{{"leader_admit.go", "case !l.ordersKept(n, l.view.New):", "case false:"}},
		check:   "../control TestOrderDoesNotKeepFoundersOut", breaks: "still waits",
	},
	{
		name:    "a stall during probation counts as a lossy link",
		patches: []patch{{"leader_admit.go", " || p.probed-p.lastAnswered > probationProbes-probationPasses", ""}},
		check:   "../control TestTranscripts/probation-stall", breaks: "the next are sent in 10s",
	},
}
