package mutants

// detectionMutants disable the rules for failure detection, which remove a node only on evidence (G5 to G7).
var detectionMutants = []mutant{
	{
		name: "heartbeat replies from the wrong incarnation count as signs of life",
		patches: []patch{{"rules/tally.go",
			"	if f.Reply.Incarnation != m.Expected {\n		return Outcome{Reason: ReasonStranger}\n	}\n	byRail",
			"	byRail"}},
		check: "sim TestOldSlotHolderDoesNotMaskCrash", breaks: "timed out waiting until the new holder is removed",
	},
	{
		name:    "rounds after the last quorum count as missed",
		patches: []patch{{"rules/sweep.go", "s.Over &^ LastRounds(t.Round-s.QuorumAt)", "s.Over"}},
		check:   "../control/rules TestSilenceNeedsWitnesses", breaks: "with witnesses",
	},
	{
		name:    "a member that the old leader reported fails although it answered the candidate",
		patches: []patch{{"internal/member/succession.go", "h.ReplyAt == 0 && h.AnswerAt <= n.Reg.HeartbeatAt", "h != nil"}},
		check:   "../control/internal/leader TestAnswerClearsAccusation", breaks: "at the election",
	},
	{
		name: "a member that the old leader reported stays failed although it answers the new leader",
		patches: []patch{{"internal/leader/detect.go",
			"\tif l.proposer.hasHeardFrom(n, slot) {\n\t\tl.failures.missedBefore[slot] = 0",
			"\tif l.proposer.hasHeardFrom(n, slot) && !l.failures.accused.Has(slot) {\n\t\tl.failures.missedBefore[slot] = 0"}},
		check: "../control/internal/leader TestAnswerClearsAccusation", breaks: "after the reply",
	},
	{
		name: "a resigning leader reports members that missed fewer than k rounds",
		patches: []patch{{"rules/resign.go",
			"	doubtful := s.Suspects.Minus(s.Accused)",
			"	s.Accused = s.Suspects\n	doubtful := s.Suspects.Minus(s.Accused)"}},
		check: "sim", breaks: "G5", from: "200", seeds: "2000",
	},
	{
		name:    "a leader sends no heartbeat retries",
		patches: []patch{{"rules/retry.go", "rotation(a.Doubtful, heartbeat.Round, maxRetriedPerRound)", "Bitmap{}"}},
		check:   "sim TestOneWayCuts", breaks: "has no valid view",
	},
	{
		name:    "a leader stops relaying heartbeats to a member that answers only indirectly",
		patches: []patch{{"rules/round.go", "s.Doubtful.Or(t.Relayed).And(t.New)", "s.Doubtful.And(t.New)"}},
		check:   "sim TestOneWayCuts", breaks: "has no valid view",
	},
	{
		name:    "a leader removes silent members without witnesses",
		patches: []patch{{"internal/leader/detect.go", " || !sweep.Judged.Has(s)", ""}},
		check:   "sim TestLeaderWithLossyLinkRemovesNoMember", breaks: "although the faulty link belongs to slot 0",
	},
	{
		name:    "a quorum in the last round is enough to witness a member's silence",
		patches: []patch{{"rules/sweep.go", "newestRounds(s.Over, max(k, 1))", "newestRounds(s.Over, 1)"}},
		check:   "sim TestRoundsWithoutQuorumAreNoEvidenceAgainstHalf", breaks: "G12",
	},
	{
		name:    "followers probe only directly",
		patches: []patch{{"internal/election/follower.go", "\t\tf.probeIndirectly(n, others, probe)\n", ""}},
		check:   "sim TestSuccessorProbesOldLeaderIndirectly", breaks: "removals [{",
	},
	{
		name: "the kernel removes a stale member whose daemon has resumed",
		patches: []patch{{"rules/operation.go",
			"<= c.Heartbeats.GraceNS {",
			"<= c.Heartbeats.GraceNS && c.Kind == 0 {"}},
		check: "../control/rules TestHeartbeatOperationIgnoredIfDaemonReturned", breaks: "daemon silent for 2000 ms: command ignored = false",
	},
	{
		name: "a late join request of an earlier incarnation removes a member",
		patches: []patch{{"internal/leader/reboot.go",
			"m.Inquiry != (protocol.Inquiry{}) && m.Inquiry == q.Inquiry && q.incarnation == entry.Incarnation",
			"q.At >= 0"}},
		check: "sim TestLateJoinRequestRemovesNoNode", breaks: "G5",
	},
	{
		name: "missed probes from two separate silences are added up",
		patches: []patch{{"internal/election/follower.go",
			"if !f.Active || f.Since != n.Reg.HeartbeatAt {",
			"if !f.Active || f.Leader != n.Reg.Leader() {"}},
		check: "sim TestProbesOfEarlierSilenceAreNoEvidence", breaks: "G5",
	},
	{
		name: "a probe counts from when it was decided instead of when it was sent",
		patches: []patch{{"internal/election/follower.go",
			"f.Rounds[0].sentAt, f.sendPending = max(f.Rounds[0].sentAt, at), false",
			"f.sendPending = false"}, probesWithoutQuorum, oldProbes},
		check: "sim TestProbesCountFromSendTime", breaks: "although n00 answers",
	},
	{
		name:    "a failed member is removed although it answered before the proposal",
		patches: []patch{{"internal/leader/failures.go", "\tf.failed = f.failed.And(silent.Or(f.rebooted))\n", "\t_ = silent\n"}},
		check:   "../control/internal/leader TestLateReplyClearsFailure", breaks: "the member has failed: true, want false",
	},
	{
		name: "a failed member that is still in doubt is removed although it answered a recent round",
		patches: []patch{{"internal/leader/failures.go",
			"f.failed.And(silent.Or(f.rebooted))",
			"f.failed.And(silent.Or(f.suspects).Or(f.rebooted))"}},
		check: "../control/internal/leader TestLateReplyClearsFailure", breaks: "the first of the last k rounds: the member has failed: true",
	},
	{
		name:    "the kernel removes a member that has answered a probe since the daemon decided",
		patches: []patch{{"rules/operation.go", "c.Since.Before(h.AnswerAt) || ", ""}},
		check:   "../control/rules TestHeartbeatOperationIgnoredIfMemberReplied", breaks: "answered a probe after the decision: asks",
	},
	{
		name:    "the tally forgets the replies to a prepare when the next phase starts",
		patches: []patch{{"rules/operation.go", "		if sameBallot {\n", "		if false {\n"}},
		check:   "../control/rules TestAskCommandResetsTally", breaks: "another phase: remembers",
	},
	{
		name:    "a ping carries an instance number",
		patches: []patch{{"rules/ping.go", "Flags: FlagPing, Cluster: cluster,", "Flags: FlagPing, Instance: 2, Cluster: cluster,"}},
		check:   "../control/rules TestPingIsHarmless", breaks: "a register that does not know pings reacts",
	},
	{
		name:    "a dead member stays while all links lose frames",
		patches: []patch{{"rules/sweep.go", "s.Witnessed || quorate &&", "s.Witnessed || false &&"}},
		check:   "../control/rules TestLongSilenceNeedsNoWitnesses", breaks: "after 64 rounds",
	},
	{
		name:    "a removal does not tell the tally which members are stale",
		patches: []patch{{"internal/leader/remove.go", "removedAsStale = out.And(stale)", "removedAsStale = out.Minus(stale)"}},
		check:   "../control/internal/leader TestRemovalNamesStaleMembers", breaks: "want slot 3 removed as stale",
	},
	{
		name:    "the kernel does not resign while rounds are uneven",
		patches: []patch{{"rules/resign.go", " || t.Round-t.Attended >= history", ""}},
		check:   "sim TestLeaderResignsDespiteUnevenRounds", breaks: "does not resign",
	},
	{
		name:    "a decided view ends the time in which a founder may set up its register",
		patches: []patch{{"internal/leader/proposer.go", "p.newcomers.And(p.view.New)", "p.newcomers.Minus(p.view.New)"}},
		check:   "../control/internal/leader TestOnlyNewcomersAreWaitedFor", breaks: "the failed members are",
	},
}
