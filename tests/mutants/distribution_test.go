package mutants

// distributionMutants disable the rules for distributing new views quickly and with few messages.
var distributionMutants = []mutant{
	{
		name:    "the root derives a state without a leaver from heartbeat replies",
		patches: []patch{{"internal/hierarchy/representative.go", "report.Members = rules.Bitmap{}", ""}},
		check:   "sim TestEveryGroupLearnsOfLeaversWithTheEpoch", breaks: "before it knew that the node left",
	},
	{
		name:    "the last member of a group leaves without informing the root",
		patches: []patch{{"internal/hierarchy/leavers.go", "; !slices.Contains(leavers,", "; true || !slices.Contains(leavers,"}},
		check:   "sim TestGroupThatLeavesAsAWholeIsReported", breaks: "does not know that",
	},
	{
		name:    "leavers that become known after the epoch are not distributed",
		patches: []patch{{"internal/hierarchy/group_state.go", " && d.leaversSent[level] == h.leavers.total", ""}},
		check:   "sim TestLateFarewellReachesEveryNode", breaks: "does not know that",
	},
	{
		name:    "a full state names no leavers",
		patches: []patch{{"internal/hierarchy/leavers.go", "base == nil && holderOf(current, leaver) == nil || ", ""}},
		check:   "sim TestRestartedDaemonLearnsOfLeavers", breaks: "does not know that",
	},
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
		name:    "a group that cannot reach the root searches for a detour in every epoch",
		patches: []patch{{"internal/hierarchy/group_state_requests.go", "return p.detour", `return ""`}},
		check:   "sim TestGroupCutOffFromRootGetsEpochs", breaks: "lacks the epoch of crash 2",
	},
	{
		name:    "the root learns of removals in a group only from heartbeat replies",
		patches: []patch{{"internal/hierarchy/representative.go", "reg.Interval() < protocol.MessageLatency", "reg.Interval() > 0"}},
		check:   "sim TestMemberCrash", breaks: "the view reached all nodes after",
	},
	{
		name: "a restarted daemon publishes an older epoch than its kernel knows",
		patches: []patch{{"internal/hierarchy/group_state_publish.go",
			"if d.published == nil && d.current.Epoch() < d.known {",
			"if false {"}},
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
		name:    "optional group state is distributed while a group waits for its slot",
		patches: []patch{{"internal/hierarchy/group_state.go", "case h.failoverPending():", "case false:"}},
		check:   "sim TestStateDistributionWaitsForSlot", breaks: "distributed while a group waited",
	},
	{
		name:    "the root offers seats while the nodes are still learning of a removal",
		patches: []patch{{"internal/hierarchy/invitations.go", "n.Children().Shrank &&", "false &&"}},
		check:   "sim TestSuccessorMessageCount", breaks: "invite:1",
	},
	{
		name:    "each redirect makes a successor ask again",
		patches: []patch{{"internal/join/join.go", "slices.Contains(j.pending, to) &&", "false &&"}},
		check:   "sim TestSuccessorMessageCount", breaks: "the messages were",
	},
	{
		name:    "a successor asks all known nodes simultaneously",
		patches: []patch{{"internal/join/join.go", "j.Attempts == 1 &&", "false &&"}},
		check:   "../control/internal/join TestAsksContactsFirst", breaks: "request 1 goes to",
	},
	{
		name:    "daemons confirm a roster by message although their kernels confirm it sooner",
		patches: []patch{{"internal/node/join.go", "if !n.RepliesReportRosterInTime() {", "if true {"}},
		check:   "sim TestSuccessorMessageCount", breaks: "the messages were",
	},
	{
		name: "a successor is told to wait, which delays the roster behind that message",
		patches: []patch{{"internal/leader/admit_above.go",
			"!ad.proposer.decided || ad.batch.roster != nil || !ad.proposer.InView().Has(slot)",
			"true"}},
		check: "sim TestSuccessorMessageCount", breaks: "answer:3",
	},
	{
		name:    "a node that was told to wait repeats its request when that peer becomes the root",
		patches: []patch{{"internal/join/join.go", "[]string{rpc}, protocol.RetryInterval", "[]string{rpc}, answerWithin"}},
		check:   "../control/internal/join TestRedirectToKeeperIsNotFollowed", breaks: "asked 2 times",
	},
	{
		name:    "groups send a new root the state that the epoch already contains",
		patches: []patch{{"internal/hierarchy/representative.go", " || c.inEpoch(h, g)", ""}},
		check:   "sim TestMessagesToNewRoot", breaks: "resends old state of its group",
	},
	{
		name:    "a host gets the group state once for each of its slots",
		patches: []patch{{"internal/hierarchy/group_state.go", "n.Config().AppendPeer(to, entry.RPC)", "append(to, entry.RPC)"}},
		check:   "sim TestRootSendsStateOncePerHost", breaks: "want each address once",
	},
	{
		name:    "a leader does not learn from heartbeat replies which nodes hold a roster",
		patches: []patch{{"internal/leader/batch.go", "\tad.collectHolders(n)\n", ""}},
		check:   "sim TestSuccessorMessageCount", breaks: "do not agree",
	},
	{
		name:    "a founder installs no view while its disk is busy",
		patches: []patch{{"internal/node/install.go", "r != nil || n.Joiner.DeferredRoster == nil {", "true {"}},
		check:   "sim TestSlowDiskDelaysNoView", breaks: "waits for its disk",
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
		name: "every forwarded message opens the way back",
		patches: []patch{{"internal/hierarchy/forwarding.go",
			"if f.Kind == protocol.MessageWant ||",
			"if true || f.Kind == protocol.MessageWant ||"}},
		check: "sim TestForwardingEndsAfterRepair", breaks: "after the repair",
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
