package mutants

// distributionMutants disable the rules for bringing each epoch to every node, in order and without message
// loops (G2, G15 to G17).
var distributionMutants = []mutant{
	{
		name: "a leave notice also applies to the node's next incarnation",
		patches: []patch{{"internal/quarantine/departures.go",
			"func(g leaveNotice) bool { return g.name == name })", "func(leaveNotice) bool { return false })"}},
		check: "sim TestCrashSoonAfterRejoinIsNotGraceful", breaks: "reports the leavers",
	},
	{
		name:    "a group that cannot reach the root asks only the contacts for an epoch",
		patches: []patch{{"internal/hierarchy/group_state_requests.go", "w.otherLeader(h), ", ""}},
		check:   "sim TestGroupCutOffFromRootGetsEpochs", breaks: "lacks the epoch of crash 1",
	},
	{
		name: "a restarted daemon publishes an older epoch than its kernel knows",
		patches: []patch{{"internal/hierarchy/group_state_publish.go",
			"d.current.Epoch() < d.known",
			"false"}},
		check: "../control/internal/hierarchy TestNoEarlierEpochAfterRestart", breaks: "shows epoch 7",
	},
	{
		name: "registers of another instance count as evidence about epochs",
		patches: []patch{{"internal/hierarchy/host_state.go",
			"r.State == rules.RegisterMember && r.Instance == instance {",
			"r.State == rules.RegisterMember {"}},
		check: "../control/internal/hierarchy TestEpochsOfOtherInstanceAreIgnored", breaks: "refuted: true",
	},
	{
		name:    "a leader does not learn from heartbeat replies which nodes hold a roster",
		patches: []patch{{"internal/leader/batch.go", "\tad.collectHolders(n)\n", ""}},
		check:   "sim TestSuccessorMessageCount", breaks: "do not agree",
	},
	{
		name:    "the root requests a group's state only directly",
		patches: []patch{{"internal/hierarchy/group_state_requests.go", "if r.Repeats >= bypassRootAfter {", "if false {"}},
		check:   "sim TestCrashIsPublishedDespiteOneCutPath", breaks: "has been dead",
	},
	{
		name:    "a successor asks for its slot only directly",
		patches: []patch{{"internal/hierarchy/forwarding.go", "|| !h.awaitsSlot() {", "|| true {"}},
		check:   "sim TestGroupSurvivesSuccessorWithoutPathToRoot", breaks: "removed",
	},
	{
		name:    "a host with a damaged epoch keeps requesting deltas",
		patches: []patch{{"internal/hierarchy/group_state.go", "delta.Base == base.Digest:", "false:"}},
		check:   "../control/internal/hierarchy TestDamagedBaseIsReplaced", breaks: "form a loop",
	},
	{
		name:    "a forwarded invitation is forwarded again",
		patches: []patch{{"internal/hierarchy/invitations.go", " || m.Version != 0", ""}},
		check:   "../control/internal/hierarchy TestInvitationIsForwardedOnce", breaks: "form a loop",
	},
	{
		name:    "a host forwards its own message",
		patches: []patch{{"internal/hierarchy/forwarding.go", "f.From.RPC == h.cfg.Self.RPC", "false"}},
		check:   "../control/internal/hierarchy TestForwardedMessageEndsAtItsSender", breaks: "form a loop",
	},
}
