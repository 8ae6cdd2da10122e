package mutants

// kept are rules that came of a failure which a simulator or an explorer found, each undone: the stored
// run that failed does so again, or seeds find another like it, or the story or test fails that was written
// for it. Rules that came so and are in the table of mutants are not repeated.
var kept = []mutant{
	{
		name:    "probes of two silences are added up",
		patches: []patch{{"internal/consensus/follower.go", "if !w.Active || w.Since != n.Reg.BeatAt {", "if !w.Active || w.Leader != n.Reg.Leader() {"}},
		check:   "sim TestProbesOfEarlierSilenceAreNoEvidence", breaks: "G5",
	},
	{
		name:    "a probe counts from when it was decided on",
		patches: []patch{{"internal/consensus/follower.go", "w.Rounds[0].left, w.leaving = max(w.Rounds[0].left, at), false", "w.leaving = false"}, probesWithoutQuorum, oldProbes},
		check:   "sim TestProbesCountFromSendTime", breaks: "although n00 answers",
	},
	{
		name: "who did not vote in time is not in the first view",
		patches: []patch{{"internal/node/bootstrap.go",
			"		members.Set(roster.Seats[i].Slot)\n",
			"\t\tfor _, name := range n.Founder.Votes {\nif name == roster.Seats[i].Name {\nmembers.Set(roster.Seats[i].Slot)\n}\n}\n"}},
		check: "../control TestTranscripts/found-late-vote", breaks: "founds instance 2 with n0 n2",
	},
	{
		name: "an instance is numbered that those heard can not found",
		patches: []patch{{"internal/bootstrap/bootstrap.go",
			" && f.Suffices(n, known, func(name string) bool { return f.mayVote(n, name, fresh) })",
			""}},
		check: "../control TestTranscripts/founders-cut-off", breaks: "view 4 of instance 2",
	},
	{
		name:    "a vote to found hides the instance before it",
		patches: []patch{{"internal/record/record.go", "	if r.Instance > abandoned && !r.Closed {\n", "	if r.Instance > abandoned && !r.Closed && len(r.Votes) == 0 {\n"}},
		check:   "../control/internal/node TestRestIsNoQuorum", breaks: "proposed \"abc\": the votes of ab suffice: true",
	},
	{
		name:    "a decision's rounds are those that left until it",
		patches: []patch{{"rules/tally.go", "t.Quorate = max(t.Latest, 1)", "t.Quorate = max(t.Round, 1)"}},
		check:   "../control/rules TestQuorateIsRoundOfDecidingVotes", breaks: "a later round was sent meanwhile: quorate",
	},
	{
		name:    "who follows another ballot is part of the quorum that answers",
		patches: []patch{{"rules/sweep.go", "h.Strayed == 0 && h.Aligned", "h.Aligned"}},
		check:   "sim TestRefusedLeaderStopsHeartbeats", breaks: "was not elected",
	},
	{
		name:    "a missing roster is asked of the leader only",
		patches: []patch{{"internal/join/fetch_roster.go", "if to := l[j.turn%len(l)]; to != leader {", "if to := l[j.turn%len(l)]; leader == \"\" {"}},
		check:   "../control TestTranscripts/roster-of-the-dead", breaks: "+n1: deputy, awaits heartbeats from a leader",
	},
	{
		name:    "a leader that most do not answer hands over before it may remove them",
		patches: []patch{{"internal/leader/detect.go", "n.Now.Since(max(l.Proposer.ElectedAt, l.Proposer.NoRemovalUntil))", "n.Now.Since(l.Proposer.ElectedAt)"}},
		check:   "../control/internal/leader TestOwnLink", breaks: "hands over: true",
	},
	{
		name:    "a removal that a leader before proposed is carried out at once after a hand-over",
		patches: []patch{{"internal/node/election.go", "!known && c.RevivesRemoval(&a)", "false"}},
		check:   "../control/internal/node TestRevivedRemovalWaits", breaks: "proposed: waits false",
	},
	{
		name: "an order to remove whoever was heard since is carried out",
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
		name:    "a group is formed again with incarnations that its members were told to discard",
		patches: []patch{{"internal/hierarchy/leaderless_groups.go", " && oldest <= s.Ballot.Generation()", ""}},
		check:   "stored", breaks: "G12", run: "discarded-incarnation.json",
	},
	{
		name:    "a deposed leader claims its group's slot under the ballot of a failed candidacy",
		patches: []patch{{"internal/hierarchy/nodes.go", "[rules.SeatAt(level-1)].Accepted.Ballot, 1)", "[rules.SeatAt(level-1)].Promised, 1)"}},
		check:   "stored", breaks: "G12", run: "claim-without-election.json",
	},
	{
		name:    "a daemon leads on in the instance that the one before it closed",
		patches: []patch{{"internal/node/node.go", "if n.Cfg.IsFounder() && n.Record.Closed && n.Record.Instance == n.Reg.Instance {", "if false {"}},
		check:   "stored", breaks: "G9", run: "daemon-dies-leaving.json",
	},
	{
		name:    "only the roster of a decided view names its members",
		patches: []patch{{"internal/node/rosters.go", "r == nil && i < len(n.Rosters)", "r == nil && i < 0"}},
		check:   "../control/internal/node TestRosterNamesMembers", breaks: "its names are those of",
	},
	{
		name:    "members vote for joiners only once their daemons hold the roster",
		patches: []patch{{"rules/register.go", "holds || r.staysIn(f)", "holds"}},
		check:   "sim TestGroupOfStoppedRootMakesProgress", breaks: "has not rejoined after",
	},
	{
		name:    "a member votes for a later view though it lacks the roster, which may give its slot to another",
		patches: []patch{{"rules/register.go", "r.Committed.Seq+1 == f.Ask.Seq", "r.Committed.Seq < f.Ask.Seq"}},
		check:   "../control/rules TestRegisterHandlesHeartbeats", breaks: "later view in which the slot may be reassigned",
	},
	{
		name:    "nobody tells a leader above that another leads a group below",
		patches: []patch{{"internal/node/child_groups.go", "n.Reg.Below.Seq < told.Seq || n.Reg.Below.Group != told.Group", "false"}},
		check:   "sim TestGroupOfStoppedRootMakesProgress", breaks: "the view arrived after",
	},
	{
		name:    "who fell is removed though it answered before the cut",
		patches: []patch{{"internal/consensus/failures.go", "\tt.Failed = t.Failed.And(silent.Or(t.Rebooted))\n", "	_ = silent\n"}},
		check:   "stored", breaks: "G5", run: "reply-before-removal.json",
	},
	{
		name:    "who fell is removed as long as it is in doubt, though it answered one of the last rounds",
		patches: []patch{{"internal/consensus/failures.go", "t.Failed.And(silent.Or(t.Rebooted))", "t.Failed.And(silent.Or(t.Suspects).Or(t.Rebooted))"}},
		check:   "../control/internal/node TestLateEcho", breaks: "of the first of the last k: failed true",
	},
	{
		name:    "a leader that can not be let in keeps those from the slot who asked since",
		patches: []patch{{"internal/admission/admit.go", "l.proposer.Decided && n.Now.Since(a.StartedAt) >= protocol.AdmissionTimeout {", "false {"}},
		check:   "../control/internal/admission TestNextLeaderGetsItsTurn", breaks: "after 10s: waits true",
	},
	{
		name:    "a candidate counts promises by a roster that it is given meanwhile",
		patches: []patch{{"internal/node/join.go", "\tif n.Role == member.Candidate && !n.candidate.HoldCountingRoster(n.State) {\n\t\tn.StandDown()\n\t}\n", ""}},
		check:   "../control/internal/node TestCountsItsMembers", breaks: "the slots are those of",
	},
	{
		name:    "the promise of who had a slot before counts for a view in which another has it",
		patches: []patch{{"internal/consensus/candidate.go", "		if is, was := r.At(s), counted.At(s); is != nil && (", "		if is, was := r.At(s), counted.At(s); is == nil && ("}},
		check:   "../control/internal/node TestCountsThoseOfTheProposal", breaks: "after the promise of who had a slot before it is a leader",
	},
	{
		name:    "a candidate that is refused again and again stands no higher for it",
		patches: []patch{{"internal/node/election.go", "term+1+min(refused, consensus.MaxTermSkip)", "term+1+0*min(refused, consensus.MaxTermSkip)"}},
		check:   "../control/internal/node TestClimbsPastOthers", breaks: "after 20 campaigns",
	},
	{
		name:    "what is known of an instance outlives it",
		patches: []patch{{"internal/groupstate/children.go", "if v.instance != 0 && v.instance != instance {", "if false {"}},
		check:   "../control/internal/node TestVectorOfEarlierInstance", breaks: "knows what an earlier instance held",
	},
	{
		name:    "joiners are let in that may be gone",
		patches: []patch{{"internal/admission/admit.go", "	case there == ready, a.calls == callsMost && over:\n", "	case true:\n		there = ready\n"}},
		check:   "../control/internal/admission TestGoneJoiners", breaks: "after 8s proposes",
	},
	{
		name: "whoever hears that an instance was closed joins it no more",
		patches: []patch{
			closedForAll,
			{"internal/member/record.go", "Instance: o.Instance, Tried: o.Instance,", "Instance: o.Instance, Closed: o.Closed, Tried: o.Instance,"},
			{"internal/record/record.go", "return l.Instance < r.Instance ||", "return l.Instance < r.Instance || l.Instance == r.Instance && r.Closed ||"},
		},
		check: "sim TestShutdownOfRemovedFounderIsIgnored", breaks: "timed out waiting until the second founder has rejoined",
	},
	{
		name:    "what joiners answered long ago counts as long as others are called",
		patches: []patch{{"internal/admission/admit.go", "		since = min(since, a.calledAt)\n", "		since = 0\n"}},
		check:   "../control TestTranscripts/joiners-called", breaks: "proposes view 2 {n0 n1",
	},
	{
		name:    "a joining seat is given up for a roster that names nobody in its slot",
		patches: []patch{{"internal/node/join.go", "|| !mine && m.Roster.At(n.Reg.Slot) != nil):", "|| !mine):"}},
		check:   "../control/internal/node TestJoinsUntilItsSlotIsAnothers", breaks: "goes on joining: false, want true",
	},
	{
		name:    "one call of joiners counts however late",
		patches: []patch{{"internal/admission/admit.go", "	if a.calls == callsMost { //", "	if a.calls > 0 { //"}},
		check:   "../control TestTranscripts/joiners-called-once", breaks: "lost: no quorum answered",
	},
	{
		name:    "who closed an instance when it was removed closed it for those who went on",
		patches: []patch{closedForAll},
		check:   "../control/internal/node TestNobodyIsAwaited", breaks: "heard that a later view was decided than was closed",
	},
	{
		name:    "a host in several groups does not hear of a later instance by message",
		patches: []patch{{"internal/hierarchy/route.go", "held != 0 && m.State.Register > held {", "held != 0 && false {"}},
		check:   "../control/internal/hierarchy TestLaterInstanceOutlivesAll", breaks: "holds registers of the earlier instance",
	},
	{
		name:    "who holds a register of an earlier instance does not hear of the later",
		patches: []patch{{"internal/node/bootstrap.go", "case n.Role == member.Left || heard == 0:", "case n.Role == member.Left || heard == 0 || heard > n.Reg.Instance:"}},
		check:   "../control/internal/node TestHeardBeside", breaks: "follower of 2 is told of 3: gone false",
	},
	{
		name:    "votes count though another register of the host joined an instance",
		patches: []patch{{"internal/bootstrap/next_generation.go", "\theld := max(n.Register().Instance, n.Host().HostInstance)\n\tswitch {\n\tcase n.Role() == member.Leader ", "\theld := n.Register().Instance\n\tswitch {\n\tcase n.Role() == member.Leader "}},
		check:   "../control/internal/node TestVotesCountWhileNothingIsHeard", breaks: "heard its own host",
	},
	{
		name:    "a leader tells nobody outside its view that its group lives",
		patches: []patch{{"internal/node/lead.go", "\tl.Proposer.Announce(n.State)\n", ""}},
		check:   "../control TestTranscripts/found-late-vote", breaks: "out: the members of its first view did not answer in time",
	},
	{
		name:    "what a founder heard of voters does not bind it for longer than it hears it",
		patches: []patch{{"internal/node/bootstrap.go", "\tn.Record.Merge(&m.State.Record)\n", ""}},
		check:   "../control/internal/node TestVotesCountWhileNothingIsHeard", breaks: "heard other voters",
	},
	{
		name:    "votes count though a member was heard since they were asked for",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "!f.waited(n, f.quiet(n)) || !f.MayTakePart(n, f.Proposed) || !f.Promise", "!f.MayTakePart(n, f.Proposed) || !f.Promise"}},
		check:   "../control/internal/node TestVotesCountWhileNothingIsHeard", breaks: "heard a member",
	},
	{
		name:    "founders that all answer and know of no instance wait for nobody, whoever else lives",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "return f.allWait(n)", "return true"}},
		check:   "sim TestReinstalledFoundersJoinRunningCluster", breaks: "G1",
	},
	{
		name:    "founders that were all told to end the instance wait for nobody, whoever else lives",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "return 2*gone <= len(of.Voters)", "return false"}},
		check:   "sim TestMinorityShutdownStartsNoSecondInstance", breaks: "G3",
	},
	{
		name:    "votes count though other voters were heard of since they were asked for",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "|| !record.Covers(&f.Evidence, &known) {", "|| known.Epoch == 1 {"}},
		check:   "../control/internal/node TestVotesCountWhileNothingIsHeard", breaks: "heard other voters",
	},
	{
		name:    "who was outbid stands under the next number, not above what it heard",
		patches: []patch{{"internal/node/election.go", "		term = max(term, by.Term())\n", ""}},
		check:   "../control/internal/node TestClimbsPastOthers", breaks: "want term 39",
	},
	{
		name: "a founder alone in the list of contacts asks nobody whom its seat knows",
		patches: []patch{
			{"internal/hierarchy/leaderless_groups.go", "if to := h.leaderAbove(); to != \"\" {", "if to := h.leaderAbove(); to == \".\" {"},
			{"internal/join/join.go", "\tfor _, v := range n.TopVoters {\n\t\tadd(v.RPC)\n\t}\n", ""},
		},
		check: "../control/internal/join TestAsksWhomItsSeatKnows", breaks: "knows of b by its seat",
	},
	{
		name:    "a leader above does not hear its own host's claim",
		patches: []patch{{"internal/hierarchy/host.go", "here := p.Level() > 0 &&", "here := false &&"}},
		check:   "groups", breaks: "liveness", seeds: "100",
	}, {
		name: "founders propose again at once",
		patches: []patch{{"internal/bootstrap/bootstrap.go",
			"return time.Duration(1+slices.Index(n.Config().Founders, n.Config().Self.Name)) * max",
			"return 0 * max"}},
		check: "../control/internal/node TestLeavesOthersTheirTurn", breaks: "proposes an instance",
	},
	{
		name:    "a group of a dead instance is let in",
		patches: []patch{{"internal/join/join.go", "Instance: max(n.Reg.Instance, n.HostInstance), Keys", "Instance: n.Reg.Instance, Keys"}},
		check:   "../control/internal/join TestAsksInItsHostsInstance", breaks: "its host is in 3",
	},
	{
		name: "a group of a dead instance is let in, and its host keeps it",
		patches: []patch{
			{"internal/join/join.go", "Instance: max(n.Reg.Instance, n.HostInstance), Keys", "Instance: n.Reg.Instance, Keys"},
			{"internal/hierarchy/host.go", "h.in.Registers[p].Instance < latest", "latest == 0"},
		},
		check: "../control/internal/hierarchy TestOneInstanceAHost", breaks: "it keeps its register",
	},
	{
		name:    "a founder's record goes back",
		patches: []patch{{"internal/member/record.go", "k.Instance == k.node.Reg.Instance && epoch < k.Epoch {", "false {"}},
		check:   "../control/internal/member TestRecordGoesForward", breaks: "told of view 4 after view 5: has view 4 on record",
	},
	{
		name:    "a silent leader's group is taken for gone, whoever of it answers",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", "return rules.Decides(0, k.answered.Minus(k.lost), k.members)", "return false"}},
		check:   "sim TestGroupStaysWhileSuccessorIsUnheard", breaks: "live nodes were removed",
	},
	{
		name:    "a group goes with the leader that gives its slot up",
		patches: []patch{{"internal/node/join.go", "case n.Cfg.Level == 1 && s.Slot < rules.FirstSeat:", "case false:"}},
		check:   "sim TestGroupStaysWhenLeaderReleasesSlot", breaks: "its whole group was removed",
	},
	{
		name:    "a group's next leader is taken for the one that gave its slot up",
		patches: []patch{{"internal/consensus/failures.go", "\tt.Retired = t.Retired.Minus(slots)\n", ""}},
		check:   "sim TestLeavingLeaderKeepsGroupInView", breaks: "live nodes were removed",
	},
	{
		name:    "an epoch holds what the holder of a group's slot does not know",
		patches: []patch{{"internal/node/child_groups.go", "holder != nil && holder.Name == by {", "holder != nil {"}},
		check:   "../control/internal/node TestSuccessorsWordWaitsForItsSlot", breaks: "would hold view 3",
	},
	{
		name:    "successors are let in by turns where each needs the other's word",
		patches: []patch{{"internal/admission/admit.go", "		l.gatherSuccessors(n, ready)\n", ""}},
		check:   "../control/internal/admission TestSuccessorsComeTogether", breaks: "want both",
	},
	{
		name:    "a dead group and another's successor wait for each other",
		patches: []patch{{"internal/leader/detect.go", "\t\tn.Children.AcceptEarlyIfUnknown(left, l.Proposer.Roster)\n", ""}},
		check:   "../control/internal/node TestDeadGroupGoesBeforeSuccessors", breaks: "the dead group stays",
	},
	{
		name:    "a group's leader is taken for silent since it was last asked",
		patches: []patch{{"internal/leader/child_groups.go", "since == 0 || since.Before(earliest) {", "since == 0 {"}},
		check:   "../control/internal/leader TestOldAnswerIsNoLongSilence", breaks: "out at once",
	},
	{
		name:    "a group has no leader since its last one hears none",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", "current && m.Holds && !led", "current && m.Holds"}},
		check:   "../control/internal/hierarchy TestDelayedRequestsRemoveNoGroup", breaks: "its last leader",
	},
	{
		name:    "who has a slot by a view that was never decided waits for seconds",
		patches: []patch{{"internal/member/state.go", "return n.Reg.Calm() + protocol.JoinRetryInterval", "return n.Reg.LostAfter()"}},
		check:   "../control/internal/node TestHolderAsksAfterElection", breaks: "it sends 0 messages",
	},
	{
		name:    "a group's next leader is sent to a leader that is silent",
		patches: []patch{{"internal/node/child_groups.go", "if n.Cfg.Level > 0 && !m.Seat && n.Now.Since(n.Reg.BeatAt) >= n.Reg.SilentAfter() {", "if false {"}},
		check:   "../control/internal/node TestClaimsGoToWhoComesNext", breaks: "of silence, answers",
	},
	{
		name:    "all get the roster again when one asks again",
		patches: []patch{{"internal/admission/admit.go", "\t\tn.SendMessage(to, l.RosterMessage(n, r))\n", "\t\t_, l.Batch.pushAt = r, n.Now\n"}},
		check:   "../control/internal/admission TestAskingAgainTroublesNobodyElse", breaks: "the roster goes again to",
	},
	{
		name:    "a silent leader's group waits for messages only",
		patches: []patch{{"internal/leader/child_groups.go", "n.Now.Since(since) < max(patience, l.leaderPatience(n))", "n.Now.Since(since) < min(patience, 200*time.Millisecond)"}},
		check:   "sim TestGroupStaysWhileSuccessorIsUnheard", breaks: "live nodes were removed",
	},
	{
		name:    "a leader whose daemon was stopped gives its slot up at once",
		patches: []patch{{"internal/hierarchy/representative.go", "	case h.now.Since(since) < patience:\n", "	case h.now.Since(since) < 0*patience:\n"}},
		check:   "sim TestGroupWithoutQuorumIsReformed", breaks: "live nodes missing from each epoch",
	},
	{
		name:    "who led a group once takes its slot by the ballot of who leads it",
		patches: []patch{{"internal/admission/child_groups.go", "ballot <= entry.Below", "ballot < entry.Below"}},
		check:   "../control/internal/admission TestSlotGoesToHigherBallot", breaks: "it is about to take the slot: true",
	},
	{
		name:    "a new root did not hear the claims that the last one was told",
		patches: []patch{{"internal/node/child_groups.go", "n.Now.Since(c.ReceivedAt) < claimFor && !c.Message.Holds", "n.Now.Since(c.ReceivedAt) < 0*claimFor"}},
		check:   "../control/internal/node TestClaimsAreInherited", breaks: "0 are about to be let in",
	},
	{
		name:    "whoever votes for another's instance does not give up its own",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "\tif f.WithdrawProposal(n) {\n\t\tf.until = n.Now().Add(f.waitForTurn(n, f.PollInterval(n)))\n\t}\n", ""}},
		check:   "../control/internal/node TestVoteGivesOwnProposalUp", breaks: "votes [{Instance:1 Generation:1 Proposer:a",
	},
	{
		name:    "a proposal is given up when its votes are late",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "	if f.proposalStands(n, 4*every) {\n", "	if false {\n"}},
		check:   "../control/internal/node TestLateVotes", breaks: "proposals by their numbers",
	},
	{
		name: "who was asked but is not there is waited for, whoever else may vote",
		patches: []patch{{"internal/bootstrap/bootstrap.go",
			"\t\t!f.Suffices(n, &known, mayVote)\n",
			"\t\t!f.Suffices(n, &known, mayVote) || n.Now() != 0\n"}},
		check: "../control/internal/node TestLateVotes", breaks: "proposals by their numbers",
	},
	{
		name: "an order to remove whoever answered a probe since is carried out",
		patches: []patch{{"rules/command.go",
			"c.Since.Before(h.EchoAt) || c.Since.Before(h.AnswerAt)",
			"c.Since.Before(h.EchoAt)"}},
		check: "../control/rules TestBeatCommandIgnoredIfMemberReplied", breaks: "answered a probe after the decision: asks",
	}, {
		name:    "an echo under a higher ballot extends leases",
		patches: []patch{{"rules/tally.go", " && f.Reply.Promised <= t.Ballot {", " {"}},
		check:   "../control/rules TestHigherPromisesExtendNoLease", breaks: "by a quorum that has promised another leader",
	},
	{
		name:    "a lease is as long whatever the number of rounds",
		patches: []patch{{"rules/lease.go", "return interval * min(20*k-30, 15*k) / 20", "return interval * max(35, 0*k) / 10"}},
		check:   "../control/rules TestLeaseExpiresBeforeElectionAndRemoval", breaks: "outlasts the election hold-off",
	},
	{
		name:    "who answered the prepare is forgotten with the phase",
		patches: []patch{{"rules/command.go", "		if sameBallot {\n", "		if false {\n"}},
		check:   "../control/rules TestAskCommandResetsTally", breaks: "another phase: remembers",
	},
	{
		name:    "redirects are followed at once without end",
		patches: []patch{{"internal/join/join.go", "j.hops < protocol.MaxRedirects", "j.hops >= 0"}},
		check:   "../control/internal/node TestRedirectsEnd", breaks: "redirects at once, want",
	},
	{
		name:    "what remains of the lease above counts from the arrival of the beat",
		patches: []patch{{"rules/lease.go", "r.UpperUntil = at + Time(a.UpperUS)*1000", "r.UpperUntil = now + Time(a.UpperUS)*1000"}},
		check:   "../control/rules TestUpperLeaseLimitsValidity", breaks: "the upper lease ends at",
	},
	{
		name: "a vote for a proposal of its own that came to nothing is kept",
		patches: []patch{
			{"internal/bootstrap/bootstrap.go", "return n.Record().DropVotes(func(v *record.FoundVote) bool { return v.Proposer == n.Config().Self.Name })", "return false"},
			{"internal/bootstrap/bootstrap.go",
				"\tif f.WithdrawProposal(n) {\n\t\tf.until = n.Now().Add(f.waitForTurn(n, every))",
				"\tif p := f.Proposed; p != (record.Lifetime{}) {\n\t\tf.WithdrawProposal(n)\n\t\tf.until = n.Now().Add(f.waitForTurn(n, every))"},
		},
		check: "../control TestTranscripts/vain-votes", breaks: "no agreement within",
	},
	{
		name: "the roster of the view in force is dropped for newer ones",
		patches: []patch{
			{"internal/member/rosters.go", "	keep(true) // the views in force rest on these, however many came since\n", ""},
			{"internal/member/rosters.go", "if is == needed && ", "if "},
			{"internal/member/rosters.go", "\t\t\tis := o.Hash == n.Reg.Accepted.Roster || o.Hash == n.Reg.Committed.Roster\n", ""},
		},
		check: "../control/internal/member TestRostersInForceAreKept", breaks: "the roster of the accepted view is gone",
	},
	{
		name:    "who is elected while it leaves hands over at once",
		patches: []patch{{"internal/node/election.go", "\tn.handOverAt = n.Now.Add(2 * protocol.JoinRetryInterval)\n", ""}},
		check:   "../control TestTranscripts/all-leave", breaks: "+n3: follower, awaits heartbeats from a leader with a quorum",
	},
	{
		name:    "a candidate whom the proposal leaves out stands down, whoever else knows of it",
		patches: []patch{{"internal/node/election.go", "if !a.New.Has(n.Reg.Slot) && (known || !n.acceptors(&a, n.Tally.Promises).Empty()) {", "if !a.New.Has(n.Reg.Slot) {"}},
		check:   "../control/internal/node TestLeavingKnows", breaks: "another knows of the view: false; leads: false",
	},
	{
		name:    "whom a view left out is told no more once another is proposed",
		patches: []patch{{"rules/round.go", "to.Or(t.Parted)", "to.Or(t.Old)"}},
		check:   "../control/rules TestRemovedNodesGetHeartbeats", breaks: "addressed to the removed node = false, want true",
	},
	{
		name:    "the last member leaves though others are still to be told that they are out",
		patches: []patch{{"internal/node/leave.go", "\tcase others.Empty() && n.Tally.Round < l.Proposer.NotifyUntil && !l.Proposer.RecentlyRemoved.Empty():", "	case false:"}},
		check:   "sim TestLastMemberAnnouncesRemovalBeforeLeaving", breaks: "timed out waiting until both nodes have left",
	},
	{
		name:    "a founder founds though a member of its group answers",
		patches: []patch{{"internal/hierarchy/host.go", ", HeardBelowAt: first.MemberHeardAt()", ""}},
		check:   "../control/internal/hierarchy TestHeardOfAnyGroup", breaks: "proposes an instance: true",
	},
	{
		name:    "the goodbye of a group's leader is taken for its group's",
		patches: []patch{{"internal/leader/detect.go", "l.Failures.Leaving.Has(s) && !l.withheld.from.Has(s)", "l.Failures.Leaving.Has(s)"}},
		check:   "sim TestLeavingLeaderKeepsGroupInView", breaks: "G4",
	},
	{
		name:    "who was let in again is out when it hears that it had been out",
		patches: []patch{{"internal/node/join.go", " && n.Now.Since(cmp.Or(n.LastAcknowledgedAt(), n.Since)) >= n.MembershipDoubtAfter() {", " {"}},
		check:   "../control/internal/node TestOldRefusalIsVoid", breaks: "heard the last beat 0s ago: stays false",
	},
	{
		name:    "daemons that stop one after the other hand the lead on before leases are extended",
		patches: []patch{{"internal/node/lead.go", " || n.Now.Since(n.Leader.Proposer.ElectedAt) < n.Reg.Calm() {", " {"}},
		check:   "sim TestGroupKeepsLeaderWhenAllDaemonsStop", breaks: "is not valid",
	},
	{
		name:    "who is out of the group keeps its roster to itself",
		patches: []patch{{"internal/node/rosters.go", "m.Instance == n.Record.Instance || len(r.Virtual) > 0", "false"}},
		check:   "../control/internal/node TestWhoIsOutHasTheRoster", breaks: "asked for a roster of instance 4: gives it false",
	},
	{
		name:    "founders send nobody to the one that has to hear of everybody",
		patches: []patch{{"internal/hierarchy/route.go", "if first := f.Founder().Proposer(); a.Leader", "if first := \"\"; a.Leader"}},
		check:   "sim TestFirstFounderStartsLast", breaks: "do not agree within",
	},
	{
		name:    "a goodbye outlives its holder's slot",
		patches: []patch{{"internal/consensus/failures.go", "t.Leaving.Minus(slots)", "t.Leaving"}},
		check:   "sim TestLeavingLeaderKeepsGroupInView", breaks: "live nodes were removed",
	},
	{
		name:    "who asked for a group is remembered after it is formed",
		patches: []patch{{"internal/hierarchy/leaderless_groups.go", "leader := l.formed(h, o.level, o.group)", "leader := \"\""}},
		check:   "sim TestYoungGroupIsNotReformedAfterPartition", breaks: "has a new incarnation or generation",
	},
	{
		name:    "a leader with a seat to give turns while a join is under way",
		patches: []patch{{"internal/hierarchy/invitations.go", "h.wakeAt(max(wait, h.now.Add(n.Config().Interval)))", "h.wakeAt(wait)"}},
		check:   "../control/internal/hierarchy TestSeatWaitsForJoin", breaks: "looks again",
	},
	{
		name:    "whoever takes a group's slot is judged by the silence of who had it",
		patches: []patch{{"internal/leader/detect.go", "\tif s, ok := l.Proposer.Tenures[slot]; ok {", "\tif s, ok := l.Proposer.Tenures[slot]; ok && false {"}},
		check:   "../control/internal/leader TestTenantJudgedByItself", breaks: "want 2 of its own",
	},
	{
		name:    "a group is formed anew at once by who asks first, though others of it live",
		patches: []patch{{"internal/hierarchy/leaderless_groups.go", "wait = max(wait, n.Register().LostAfter())", "_ = wait"}},
		check:   "sim TestLastSurvivorKeepsIncarnation", breaks: "has a new incarnation",
	},
	{
		name:    "founders wait for no answer that comes late",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "!f.allVotersAnswered(n, known, 4*every) && ", "false && "}},
		check:   "sim TestSlowSurvivorsKeepIncarnations", breaks: "in instance 2, want",
	},
	{
		name:    "a former leader has its group's slot by the ballot of the next one",
		patches: []patch{{"internal/admission/child_groups.go", "case !l.ownBallot(n, &m.From, slot, ballot):", "case false:"}},
		check:   "../control/internal/admission TestSlotGoesToWhoLeads", breaks: "b leads, and a is about to take the slot",
	},
	{
		name:    "the word of who was just rebooted ends the lease that it kept up",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "if !record.MayBeRunning(known) || n.Register()", "if true || n.Register()"}},
		check:   "../control/internal/node TestKeptLeaseIsWaitedFor", breaks: "votes while the lease may run",
	},
	{
		name:    "a leader that most do not answer hands over again and again",
		patches: []patch{{"internal/leader/detect.go", "if n.BlamedOwnLinkAt != 0 && n.Now.Since(n.BlamedOwnLinkAt) < yieldApart {", "if false {"}},
		check:   "../control/internal/leader TestOwnLink", breaks: "has the lead back",
	},
	{
		name:    "whoever is pointed to a group's leader asks everybody again",
		patches: []patch{{"internal/join/join.go", "case j.pointed &&", "case n.Place.Votes() && j.pointed &&"}},
		check:   "../control/internal/join TestAsksWhereItIsPointed", breaks: "pointed to d",
	},
	{
		name:    "a group's next leader that lost its contacts is not told who leads above",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", "		k.pointOut(h, doors)\n", ""}},
		check:   "sim TestSuccessorFindsRootWithoutContacts", breaks: "do not agree within",
	},
	{
		name:    "a young cluster leaves its first seats alone for seconds",
		patches: []patch{{"internal/hierarchy/invitations.go", "if free > l.FoundersAway() {", "if false {"}},
		check:   "sim TestYoungClusterSurvivesLossOfFounders", breaks: "do not agree within",
	},
	{
		name:    "beats that begin again end at once where no quorum answered the last",
		patches: []patch{{"rules/command.go", "		t.QuorumAt = t.Round\n", ""}},
		check:   "../control/rules TestRestartedHeartbeatsGetKRounds", breaks: "attempt 1: 0 heartbeats",
	},
	{
		name:    "a roster under vote is sent once",
		patches: []patch{{"internal/admission/admit.go", "\tif !l.proposer.Decided { // a member that lacks the roster can not vote\n\t\tl.pushRosters(n)\n", "\tif !l.proposer.Decided {\n"}},
		check:   "sim TestLostFirstRosterIsResent", breaks: "instances were bootstrapped, want 1",
	},
	{
		name:    "whoever stood goes on asking while somebody beats",
		patches: []patch{{"internal/node/election.go", "case n.Reg.BeatAt > c.StartedAt && (c.Prior == 0 || c.Prepares > 4):", "case false:"}},
		check:   "../control/internal/node TestCampaignEnds", breaks: "asks for promises while the leader beats",
	},
	{
		name:    "a new leader takes back the epoch that was told with the lease above",
		patches: []patch{{"rules/lease.go", "now < r.UpperUntil-1 && a.Epoch < r.Epoch", "false"}},
		check:   "../control/rules TestEarlierEpochIgnoredDuringUpperLease", breaks: "during the lease: epoch",
	},
	{
		name:    "whoever sees that its slot was given to another stays",
		patches: []patch{{"internal/node/join.go", "n.Reg.State == rules.RegisterMember && n.givenAway(m.Roster)", "false"}},
		check:   "sim TestReassignedSlotIgnoresOldHolder", breaks: "G4 at ",
	},
	{
		name:    "registers of another instance tell of epochs",
		patches: []patch{{"internal/hierarchy/nodes.go", "r.State == rules.RegisterMember && r.Instance == instance {", "r.State == rules.RegisterMember {"}},
		check:   "../control/internal/hierarchy TestOtherInstanceIsNoWitness", breaks: "refuted: true",
	},
	{
		name:    "a group below the top that is formed anew gives the generations that it gave before",
		patches: []patch{{"internal/admission/generations.go", "if !n.Children.IsTop {", "if false {"}},
		check:   "../control/internal/admission TestGenerationsOfEach", breaks: "is given by 1 too",
	},
	{
		name:    "who leads a group of a branch that is lost can not be named to form that anew",
		patches: []patch{{"internal/hierarchy/nodes.go", "for l := level + 1; l <= h.cfg.Top; l++ {", "for l := level + 1; l <= 1; l++ {"}},
		check:   "sim TestBranchLosesOnlyVoter", breaks: "do not agree within",
	},
	{
		name:    "a later generation takes the slot of the earlier one at once",
		patches: []patch{{"internal/admission/generations.go", "entry != nil && entry.Below.Generation() < p.ChildBallot.Generation()", "entry == nil"}},
		check:   "../control/internal/leader TestLaterGenerationWaits", breaks: "it takes the slot at once",
	},
	{
		name:    "a slot that is given again is heard before an epoch holds that it was nobody's",
		patches: []patch{{"internal/consensus/child_groups.go", "l.SlotHeldSince(s) > known+1", "l.SlotHeldSince(s) > known+100"}},
		check:   "../control/internal/consensus TestHeardOnceVouched", breaks: "no epoch is known: [0 0 0 0]",
	},
	{
		name:    "a group's next leader is turned away while the one before is about to have the slot",
		patches: []patch{{"internal/admission/child_groups.go", "(m.Holds || !l.Batch.outdoneBy(slot, ballot))", "true"}},
		check:   "sim TestSuccessorCrashesWhileJoining", breaks: "crashed when it asks for the slot: the view arrived after",
	},
	{
		name:    "who is about to have a group's slot is waited for though its successor has asked",
		patches: []patch{{"internal/admission/child_groups.go", "\t\t\tb.Clear(p.Slot)\n", ""}},
		check:   "sim TestSuccessorCrashesWhileJoining", breaks: "crashed when it asks for the slot: the view arrived after",
	},
	{
		name:    "a group without a leader above waits for who is to take a seat as anybody does",
		patches: []patch{{"internal/admission/child_groups.go", "\t\tb = b.Minus(rules.Voters(n.Cfg.Level, b))\n", ""}},
		check:   "sim TestSuccessorCrashesWhileJoining", breaks: "crashed when it asks for a seat: the view arrived after",
	},
	{
		name:    "a group's leader that is elected above asks itself for the slot only when it is due",
		patches: []patch{{"internal/node/handle.go", "b.LeaderIsLocal && !h.node.LeaderIsLocal", "false"}},
		check:   "sim TestOneNodeSucceedsRootAtBothLevels", breaks: "the view reached all nodes after",
	},
	{
		name:    "contents that all can do without are handed down while a group waits for its slot",
		patches: []patch{{"internal/hierarchy/group_state.go", "case h.groupWaits():", "case false:"}},
		check:   "sim TestStateDistributionWaitsForSlot", breaks: "distributed while a group waited",
	},
	{
		name:    "seats are offered while all take in who is gone",
		patches: []patch{{"internal/hierarchy/invitations.go", "n.Children().Shrank &&", "false &&"}},
		check:   "sim TestSuccessorMessageCount", breaks: "invite:1",
	},
	{
		name:    "each redirect has a successor ask again",
		patches: []patch{{"internal/join/join.go", "slices.Contains(j.pending, to) &&", "false &&"}},
		check:   "sim TestSuccessorMessageCount", breaks: "the messages were",
	},
	{
		name:    "a successor asks all that it knows of at once",
		patches: []patch{{"internal/join/join.go", "j.Attempts == 1 &&", "false &&"}},
		check:   "../control/internal/join TestAsksContactsFirst", breaks: "request 1 goes to",
	},
	{
		name:    "daemons say that they hold a roster where their kernels say so sooner",
		patches: []patch{{"internal/node/join.go", "if !n.RepliesReportRosterInTime() {", "if true {"}},
		check:   "sim TestSuccessorMessageCount", breaks: "the messages were",
	},
	{
		name:    "a successor is told to wait, and the roster queues behind that",
		patches: []patch{{"internal/admission/child_groups.go", "!l.proposer.Decided || l.Batch.Roster != nil || !l.proposer.InView().Has(slot)", "true"}},
		check:   "sim TestSuccessorMessageCount", breaks: "answer:3",
	},
	{
		name:    "who was told to wait asks the same daemon again when that leads",
		patches: []patch{{"internal/join/join.go", "[]string{rpc}, protocol.JoinRetryInterval", "[]string{rpc}, answerWithin"}},
		check:   "sim TestMessagesToNewRoot", breaks: "asked 2 times",
	},
	{
		name:    "groups tell a new root what the epoch has",
		patches: []patch{{"internal/hierarchy/representative.go", " || c.inEpoch(h, g)", ""}},
		check:   "sim TestMessagesToNewRoot", breaks: "resends old state of its group",
	},
	{
		name:    "a host gets a content for each of its slots",
		patches: []patch{{"internal/hierarchy/group_state.go", "n.Config().AppendPeer(to, entry.RPC)", "append(to, entry.RPC)"}},
		check:   "sim TestRootSendsStateOncePerHost", breaks: "want each address once",
	},
	{
		name:    "a former leader that missed one probe too few has all k rounds",
		patches: []patch{{"internal/leader/detect.go", "case missed > 0 &&", "case false &&"}},
		check:   "sim TestLateSuccessorNeedsOneExtraRound", breaks: "want the election and one round",
	},
	{
		name:    "a leader that found a view under way names its anchor as the voters of the epoch before",
		patches: []patch{{"internal/admission/admit.go", "case l.proposer.Before.Seq == 0 &&", "case false &&"}},
		check:   "../control/internal/node TestTellsTheVotersOfTheEpoch", breaks: "voted in epoch",
	},
	{
		name:    "who is about to come in takes beats to the whole group for a sign that it is known",
		patches: []patch{{"internal/member/state.go", "(n.Cfg.Level == 0 || n.Reg.Accepted.Seq == 0)", "n.Cfg.Level > 0 && n.Reg.Accepted.Seq == 0"}},
		check:   "sim TestLeaderCrashesDuringJoin", breaks: "do not agree within 4s",
	},
	{
		name:    "the leader of a branch with one group finds nobody to pass an invitation to",
		patches: []patch{{"internal/hierarchy/invitations.go", "level > 0 && len(others) == 0", "level == m.Level"}},
		check:   "sim TestThreeLevels", breaks: "messages in an idle cluster",
	},
	{
		name:    "a kernel's answer does not tell who holds a roster",
		patches: []patch{{"internal/admission/admit.go", "	l.hearHolders(n)\n", ""}},
		check:   "sim TestSuccessorMessageCount", breaks: "do not agree",
	},
	{
		name:    "who answers before the last probe has left is asked again through others",
		patches: []patch{{"internal/consensus/follower.go", "w.Rounds[1].StartedAt", "w.Rounds[1].left"}},
		check:   "../control/internal/node TestEarlyAnswersCount", breaks: "asked again",
	},
	{
		name:    "the root knows no doors of its own group",
		patches: []patch{{"internal/hierarchy/tcp_probes.go", "	v.learnOwnDoors(h)\n", ""}},
		check:   "sim TestRootProbesItsOwnGroup", breaks: "the group was removed after",
	},
	{
		name:    "a former leader that holds a register for its group's slot is told to wait",
		patches: []patch{{"internal/admission/child_groups.go", "case m.Holds: //", "case m.Holds && !l.proposer.InView().Has(slot): //"}},
		check:   "sim TestFormerLeaderBecomesIdle", breaks: "has not given up the slot",
	},
	{
		name:    "knocks wait for the rounds that a level has for leases",
		patches: []patch{{"rules/sweep.go", "max(k-2*int(level), 0)", "k"}},
		check:   "sim TestGroupCrash", breaks: "the view reached all nodes after",
	},
	{
		name:    "a leader that was just elected has no more time than others",
		patches: []patch{{"internal/consensus/proposer.go", "		least = patienceAtFirst\n", ""}},
		check:   "sim TestBusyNewLeaderKeepsLeadership", breaks: "all agree: false",
	},
	{
		name:    "who is expected to be down leads as it is preferred",
		patches: []patch{{"internal/member/succession.go", "		p[name] = 2\n", "		p[name] += 2\n"}},
		check:   "../control/internal/hierarchy TestExpectedDownLeadLast", breaks: "ranks",
	},
	{
		name:    "a host that comes into a later instance keeps its registers of the one before",
		patches: []patch{{"internal/hierarchy/host.go", "h.in.Registers[p].Instance < latest", "latest == 0"}},
		check:   "../control/internal/hierarchy TestOneInstanceAHost", breaks: "keeps its register",
	},
	{
		name:    "a ping names an instance",
		patches: []patch{{"rules/ping.go", "Flags: FlagPing, Cluster: cluster,", "Flags: FlagPing, Instance: 2, Cluster: cluster,"}},
		check:   "../control/rules TestPingIsHarmless", breaks: "a register that does not know pings reacts",
	},
}

// closedForAll has whoever closed an instance close it for those who went on without it.
var closedForAll = patch{"internal/record/record.go",
	"\t\t\tr.Closed = false\n\t\t\tCopyView(r, o)\n\t\t}\n",
	"\t\t\tCopyView(r, o)\n\t\t}\n\t\tr.Closed = r.Closed || o.Closed\n"}
