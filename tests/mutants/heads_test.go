package mutants

// headMutants break the rules for head nodes, and for records that have gone backward.
var headMutants = []mutant{
	{
		name:    "the anchor shrinks when a head node leaves",
		patches: []patch{{"internal/member/record.go", " && !k.node.LacksHeads(a)", ""}},
		check:   "three-heads", breaks: "liveness", seeds: "300",
	},
	{
		name:    "a first view lacks the seats of absent head nodes",
		patches: []patch{{"internal/bootstrap/propose.go", "f.Roster = withAbsentHeads(n, f.Roster)", ""}},
		check:   "three-heads", breaks: "liveness", seeds: "600",
	},
	{
		name:    "the root waits for a write that no head node will make",
		patches: []patch{{"internal/leader/step.go", " && !n.LacksHeads(&p.view)", ""}},
		check:   "sim TestRootAwaitsNoWriteAfterMostHeadsHaveLeft", breaks: "do not agree",
	},
	{
		name:    "a leader that waits for its slot redirects no other leader",
		patches: []patch{{"internal/hierarchy/route.go", ", h.admittingLeader(m))", ")"}},
		check:   "sim TestNewHeadRedirectsWhileItWaitsForItsSlot", breaks: "do not agree",
	},
	{
		name:    "a head node that the quorum needs cannot leave",
		patches: []patch{{"internal/node/leave.go", "if n.IsNeededForQuorum() {", "if false {"}},
		check:   "sim TestTwoOfThreeHeadsRestartAfterOrderlyShutdown", breaks: "leaves",
	},
	{
		name:    "a head node that has left votes for a restart in which it takes no seat",
		patches: []patch{{"internal/bootstrap/votes.go", " && !n.Config().CountsAbsentHeads()", ""}},
		check:   "sim TestHeadThatHasLeftBeginsNoGeneration", breaks: "has tried generation",
	},
	{
		name:    "the deciding vote does not suffice for a restart",
		patches: []patch{{"internal/bootstrap/votes.go", "n.Record().HasDecidingVote(*known)", "false"}},
		check:   "two-heads", breaks: "liveness", seeds: "300",
	},
	{
		name:    "the deciding vote undoes a shutdown with the list that the operator wants to abandon",
		patches: []patch{{"internal/bootstrap/votes.go", "(!f.closed && record.Quorums", "(record.Quorums"}},
		check:   "sim TestHeadWithDecidingVoteDropsTheOther", breaks: "the new list",
	},
	{
		name:    "either of two head nodes may follow a closed instance",
		patches: []patch{{"internal/member/heads.go", "known.Closed = false", ""}},
		check:   "sim TestHeadWithoutDecidingVoteWaits", breaks: "G1",
	},
	{
		name:    "the deciding vote does not suffice to reserve generations",
		patches: []patch{{"internal/leader/generations.go", "holders.Has(n.Reg.Slot) &&", "false &&"}},
		check:   "sim TestPowerSavingOutlastsRepairOfSecondHead", breaks: "do not agree",
	},
	{
		name:    "the list of founders changes before a new head node has a seat",
		patches: []patch{{"internal/leader/founders.go", " && !p.awaitsNewHeads(n)", ""}},
		check:   "sim TestListChangesOnlyAfterNewHeadHasSeat", breaks: "has no seat",
	},
	{
		name:    "a group's leader asks only the founders in its new file",
		patches: []patch{{"internal/hierarchy/identity.go", "if !h.cfg.IsClusterFounder(name) {", "if false {"}},
		check:   "sim TestNewHeadKeepsViewsValid", breaks: "do not agree",
	},
	{
		name:    "a first roster does not entitle a late founder to a record",
		patches: []patch{{"internal/node/join.go", "n.Founder.NoteFirstRoster(n.ForBootstrap(), l, m)", ""}},
		check:   "sim TestLateFounderSurvivesProposer", breaks: "do not agree",
	},
	{
		name:    "a founder stays blank after its proposal has crossed the first roster",
		patches: []patch{{"internal/bootstrap/blank.go", "r.Vouch()", ""}},
		check:   "sim TestLosingProposerSurvivesWinner", breaks: "do not agree",
	},
	{
		name:    "a founder whose proposal has lost does not vote for the first roster",
		patches: []patch{{"internal/bootstrap/blank.go", "f.WithdrawProposal(n)", ""}},
		check:   "sim TestLosingProposerSurvivesWinner", breaks: "do not agree",
	},
	{
		name:    "a founder whose proposal has lost copies a record too early",
		patches: []patch{{"internal/bootstrap/blank.go", " && v.Proposer != n.Config().Self.Name", ""}},
		check:   "sim TestLosingProposerSurvivesWinner", breaks: "do not agree",
	},
	{
		name:    "a first roster makes the old votes of a restored record count",
		patches: []patch{{"internal/bootstrap/blank.go", "return record.VotedFor(v).Before(l)", "return false"}},
		check:   "sim TestRestoredVoteGivesNoOutdatedRecord", breaks: "G3",
	},
	{
		name:    "a head node that has missed a restart keeps a slot that was reassigned",
		patches: []patch{{"internal/node/bootstrap.go", " || n.hasLostSlotTo(m)", ""}},
		check:   "sim TestHeadThatMissedARestartYieldsItsSlot", breaks: "do not agree",
	},
	{
		name:    "an isolated group blames its uplink while the head nodes are down",
		patches: []patch{{"internal/hierarchy/status.go", "if !h.cfg.FoundersHoldSeats {", "if true {"}},
		check:   "routine", breaks: "liveness", seeds: "100",
	},
	{
		name:    "a node forgets its identity for a cluster that does not run",
		patches: []patch{{"internal/hierarchy/identity.go", " && own.Identity() != 0", ""}},
		check:   "records", breaks: "contract", seeds: "300",
	},
	{
		name:    "a founder ignores the epochs that running nodes have seen",
		patches: []patch{{"internal/hierarchy/identity.go", "h.noteEpoch(m)", ""}},
		check:   "one-head", breaks: "G1", seeds: "600",
	},
	{
		name:    "a head node that is restored from a former identity repeats an instance",
		patches: []patch{{"internal/hierarchy/identity.go", "n.Founder().SkipInstance(m.Instance)", "_ = n"}},
		check:   "sim TestOnlyHeadIsRolledBackRepeatedly", breaks: "follows instance",
	},
	{
		name:    "a new instance passes the deciding vote to a head node that may have failed",
		patches: []patch{{"internal/bootstrap/propose.go", "!n.Record().HasDecidingVote(f.Evidence)", "true"}},
		check:   "sim TestDecidingVoteStaysWithHeadThatBeginsAnInstance", breaks: "do not agree",
	},
	{
		name:    "a restored head node believes its own file that there are no VM hosts",
		patches: []patch{{"internal/leader/admit_above.go", "max(n.MostVMHosts, m.Version)", "0"}},
		check:   "sim TestRollbackToBeforeTheFirstVMFencesAllGuests", breaks: "kept its incarnation",
	},
	{
		name:    "a head node without a VM table lets groups return as they are",
		patches: []patch{{"internal/member/heads.go", "n.Record.IsOnlyHead() &&", "false &&"}},
		check:   "sim TestRollbackToBeforeTheFirstVMFencesAllGuests", breaks: "kept its incarnation",
	},
	{
		name:    "rolled-back head nodes repeat a generation",
		patches: []patch{{"internal/bootstrap/next_generation.go", "heardGeneration(n, known.Instance)", "0"}},
		check:   "sim TestRolledBackHeadsContinueWithHigherNumbers", breaks: "G1",
	},
	{
		name:    "the only head node trusts a record that lacks an instance",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "checkOnlyRecord(n)", ""}},
		check:   "sim TestRolledBackHeadMissesAnInstance", breaks: "do not agree",
	},
	{
		name:    "a head node that has heard no node restarts the cluster without waiting",
		patches: []patch{{"internal/bootstrap/propose.go", " && !f.lacksWitness(n)", ""}},
		check:   "sim TestRolledBackHeadMissesAnInstance", breaks: "G1",
	},
	{
		name:    "the only head node keeps leading a generation that it has repeated",
		patches: []patch{{"internal/node/lead.go", " && n.Record.IsOnlyHead() {", " && false {"}},
		check:   "sim TestLateNodeExposesRolledBackHead", breaks: "do not agree",
	},
	{
		name:    "a member does not report a later epoch to its leader",
		patches: []patch{{"internal/hierarchy/identity.go", " || h.knowsLaterEpoch()", ""}},
		check:   "sim TestLateNodeExposesRolledBackHead", breaks: "do not agree",
	},
	{
		name:    "a register accepts a lease for an earlier epoch once its own has ended",
		patches: []patch{{"rules/lease.go", "behind := r.hasOutdatedEpoch(a)", "behind := r.hasOutdatedEpoch(a) && now < r.UpperUntil-1"}},
		check:   "sim TestLateNodeExposesRolledBackHead", breaks: "frozen view",
	},
}
