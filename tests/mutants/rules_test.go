package mutants

// mutants are the rules of package control, broken one at a time.
var mutants = []mutant{
	{
		name: "a view commits without a quorum of the old view (random walks)",
		patches: []patch{{"rules/tally.go",
			"Decides(f.Level, t.Votes, t.Old) && Decides(f.Level, t.Votes, t.New)",
			"Decides(f.Level, t.Votes, t.New)"}},
		check: "walks", breaks: "G1", seeds: "2000",
	},
	{
		name: "a view commits without a quorum of the old view (exhaustive search)",
		patches: []patch{{"rules/tally.go",
			"Decides(f.Level, t.Votes, t.Old) && Decides(f.Level, t.Votes, t.New)",
			"Decides(f.Level, t.Votes, t.New)"}},
		check: "search", breaks: "G1", opening: "3 nodes, join",
	},
	{
		name: "a candidate is elected without a quorum of the old view",
		patches: []patch{{"internal/node/election.go",
			"n.IsQuorum(promises, a.New) && (known && !n.HasFounders() || n.IsQuorum(promises, a.Old))",
			"n.IsQuorum(promises, a.New)"}},
		check: "walks", breaks: "G1", opening: "3 nodes, two candidates during a removal", from: "2500", seeds: "20000",
	},
	{
		name: "any half of the voters counts as a quorum",
		patches: []patch{{"rules/quorum.go",
			"2*h == n && n > 0 && have.Has(of.First())",
			"2*h == n && n > 0"}},
		check: "walks", breaks: "G1", seeds: "2000",
	},
	{
		name: "a prepare carries a view that is accepted with the promise",
		patches: []patch{
			{"internal/consensus/candidate.go",
				"f := rules.Frame{Kind: rules.KindPrepare, To: rules.ToAll, Ballot: c.Ballot, Round: uint64(c.Prepares + 1)}",
				"f := rules.Frame{Kind: rules.KindPrepare, To: rules.ToAll, Ballot: c.Ballot, Round: uint64(c.Prepares + 1)}\n\tif a := n.Reg.Accepted; true {\n\t\tf.Ask = rules.Ask{Seq: a.Seq, Digest: a.Digest, Roster: a.Roster, New: a.New, Old: a.Old}\n\t}"},
			{"rules/register.go",
				"	r.reply(now, f, KindPromise)\n	return o",
				`	a, b := f.Ask, f.Ballot
	r.reply(now, f, KindPromise)
	if o.Reason == ReasonPromised && r.Accepted.Ballot < b && r.Holds(a.Roster) {
		r.Accepted = Proposal{Ballot: b, Seq: a.Seq, Digest: a.Digest, Roster: a.Roster, New: a.New, Old: a.Old}
	}
	return o`},
		},
		check: "walks", breaks: "G1", seeds: "2000",
	},
	{
		name: "heartbeat replies from the wrong incarnation count as votes",
		patches: []patch{
			{"rules/tally.go",
				"	if f.Reply.Incarnation != m.Expected {\n		return Outcome{Reason: ReasonStranger}\n	}\n	byRail",
				"	byRail"},
			{"internal/node/join.go", "n.Reg.State == rules.RegisterMember && n.givenAway(m.Roster)", "false"},
		},
		check: "sim TestReassignedSlotIgnoresOldHolder", breaks: "G1 at ",
	},
	{
		name: "heartbeat replies from the wrong incarnation count as signs of life",
		patches: []patch{{"rules/tally.go",
			"	if f.Reply.Incarnation != m.Expected {\n		return Outcome{Reason: ReasonStranger}\n	}\n	byRail",
			"	byRail"}},
		check: "sim TestOldSlotHolderDoesNotMaskCrash", breaks: "timed out waiting until the new holder is removed",
	},
	{
		name:    "a lease is extended although the register does not know the decided view",
		patches: []patch{{"rules/lease.go", "r.State == RegisterMember && r.knowsDecided(f)", "r.State == RegisterMember"}},
		check:   "sim TestReassignedSlotIgnoresOldHolder", breaks: "G4 at ",
	},
	{
		name: "promises from the wrong incarnation count",
		patches: []patch{{"rules/tally.go",
			"	if f.Reply.Incarnation != m.Expected {\n		return Outcome{Reason: ReasonStranger}\n	}\n	if t.Promises.Has(f.From)",
			"	if t.Promises.Has(f.From)"}},
		check: "walks", breaks: "G1", opening: "3 nodes, stale leader after a rejoin", seeds: "1000",
	},
	{
		name: "a register accepts heartbeats below its promised ballot",
		patches: []patch{{"rules/register.go",
			"	if f.Ballot < r.Promised {\n		r.reply(now, f, KindEcho)",
			"	if f.Ballot < r.Accepted.Ballot {\n		r.reply(now, f, KindEcho)"}},
		check: "walks", breaks: "G9", seeds: "2000",
	},
	{
		name: "a lease starts at the arrival of the heartbeat",
		patches: []patch{
			{"rules/lease.go", "at = r.echoedAt(f.Round - 1)", "at = now"},
			{"rules/lease.go", "at = r.echoedAt(f.Round - 2)", "at = now"},
		},
		check: "sim", breaks: "G4", seeds: "2000",
	},
	{
		name: "a register grants a promise while it still receives heartbeats",
		patches: []patch{{"rules/register.go",
			"return r.BeatAt != 0 && now.Since(r.BeatAt) < r.Calm()",
			"return false"}, probesWithoutQuorum, oldProbes},
		check: "sim", breaks: "G4", from: "500", seeds: "2000",
	},
	{
		name: "a leader confirms replies without a quorum",
		patches: []patch{{"rules/round.go",
			"if !t.decides(level, last) {",
			"if last.Empty() {"}},
		check: "sim", breaks: "G4", seeds: "2000",
	},
	{
		name:    "a lease from a higher level is as short as one of level 0",
		patches: []patch{{"rules/lease.go", "return min(rounds+2*int(level), RoundsMax)", "return min(rounds, RoundsMax)"}},
		check:   "../control/rules TestUpperLeaseSurvivesLostHeartbeat", breaks: "the upper lease lasts",
	},
	{
		name:    "the next follower in rank outbids a candidate that it has just promised",
		patches: []patch{{"internal/node/election.go", "n.Follower.DeferToCandidate(n.State)", "_ = n.Follower.DeferToCandidate"}},
		check:   "../control/internal/node TestNextInRankWaits", breaks: "it outbids who was promised to lead",
	},
	{
		name:    "a follower that woke late keeps probing late",
		patches: []patch{{"internal/consensus/follower.go", "n.Now.Add(i - n.Now.Since(w.Since)%i)", "n.Now.Add(i)"}},
		check:   "../control/internal/node TestDeputiesProbeOnTheBeat", breaks: "will again after",
	},
	{
		name:    "a request for a slot is not passed on to the next root",
		patches: []patch{{"internal/node/child_groups.go", "c.LeaderBallot != n.Reg.BeatBallot && leader", "false && leader"}},
		check:   "../control/internal/node TestClaimsArePassedOn", breaks: "under ballot 1.2.250 it tells []",
	},
	{
		name:    "the root learns of removals in a group only from heartbeat replies",
		patches: []patch{{"internal/hierarchy/representative.go", "h.cfg.Interval < protocol.MessageLatency", "h.cfg.Interval > 0"}},
		check:   "sim TestMemberCrash", breaks: "the view reached all nodes after",
	},
	{
		name:    "the root extends the cluster's lease without a quorum",
		patches: []patch{{"rules/round.go", "if !t.decides(level, last) {", "if level == 0 && !t.decides(level, last) {"}},
		check:   "../control/rules TestLeasesAboveNeedSeats", breaks: "[0 1 2] answered: leases of",
	},
	{
		name:    "a stale member is removed while its lease runs",
		patches: []patch{{"internal/leader/detect.go", "if w.since[s] == 0 || !l.Proposer.HasLeaseEnded(n, w.since[s]) {", "if false {"}},
		check:   "sim", breaks: "G4", seeds: "2000",
	},
	// k rounds are so long that the waits for leases are seldom what holds a removal up. These
	// accuse after a single round, which alone must not break fencing: the waits do their part.
	{
		name:    "one missed round removes a member",
		patches: eager,
		check:   "sim", breaks: "G4", seeds: "200", harmless: true,
	},
	{
		name: "one missed round removes a member, without waiting for its lease",
		patches: append([]patch{{"rules/lease.go",
			"(at == 0 || now.Since(at) >= length*5/4)",
			"true"}}, eager...),
		check: "sim", breaks: "G4", seeds: "2000",
	},
	{
		name: "one missed round removes a member, immediately after a leadership transfer",
		patches: append([]patch{{"internal/node/election.go",
			"\tif c.Prior != 0 {\n\t\tn.Leader.Proposer.NoRemovalUntil",
			"\tif false {\n\t\tn.Leader.Proposer.NoRemovalUntil"}}, eager...),
		check: "sim", breaks: "G4", from: "120", seeds: "5000",
	},
	{
		name: "a leader keeps extending the lease of a stale member that it is removing",
		patches: []patch{{"rules/round.go",
			"eligible := t.New.Minus(t.Withheld)",
			"eligible := t.New"}},
		check: "sim", breaks: "G4", seeds: "2000",
	},
	{
		name:    "rounds that no member answered count as missed",
		patches: []patch{{"rules/sweep.go", "s.Accusing &= answered", "_ = answered"}},
		check:   "sim", breaks: "G5", seeds: "100",
	},
	{
		name: "a leader keeps sending heartbeats without a quorum",
		patches: []patch{
			{"rules/round.go", "if s.Lost || !t.mayBeat(now, r) {", "if !t.mayBeat(now, r) {"},
			{"internal/node/lead.go", "if !s.Lost {", "if true {"},
		},
		check: "sim TestDeafLeaderStopsHeartbeats", breaks: "timed out waiting until leadership moves",
	},
	{
		name: "the kernel keeps sending heartbeats after agent_grace",
		patches: []patch{{"rules/round.go",
			"now.Since(r.AgentAt) <= time.Duration(t.GraceNS)",
			"t.GraceNS > 0"}},
		check: "sim TestStaleLeaderIsReplaced", breaks: "timed out waiting until leadership moves",
	},
	{
		name: "the kernel keeps leading while a failure waits for an unresponsive daemon",
		patches: []patch{{"rules/round.go",
			"if t.waitedTooLong(&s, r.AgentAt) {",
			"if false {"}},
		check: "sim TestAbsentLeaderIsReplacedOnFailure", breaks: "timed out waiting until the crashed node is removed",
	},
	{
		name: "members that the old leader reported are removed although they answered the new leader",
		patches: []patch{
			{"internal/member/succession.go", "h.EchoAt == 0 && h.AnswerAt <= n.Reg.BeatAt", "h != nil"},
			{"internal/leader/detect.go", "\tif l.Proposer.HasHeardFrom(n, slot) {\n\t\tl.Failures.MissedBefore[slot] = 0", "\tif l.Proposer.HasHeardFrom(n, slot) && !l.Failures.Accused.Has(slot) {\n\t\tl.Failures.MissedBefore[slot] = 0"},
		},
		check: "sim", breaks: "G5", from: "250", seeds: "5000",
	},
	{
		name:    "a resigning leader reports members that missed fewer than k rounds",
		patches: []patch{{"rules/resign.go", "	doubtful := s.Suspects.Minus(s.Accused)", "	s.Accused = s.Suspects\n	doubtful := s.Suspects.Minus(s.Accused)"}},
		check:   "sim", breaks: "G5", from: "200", seeds: "2000",
	},
	{
		name: "heartbeats continue under a ballot that the kernel has given up",
		patches: []patch{
			{"rules/command.go", "if t.Away != 0 && !newPhase {", "if false {"},
			{"internal/node/lead.go", "case t.Ballot == l.Proposer.Ballot && t.Away != 0:", "case false:"},
		},
		check: "sim TestResignedBallotStaysSilent", breaks: "decided seq",
	},
	{
		name:    "a leader sends no heartbeat retries",
		patches: []patch{{"rules/retry.go", "rotation(a.Doubtful, beat.Round, maxRetriedPerRound)", "Bitmap{}"}},
		check:   "sim TestOneWayCuts", breaks: "has no valid view",
	},
	{
		name:    "a leader stops relaying heartbeats to a member that answers only indirectly",
		patches: []patch{{"rules/round.go", "s.Doubtful.Or(t.Relayed).And(t.New)", "s.Doubtful.And(t.New)"}},
		check:   "sim TestOneWayCuts", breaks: "has no valid view",
	},
	{
		name:    "a leader that reaches only some members directly keeps the leadership",
		patches: []patch{{"internal/node/lead.go", "l.IsOwnLinkFailing(n.State) &&", "false &&"}},
		check:   "sim TestLeaderWithBadLinkTransfersLeadership", breaks: "timed out waiting until leadership moves",
	},
	{
		name:    "a leader removes silent members while most members are in doubt",
		patches: []patch{{"internal/leader/detect.go", " && !unsure {", " {"}, {"internal/leader/detect.go", "	unsure := l.ownLinkInDoubt(n)\n", ""}},
		check:   "sim TestLeaderWithLossyLinkRemovesNoMember", breaks: "although the faulty link belongs to slot 0",
	},
	{
		name:    "a leader removes silent members as soon as most members answer again",
		patches: []patch{{"internal/leader/detect.go", "n.Tally.Round-l.link.doubtfulIn < uint64(n.Cfg.Rounds) &&", "n.Tally.Round == l.link.doubtfulIn &&"}},
		check:   "../control/internal/leader TestOwnLink", breaks: "2 rounds later it is in doubt: false",
	},
	{
		name:    "followers probe only directly",
		patches: []patch{{"internal/consensus/follower.go", "		w.probeAgain(n, others, probe)\n", ""}},
		check:   "sim TestSuccessorProbesOldLeaderIndirectly", breaks: "removals [{",
	},
	{
		name: "the kernel removes a stale member whose daemon has resumed",
		patches: []patch{{"rules/command.go",
			"<= c.Beats.GraceNS {",
			"<= c.Beats.GraceNS && c.Kind == 0 {"}},
		check: "../control/rules TestBeatCommandIgnoredIfDaemonReturned", breaks: "daemon silent for 2000 ms: command ignored = false",
	},
	{
		name: "a late join request of an earlier incarnation removes a member",
		patches: []patch{{"internal/admission/reboot.go",
			"m.Inquiry != (protocol.Inquiry{}) && m.Inquiry == q.Inquiry && q.incarnation == member.Incarnation &&",
			"q.At >= 0 &&"}},
		check: "sim TestLateJoinRequestRemovesNoNode", breaks: "G5",
	},
	{
		name: "group leaders vote above level 0",
		patches: []patch{{"rules/quorum.go",
			"if level == 0 {",
			"if level < Levels {"}},
		check: "sim TestOnlyVotersDecidePartition", breaks: "hosts do not agree within",
	},
	{
		name: "a recovery continues in the generation that lost its quorum",
		patches: []patch{{"internal/node/recovery.go",
			"n.begin(rules.NewBallot(n.Reg.Promised.Generation()+1, 1, n.Reg.Slot)",
			"n.begin(rules.NewBallot(n.Reg.Promised.Generation(), n.Reg.Promised.Term()+1, n.Reg.Slot)"}},
		check: "sim TestRecoverAfterQuorumLoss", breaks: "in generation 1 after one recovery",
	},
	{
		name: "members that carry over into a new generation get the extra time of newcomers",
		patches: []patch{{"internal/consensus/proposer.go",
			"return l.Newcomers.Has(slot) &&",
			"return l.FirstSeq != 0 &&"}},
		check: "../control/internal/leader TestOnlyNewcomersAreWaitedFor", breaks: "failed are",
	},
	{
		name:    "founders forget a waiting node before it asks again",
		patches: []patch{{"internal/member/settings.go", "time.Duration(2+len(c.Contacts)) * protocol.MaxJoinRetryInterval", "2 * protocol.MaxJoinRetryInterval"}},
		check:   "sim TestStaggeredStartsReportStatus", breaks: "a founder: none of the 3 founders answers",
	},
	{
		name: "the tally counts the votes of group leaders above level 0",
		patches: []patch{{"rules/tally.go",
			"Decides(f.Level, t.Votes, t.Old) && Decides(f.Level, t.Votes, t.New)",
			"Decides(0, t.Votes, t.Old) && Decides(0, t.Votes, t.New)"}},
		check: "group-walks", breaks: "G1", opening: "3 groups of 1, idle", seeds: "1000",
	},
	{
		name:    "a rejoining node trusts an epoch that contains its old incarnation",
		patches: []patch{{"rules/command.go", "		r.Epoch = c.Seq\n", ""}},
		check:   "../control/rules TestJoinSetsMinimumEpoch", breaks: "the register has epoch 0",
	},
	{
		name:    "the last view before a removal is not recorded as having been valid",
		patches: []patch{{"internal/hierarchy/group_state.go", "r.State != rules.RegisterMember && r.State != rules.RegisterOut", "r.State != rules.RegisterMember"}},
		check:   "../control/internal/hierarchy TestTrustedEpoch", breaks: "removed as soon as",
	},
	{
		name:    "the root keeps a surplus seat",
		patches: []patch{{"internal/leader/detect.go", ".Or(l.Admitter.SurplusSeats(n))", ""}},
		check:   "sim TestReturningFounderRegainsSeat", breaks: "seats are not balanced",
	},
	{
		name: "the root asks a node to re-form its group before that is decided",
		patches: []patch{
			{"internal/hierarchy/host.go", "if !n.Leader().Decided() || h.now.Before(h.pushAt) {", "if h.now.Before(h.pushAt) {"},
			{"internal/hierarchy/leaderless_groups.go", "t.Heard[s].Answered == 0 || t.Members", "t.Members"},
			{"internal/hierarchy/route.go", " || !h.appointed(m)", ""},
		},
		check: "group-walks", breaks: "generations", opening: "2 groups of 2, leader returns while its group is re-formed", seeds: "2000",
	},
	{
		name:    "a node starts the same generation again after it lost its register",
		patches: []patch{{"internal/hierarchy/route.go", "|| reg.Below.Generation >= uint16(m.Version) {", "{"}},
		check:   "../control/internal/hierarchy TestDecreeObeyedOnce", breaks: "obeyed true",
	},
	{
		name: "the root assigns a generation twice",
		patches: []patch{{"internal/admission/generations.go",
			"first = max(first, int(entry.Below.Generation())+1)",
			"first = max(first, int(entry.Below.Generation()))"}},
		check: "group-walks", breaks: "generation 1 of group 1 is assigned to", seeds: "2000",
	},
	{
		name: "a root that does not know the last epoch reuses its number",
		patches: []patch{{"internal/consensus/proposer.go",
			"	seq, anchor := l.nextAnchor(n)\n",
			"\tseq, anchor := l.nextAnchor(n)\n\tif n.Children != nil && n.Children.Decided == nil {\n\t\tseq--\n\t}\n"}},
		check: "group-walks", breaks: "G1", opening: "3 groups of 1, new root after a crash", seeds: "2000",
	},
	{
		name:    "a root builds an epoch from its outdated memory of the groups",
		patches: []patch{{"internal/groupstate/children.go", "s < rules.FirstSeat && v.Decided == nil;", "false;"}},
		check:   "group-walks", breaks: "G4", seeds: "4000",
	},
	{
		name: "a register accepts heartbeats of an old generation",
		patches: []patch{{"rules/register.go",
			"	if f.Ballot < r.Promised {\n		r.reply(now, f, KindEcho)",
			"	if f.Ballot<<16 < r.Promised<<16 {\n		r.reply(now, f, KindEcho)"}},
		check: "group-walks", breaks: "G9", seeds: "2000",
	},
	{
		name: "a restarted daemon publishes an older epoch than its kernel knows",
		patches: []patch{{"internal/hierarchy/group_state.go",
			"if c.shown == nil && c.current.Epoch() < c.known {",
			"if false {"}},
		check: "../control/internal/hierarchy TestNoEarlierEpochAfterRestart", breaks: "shows epoch 7",
	},
}

var eager = []patch{
	{"internal/leader/detect.go", "if missed >= rules.SuspectAt(n.Cfg.Level, k) {", "if missed >= 1 {"},
	{"internal/leader/detect.go", "		if missed < k {", "		if missed < min(1, k) {"},
	{"rules/sweep.go", "if missed >= SuspectAt(level, k) {", "if missed >= 1 {"},
	{"rules/sweep.go", "if missed >= k {", "if missed >= min(1, k) {"},
}
