package mutants

// returns are the rules of how a cluster comes back after power cuts (control/leader.go,
// control/found_again.go), broken one at a time.
var returns = []mutant{
	{
		name: "a view is decided without a quorum of its anchor",
		patches: []patch{{"rules/tally.go",
			"Decides(f.Level, t.Votes, t.Old) && Decides(f.Level, t.Votes, t.New)",
			"Decides(f.Level, t.Votes, t.New)"}},
		check: "sim", breaks: "G1", seeds: "100",
	},
	{
		name: "a leader keeps its lead, and members their leases, without a quorum of the anchor",
		patches: []patch{{"rules/sweep.go",
			"return Decides(level, have, t.New) && Decides(level, have, t.Old)",
			"return Decides(level, have, t.New)"}},
		check: "blackouts", breaks: "G3", from: "380", seeds: "20",
	},
	{
		name:    "who knows that a view is decided is elected without a quorum of its anchor",
		patches: []patch{{"node.go", "(known && !n.founded() || n.decides(promises, a.Old))", "(known || n.decides(promises, a.Old))"}},
		check:   "../control TestTranscripts/anchor", breaks: "led by n6, not valid",
	},
	{
		name:    "a view is its own anchor as soon as one founder has it on disk",
		patches: []patch{{"leader.go", "if 2*len(w.by) > len(n.cfg.Founders) &&", "if len(w.by) > 0 &&"}},
		check:   "../control TestAnchorMoves", breaks: "a wrote view 6: the next is 7",
	},
	{
		name:    "a view is its own anchor as soon as it is decided",
		patches: []patch{{"leader.go", "	if !n.founded() || n.sameVoters(l.view.New, l.view.Old) {\n", "	if true {\n"}},
		check:   "../control TestAnchorMoves", breaks: "nobody wrote view 6: the next is 7",
	},
	{
		name:    "who has to wait with leaving keeps the dead in the view",
		patches: []patch{{"leader_detect.go", "if l.awaitsFounders(n, able.Minus(out)) {", "if false {"}},
		check:   "sim TestLeavingVoterBlocksNoRemoval", breaks: "timed out waiting until the crashed nodes are removed",
	},
	{
		name:    "who gave its seat up, and has yet to get out of its group, tells founders that the cluster lives",
		patches: []patch{{"member.go", "(n.role == roleAbsent || n.role == roleLeft) && n.elsewhere != 0", "n.role == roleAbsent && n.elsewhere != 0"}},
		check:   "sim TestLeavingVoterBlocksNoRemoval", breaks: "15 hosts do not agree",
	},
	{
		name:    "who is about to have a group's slot gives up when it reads who had it",
		patches: []patch{{"join.go", "other.Below < own.Below", "other.Below < own.Below && false"}},
		check:   "../control TestJoinsThoughItsPredecessorIsNamed", breaks: "goes on joining: false, want true",
	},
	{
		name:    "who was told twice that it is out gives its next slot up as well",
		patches: []patch{{"join.go", "cmp.Or(n.rememberedAt(), n.since)", "n.reg.BeatAt"}},
		check:   "../control TestSecondRefusalIsVoid", breaks: "has had its slot for 0s: stays false",
	},
	{
		name:    "who hears its group's next generation stays in the one before",
		patches: []patch{{"join.go", "heard > c.Ballot.Generation() &&", "heard > c.Ballot.Generation() && false &&"}},
		check:   "../control TestHearsGroupFormedAnew", breaks: "of generation 2 it is follower",
	},
	{
		name:    "who was appointed in vain is appointed again and again",
		patches: []patch{{"host_orphans.go", "those[best].tried = true", "those[best].tried = false"}},
		check:   "../control TestAppointedInVain", breaks: "appointment 2 is of a",
	},
	{
		name:    "a host is appointed again by a register that is gone",
		patches: []patch{{"host_orphans.go", "n.lead.giveUpAdmission()\n					l.add(h, m, level, group)", "n.lead.giveUpAdmission()"}},
		check:   "../control TestAppointedAsItIsNow", breaks: "in incarnation 1",
	},
	{
		name:    "who finds no seat keeps groups out that asked after it",
		patches: []patch{{"leader_admit.go", "l.turnAway(n, &p.Peer)\n			continue", "l.turnAway(n, &p.Peer)\n			break"}},
		check:   "../control TestNoSeatKeepsNoGroupOut", breaks: "the group does not get its slot",
	},
	{
		name:    "founders forget the earlier anchor when the view has become its own",
		patches: []patch{{"found_record.go", "case same && (was.Settled || len(was.Anchor) > 0):", "case same && was.Settled:"}},
		check:   "../control TestAnchorOnRecord", breaks: "the view's anchor has 4 members",
	},
	{
		name:    "founders forget the earlier anchor before a quorum knows that nobody goes on from it",
		patches: []patch{{"leader.go", "n.sameVoters(l.view.New, l.view.Old) && n.decides(know, l.view.New)", "n.sameVoters(l.view.New, l.view.Old) && know != l.view.New.Or(Of(Slots-1))"}},
		check:   "../control TestAnchorSettles", breaks: "0 of 4 know it: settled",
	},
	{
		name:    "a life begins though a quorum of the anchor may go on",
		patches: []patch{{"found_record.go", "if of.Voters = r.Anchor; len(r.Anchor) > 0 {", "if of.Voters = r.Anchor; false {"}},
		check:   "../control TestRestIsNoQuorum", breaks: "view abcd, anchor \"abcde\", proposed \"\": the votes of ab suffice: true",
	},
	{
		name: "a life begins though a quorum of the last view may go on",
		patches: []patch{{"found.go",
			"2*founders > len(n.cfg.Founders) && !slices.ContainsFunc(known.living(f.abandoned)",
			"2*founders > len(n.cfg.Founders) && !slices.ContainsFunc(known.living(known.Instance)"}},
		check: "blackouts", breaks: "G3", seeds: "200",
	},
	{
		name:    "who holds a register votes for the next generation before that has promised it",
		patches: []patch{{"found_again.go", "	if n.reg.State == RegisterVacant {\n		return true\n", "	if n.now > 0 {\n		return true\n"}},
		check:   "../control TestSurrender", breaks: "takes part before its register has promised",
	},
	{
		name:    "who follows a leader votes for the next generation",
		patches: []patch{{"found_again.go", "case n.role == roleLeader || n.follows() != \"\":", "case n.role != roleLeader:\n		return true\n	case n.role == roleLeader:"}},
		check:   "../control TestSurrender", breaks: "gives up while it follows a leader",
	},
	{
		name:    "who has just heard a leader votes for the next generation",
		patches: []patch{{"found_again.go", "return n.reg.State == RegisterVacant || n.lostLeader()", "return true"}},
		check:   "../control TestSurrender", breaks: "gives up though it has just heard a leader",
	},
	{
		name:    "a register that promised the next generation stands for election in the last",
		patches: []patch{{"member.go", "return n.founded() && a.Seq != 0 &&", "return false && a.Seq != 0 &&"}},
		check:   "../control TestSurrender", breaks: "stands for election",
	},
	{
		name:    "a slot of the anchor is given to another",
		patches: []patch{{"leader_admit.go", "busy := l.inView().Or(l.view.Old)", "busy := l.inView()"}},
		check:   "../control TestAnchorKeepsItsSlots", breaks: "e gets slot 4",
	},
	{
		name:    "a view whose anchor is not the view before has the next number",
		patches: []patch{{"leader.go", "return v.Seq + 2, v.Old", "return v.Seq + 1, v.Old"}},
		check:   "sim", breaks: "G3", seeds: "100",
	},
	{
		name:    "a generation goes on with the number after the last that is known",
		patches: []patch{{"found_again.go", "	return last + seqLeap\n", "	return last + 1\n"}},
		check:   "../control TestSeqLeaps", breaks: "it begins with view 10",
	},
	{
		name:    "a register keeps the anchor that the view had when it was proposed",
		patches: []patch{{"rules/register.go", "		r.Accepted.Old = a.Old\n", ""}},
		check:   "../control/rules TestRegisterKeepsAnchor", breaks: "round 2 tells view 6",
	},
}
