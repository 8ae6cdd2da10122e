package mutants

// joinMutants disable the rules for joining, leaving and distributing rosters.
var joinMutants = []mutant{
	{
		name: "a member requests a missing roster only from the leader",
		patches: []patch{{"internal/join/fetch_roster.go",
			"if to := l[j.turn%len(l)]; to != leader {",
			"if to := l[j.turn%len(l)]; leader == \"\" {"}},
		check: "../control TestTranscripts/roster-of-dead-leader", breaks: "-n1: leader;",
	},
	{
		name:    "only the exact roster of a decided view can supply the names of its members",
		patches: []patch{{"internal/member/rosters.go", "r == nil && i < len(n.Rosters)", "r == nil && i < 0"}},
		check:   "../control/internal/node TestRosterWithSameDigestNamesMembers", breaks: "want the held roster",
	},
	{
		name:    "members vote for a join only after their daemons hold the roster",
		patches: []patch{{"rules/register.go", "holds || r.staysIn(f)", "holds"}},
		check:   "sim TestGroupOfStoppedRootMakesProgress", breaks: "has not rejoined after",
	},
	{
		name: "a leader admits joining nodes that may be gone",
		patches: []patch{{"internal/leader/batch.go",
			"\tcase alive == ready, b.probeRounds == maxJoinerProbes && over:\n",
			"\tcase true:\n\t\talive = ready\n"}},
		check: "../control/internal/leader TestDeadJoinersAreLeftOut", breaks: "after 8s the leader proposes",
	},
	{
		name:    "old answers of joining nodes count while other joining nodes are checked",
		patches: []patch{{"internal/leader/batch.go", "\t\tsince = min(since, b.probedAt)\n", "\t\tsince = 0\n"}},
		check:   "../control TestTranscripts/joiners-reboot-during-probe", breaks: "proposes view 2 {n0 n1",
	},
	{
		name:    "a single check of the joining nodes counts regardless of its age",
		patches: []patch{{"internal/leader/batch.go", "\tif b.probeRounds == maxJoinerProbes {", "\tif b.probeRounds > 0 {"}},
		check:   "../control TestTranscripts/joiners-reboot-after-probe", breaks: "lost: no quorum answered",
	},
	{
		name: "a founder that is the only contact does not ask the nodes that its seat knows",
		patches: []patch{
			{"internal/hierarchy/leaderless_groups.go", "if to := h.leaderAbove(); to != \"\" {", "if to := h.leaderAbove(); to == \".\" {"},
			{"internal/join/join.go", "n.Record.Voters, n.TopVoters", "n.Record.Voters"},
		},
		check: "../control/internal/join TestKnownDaemonsIncludeTopVoters", breaks: "want the top-level voter b",
	},
	{
		name:    "a leader's daemon that starts without rosters leaves its heartbeats running",
		patches: []patch{{"internal/node/node.go", "default: // The first view", "case n.Reg.State == rules.RegisterJoining: // The first view"}},
		check:   "sim TestRecoveryIfNoDaemonHasTheRoster", breaks: "do not agree",
	},
	{
		name:    "a daemon that starts without rosters fetches none above level 0",
		patches: []patch{{"internal/node/election.go", " || len(n.Rosters) == 0 {", " {"}},
		check:   "sim TestRecoveryIfNoDaemonHasTheRoster", breaks: "do not agree",
	},
	{
		name:    "a node without a disk asks only the contacts",
		patches: []patch{{"internal/join/join.go", "j.pending = j.withSearch(n, j.pending)", ""}},
		check:   "sim TestDisklessNodesRejoinWhileFoundersAreOff", breaks: "do not agree",
	},
	{
		name:    "a relay searches no faster than a single node",
		patches: []patch{{"internal/join/search.go", "count = searchesPerRelay", "count = 1"}},
		check:   "../control/internal/join TestRelaySearchesThreeNodesAtATime", breaks: "the search asks",
	},
	{
		name:    "waiting nodes search each other without a pause",
		patches: []patch{{"internal/join/search.go", "max(unansweredAt, j.searchAgainAt)", "unansweredAt"}},
		check:   "sim TestWaitingNodesSearchSlowly", breaks: "sent each other",
	},
	{
		name:    "a node follows redirects immediately and without limit",
		patches: []patch{{"internal/join/join.go", "j.hops < protocol.MaxRedirects", "j.hops >= 0"}},
		check:   "../control/internal/node TestRedirectsAreLimited", breaks: "redirects in a row, want",
	},
	{
		name: "newer rosters evict the roster of the current view",
		patches: []patch{
			{"internal/member/rosters.go", "	keep(true) // The rosters of the current views have priority, however old they are.\n", ""},
			{"internal/member/rosters.go", "if inUse == needed && ", "if "},
			{"internal/member/rosters.go", "\t\t\tinUse := o.Hash == n.Reg.Accepted.Roster || o.Hash == n.Reg.Committed.Roster\n", ""},
		},
		check: "../control/internal/member TestRosterOfAcceptedViewIsKept", breaks: "the roster of the accepted view was dropped",
	},
	{
		name:    "a removed node is no longer notified once the next view is proposed",
		patches: []patch{{"rules/round.go", "to.Or(t.Parted)", "to.Or(t.Old)"}},
		check:   "../control/rules TestRemovedNodesGetHeartbeats", breaks: "addressed to the removed node = false, want true",
	},
	{
		name: "the last member leaves before it has notified the nodes that it removed",
		patches: []patch{{"internal/leader/transfer.go",
			"case n.Tally.Round < l.proposer.notifyUntil && !l.proposer.recentlyRemoved.Empty():",
			"case false:"}},
		check: "sim TestLastMemberAnnouncesRemovalBeforeLeaving", breaks: "timed out waiting until both nodes have left",
	},
	{
		name: "a readmitted node obeys an old notice of its removal",
		patches: []patch{{"internal/node/join.go",
			"return n.Now.Since(cmp.Or(n.LastAcknowledgedAt(), n.Since)) >= n.MembershipDoubtAfter()",
			"return true"}},
		check: "../control/internal/node TestLateRemovalNoticeIsIgnored", breaks: "the last heartbeat was 0s ago; the node stays: false",
	},
	{
		name:    "a node outside the group does not share its roster",
		patches: []patch{{"internal/node/rosters.go", "m.Instance == n.Record.Instance || len(r.Virtual) > 0", "false"}},
		check:   "../control/internal/node TestRemovedNodeSuppliesRoster", breaks: "asked for a roster of instance 4, the node supplied it: false",
	},
	{
		name:    "a leader that inherits a pending view reports its anchor as the voters of the previous epoch",
		patches: []patch{{"internal/leader/rosters.go", "case ad.proposer.before.Seq == 0 &&", "case false &&"}},
		check:   "../control/internal/node TestRosterMessageNamesVotersOfItsEpoch", breaks: "the message names voters",
	},
	{
		name:    "a joining node mistakes multicast heartbeats for a sign that the leader knows it",
		patches: []patch{{"internal/member/state.go", "(n.Cfg.Level == 0 || n.Reg.Accepted.Seq == 0)", "n.Cfg.Level > 0 && n.Reg.Accepted.Seq == 0"}},
		check:   "../control/internal/node TestJoiningNodeAsksAgainDespiteHeartbeats", breaks: "has not asked again",
	},
	{
		name:    "a duplicate notice of removal makes a node give up its next slot too",
		patches: []patch{{"internal/node/join.go", "cmp.Or(n.LastAcknowledgedAt(), n.Since)", "n.Reg.HeartbeatAt"}},
		check:   "../control/internal/node TestDuplicateRemovalNoticeIsIgnored", breaks: "has had its slot for 0s; it stays: false",
	},
	{
		name:    "a delayed join request brings back a removed incarnation",
		patches: []patch{{"internal/leader/admit.go", "case !ad.batch.isPending(&m.From) && !ad.isRecent(m):", "case false:"}},
		check:   "../control/internal/leader TestRemovedIncarnationDoesNotReturn", breaks: "G4",
	},
	{
		name:    "a removed member mistakes heartbeats that it cannot accept for a sign that the leader knows it",
		patches: []patch{{"internal/member/state.go", "cmp.Or(n.UnacceptedSince, n.Reg.HeartbeatAt)", "cmp.Or(n.Reg.HeartbeatAt)"}},
		check:   "../control/internal/node TestMemberThatCannotAcceptAsksWhetherItWasRemoved", breaks: "the node asked after 0s",
	},
	{
		name:    "a voter of the anchor never gets the roster that it needs to vote",
		patches: []patch{{"internal/leader/rosters.go", ".Or(ad.proposer.anchorVoters(n))", ""}},
		check:   "../control/internal/leader TestAnchorVoterGetsRoster", breaks: "the roster is sent: false",
	},
	{
		name:    "a leader asks only the first seven addresses for its slot",
		patches: []patch{{"internal/join/join.go", "others > 0 &&", "false &&"}},
		check:   "../control/internal/join TestLeaderAsksEveryContactForItsSlot", breaks: "never asks",
	},
	{
		name:    "each redirect restarts a leader's search for the root",
		patches: []patch{{"internal/join/join.go", "j.broadcasts++", "j.broadcasts = j.Attempts"}},
		check:   "../control/internal/join TestRedirectedLeaderAsksEveryContact", breaks: "never asks",
	},
	{
		name:    "a roster without the joining node cancels its admission",
		patches: []patch{{"internal/node/join.go", "RegisterJoining && !mine:", "RegisterJoining && !mine: n.handleRemoval(\"\")"}},
		check:   "../control/internal/node TestJoinerGivesUpOnlyIfSlotIsReassigned", breaks: "is still joining: false, want true",
	},
	{
		name:    "a leader omits joining nodes while confirmations still arrive",
		patches: []patch{{"internal/leader/batch.go", "ad.timeoutStart(n).Add(timeout)", "b.startedAt.Add(timeout)"}},
		check:   "sim TestSlowJoinersShareOneView", breaks: "the first view admits",
	},
	{
		name:    "a rebooted founder queries a whole running group",
		patches: []patch{{"internal/bootstrap/answers.go", "min(len(targets), fewTargets)", "len(targets)"}},
		check:   "sim TestFounderThatMissesTheLeaderQueriesFewVoters", breaks: "queries in",
	},
	{
		name:    "a returning member waits behind slow joining nodes",
		patches: []patch{{"internal/leader/batch.go", " || b.queuesFormerMember()", ""}},
		check:   "sim TestMemberOfLargeGroupReturnsWithinGracePeriod", breaks: "grace period",
	},
	{
		name:    "a returning member waits together with slow joining nodes",
		patches: []patch{{"internal/leader/batch.go", "b.readmits || ", ""}},
		check:   "sim TestReturningMemberSharesNoLongWait", breaks: "want one timeout",
	},
	{
		name:    "a founder that has left suspends the search",
		patches: []patch{{"internal/join/search.go", "!= awaiting.FounderLeft", "!= awaiting.Join"}},
		check:   "sim TestNodeRejoinsAfterAllFoundersHaveLeft", breaks: "do not agree",
	},
}
