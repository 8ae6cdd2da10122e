package mutants

// kept are rules that came of a failure which a simulator or an explorer found, each undone: the stored
// run that failed does so again, or seeds find another like it, or the story or test fails that was written
// for it. Rules that came so and are in the table of mutants are not repeated.
var kept = []mutant{
	{
		name:    "missed probes from two separate silences are added up",
		patches: []patch{{"internal/consensus/follower.go", "if !w.Active || w.Since != n.Reg.BeatAt {", "if !w.Active || w.Leader != n.Reg.Leader() {"}},
		check:   "sim TestProbesOfEarlierSilenceAreNoEvidence", breaks: "G5",
	},
	{
		name:    "a probe counts from when it was decided instead of when it was sent",
		patches: []patch{{"internal/consensus/follower.go", "w.Rounds[0].left, w.leaving = max(w.Rounds[0].left, at), false", "w.leaving = false"}, probesWithoutQuorum, oldProbes},
		check:   "sim TestProbesCountFromSendTime", breaks: "although n00 answers",
	},
	{
		name: "the first view omits a founder whose vote was late",
		patches: []patch{{"internal/node/bootstrap.go",
			"		members.Set(roster.Seats[i].Slot)\n",
			"\t\tfor _, name := range n.Founder.Votes {\nif name == roster.Seats[i].Name {\nmembers.Set(roster.Seats[i].Slot)\n}\n}\n"}},
		check: "../control TestTranscripts/found-late-vote", breaks: "founds instance 2 with n0 n2",
	},
	{
		name: "a founder proposes an instance that the reachable founders cannot bootstrap",
		patches: []patch{{"internal/bootstrap/bootstrap.go",
			" && f.Suffices(n, known, func(name string) bool { return f.mayVote(n, name, fresh) })",
			""}},
		check: "../control TestTranscripts/founders-cut-off", breaks: "view 4 of instance 2",
	},
	{
		name:    "a bootstrap vote hides the previous instance",
		patches: []patch{{"internal/record/record.go", "	if r.Instance > abandoned && !r.Closed {\n", "	if r.Instance > abandoned && !r.Closed && len(r.Votes) == 0 {\n"}},
		check:   "../control/internal/node TestRestIsNoQuorum", breaks: "proposed \"abc\": the votes of ab suffice: true",
	},
	{
		name:    "the round count of a decision includes rounds that were sent after its votes",
		patches: []patch{{"rules/tally.go", "t.Quorate = max(t.Latest, 1)", "t.Quorate = max(t.Round, 1)"}},
		check:   "../control/rules TestQuorateIsRoundOfDecidingVotes", breaks: "a later round was sent meanwhile: quorate",
	},
	{
		name:    "members that promised another ballot count toward the leader's quorum",
		patches: []patch{{"rules/sweep.go", "h.Strayed == 0 && h.Aligned", "h.Aligned"}},
		check:   "sim TestRefusedLeaderStopsHeartbeats", breaks: "was not elected",
	},
	{
		name:    "a member requests a missing roster only from the leader",
		patches: []patch{{"internal/join/fetch_roster.go", "if to := l[j.turn%len(l)]; to != leader {", "if to := l[j.turn%len(l)]; leader == \"\" {"}},
		check:   "../control TestTranscripts/roster-of-the-dead", breaks: "+n1: deputy, awaits heartbeats from a leader",
	},
	{
		name:    "a leader that most members do not answer transfers the leadership before it may remove them",
		patches: []patch{{"internal/leader/detect.go", "n.Now.Since(max(l.Proposer.ElectedAt, l.Proposer.NoRemovalUntil))", "n.Now.Since(l.Proposer.ElectedAt)"}},
		check:   "../control/internal/leader TestOwnLink", breaks: "hands over: true",
	},
	{
		name:    "a new leader completes an inherited removal immediately after a leadership transfer",
		patches: []patch{{"internal/node/election.go", "!known && c.RevivesRemoval(&a)", "false"}},
		check:   "../control/internal/node TestRevivedRemovalWaits", breaks: "proposed: waits false",
	},
	{
		name: "the kernel removes a member that has answered a heartbeat since the daemon decided",
		patches: []patch{{"rules/command.go",
			"c.Since.Before(h.EchoAt) || c.Since.Before(h.AnswerAt)",
			"h.EchoAt == 1"}},
		check: "stored", breaks: "G4", run: "reply-before-command.json",
	},
	{
		name:    "a leaving founder transfers the leadership of a view that no member knows",
		patches: []patch{{"internal/node/bootstrap.go", "n.handOverAt = n.Now.Add(2 * protocol.JoinRetryInterval)", "n.handOverAt = n.Now"}},
		check:   "stored", breaks: "liveness", run: "leaving-founder-bootstraps.json",
	},
	{
		name:    "a group is re-formed with incarnations that its members were told to discard",
		patches: []patch{{"internal/hierarchy/leaderless_groups.go", " && oldest <= s.Ballot.Generation()", ""}},
		check:   "stored", breaks: "G12", run: "discarded-incarnation.json",
	},
	{
		name:    "a deposed leader claims its group's slot under the ballot of a failed candidacy",
		patches: []patch{{"internal/hierarchy/nodes.go", "[rules.SeatAt(level-1)].Accepted.Ballot, 1)", "[rules.SeatAt(level-1)].Promised, 1)"}},
		check:   "stored", breaks: "G12", run: "claim-without-election.json",
	},
	{
		name:    "a daemon keeps leading an instance that its predecessor closed",
		patches: []patch{{"internal/node/node.go", "if n.Cfg.IsFounder() && n.Record.Closed && n.Record.Instance == n.Reg.Instance {", "if false {"}},
		check:   "stored", breaks: "G9", run: "daemon-dies-leaving.json",
	},
	{
		name:    "only the exact roster of a decided view can supply the names of its members",
		patches: []patch{{"internal/node/rosters.go", "r == nil && i < len(n.Rosters)", "r == nil && i < 0"}},
		check:   "../control/internal/node TestRosterNamesMembers", breaks: "its names are those of",
	},
	{
		name:    "members vote for a join only after their daemons hold the roster",
		patches: []patch{{"rules/register.go", "holds || r.staysIn(f)", "holds"}},
		check:   "sim TestGroupOfStoppedRootMakesProgress", breaks: "has not rejoined after",
	},
	{
		name:    "a member votes for a later view without its roster, which may have reassigned its slot",
		patches: []patch{{"rules/register.go", "r.Committed.Seq+1 == f.Ask.Seq", "r.Committed.Seq < f.Ask.Seq"}},
		check:   "../control/rules TestRegisterHandlesHeartbeats", breaks: "later view in which the slot may be reassigned",
	},
	{
		name:    "no node tells the root that a group has a new leader",
		patches: []patch{{"internal/node/child_groups.go", "n.Reg.Below.Seq < told.Seq || n.Reg.Below.Group != told.Group", "false"}},
		check:   "sim TestGroupOfStoppedRootMakesProgress", breaks: "the view arrived after",
	},
	{
		name:    "a failed member is removed although it answered before the proposal",
		patches: []patch{{"internal/consensus/failures.go", "\tt.Failed = t.Failed.And(silent.Or(t.Rebooted))\n", "	_ = silent\n"}},
		check:   "stored", breaks: "G5", run: "reply-before-removal.json",
	},
	{
		name:    "a failed member that is still in doubt is removed although it answered a recent round",
		patches: []patch{{"internal/consensus/failures.go", "t.Failed.And(silent.Or(t.Rebooted))", "t.Failed.And(silent.Or(t.Suspects).Or(t.Rebooted))"}},
		check:   "../control/internal/node TestLateEcho", breaks: "of the first of the last k: failed true",
	},
	{
		name:    "a group leader that cannot be admitted blocks later requests for its slot",
		patches: []patch{{"internal/admission/admit.go", "l.proposer.Decided && n.Now.Since(a.StartedAt) >= protocol.AdmissionTimeout {", "false {"}},
		check:   "../control/internal/admission TestNextLeaderGetsItsTurn", breaks: "after 10s: waits true",
	},
	{
		name:    "a candidate counts promises by a roster that it receives during the campaign",
		patches: []patch{{"internal/node/join.go", "\tif n.Role == member.Candidate && !n.candidate.HoldCountingRoster(n.State) {\n\t\tn.StandDown()\n\t}\n", ""}},
		check:   "../control/internal/node TestCountsItsMembers", breaks: "the slots are those of",
	},
	{
		name:    "the promise of a slot's previous holder counts for a view with a new holder",
		patches: []patch{{"internal/consensus/candidate.go", "		if is, was := r.At(s), counted.At(s); is != nil && (", "		if is, was := r.At(s), counted.At(s); is == nil && ("}},
		check:   "../control/internal/node TestCountsThoseOfTheProposal", breaks: "after the promise of who had a slot before it is a leader",
	},
	{
		name:    "a candidate that is refused repeatedly does not raise its term faster",
		patches: []patch{{"internal/node/election.go", "term+1+min(refused, consensus.MaxTermSkip)", "term+1+0*min(refused, consensus.MaxTermSkip)"}},
		check:   "../control/internal/node TestClimbsPastOthers", breaks: "after 20 campaigns",
	},
	{
		name:    "the root's knowledge of the groups outlives the instance",
		patches: []patch{{"internal/groupstate/children.go", "if v.instance != 0 && v.instance != instance {", "if false {"}},
		check:   "../control/internal/node TestVectorOfEarlierInstance", breaks: "knows what an earlier instance held",
	},
	{
		name:    "a leader admits joining nodes that may be gone",
		patches: []patch{{"internal/admission/admit.go", "	case there == ready, a.calls == callsMost && over:\n", "	case true:\n		there = ready\n"}},
		check:   "../control/internal/admission TestGoneJoiners", breaks: "after 8s proposes",
	},
	{
		name: "a founder that hears that an instance was closed never joins it again",
		patches: []patch{
			closedForAll,
			{"internal/member/record.go", "Instance: o.Instance, Tried: o.Instance,", "Instance: o.Instance, Closed: o.Closed, Tried: o.Instance,"},
			{"internal/record/record.go", "return l.Instance < r.Instance ||", "return l.Instance < r.Instance || l.Instance == r.Instance && r.Closed ||"},
		},
		check: "sim TestShutdownOfRemovedFounderIsIgnored", breaks: "timed out waiting until the second founder has rejoined",
	},
	{
		name:    "old answers of joining nodes count while other joining nodes are checked",
		patches: []patch{{"internal/admission/admit.go", "		since = min(since, a.calledAt)\n", "		since = 0\n"}},
		check:   "../control TestTranscripts/joiners-called", breaks: "proposes view 2 {n0 n1",
	},
	{
		name:    "a joining voter gives up because of a roster in which its slot is empty",
		patches: []patch{{"internal/node/join.go", "|| !mine && m.Roster.At(n.Reg.Slot) != nil):", "|| !mine):"}},
		check:   "../control/internal/node TestJoinsUntilItsSlotIsAnothers", breaks: "goes on joining: false, want true",
	},
	{
		name:    "a single check of the joining nodes counts regardless of its age",
		patches: []patch{{"internal/admission/admit.go", "	if a.calls == callsMost { //", "	if a.calls > 0 { //"}},
		check:   "../control TestTranscripts/joiners-called-once", breaks: "lost: no quorum answered",
	},
	{
		name:    "a shutdown by a removed founder closes the instance for the remaining members",
		patches: []patch{closedForAll},
		check:   "../control/internal/node TestNobodyIsAwaited", breaks: "heard that a later view was decided than was closed",
	},
	{
		name:    "a host with several registers ignores a message about a later instance",
		patches: []patch{{"internal/hierarchy/route.go", "held != 0 && m.State.Register > held {", "held != 0 && false {"}},
		check:   "../control/internal/hierarchy TestLaterInstanceOutlivesAll", breaks: "holds registers of the earlier instance",
	},
	{
		name:    "a node with a register of an earlier instance ignores the later one",
		patches: []patch{{"internal/node/bootstrap.go", "case n.Role == member.Left || heard == 0:", "case n.Role == member.Left || heard == 0 || heard > n.Reg.Instance:"}},
		check:   "../control/internal/node TestHeardBeside", breaks: "follower of 2 is told of 3: gone false",
	},
	{
		name:    "bootstrap votes count although another register of the host has joined an instance",
		patches: []patch{{"internal/bootstrap/next_generation.go", "\theld := max(n.Register().Instance, n.Host().HostInstance)\n\tswitch {\n\tcase n.Role() == member.Leader ", "\theld := n.Register().Instance\n\tswitch {\n\tcase n.Role() == member.Leader "}},
		check:   "../control/internal/node TestVotesCountWhileNothingIsHeard", breaks: "heard its own host",
	},
	{
		name:    "a leader does not announce its group to contacts outside its view",
		patches: []patch{{"internal/node/lead.go", "\tl.Proposer.Announce(n.State)\n", ""}},
		check:   "../control TestTranscripts/found-late-vote", breaks: "out: the members of its first view did not answer in time",
	},
	{
		name:    "a founder does not record the voters that another founder reports",
		patches: []patch{{"internal/node/bootstrap.go", "\tn.Record.Merge(&m.State.Record)\n", ""}},
		check:   "../control/internal/node TestVotesCountWhileNothingIsHeard", breaks: "heard other voters",
	},
	{
		name:    "bootstrap votes count although a member was heard after they were requested",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "!f.waited(n, f.quiet(n)) || !f.MayTakePart(n, f.Proposed) || !f.Promise", "!f.MayTakePart(n, f.Proposed) || !f.Promise"}},
		check:   "../control/internal/node TestVotesCountWhileNothingIsHeard", breaks: "heard a member",
	},
	{
		name:    "founders that all answer and know no instance do not wait for other nodes",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "return f.allWait(n)", "return true"}},
		check:   "sim TestReinstalledFoundersJoinRunningCluster", breaks: "G1",
	},
	{
		name:    "founders that were all told to shut down do not wait for other nodes",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "return 2*gone <= len(of.Voters)", "return false"}},
		check:   "sim TestMinorityShutdownStartsNoSecondInstance", breaks: "G3",
	},
	{
		name:    "bootstrap votes count although other voters became known after they were requested",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "|| !record.Covers(&f.Evidence, &known) {", "|| known.Epoch == 1 {"}},
		check:   "../control/internal/node TestVotesCountWhileNothingIsHeard", breaks: "heard other voters",
	},
	{
		name:    "an outbid candidate uses the next term instead of one above the highest that it saw",
		patches: []patch{{"internal/node/election.go", "		term = max(term, by.Term())\n", ""}},
		check:   "../control/internal/node TestClimbsPastOthers", breaks: "want term 39",
	},
	{
		name: "a founder that is the only contact does not ask the nodes that its seat knows",
		patches: []patch{
			{"internal/hierarchy/leaderless_groups.go", "if to := h.leaderAbove(); to != \"\" {", "if to := h.leaderAbove(); to == \".\" {"},
			{"internal/join/join.go", "\tfor _, v := range n.TopVoters {\n\t\tadd(v.RPC)\n\t}\n", ""},
		},
		check: "../control/internal/join TestAsksWhomItsSeatKnows", breaks: "knows of b by its seat",
	},
	{
		name:    "the root ignores its own host's request for a slot",
		patches: []patch{{"internal/hierarchy/host.go", "here := p.Level() > 0 &&", "here := false &&"}},
		check:   "groups", breaks: "liveness", seeds: "100",
	}, {
		name: "founders repeat a bootstrap proposal immediately",
		patches: []patch{{"internal/bootstrap/bootstrap.go",
			"return time.Duration(1+slices.Index(n.Config().Founders, n.Config().Self.Name)) * max",
			"return 0 * max"}},
		check: "../control/internal/node TestLeavesOthersTheirTurn", breaks: "proposes an instance",
	},
	{
		name:    "a group of a dead instance is admitted",
		patches: []patch{{"internal/join/join.go", "Instance: max(n.Reg.Instance, n.HostInstance), Keys", "Instance: n.Reg.Instance, Keys"}},
		check:   "../control/internal/join TestAsksInItsHostsInstance", breaks: "its host is in 3",
	},
	{
		name: "a group of a dead instance is admitted, and its host keeps the register",
		patches: []patch{
			{"internal/join/join.go", "Instance: max(n.Reg.Instance, n.HostInstance), Keys", "Instance: n.Reg.Instance, Keys"},
			{"internal/hierarchy/host.go", "h.in.Registers[p].Instance < latest", "latest == 0"},
		},
		check: "../control/internal/hierarchy TestOneInstanceAHost", breaks: "it keeps its register",
	},
	{
		name:    "a founder's record goes backward",
		patches: []patch{{"internal/member/record.go", "k.Instance == k.node.Reg.Instance && epoch < k.Epoch {", "false {"}},
		check:   "../control/internal/member TestRecordGoesForward", breaks: "told of view 4 after view 5: has view 4 on record",
	},
	{
		name:    "a group with a silent leader is removed although a quorum of its hosts answers",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", "return rules.Decides(0, k.answered.Minus(k.lost), k.members)", "return false"}},
		check:   "sim TestGroupStaysWhileSuccessorIsUnheard", breaks: "live nodes were removed",
	},
	{
		name:    "a group is removed with the leader that releases its slot",
		patches: []patch{{"internal/node/join.go", "case n.Cfg.Level == 1 && s.Slot < rules.FirstSeat:", "case false:"}},
		check:   "sim TestGroupStaysWhenLeaderReleasesSlot", breaks: "its whole group was removed",
	},
	{
		name:    "a group's new leader is mistaken for the one that released the slot",
		patches: []patch{{"internal/consensus/failures.go", "\tt.Retired = t.Retired.Minus(slots)\n", ""}},
		check:   "sim TestLeavingLeaderKeepsGroupInView", breaks: "live nodes were removed",
	},
	{
		name:    "an epoch contains a group view that the holder of the group's slot does not know",
		patches: []patch{{"internal/node/child_groups.go", "holder != nil && holder.Name == by {", "holder != nil {"}},
		check:   "../control/internal/node TestSuccessorsWordWaitsForItsSlot", breaks: "would hold view 3",
	},
	{
		name:    "successors that depend on each other's reports are admitted one at a time",
		patches: []patch{{"internal/admission/admit.go", "		l.gatherSuccessors(n, ready)\n", ""}},
		check:   "../control/internal/admission TestSuccessorsComeTogether", breaks: "want both",
	},
	{
		name:    "the removal of a dead group and the admission of another group's successor wait for each other",
		patches: []patch{{"internal/leader/detect.go", "\t\tn.Children.AcceptEarlyIfUnknown(left, l.Proposer.Roster)\n", ""}},
		check:   "../control/internal/node TestDeadGroupGoesBeforeSuccessors", breaks: "the dead group stays",
	},
	{
		name:    "a group leader counts as silent since an old answer, although it was not asked meanwhile",
		patches: []patch{{"internal/leader/child_groups.go", "since == 0 || since.Before(earliest) {", "since == 0 {"}},
		check:   "../control/internal/leader TestOldAnswerIsNoLongSilence", breaks: "out at once",
	},
	{
		name:    "a group counts as leaderless because its former leader hears no leader",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", "current && m.Holds && !led", "current && m.Holds"}},
		check:   "../control/internal/hierarchy TestDelayedRequestsRemoveNoGroup", breaks: "its last leader",
	},
	{
		name:    "the holder of a slot in an undecided view waits for seconds before it asks again",
		patches: []patch{{"internal/member/state.go", "return n.Reg.Calm() + protocol.JoinRetryInterval", "return n.Reg.LostAfter()"}},
		check:   "../control/internal/node TestHolderAsksAfterElection", breaks: "it sends 0 messages",
	},
	{
		name:    "a group's new leader is redirected to a silent root",
		patches: []patch{{"internal/node/child_groups.go", "if n.Cfg.Level > 0 && !m.Seat && n.Now.Since(n.Reg.BeatAt) >= n.Reg.SilentAfter() {", "if false {"}},
		check:   "../control/internal/node TestClaimsGoToWhoComesNext", breaks: "of silence, answers",
	},
	{
		name:    "all nodes get the roster again when one node repeats its request",
		patches: []patch{{"internal/admission/admit.go", "\t\tn.SendMessage(to, l.RosterMessage(n, r))\n", "\t\t_, l.Batch.pushAt = r, n.Now\n"}},
		check:   "../control/internal/admission TestAskingAgainTroublesNobodyElse", breaks: "the roster goes again to",
	},
	{
		name:    "a group with a silent leader gets only the time for a message, not for an election",
		patches: []patch{{"internal/leader/child_groups.go", "n.Now.Since(since) < max(patience, l.leaderPatience(n))", "n.Now.Since(since) < min(patience, 200*time.Millisecond)"}},
		check:   "sim TestGroupStaysWhileSuccessorIsUnheard", breaks: "live nodes were removed",
	},
	{
		name:    "a former group leader releases its slot immediately",
		patches: []patch{{"internal/hierarchy/representative.go", "	case h.now.Since(since) < patience:\n", "	case h.now.Since(since) < 0*patience:\n"}},
		check:   "sim TestGroupWithoutQuorumIsReformed", breaks: "live nodes missing from each epoch",
	},
	{
		name:    "a former group leader takes the slot with the ballot of its current holder",
		patches: []patch{{"internal/admission/child_groups.go", "ballot <= entry.Below", "ballot < entry.Below"}},
		check:   "../control/internal/admission TestSlotGoesToHigherBallot", breaks: "it is about to take the slot: true",
	},
	{
		name:    "a new root ignores the requests for slots that it received before its election",
		patches: []patch{{"internal/node/child_groups.go", "n.Now.Since(c.ReceivedAt) < claimFor && !c.Message.Holds", "n.Now.Since(c.ReceivedAt) < 0*claimFor"}},
		check:   "../control/internal/node TestClaimsAreInherited", breaks: "0 are about to be let in",
	},
	{
		name:    "a founder that votes for another proposal keeps its own",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "\tif f.WithdrawProposal(n) {\n\t\tf.until = n.Now().Add(f.waitForTurn(n, f.PollInterval(n)))\n\t}\n", ""}},
		check:   "../control/internal/node TestVoteGivesOwnProposalUp", breaks: "votes [{Instance:1 Generation:1 Proposer:a",
	},
	{
		name:    "a founder abandons a bootstrap proposal when its votes are late",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "	if f.proposalStands(n, 4*every) {\n", "	if false {\n"}},
		check:   "../control/internal/node TestLateVotes", breaks: "proposals by their numbers",
	},
	{
		name: "a founder waits for an absent node although enough other nodes can vote",
		patches: []patch{{"internal/bootstrap/bootstrap.go",
			"\t\t!f.Suffices(n, &known, mayVote)\n",
			"\t\t!f.Suffices(n, &known, mayVote) || n.Now() != 0\n"}},
		check: "../control/internal/node TestLateVotes", breaks: "proposals by their numbers",
	},
	{
		name: "the kernel removes a member that has answered a probe since the daemon decided",
		patches: []patch{{"rules/command.go",
			"c.Since.Before(h.EchoAt) || c.Since.Before(h.AnswerAt)",
			"c.Since.Before(h.EchoAt)"}},
		check: "../control/rules TestBeatCommandIgnoredIfMemberReplied", breaks: "answered a probe after the decision: asks",
	}, {
		name:    "a heartbeat reply under a higher ballot extends leases",
		patches: []patch{{"rules/tally.go", " && f.Reply.Promised <= t.Ballot {", " {"}},
		check:   "../control/rules TestHigherPromisesExtendNoLease", breaks: "by a quorum that has promised another leader",
	},
	{
		name:    "the length of a lease does not depend on the number of rounds",
		patches: []patch{{"rules/lease.go", "return interval * min(20*k-30, 15*k) / 20", "return interval * max(35, 0*k) / 10"}},
		check:   "../control/rules TestLeaseExpiresBeforeElectionAndRemoval", breaks: "outlasts the election hold-off",
	},
	{
		name:    "the tally forgets the replies to a prepare when the next phase starts",
		patches: []patch{{"rules/command.go", "		if sameBallot {\n", "		if false {\n"}},
		check:   "../control/rules TestAskCommandResetsTally", breaks: "another phase: remembers",
	},
	{
		name:    "a node follows redirects immediately and without limit",
		patches: []patch{{"internal/join/join.go", "j.hops < protocol.MaxRedirects", "j.hops >= 0"}},
		check:   "../control/internal/node TestRedirectsEnd", breaks: "redirects at once, want",
	},
	{
		name:    "the remaining lease of the higher level counts from the arrival of the heartbeat",
		patches: []patch{{"rules/lease.go", "r.UpperUntil = at + Time(a.UpperUS)*1000", "r.UpperUntil = now + Time(a.UpperUS)*1000"}},
		check:   "../control/rules TestUpperLeaseLimitsValidity", breaks: "the upper lease ends at",
	},
	{
		name: "a founder keeps its vote for its own failed proposal",
		patches: []patch{
			{"internal/bootstrap/bootstrap.go", "return n.Record().DropVotes(func(v *record.FoundVote) bool { return v.Proposer == n.Config().Self.Name })", "return false"},
			{"internal/bootstrap/bootstrap.go",
				"\tif f.WithdrawProposal(n) {\n\t\tf.until = n.Now().Add(f.waitForTurn(n, every))",
				"\tif p := f.Proposed; p != (record.Lifetime{}) {\n\t\tf.WithdrawProposal(n)\n\t\tf.until = n.Now().Add(f.waitForTurn(n, every))"},
		},
		check: "../control TestTranscripts/vain-votes", breaks: "no agreement within",
	},
	{
		name: "newer rosters evict the roster of the current view",
		patches: []patch{
			{"internal/member/rosters.go", "	keep(true) // the views in force rest on these, however many came since\n", ""},
			{"internal/member/rosters.go", "if is == needed && ", "if "},
			{"internal/member/rosters.go", "\t\t\tis := o.Hash == n.Reg.Accepted.Roster || o.Hash == n.Reg.Committed.Roster\n", ""},
		},
		check: "../control/internal/member TestRostersInForceAreKept", breaks: "the roster of the accepted view is gone",
	},
	{
		name:    "a node that is elected while it leaves transfers the leadership immediately",
		patches: []patch{{"internal/node/election.go", "\tn.handOverAt = n.Now.Add(2 * protocol.JoinRetryInterval)\n", ""}},
		check:   "../control TestTranscripts/all-leave", breaks: "+n3: follower, awaits heartbeats from a leader with a quorum",
	},
	{
		name:    "a candidate that a proposal removes withdraws although no other node knows the proposal",
		patches: []patch{{"internal/node/election.go", "if !a.New.Has(n.Reg.Slot) && (known || !n.acceptors(&a, n.Tally.Promises).Empty()) {", "if !a.New.Has(n.Reg.Slot) {"}},
		check:   "../control/internal/node TestLeavingKnows", breaks: "another knows of the view: false; leads: false",
	},
	{
		name:    "a removed node is no longer notified once the next view is proposed",
		patches: []patch{{"rules/round.go", "to.Or(t.Parted)", "to.Or(t.Old)"}},
		check:   "../control/rules TestRemovedNodesGetHeartbeats", breaks: "addressed to the removed node = false, want true",
	},
	{
		name:    "the last member leaves before it has notified the nodes that it removed",
		patches: []patch{{"internal/node/leave.go", "\tcase others.Empty() && n.Tally.Round < l.Proposer.NotifyUntil && !l.Proposer.RecentlyRemoved.Empty():", "	case false:"}},
		check:   "sim TestLastMemberAnnouncesRemovalBeforeLeaving", breaks: "timed out waiting until both nodes have left",
	},
	{
		name:    "a founder bootstraps although a member of its group answers",
		patches: []patch{{"internal/hierarchy/host.go", ", HeardBelowAt: first.MemberHeardAt()", ""}},
		check:   "../control/internal/hierarchy TestHeardOfAnyGroup", breaks: "proposes an instance: true",
	},
	{
		name:    "the leave message of a group leader ends the lease of its whole group",
		patches: []patch{{"internal/leader/detect.go", "l.Failures.Leaving.Has(s) && !l.withheld.from.Has(s)", "l.Failures.Leaving.Has(s)"}},
		check:   "sim TestLeavingLeaderKeepsGroupInView", breaks: "G4",
	},
	{
		name:    "a readmitted node obeys an old notice of its removal",
		patches: []patch{{"internal/node/join.go", " && n.Now.Since(cmp.Or(n.LastAcknowledgedAt(), n.Since)) >= n.MembershipDoubtAfter() {", " {"}},
		check:   "../control/internal/node TestOldRefusalIsVoid", breaks: "heard the last beat 0s ago: stays false",
	},
	{
		name:    "daemons that stop one after another pass the leadership on before leases are extended",
		patches: []patch{{"internal/node/lead.go", " || n.Now.Since(n.Leader.Proposer.ElectedAt) < n.Reg.Calm() {", " {"}},
		check:   "sim TestGroupKeepsLeaderWhenAllDaemonsStop", breaks: "is not valid",
	},
	{
		name:    "a node outside the group does not share its roster",
		patches: []patch{{"internal/node/rosters.go", "m.Instance == n.Record.Instance || len(r.Virtual) > 0", "false"}},
		check:   "../control/internal/node TestWhoIsOutHasTheRoster", breaks: "asked for a roster of instance 4: gives it false",
	},
	{
		name:    "founders do not redirect nodes to the founder that proposes the instance",
		patches: []patch{{"internal/hierarchy/route.go", "if first := f.Founder().Proposer(); a.Leader", "if first := \"\"; a.Leader"}},
		check:   "sim TestFirstFounderStartsLast", breaks: "do not agree within",
	},
	{
		name:    "a leave message still applies after its sender's slot was reassigned",
		patches: []patch{{"internal/consensus/failures.go", "t.Leaving.Minus(slots)", "t.Leaving"}},
		check:   "sim TestLeavingLeaderKeepsGroupInView", breaks: "live nodes were removed",
	},
	{
		name:    "a request to form a group is remembered after the group has formed",
		patches: []patch{{"internal/hierarchy/leaderless_groups.go", "leader := l.formed(h, o.level, o.group)", "leader := \"\""}},
		check:   "sim TestYoungGroupIsNotReformedAfterPartition", breaks: "has a new incarnation or generation",
	},
	{
		name:    "a root with a seat to assign spins while a join is in progress",
		patches: []patch{{"internal/hierarchy/invitations.go", "h.wakeAt(max(wait, h.now.Add(n.Config().Interval)))", "h.wakeAt(wait)"}},
		check:   "../control/internal/hierarchy TestSeatWaitsForJoin", breaks: "looks again",
	},
	{
		name:    "the new holder of a group's slot inherits the missed rounds of the previous holder",
		patches: []patch{{"internal/leader/detect.go", "\tif s, ok := l.Proposer.Tenures[slot]; ok {", "\tif s, ok := l.Proposer.Tenures[slot]; ok && false {"}},
		check:   "../control/internal/leader TestTenantJudgedByItself", breaks: "want 2 of its own",
	},
	{
		name:    "the first node that asks re-forms a group immediately, without the other survivors",
		patches: []patch{{"internal/hierarchy/leaderless_groups.go", "wait = max(wait, n.Register().LostAfter())", "_ = wait"}},
		check:   "sim TestLastSurvivorKeepsIncarnation", breaks: "has a new incarnation",
	},
	{
		name:    "founders do not wait for late answers",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "!f.allVotersAnswered(n, known, 4*every) && ", "false && "}},
		check:   "sim TestSlowSurvivorsKeepIncarnations", breaks: "in instance 2, want",
	},
	{
		name:    "a former group leader takes the slot with the ballot of its successor",
		patches: []patch{{"internal/admission/child_groups.go", "case !l.ownBallot(n, &m.From, slot, ballot):", "case false:"}},
		check:   "../control/internal/admission TestSlotGoesToWhoLeads", breaks: "b leads, and a is about to take the slot",
	},
	{
		name:    "the answer of a freshly rebooted node ends the lease that its vote supported",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "if !record.MayBeRunning(known) || n.Register()", "if true || n.Register()"}},
		check:   "../control/internal/node TestKeptLeaseIsWaitedFor", breaks: "votes while the lease may run",
	},
	{
		name:    "a leader that most members do not answer transfers the leadership repeatedly",
		patches: []patch{{"internal/leader/detect.go", "if n.BlamedOwnLinkAt != 0 && n.Now.Since(n.BlamedOwnLinkAt) < yieldApart {", "if false {"}},
		check:   "../control/internal/leader TestOwnLink", breaks: "has the lead back",
	},
	{
		name:    "a node that is redirected to a group's leader asks all contacts again",
		patches: []patch{{"internal/join/join.go", "case j.pointed &&", "case n.Place.Votes() && j.pointed &&"}},
		check:   "../control/internal/join TestAsksWhereItIsPointed", breaks: "pointed to d",
	},
	{
		name:    "a group's new leader that lost its contacts is not told which node is the root",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", "		k.pointOut(h, doors)\n", ""}},
		check:   "sim TestSuccessorFindsRootWithoutContacts", breaks: "do not agree within",
	},
	{
		name:    "a young cluster waits for seconds before it assigns more seats",
		patches: []patch{{"internal/hierarchy/invitations.go", "if free > l.FoundersAway() {", "if false {"}},
		check:   "sim TestYoungClusterSurvivesLossOfFounders", breaks: "do not agree within",
	},
	{
		name:    "restarted heartbeats stop immediately if no quorum answered the last ones",
		patches: []patch{{"rules/command.go", "		t.QuorumAt = t.Round\n", ""}},
		check:   "../control/rules TestRestartedHeartbeatsGetKRounds", breaks: "attempt 1: 0 heartbeats",
	},
	{
		name:    "the roster of a pending proposal is sent only once",
		patches: []patch{{"internal/admission/admit.go", "\tif !l.proposer.Decided { // a member that lacks the roster can not vote\n\t\tl.pushRosters(n)\n", "\tif !l.proposer.Decided {\n"}},
		check:   "sim TestLostFirstRosterIsResent", breaks: "instances were bootstrapped, want 1",
	},
	{
		name:    "a candidate keeps campaigning while it receives heartbeats",
		patches: []patch{{"internal/node/election.go", "case n.Reg.BeatAt > c.StartedAt && (c.Prior == 0 || c.Prepares > 4):", "case false:"}},
		check:   "../control/internal/node TestCampaignEnds", breaks: "asks for promises while the leader beats",
	},
	{
		name:    "a new group leader retracts the epoch that came with the lease of the higher level",
		patches: []patch{{"rules/lease.go", "now < r.UpperUntil-1 && a.Epoch < r.Epoch", "false"}},
		check:   "../control/rules TestEarlierEpochIgnoredDuringUpperLease", breaks: "during the lease: epoch",
	},
	{
		name:    "a member stays although it sees that its slot was reassigned",
		patches: []patch{{"internal/node/join.go", "n.Reg.State == rules.RegisterMember && n.givenAway(m.Roster)", "false"}},
		check:   "sim TestReassignedSlotIgnoresOldHolder", breaks: "G4 at ",
	},
	{
		name:    "registers of another instance count as evidence about epochs",
		patches: []patch{{"internal/hierarchy/nodes.go", "r.State == rules.RegisterMember && r.Instance == instance {", "r.State == rules.RegisterMember {"}},
		check:   "../control/internal/hierarchy TestOtherInstanceIsNoWitness", breaks: "refuted: true",
	},
	{
		name:    "a re-formed branch assigns the same generations again",
		patches: []patch{{"internal/admission/generations.go", "if !n.Children.IsTop {", "if false {"}},
		check:   "../control/internal/admission TestGenerationsOfEach", breaks: "is given by 1 too",
	},
	{
		name:    "a group leader in a lost branch cannot be appointed to re-form the branch",
		patches: []patch{{"internal/hierarchy/nodes.go", "for l := level + 1; l <= h.cfg.Top; l++ {", "for l := level + 1; l <= 1; l++ {"}},
		check:   "sim TestBranchLosesOnlyVoter", breaks: "do not agree within",
	},
	{
		name:    "a later generation of a group takes the slot of the earlier one immediately",
		patches: []patch{{"internal/admission/generations.go", "entry != nil && entry.Below.Generation() < p.ChildBallot.Generation()", "entry == nil"}},
		check:   "../control/internal/leader TestLaterGenerationWaits", breaks: "it takes the slot at once",
	},
	{
		name:    "a reassigned slot gets leases before an epoch has recorded that it was empty",
		patches: []patch{{"internal/consensus/child_groups.go", "l.SlotHeldSince(s) > known+1", "l.SlotHeldSince(s) > known+100"}},
		check:   "../control/internal/consensus TestHeardOnceVouched", breaks: "no epoch is known: [0 0 0 0]",
	},
	{
		name:    "a group's newest leader is refused while its predecessor is being admitted",
		patches: []patch{{"internal/admission/child_groups.go", "(m.Holds || !l.Batch.outdoneBy(slot, ballot))", "true"}},
		check:   "sim TestSuccessorCrashesWhileJoining", breaks: "crashed when it asks for the slot: the view arrived after",
	},
	{
		name:    "the root waits for a group leader that is being admitted although its successor has asked",
		patches: []patch{{"internal/admission/child_groups.go", "\t\t\tb.Clear(p.Slot)\n", ""}},
		check:   "sim TestSuccessorCrashesWhileJoining", breaks: "crashed when it asks for the slot: the view arrived after",
	},
	{
		name:    "a group without a slot waits the full timeout for a node that is about to take a seat",
		patches: []patch{{"internal/admission/child_groups.go", "\t\tb = b.Minus(rules.Voters(n.Cfg.Level, b))\n", ""}},
		check:   "sim TestSuccessorCrashesWhileJoining", breaks: "crashed when it asks for a seat: the view arrived after",
	},
	{
		name:    "a group leader that becomes the root asks itself for the slot only at the next retry",
		patches: []patch{{"internal/node/handle.go", "b.LeaderIsLocal && !h.node.LeaderIsLocal", "false"}},
		check:   "sim TestOneNodeSucceedsRootAtBothLevels", breaks: "the view reached all nodes after",
	},
	{
		name:    "optional group state is distributed while a group waits for its slot",
		patches: []patch{{"internal/hierarchy/group_state.go", "case h.groupWaits():", "case false:"}},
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
		name:    "a successor is told to wait, which delays the roster behind that message",
		patches: []patch{{"internal/admission/child_groups.go", "!l.proposer.Decided || l.Batch.Roster != nil || !l.proposer.InView().Has(slot)", "true"}},
		check:   "sim TestSuccessorMessageCount", breaks: "answer:3",
	},
	{
		name:    "a node that was told to wait repeats its request when that peer becomes the root",
		patches: []patch{{"internal/join/join.go", "[]string{rpc}, protocol.JoinRetryInterval", "[]string{rpc}, answerWithin"}},
		check:   "sim TestMessagesToNewRoot", breaks: "asked 2 times",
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
		name:    "a former leader that missed one probe too few gets all k rounds",
		patches: []patch{{"internal/leader/detect.go", "case missed > 0 &&", "case false &&"}},
		check:   "sim TestLateSuccessorNeedsOneExtraRound", breaks: "want the election and one round",
	},
	{
		name:    "a leader that inherits a pending view reports its anchor as the voters of the previous epoch",
		patches: []patch{{"internal/admission/admit.go", "case l.proposer.Before.Seq == 0 &&", "case false &&"}},
		check:   "../control/internal/node TestTellsTheVotersOfTheEpoch", breaks: "voted in epoch",
	},
	{
		name:    "a joining node mistakes multicast heartbeats for a sign that the leader knows it",
		patches: []patch{{"internal/member/state.go", "(n.Cfg.Level == 0 || n.Reg.Accepted.Seq == 0)", "n.Cfg.Level > 0 && n.Reg.Accepted.Seq == 0"}},
		check:   "sim TestLeaderCrashesDuringJoin", breaks: "do not agree within 4s",
	},
	{
		name:    "the leader of a branch with one group finds no node to pass an invitation to",
		patches: []patch{{"internal/hierarchy/invitations.go", "level > 0 && len(others) == 0", "level == m.Level"}},
		check:   "sim TestThreeLevels", breaks: "messages in an idle cluster",
	},
	{
		name:    "a leader does not learn from heartbeat replies which nodes hold a roster",
		patches: []patch{{"internal/admission/admit.go", "	l.hearHolders(n)\n", ""}},
		check:   "sim TestSuccessorMessageCount", breaks: "do not agree",
	},
	{
		name:    "a member that answers before the probe round is fully sent is probed again indirectly",
		patches: []patch{{"internal/consensus/follower.go", "w.Rounds[1].StartedAt", "w.Rounds[1].left"}},
		check:   "../control/internal/node TestEarlyAnswersCount", breaks: "asked again",
	},
	{
		name:    "the root does not know the probe addresses of its own group",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", "	v.learnOwnDoors(h)\n", ""}},
		check:   "sim TestRootProbesItsOwnGroup", breaks: "the group was removed after",
	},
	{
		name:    "a former group leader that still holds a register for the slot is told to wait",
		patches: []patch{{"internal/admission/child_groups.go", "case m.Holds: //", "case m.Holds && !l.proposer.InView().Has(slot): //"}},
		check:   "sim TestFormerLeaderBecomesIdle", breaks: "has not given up the slot",
	},
	{
		name:    "TCP probes wait for the extra rounds that a higher level has for leases",
		patches: []patch{{"rules/sweep.go", "max(k-2*int(level), 0)", "k"}},
		check:   "sim TestGroupCrash", breaks: "the view reached all nodes after",
	},
	{
		name:    "a newly elected leader gets no extra time to respond",
		patches: []patch{{"internal/consensus/proposer.go", "		least = patienceAtFirst\n", ""}},
		check:   "sim TestBusyNewLeaderKeepsLeadership", breaks: "all agree: false",
	},
	{
		name:    "a node that is expected to be down keeps its preference as a leader",
		patches: []patch{{"internal/member/succession.go", "		p[name] = 2\n", "		p[name] += 2\n"}},
		check:   "../control/internal/hierarchy TestExpectedDownLeadLast", breaks: "ranks",
	},
	{
		name:    "a host that joins a later instance keeps its registers of the earlier one",
		patches: []patch{{"internal/hierarchy/host.go", "h.in.Registers[p].Instance < latest", "latest == 0"}},
		check:   "../control/internal/hierarchy TestOneInstanceAHost", breaks: "keeps its register",
	},
	{
		name:    "a ping carries an instance number",
		patches: []patch{{"rules/ping.go", "Flags: FlagPing, Cluster: cluster,", "Flags: FlagPing, Instance: 2, Cluster: cluster,"}},
		check:   "../control/rules TestPingIsHarmless", breaks: "a register that does not know pings reacts",
	},
}

// closedForAll has whoever closed an instance close it for those who went on without it.
var closedForAll = patch{"internal/record/record.go",
	"\t\t\tr.Closed = false\n\t\t\tCopyView(r, o)\n\t\t}\n",
	"\t\t\tCopyView(r, o)\n\t\t}\n\t\tr.Closed = r.Closed || o.Closed\n"}
