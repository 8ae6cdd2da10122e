package mutants

// kept are rules that came of a failure which a simulator or an explorer found, each undone: the stored
// run that failed does so again, or seeds find another like it, or the story or test fails that was written
// for it. Rules that came so and are in the table of mutants are not repeated.
var kept = []mutant{
	{
		name:    "probes of two silences are added up",
		patches: []patch{{"follower.go", "if !w.on || w.since != n.reg.BeatAt {", "if !w.on || w.leader != n.reg.Leader() {"}},
		check:   "sim TestProbesOfEarlierSilenceAreNoEvidence", breaks: "G5",
	},
	{
		name:    "a probe counts from when it was decided on",
		patches: []patch{{"follower.go", "w.probes[0].left, w.leaving = max(w.probes[0].left, at), false", "w.leaving = false"}, probesWithoutQuorum, oldProbes},
		check:   "sim TestProbesCountFromSendTime", breaks: "although n00 answers",
	},
	{
		name: "who did not vote in time is not in the first view",
		patches: []patch{{"found.go",
			"		members.Set(roster.Seats[i].Slot)\n",
			"		if slices.Contains(n.found.votes, roster.Seats[i].Name) {\n			members.Set(roster.Seats[i].Slot)\n		}\n"}},
		check: "../control TestTranscripts/found-late-vote", breaks: "founds instance 2 with n0 n2",
	},
	{
		name: "an instance is numbered that those heard can not found",
		patches: []patch{{"found.go",
			" && f.suffices(n, known, func(name string) bool { return f.mayVote(n, name, fresh) })",
			""}},
		check: "../control TestTranscripts/founders-cut-off", breaks: "view 4 of instance 2",
	},
	{
		name:    "a vote to found hides the instance before it",
		patches: []patch{{"found_record.go", "	if r.Instance > abandoned && !r.Closed {\n", "	if r.Instance > abandoned && !r.Closed && len(r.Votes) == 0 {\n"}},
		check:   "../control TestRestIsNoQuorum", breaks: "proposed \"abc\": the votes of ab suffice: true",
	},
	{
		name:    "a decision's rounds are those that left until it",
		patches: []patch{{"rules/tally.go", "t.Quorate = max(t.Latest, 1)", "t.Quorate = max(t.Round, 1)"}},
		check:   "../control/rules TestTallyQuorate", breaks: "the next round left meanwhile: quorate",
	},
	{
		name:    "who follows another ballot is part of the quorum that answers",
		patches: []patch{{"rules/sweep.go", "h.Strayed == 0 && h.Aligned", "h.Aligned"}},
		check:   "sim TestRefusedLeaderStopsHeartbeats", breaks: "was not elected",
	},
	{
		name:    "a missing roster is asked of the leader only",
		patches: []patch{{"node_rosters.go", "if to := l[j.turn%len(l)]; to != leader {", "if to := l[j.turn%len(l)]; leader == \"\" {"}},
		check:   "../control TestTranscripts/roster-of-the-dead", breaks: "+n1: deputy, awaits heartbeats from a leader",
	},
	{
		name:    "a leader that most do not answer hands over before it may remove them",
		patches: []patch{{"leader_detect.go", "n.now.Since(max(l.elected, l.calmUntil))", "n.now.Since(l.elected)"}},
		check:   "../control TestOwnLink", breaks: "hands over: true",
	},
	{
		name:    "a removal that a leader before proposed is carried out at once after a hand-over",
		patches: []patch{{"node.go", "!known && c.revivesRemoval(&a)", "false"}},
		check:   "../control TestRevivedRemovalWaits", breaks: "proposed: waits false",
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
		patches: []patch{{"found.go", "n.handOverAt = n.now.Add(2 * askEvery)", "n.handOverAt = n.now"}},
		check:   "stored", breaks: "liveness", run: "leaving-founder-bootstraps.json",
	},
	{
		name:    "a group is formed again with incarnations that its members were told to discard",
		patches: []patch{{"host_orphans.go", " && oldest <= s.Ballot.Generation()", ""}},
		check:   "stored", breaks: "G12", run: "discarded-incarnation.json",
	},
	{
		name:    "a deposed leader claims its group's slot under the ballot of a failed candidacy",
		patches: []patch{{"host_places.go", "[SeatAt(level-1)].Accepted.Ballot, 1)", "[SeatAt(level-1)].Promised, 1)"}},
		check:   "stored", breaks: "G12", run: "claim-without-election.json",
	},
	{
		name:    "a daemon leads on in the instance that the one before it closed",
		patches: []patch{{"node.go", "if n.founder() && n.record.Closed && n.record.Instance == n.reg.Instance {", "if false {"}},
		check:   "stored", breaks: "G9", run: "daemon-dies-leaving.json",
	},
	{
		name:    "only the roster of a decided view names its members",
		patches: []patch{{"node_rosters.go", "r == nil && i < len(n.rosters)", "r == nil && i < 0"}},
		check:   "../control TestRosterNamesMembers", breaks: "its names are those of",
	},
	{
		name:    "members vote for joiners only once their daemons hold the roster",
		patches: []patch{{"rules/register.go", "holds || r.staysIn(f)", "holds"}},
		check:   "sim TestGroupOfStoppedRootMakesProgress", breaks: "has not rejoined after",
	},
	{
		name:    "a member votes for a later view though it lacks the roster, which may give its slot to another",
		patches: []patch{{"rules/register.go", "r.Committed.Seq+1 == f.Ask.Seq", "r.Committed.Seq < f.Ask.Seq"}},
		check:   "../control/rules TestRegisterBeat", breaks: "of a later view: its slot may be another's by then",
	},
	{
		name:    "nobody tells a leader above that another leads a group below",
		patches: []patch{{"node_claims.go", "n.reg.Below.Seq < told.Seq || n.reg.Below.Group != told.Group", "false"}},
		check:   "sim TestGroupOfStoppedRootMakesProgress", breaks: "the view arrived after",
	},
	{
		name:    "who fell is removed though it answered before the cut",
		patches: []patch{{"leader_detect.go", "	t.failed = t.failed.And(silent.Or(t.rebooted))\n", "	_ = silent\n"}},
		check:   "stored", breaks: "G5", run: "reply-before-removal.json",
	},
	{
		name:    "who fell is removed as long as it is in doubt, though it answered one of the last rounds",
		patches: []patch{{"leader_detect.go", "t.failed.And(silent.Or(t.rebooted))", "t.failed.And(silent.Or(t.suspects).Or(t.rebooted))"}},
		check:   "../control TestLateEcho", breaks: "of the first of the last k: failed true",
	},
	{
		name:    "a leader that can not be let in keeps those from the slot who asked since",
		patches: []patch{{"leader_admit.go", "l.decided && n.now.Since(a.started) >= admitGiveUp {", "false {"}},
		check:   "../control TestNextLeaderGetsItsTurn", breaks: "after 10s: waits true",
	},
	{
		name:    "a candidate counts promises by a roster that it is given meanwhile",
		patches: []patch{{"join.go", "	if n.role == roleCandidate && !n.cand.holdCountingRoster(n.member) {\n		n.standDown()\n	}\n", ""}},
		check:   "../control TestCountsItsMembers", breaks: "the slots are those of",
	},
	{
		name:    "the promise of who had a slot before counts for a view in which another has it",
		patches: []patch{{"candidate.go", "		if is, was := r.At(s), counted.At(s); is != nil && (", "		if is, was := r.At(s), counted.At(s); is == nil && ("}},
		check:   "../control TestCountsThoseOfTheProposal", breaks: "after the promise of who had a slot before it is a leader",
	},
	{
		name:    "a candidate that is refused again and again stands no higher for it",
		patches: []patch{{"candidate.go", "term+1+min(refused, leap)", "term+1+0*min(refused, leap)"}},
		check:   "../control TestClimbsPastOthers", breaks: "after 20 campaigns",
	},
	{
		name:    "what is known of an instance outlives it",
		patches: []patch{{"node_branch.go", "if v.instance != 0 && v.instance != instance {", "if false {"}},
		check:   "../control TestVectorOfEarlierInstance", breaks: "knows what an earlier instance held",
	},
	{
		name:    "joiners are let in that may be gone",
		patches: []patch{{"leader_admit.go", "	case there == ready, a.calls == callsMost && over:\n", "	case true:\n		there = ready\n"}},
		check:   "../control TestGoneJoiners", breaks: "after 8s proposes",
	},
	{
		name: "whoever hears that an instance was closed joins it no more",
		patches: []patch{
			closedForAll,
			{"found_record.go", "Instance: o.Instance, Tried: o.Instance,", "Instance: o.Instance, Closed: o.Closed, Tried: o.Instance,"},
			{"found_record.go", "return l.instance < r.Instance ||", "return l.instance < r.Instance || l.instance == r.Instance && r.Closed ||"},
		},
		check: "sim TestShutdownOfRemovedFounderIsIgnored", breaks: "timed out waiting until the second founder has rejoined",
	},
	{
		name:    "what joiners answered long ago counts as long as others are called",
		patches: []patch{{"leader_admit.go", "		since = min(since, a.calledAt)\n", "		since = 0\n"}},
		check:   "../control TestTranscripts/joiners-called", breaks: "proposes view 2 {n0 n1",
	},
	{
		name:    "a joining seat is given up for a roster that names nobody in its slot",
		patches: []patch{{"join.go", "|| !mine && m.Roster.At(n.reg.Slot) != nil):", "|| !mine):"}},
		check:   "../control TestJoinsUntilItsSlotIsAnothers", breaks: "goes on joining: false, want true",
	},
	{
		name:    "one call of joiners counts however late",
		patches: []patch{{"leader_admit.go", "	if a.calls == callsMost { //", "	if a.calls > 0 { //"}},
		check:   "../control TestTranscripts/joiners-called-once", breaks: "lost: no quorum answered",
	},
	{
		name:    "who closed an instance when it was removed closed it for those who went on",
		patches: []patch{closedForAll},
		check:   "../control TestNobodyIsAwaited", breaks: "heard that a later view was decided than was closed",
	},
	{
		name:    "a host in several groups does not hear of a later instance by message",
		patches: []patch{{"host.go", "held != 0 && m.State.Register > held {", "held != 0 && false {"}},
		check:   "../control TestLaterInstanceOutlivesAll", breaks: "holds registers of the earlier instance",
	},
	{
		name:    "who holds a register of an earlier instance does not hear of the later",
		patches: []patch{{"leader.go", "case n.role == roleLeft || heard == 0:", "case n.role == roleLeft || heard == 0 || heard > n.reg.Instance:"}},
		check:   "../control TestHeardBeside", breaks: "follower of 2 is told of 3: gone false",
	},
	{
		name:    "votes count though another register of the host joined an instance",
		patches: []patch{{"found_again.go", "	held := max(n.reg.Instance, n.elsewhere)\n	switch {\n	case n.role == roleLeader ", "	held := n.reg.Instance\n	switch {\n	case n.role == roleLeader "}},
		check:   "../control TestVotesCountWhileNothingIsHeard", breaks: "heard its own host",
	},
	{
		name:    "a leader tells nobody outside its view that its group lives",
		patches: []patch{{"node.go", "	l.announce(n.member)\n", ""}},
		check:   "../control TestTranscripts/found-late-vote", breaks: "out: the members of its first view did not answer in time",
	},
	{
		name:    "what a founder heard of voters does not bind it for longer than it hears it",
		patches: []patch{{"found.go", "	n.record.heard(n.member, &m.State.Record)\n", ""}},
		check:   "../control TestVotesCountWhileNothingIsHeard", breaks: "heard other voters",
	},
	{
		name:    "votes count though a member was heard since they were asked for",
		patches: []patch{{"found.go", "!f.waited(n, f.quiet(n)) || !f.maySurrender(n, f.proposed) || !f.promiseLife", "!f.maySurrender(n, f.proposed) || !f.promiseLife"}},
		check:   "../control TestVotesCountWhileNothingIsHeard", breaks: "heard a member",
	},
	{
		name:    "founders that all answer and know of no instance wait for nobody, whoever else lives",
		patches: []patch{{"found.go", "return f.allWait(n)", "return true"}},
		check:   "sim TestReinstalledFoundersJoinRunningCluster", breaks: "G1",
	},
	{
		name:    "founders that were all told to end the instance wait for nobody, whoever else lives",
		patches: []patch{{"found.go", "return 2*gone <= len(of.Voters)", "return false"}},
		check:   "sim TestMinorityShutdownStartsNoSecondInstance", breaks: "G3",
	},
	{
		name:    "votes count though other voters were heard of since they were asked for",
		patches: []patch{{"found.go", "|| !f.knew.covers(&known) {", "|| known.Epoch == 1 {"}},
		check:   "../control TestVotesCountWhileNothingIsHeard", breaks: "heard other voters",
	},
	{
		name:    "who was outbid stands under the next number, not above what it heard",
		patches: []patch{{"candidate.go", "		term = max(term, by.Term())\n", ""}},
		check:   "../control TestClimbsPastOthers", breaks: "want term 39",
	},
	{
		name: "a founder alone in the list of contacts asks nobody whom its seat knows",
		patches: []patch{
			{"host_orphans.go", "if to := h.leaderAbove(); to != \"\" {", "if to := h.leaderAbove(); to == \".\" {"},
			{"join.go", "	for _, v := range n.topVoters {\n		add(v.RPC)\n	}\n", ""},
		},
		check: "../control TestAsksWhomItsSeatKnows", breaks: "knows of b by its seat",
	},
	{
		name:    "a leader above does not hear its own host's claim",
		patches: []patch{{"host.go", "here := p.Level() > 0 &&", "here := false &&"}},
		check:   "groups", breaks: "liveness", seeds: "100",
	}, {
		name: "founders propose again at once",
		patches: []patch{{"found.go",
			"return time.Duration(1+slices.Index(n.cfg.Founders, n.cfg.Self.Name)) * max",
			"return 0 * max"}},
		check: "../control TestLeavesOthersTheirTurn", breaks: "proposes an instance",
	},
	{
		name:    "a group of a dead instance is let in",
		patches: []patch{{"join.go", "Instance: max(n.reg.Instance, n.elsewhere), Keys", "Instance: n.reg.Instance, Keys"}},
		check:   "../control TestAsksInItsHostsInstance", breaks: "its host is in 3",
	},
	{
		name: "a group of a dead instance is let in, and its host keeps it",
		patches: []patch{
			{"join.go", "Instance: max(n.reg.Instance, n.elsewhere), Keys", "Instance: n.reg.Instance, Keys"},
			{"host.go", "h.in.Registers[p].Instance < latest", "latest == 0"},
		},
		check: "../control TestOneInstanceAHost", breaks: "it keeps its register",
	},
	{
		name:    "a founder's record goes back",
		patches: []patch{{"found_record.go", "k.Instance == n.reg.Instance && epoch < k.Epoch {", "false {"}},
		check:   "../control TestRecordGoesForward", breaks: "told of view 4 after view 5: has view 4 on record",
	},
	{
		name:    "a silent leader's group is taken for gone, whoever of it answers",
		patches: []patch{{"host_knock.go", "return Decides(0, k.answered.Minus(k.lost), k.members)", "return false"}},
		check:   "sim TestGroupStaysWhileSuccessorIsUnheard", breaks: "live nodes were removed",
	},
	{
		name:    "a group goes with the leader that gives its slot up",
		patches: []patch{{"leader_admit.go", "case n.cfg.Level == 1 && s.Slot < FirstSeat:", "case false:"}},
		check:   "sim TestGroupStaysWhenLeaderReleasesSlot", breaks: "its whole group was removed",
	},
	{
		name:    "a group's next leader is taken for the one that gave its slot up",
		patches: []patch{{"leader_detect.go", "	t.retired = t.retired.Minus(slots)\n", ""}},
		check:   "sim TestLeavingLeaderKeepsGroupInView", breaks: "live nodes were removed",
	},
	{
		name:    "an epoch holds what the holder of a group's slot does not know",
		patches: []patch{{"leader_above.go", "holder != nil && holder.Name == by {", "holder != nil {"}},
		check:   "../control TestSuccessorsWordWaitsForItsSlot", breaks: "would hold view 3",
	},
	{
		name:    "successors are let in by turns where each needs the other's word",
		patches: []patch{{"leader_admit.go", "		l.gatherSuccessors(n, ready)\n", ""}},
		check:   "../control TestSuccessorsComeTogether", breaks: "want both",
	},
	{
		name:    "a dead group and another's successor wait for each other",
		patches: []patch{{"leader_detect.go", "		n.branch.makeDo(left, l.roster)\n", ""}},
		check:   "../control TestDeadGroupGoesBeforeSuccessors", breaks: "the dead group stays",
	},
	{
		name:    "a group's leader is taken for silent since it was last asked",
		patches: []patch{{"leader_above.go", "since == 0 || since.Before(earliest) {", "since == 0 {"}},
		check:   "../control TestOldAnswerIsNoLongSilence", breaks: "out at once",
	},
	{
		name:    "a group has no leader since its last one hears none",
		patches: []patch{{"host_knock.go", "current && m.Holds && !led", "current && m.Holds"}},
		check:   "../control TestDelayedRequestsRemoveNoGroup", breaks: "its last leader",
	},
	{
		name:    "who has a slot by a view that was never decided waits for seconds",
		patches: []patch{{"join.go", "return n.reg.Calm() + askEvery", "return n.reg.LostAfter()"}},
		check:   "../control TestHolderAsksAfterElection", breaks: "it sends 0 messages",
	},
	{
		name:    "a group's next leader is sent to a leader that is silent",
		patches: []patch{{"node_claims.go", "if n.cfg.Level > 0 && !m.Seat && n.now.Since(n.reg.BeatAt) >= n.reg.SilentAfter() {", "if false {"}},
		check:   "../control TestClaimsGoToWhoComesNext", breaks: "of silence, answers",
	},
	{
		name:    "all get the roster again when one asks again",
		patches: []patch{{"leader_admit.go", "		n.sendMessage(to, l.rosterMessage(n, r))\n", "		_, l.adm.pushAt = r, n.now\n"}},
		check:   "../control TestAskingAgainTroublesNobodyElse", breaks: "the roster goes again to",
	},
	{
		name:    "a silent leader's group waits for messages only",
		patches: []patch{{"leader_above.go", "n.now.Since(since) < max(patience, l.leaderPatience(n))", "n.now.Since(since) < min(patience, 200*time.Millisecond)"}},
		check:   "sim TestGroupStaysWhileSuccessorIsUnheard", breaks: "live nodes were removed",
	},
	{
		name:    "a leader whose daemon was stopped gives its slot up at once",
		patches: []patch{{"host_represent.go", "	case h.now.Since(since) < patience:\n", "	case h.now.Since(since) < 0*patience:\n"}},
		check:   "sim TestGroupWithoutQuorumIsReformed", breaks: "live nodes missing from each epoch",
	},
	{
		name:    "who led a group once takes its slot by the ballot of who leads it",
		patches: []patch{{"leader_above.go", "ballot <= entry.Below", "ballot < entry.Below"}},
		check:   "../control TestSlotGoesToHigherBallot", breaks: "it is about to take the slot: true",
	},
	{
		name:    "a new root did not hear the claims that the last one was told",
		patches: []patch{{"node_claims.go", "n.now.Since(c.at) < claimFor && !c.m.Holds", "n.now.Since(c.at) < 0*claimFor"}},
		check:   "../control TestClaimsAreInherited", breaks: "0 are about to be let in",
	},
	{
		name:    "whoever votes for another's instance does not give up its own",
		patches: []patch{{"found.go", "	if f.giveUpProposal(n) {\n		f.until = n.now.Add(f.waitForTurn(n, f.foundEvery(n)))\n	}\n", ""}},
		check:   "../control TestVoteGivesOwnProposalUp", breaks: "votes [{Instance:1 Generation:1 Proposer:a",
	},
	{
		name:    "a proposal is given up when its votes are late",
		patches: []patch{{"found.go", "	if f.proposalStands(n, 4*every) {\n", "	if false {\n"}},
		check:   "../control TestLateVotes", breaks: "proposals by their numbers",
	},
	{
		name: "who was asked but is not there is waited for, whoever else may vote",
		patches: []patch{{"found.go",
			"		!f.suffices(n, &known, mayVote)\n",
			"		!f.suffices(n, &known, mayVote) || n.now != 0\n"}},
		check: "../control TestLateVotes", breaks: "proposals by their numbers",
	},
	{
		name: "an order to remove whoever answered a probe since is carried out",
		patches: []patch{{"rules/command.go",
			"c.Since.Before(h.EchoAt) || c.Since.Before(h.AnswerAt)",
			"c.Since.Before(h.EchoAt)"}},
		check: "../control/rules TestApplyBeat", breaks: "a probe answered since: asks",
	}, {
		name:    "an echo under a higher ballot extends leases",
		patches: []patch{{"rules/tally.go", " && f.Reply.Promised <= t.Ballot {", " {"}},
		check:   "../control/rules TestStrayedExtendNoLease", breaks: "on the word of those who follow another",
	},
	{
		name:    "a lease is as long whatever the number of rounds",
		patches: []patch{{"rules/lease.go", "return interval * min(20*k-30, 15*k) / 20", "return interval * max(35, 0*k) / 10"}},
		check:   "../control/rules TestLeaseFits", breaks: "outlives the refusal of prepares",
	},
	{
		name:    "who answered the prepare is forgotten with the phase",
		patches: []patch{{"rules/command.go", "		if sameBallot {\n", "		if false {\n"}},
		check:   "../control/rules TestApplyAsk", breaks: "another phase: remembers",
	},
	{
		name:    "redirects are followed at once without end",
		patches: []patch{{"join.go", "j.hops < hopsMost", "j.hops >= 0"}},
		check:   "../control TestRedirectsEnd", breaks: "redirects at once, want",
	},
	{
		name:    "what remains of the lease above counts from the arrival of the beat",
		patches: []patch{{"rules/lease.go", "r.UpperUntil = at + Time(a.UpperUS)*1000", "r.UpperUntil = now + Time(a.UpperUS)*1000"}},
		check:   "../control/rules TestUpperLease", breaks: "the upper lease ends at",
	},
	{
		name: "a vote for a proposal of its own that came to nothing is kept",
		patches: []patch{
			{"found_record.go", "return n.record.voidVotes(n, func(v *FoundVote) bool { return v.Proposer == n.cfg.Self.Name })", "return false"},
			{"found.go",
				"	if f.giveUpProposal(n) {\n		f.until = n.now.Add(f.waitForTurn(n, every))",
				"	if p := f.proposed; p != (life{}) {\n		f.giveUpProposal(n)\n		f.until = n.now.Add(f.waitForTurn(n, every))"},
		},
		check: "../control TestTranscripts/vain-votes", breaks: "no agreement within",
	},
	{
		name: "the roster of the view in force is dropped for newer ones",
		patches: []patch{
			{"node_rosters.go", "	keep(true) // the views in force rest on these, however many came since\n", ""},
			{"node_rosters.go", "if is == needed && ", "if "},
			{"node_rosters.go", "			is := o.version == n.reg.Accepted.Roster || o.version == n.reg.Committed.Roster\n", ""},
		},
		check: "../control TestRostersInForceAreKept", breaks: "the roster of the accepted view is gone",
	},
	{
		name:    "who is elected while it leaves hands over at once",
		patches: []patch{{"candidate.go", "	n.handOverAt = n.now.Add(2 * askEvery)\n", ""}},
		check:   "../control TestTranscripts/all-leave", breaks: "+n3: follower, awaits heartbeats from a leader with a quorum",
	},
	{
		name:    "a candidate whom the proposal leaves out stands down, whoever else knows of it",
		patches: []patch{{"candidate.go", "if !a.New.Has(n.reg.Slot) && (known || !n.acceptors(&a, n.tally.Promises).Empty()) {", "if !a.New.Has(n.reg.Slot) {"}},
		check:   "../control TestLeavingKnows", breaks: "another knows of the view: false; leads: false",
	},
	{
		name:    "whom a view left out is told no more once another is proposed",
		patches: []patch{{"rules/round.go", "to.Or(t.Parted)", "to.Or(t.Old)"}},
		check:   "../control/rules TestRemovedAreTold", breaks: "told the removed: false, want true",
	},
	{
		name:    "the last member leaves though others are still to be told that they are out",
		patches: []patch{{"node.go", "	case others.Empty() && n.tally.Round < l.tell && !l.parted.Empty():", "	case false:"}},
		check:   "sim TestLastMemberAnnouncesRemovalBeforeLeaving", breaks: "timed out waiting until both nodes have left",
	},
	{
		name:    "a founder founds though a member of its group answers",
		patches: []patch{{"host.go", ", heardBelow: first.found.heardAt", ""}},
		check:   "../control TestHeardOfAnyGroup", breaks: "proposes an instance: true",
	},
	{
		name:    "the goodbye of a group's leader is taken for its group's",
		patches: []patch{{"leader_detect.go", "l.goodbyes.Has(s) && !l.withheld.from.Has(s)", "l.goodbyes.Has(s)"}},
		check:   "sim TestLeavingLeaderKeepsGroupInView", breaks: "G4",
	},
	{
		name:    "who was let in again is out when it hears that it had been out",
		patches: []patch{{"join.go", " && n.now.Since(cmp.Or(n.rememberedAt(), n.since)) >= n.forgottenAfter() {", " {"}},
		check:   "../control TestOldRefusalIsVoid", breaks: "heard the last beat 0s ago: stays false",
	},
	{
		name:    "daemons that stop one after the other hand the lead on before leases are extended",
		patches: []patch{{"node.go", " || n.now.Since(n.lead.elected) < n.reg.Calm() {", " {"}},
		check:   "sim TestGroupKeepsLeaderWhenAllDaemonsStop", breaks: "is not valid",
	},
	{
		name:    "who is out of the group keeps its roster to itself",
		patches: []patch{{"node_rosters.go", "m.Instance == n.record.Instance || len(r.Virtual) > 0", "false"}},
		check:   "../control TestWhoIsOutHasTheRoster", breaks: "asked for a roster of instance 4: gives it false",
	},
	{
		name:    "founders send nobody to the one that has to hear of everybody",
		patches: []patch{{"host.go", "if first := f.found.proposer(f.member); a.Leader", "if first := \"\"; a.Leader"}},
		check:   "sim TestFirstFounderStartsLast", breaks: "do not agree within",
	},
	{
		name:    "a goodbye outlives its holder's slot",
		patches: []patch{{"leader_detect.go", "t.goodbyes.Minus(slots)", "t.goodbyes"}},
		check:   "sim TestLeavingLeaderKeepsGroupInView", breaks: "live nodes were removed",
	},
	{
		name:    "who asked for a group is remembered after it is formed",
		patches: []patch{{"host_orphans.go", "leader := l.formed(h, o.level, o.group)", "leader := \"\""}},
		check:   "sim TestYoungGroupIsNotReformedAfterPartition", breaks: "has a new incarnation or generation",
	},
	{
		name:    "a leader with a seat to give turns while a join is under way",
		patches: []patch{{"host_seats.go", "h.wakeAt(max(wait, h.now.Add(n.cfg.Interval)))", "h.wakeAt(wait)"}},
		check:   "../control TestSeatWaitsForJoin", breaks: "looks again",
	},
	{
		name:    "whoever takes a group's slot is judged by the silence of who had it",
		patches: []patch{{"leader_detect.go", "	if s, ok := l.tenures[slot]; ok {", "	if s, ok := l.tenures[slot]; ok && false {"}},
		check:   "../control TestTenantJudgedByItself", breaks: "want 2 of its own",
	},
	{
		name:    "a group is formed anew at once by who asks first, though others of it live",
		patches: []patch{{"host_orphans.go", "wait = max(wait, n.reg.LostAfter())", "_ = wait"}},
		check:   "sim TestLastSurvivorKeepsIncarnation", breaks: "has a new incarnation",
	},
	{
		name:    "founders wait for no answer that comes late",
		patches: []patch{{"found.go", "!f.allVotersAnswered(n, known, 4*every) && ", "false && "}},
		check:   "sim TestSlowSurvivorsKeepIncarnations", breaks: "in instance 2, want",
	},
	{
		name:    "a former leader has its group's slot by the ballot of the next one",
		patches: []patch{{"leader_above.go", "case !l.ownBallot(n, &m.From, slot, ballot):", "case false:"}},
		check:   "../control TestSlotGoesToWhoLeads", breaks: "b leads, and a is about to take the slot",
	},
	{
		name:    "the word of who was just rebooted ends the lease that it kept up",
		patches: []patch{{"found.go", "if !known.mayLive() || n.reg", "if true || n.reg"}},
		check:   "../control TestKeptLeaseIsWaitedFor", breaks: "votes while the lease may run",
	},
	{
		name:    "a leader that most do not answer hands over again and again",
		patches: []patch{{"leader_detect.go", "if n.blamedAt != 0 && n.now.Since(n.blamedAt) < yieldApart {", "if false {"}},
		check:   "../control TestOwnLink", breaks: "has the lead back",
	},
	{
		name:    "whoever is pointed to a group's leader asks everybody again",
		patches: []patch{{"join.go", "case j.pointed &&", "case n.place.Votes() && j.pointed &&"}},
		check:   "../control TestAsksWhereItIsPointed", breaks: "pointed to d",
	},
	{
		name:    "a group's next leader that lost its contacts is not told who leads above",
		patches: []patch{{"host_knock.go", "		k.pointOut(h, doors)\n", ""}},
		check:   "sim TestSuccessorFindsRootWithoutContacts", breaks: "do not agree within",
	},
	{
		name:    "a young cluster leaves its first seats alone for seconds",
		patches: []patch{{"host_seats.go", "if free > l.foundersAway(n.member) {", "if false {"}},
		check:   "sim TestYoungClusterSurvivesLossOfFounders", breaks: "do not agree within",
	},
	{
		name:    "beats that begin again end at once where no quorum answered the last",
		patches: []patch{{"rules/command.go", "		t.QuorumAt = t.Round\n", ""}},
		check:   "../control/rules TestBeatsBeginAgain", breaks: "time 1: 0 beats",
	},
	{
		name:    "a roster under vote is sent once",
		patches: []patch{{"leader_admit.go", "	if !l.decided { // a member that lacks the roster can not vote\n		l.pushRosters(n)\n", "	if !l.decided {\n"}},
		check:   "sim TestLostFirstRosterIsResent", breaks: "instances were bootstrapped, want 1",
	},
	{
		name:    "whoever stood goes on asking while somebody beats",
		patches: []patch{{"node.go", "case n.reg.BeatAt > c.began && (c.prior == 0 || c.prepares > 4):", "case false:"}},
		check:   "../control TestCampaignEnds", breaks: "asks for promises while the leader beats",
	},
	{
		name:    "a new leader takes back the epoch that was told with the lease above",
		patches: []patch{{"rules/lease.go", "now < r.UpperUntil-1 && a.Epoch < r.Epoch", "false"}},
		check:   "../control/rules TestEarlierEpoch", breaks: "and the upper lease ends",
	},
	{
		name:    "whoever sees that its slot was given to another stays",
		patches: []patch{{"join.go", "n.reg.State == RegisterMember && n.givenAway(m.Roster)", "false"}},
		check:   "sim TestReassignedSlotIgnoresOldHolder", breaks: "G4 at ",
	},
	{
		name:    "registers of another instance tell of epochs",
		patches: []patch{{"host_places.go", "r.State == RegisterMember && r.Instance == instance {", "r.State == RegisterMember {"}},
		check:   "../control TestOtherInstanceIsNoWitness", breaks: "refuted: true",
	},
	{
		name:    "a group below the top that is formed anew gives the generations that it gave before",
		patches: []patch{{"leader_generations.go", "if !n.branch.top {", "if false {"}},
		check:   "../control TestGenerationsOfEach", breaks: "is given by 1 too",
	},
	{
		name:    "who leads a group of a branch that is lost can not be named to form that anew",
		patches: []patch{{"host_places.go", "for l := level + 1; l <= h.cfg.Top; l++ {", "for l := level + 1; l <= 1; l++ {"}},
		check:   "sim TestBranchLosesOnlyVoter", breaks: "do not agree within",
	},
	{
		name:    "a later generation takes the slot of the earlier one at once",
		patches: []patch{{"leader_generations.go", "entry != nil && entry.Below.Generation() < p.below.Generation()", "entry == nil"}},
		check:   "../control TestLaterGenerationWaits", breaks: "it takes the slot at once",
	},
	{
		name:    "a slot that is given again is heard before an epoch holds that it was nobody's",
		patches: []patch{{"leader_above.go", "l.slotHeldSince(s) > known+1", "l.slotHeldSince(s) > known+100"}},
		check:   "../control TestHeardOnceVouched", breaks: "no epoch is known: [0 0 0 0]",
	},
	{
		name:    "a group's next leader is turned away while the one before is about to have the slot",
		patches: []patch{{"leader_above.go", "(m.Holds || !l.adm.outdoneBy(slot, ballot))", "true"}},
		check:   "sim TestSuccessorCrashesWhileJoining", breaks: "crashed when it asks for the slot: the view arrived after",
	},
	{
		name:    "who is about to have a group's slot is waited for though its successor has asked",
		patches: []patch{{"leader_above.go", "			b.Clear(p.slot)\n", ""}},
		check:   "sim TestSuccessorCrashesWhileJoining", breaks: "crashed when it asks for the slot: the view arrived after",
	},
	{
		name:    "a group without a leader above waits for who is to take a seat as anybody does",
		patches: []patch{{"leader_above.go", "		b = b.Minus(Voters(n.cfg.Level, b))\n", ""}},
		check:   "sim TestSuccessorCrashesWhileJoining", breaks: "crashed when it asks for a seat: the view arrived after",
	},
	{
		name:    "a group's leader that is elected above asks itself for the slot only when it is due",
		patches: []patch{{"host.go", "here && !n.leaderHere", "false"}},
		check:   "sim TestOneNodeSucceedsRootAtBothLevels", breaks: "the view reached all nodes after",
	},
	{
		name:    "contents that all can do without are handed down while a group waits for its slot",
		patches: []patch{{"host_content.go", "case h.groupWaits():", "case false:"}},
		check:   "sim TestStateDistributionWaitsForSlot", breaks: "distributed while a group waited",
	},
	{
		name:    "seats are offered while all take in who is gone",
		patches: []patch{{"host_seats.go", "n.branch.shrank &&", "false &&"}},
		check:   "sim TestSuccessorMessageCount", breaks: "invite:1",
	},
	{
		name:    "each redirect has a successor ask again",
		patches: []patch{{"join.go", "slices.Contains(j.pending, to) &&", "false &&"}},
		check:   "sim TestSuccessorMessageCount", breaks: "the messages were",
	},
	{
		name:    "a successor asks all that it knows of at once",
		patches: []patch{{"join.go", "j.asked == 1 &&", "false &&"}},
		check:   "../control TestAsksContactsFirst", breaks: "request 1 goes to",
	},
	{
		name:    "daemons say that they hold a roster where their kernels say so sooner",
		patches: []patch{{"join.go", "if !n.echoesInTime() {", "if true {"}},
		check:   "sim TestSuccessorMessageCount", breaks: "the messages were",
	},
	{
		name:    "a successor is told to wait, and the roster queues behind that",
		patches: []patch{{"leader_above.go", "!l.decided || l.adm.roster != nil || !l.inView().Has(slot)", "true"}},
		check:   "sim TestSuccessorMessageCount", breaks: "answer:3",
	},
	{
		name:    "who was told to wait asks the same daemon again when that leads",
		patches: []patch{{"join.go", "[]string{rpc}, askEvery", "[]string{rpc}, answerWithin"}},
		check:   "sim TestMessagesToNewRoot", breaks: "asked 2 times",
	},
	{
		name:    "groups tell a new root what the epoch has",
		patches: []patch{{"host_represent.go", " || c.inEpoch(h, g)", ""}},
		check:   "sim TestMessagesToNewRoot", breaks: "resends old state of its group",
	},
	{
		name:    "a host gets a content for each of its slots",
		patches: []patch{{"host_content.go", "n.withOther(to, entry.RPC)", "append(to, entry.RPC)"}},
		check:   "sim TestRootSendsStateOncePerHost", breaks: "want each address once",
	},
	{
		name:    "a former leader that missed one probe too few has all k rounds",
		patches: []patch{{"leader_detect.go", "case missed > 0 &&", "case false &&"}},
		check:   "sim TestLateSuccessorNeedsOneExtraRound", breaks: "want the election and one round",
	},
	{
		name:    "a leader that found a view under way names its anchor as the voters of the epoch before",
		patches: []patch{{"leader_admit.go", "case l.before.Seq == 0 &&", "case false &&"}},
		check:   "../control TestTellsTheVotersOfTheEpoch", breaks: "voted in epoch",
	},
	{
		name:    "who is about to come in takes beats to the whole group for a sign that it is known",
		patches: []patch{{"join.go", "(n.cfg.Level == 0 || n.reg.Accepted.Seq == 0)", "n.cfg.Level > 0 && n.reg.Accepted.Seq == 0"}},
		check:   "sim TestLeaderCrashesDuringJoin", breaks: "do not agree within 4s",
	},
	{
		name:    "the leader of a branch with one group finds nobody to pass an invitation to",
		patches: []patch{{"host_seats.go", "level > 0 && len(others) == 0", "level == m.Level"}},
		check:   "sim TestThreeLevels", breaks: "messages in an idle cluster",
	},
	{
		name:    "a kernel's answer does not tell who holds a roster",
		patches: []patch{{"leader_admit.go", "	l.hearHolders(n)\n", ""}},
		check:   "sim TestSuccessorMessageCount", breaks: "do not agree",
	},
	{
		name:    "who answers before the last probe has left is asked again through others",
		patches: []patch{{"follower.go", "w.probes[1].began", "w.probes[1].left"}},
		check:   "../control TestEarlyAnswersCount", breaks: "asked again",
	},
	{
		name:    "the root knows no doors of its own group",
		patches: []patch{{"host_knock.go", "	v.learnOwnDoors(h)\n", ""}},
		check:   "sim TestRootProbesItsOwnGroup", breaks: "the group was removed after",
	},
	{
		name:    "a former leader that holds a register for its group's slot is told to wait",
		patches: []patch{{"leader_above.go", "case m.Holds: //", "case m.Holds && !l.inView().Has(slot): //"}},
		check:   "sim TestFormerLeaderBecomesIdle", breaks: "has not given up the slot",
	},
	{
		name:    "knocks wait for the rounds that a level has for leases",
		patches: []patch{{"rules/sweep.go", "max(k-2*int(level), 0)", "k"}},
		check:   "sim TestGroupCrash", breaks: "the view reached all nodes after",
	},
	{
		name:    "a leader that was just elected has no more time than others",
		patches: []patch{{"leader.go", "		least = patienceAtFirst\n", ""}},
		check:   "sim TestBusyNewLeaderKeepsLeadership", breaks: "all agree: false",
	},
	{
		name:    "who is expected to be down leads as it is preferred",
		patches: []patch{{"member.go", "		p[name] = 2\n", "		p[name] += 2\n"}},
		check:   "../control TestExpectedDownLeadLast", breaks: "ranks",
	},
	{
		name:    "a host that comes into a later instance keeps its registers of the one before",
		patches: []patch{{"host.go", "h.in.Registers[p].Instance < latest", "latest == 0"}},
		check:   "../control TestOneInstanceAHost", breaks: "keeps its register",
	},
	{
		name:    "a ping names an instance",
		patches: []patch{{"rules/ping.go", "Flags: FlagPing, Cluster: cluster,", "Flags: FlagPing, Instance: 2, Cluster: cluster,"}},
		check:   "../control/rules TestPingIsHarmless", breaks: "a register that does not know pings reacts",
	},
}

// closedForAll has whoever closed an instance close it for those who went on without it.
var closedForAll = patch{"found_record.go",
	"			r.Closed = false\n			r.takeView(o)\n		}\n",
	"			r.takeView(o)\n		}\n		r.Closed = r.Closed || o.Closed\n"}
