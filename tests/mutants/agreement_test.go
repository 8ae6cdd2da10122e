package mutants

// agreementMutants disable the rules for quorums, ballots and votes, which keep views consistent (G1, G2, G9).
var agreementMutants = []mutant{
	{
		name: "a reply reports a decided number of an earlier generation",
		patches: []patch{{"rules/register.go",
			"r.Committed.Ballot.Generation() != r.Accepted.Ballot.Generation()",
			"false"}},
		check: "sim TestOldCommitDecidesNothingInNewGeneration", breaks: "G1",
	},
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
			"anchorAgrees :=",
			"anchorAgrees := true ||"}},
		check: "walks", breaks: "G1", opening: "3 nodes, two candidates during a removal", seeds: "6000",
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
			{"internal/election/candidate.go",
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
			{"internal/node/join.go", "n.Reg.State == rules.RegisterMember && n.isSlotReassigned(m.Roster)", "false"},
		},
		check: "sim TestReassignedSlotIgnoresOldHolder", breaks: "G1 (always) at ",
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
			"	if f.Ballot < r.Promised {\n		r.reply(now, f, KindReply)",
			"	if f.Ballot < r.Accepted.Ballot {\n		r.reply(now, f, KindReply)"}},
		check: "walks", breaks: "G9", seeds: "2000",
	},
	{
		name: "the tally counts the votes of group leaders above level 0",
		patches: []patch{{"rules/tally.go",
			"Decides(f.Level, t.Votes, t.Old) && Decides(f.Level, t.Votes, t.New)",
			"Decides(0, t.Votes, t.Old) && Decides(0, t.Votes, t.New)"}},
		check: "group-walks", breaks: "G1", opening: "3 groups of 1, idle", seeds: "1000",
	},
	{
		name: "a root that does not know the last epoch reuses its number",
		patches: []patch{{"internal/leader/proposer.go",
			"\tseq, anchor := p.nextAnchor(n)\n",
			"\tseq, anchor := p.nextAnchor(n)\n\tif n.Children != nil && n.Children.Decided == nil {\n\t\tseq--\n\t}\n"}},
		check: "group-walks", breaks: "G1", opening: "3 groups of 1, new root after a crash", seeds: "2000",
	},
	{
		name: "a register accepts heartbeats of an old generation",
		patches: []patch{{"rules/register.go",
			"	if f.Ballot < r.Promised {\n		r.reply(now, f, KindReply)",
			"	if f.Ballot<<16 < r.Promised<<16 {\n		r.reply(now, f, KindReply)"}},
		check: "group-walks", breaks: "G9", seeds: "2000",
	},
	{
		name:    "a member votes for a later view without its roster, which may have reassigned its slot",
		patches: []patch{{"rules/register.go", "r.Committed.Seq+1 == f.Ask.Seq", "r.Committed.Seq < f.Ask.Seq"}},
		check:   "../control/rules TestRegisterHandlesHeartbeats", breaks: "later view in which the slot may be reassigned",
	},
	{
		name: "a candidate counts promises by a roster that it receives during the campaign",
		patches: []patch{{"internal/node/join.go",
			"\tif n.Role == member.Candidate && !n.candidate.HoldCountingRoster(n.State) {\n\t\tn.StandDown()\n\t}\n",
			""}},
		check: "../control/internal/node TestCandidateCountsByOwnRoster", breaks: "counts promises by roster",
	},
	{
		name: "the promise of a slot's previous holder counts for a view with a new holder",
		patches: []patch{{"internal/election/candidate.go",
			"\t\tif proposed, promised := r.At(s), n.Rosters[0].At(s); proposed != nil && (",
			"\t\tif proposed, promised := r.At(s), n.Rosters[0].At(s); proposed == nil && ("}},
		check: "../control/internal/node TestCandidateSwitchesToProposalsRoster", breaks: "previous holder, the node is a leader",
	},
	{
		name:    "a new leader drops a set of voters before a quorum has accepted its view",
		patches: []patch{dropsVotersEarly},
		check:   "sim TestMovedAnchorLeavesOneValidSide", breaks: "G4",
	},
	{
		name:    "a new leader drops a set of voters while the partition changes at random",
		patches: []patch{dropsVotersEarly},
		check:   "partitions", breaks: "G4", seeds: "1500",
	},
	{
		name:    "a later roster names the members of an earlier view",
		patches: []patch{{"internal/member/rosters.go", "a.Seq > c.Seq+1 || a.Ballot.Generation() != c.Ballot.Generation() {", "false {"}},
		check:   "../control/internal/member TestDecidedViewWithoutDigest", breaks: "G1",
	},
	{
		name:    "a leaving node is released although the remaining members have no quorum that answers",
		patches: []patch{{"internal/leader/remove.go", " || !n.IsQuorum(available.And(remaining), remaining)", ""}},
		check:   "sim TestLeaverStaysWhileOnlyItKnowsTheView", breaks: "the leaving node was released",
	},
}

var dropsVotersEarly = patch{"internal/leader/leader.go", "p.decided && (!n.HasFounders() ||", "p.decided && (true ||"}
