package mutants

// bootstrapMutants disable the rules for bootstrapping an instance, which must never run next to another (G3).
var bootstrapMutants = []mutant{
	{
		name: "a founder proposes an instance that the reachable founders cannot bootstrap",
		patches: []patch{{"internal/bootstrap/propose.go",
			" && f.Suffices(n, known, func(name string) bool { return f.mayVote(n, name, answerTTL(n)) })",
			""}},
		check: "../control TestTranscripts/founders-cut-off", breaks: "to bootstrap instance 3 with",
	},
	{
		name: "the first view omits a founder whose vote was late",
		patches: []patch{{"internal/node/bootstrap.go",
			"n.leadFirstView(l.Generation, seq, slotsIn(roster), newcomers, complete, why)",
			"var voted rules.Bitmap\nfor _, name := range n.Founder.Votes {\nvoted.Set(roster.Named(name).Slot)\n}\n" +
				"n.leadFirstView(l.Generation, seq, voted, newcomers, complete, why)"}},
		check: "../control TestTranscripts/bootstrap-late-vote", breaks: "bootstraps instance 1 with n0 n2",
	},
	{
		name:    "a proposer asks a founder that has not waited",
		patches: []patch{{"internal/bootstrap/propose.go", " && f.hasPeerWaited(n, name)", ""}},
		check:   "sim TestFounderThatJustBootedCompletesNoMajority", breaks: "FAIL: TestFounderThatJustBooted",
	},
	{
		name:    "a founder that has left does not help a restart",
		patches: []patch{{"internal/bootstrap/votes.go", "f.Restarts && !f.closed", "false"}},
		check:   "../control/internal/node TestFounderThatLeftVotesOnlyForRestart", breaks: "a and b suffice: false",
	},
	{
		name:    "a founder's outdated record removes a leader that has a lease",
		patches: []patch{{"internal/node/bootstrap.go", "(!n.Reg.Leased(n.Now) || fromMember)", "(fromMember || true)"}},
		check:   "sim TestOutdatedFounderRemovesNoLeader", breaks: "the healthy leader has given up its register",
	},
	{
		name:    "the leader of an ended instance delays the next one",
		patches: []patch{{"internal/node/bootstrap.go", " && m.State.Register >= n.Record.Instance {", " {"}},
		check:   "sim TestLeaderOfEndedInstanceRejoins", breaks: "agree",
	},
	{
		name:    "a leader with a lease ignores a member of a later generation",
		patches: []patch{{"internal/node/bootstrap.go", " || fromMember)", " || fromMember && false)"}},
		check:   "sim TestSidesMergeAfterMistakenRecovery", breaks: "two generations have valid views",
	},
	{
		name:    "a founder that has left helps to undo a shutdown",
		patches: []patch{{"internal/bootstrap/votes.go", " && !f.closed", ""}},
		check:   "sim TestFounderThatLeftEarlierUndoesNoShutdown", breaks: "valid view after its shutdown",
	},
	{
		name:    "a founder that has left never learns of a withdrawal",
		patches: []patch{{"internal/node/node.go", "if len(n.Record.Votes) > 0 { //", "if false { //"}},
		check:   "sim TestFounderThatLeftVotesAgainAfterWithdrawal", breaks: "agree",
	},
	{
		name: "a bootstrap vote hides the previous instance",
		patches: []patch{{"record/record.go",
			"	if r.Instance > abandoned && !r.Closed {\n",
			"	if r.Instance > abandoned && !r.Closed && len(r.Votes) == 0 {\n"}},
		check: "../control/internal/node TestVotesMustDenyOldViewsAQuorum", breaks: "proposed \"abc\": the votes of ab suffice: true",
	},
	{
		name: "a leaving founder transfers the leadership of a view that no member knows",
		patches: []patch{{"internal/leader/leader.go",
			"t.ElectedAt.Add(2 * protocol.RetryInterval)",
			"t.ElectedAt.Add(0 * protocol.RetryInterval)"}},
		check: "../control/internal/leader TestNewLeaderDelaysItsLeaving", breaks: "after the election",
	},
	{
		name:    "a daemon keeps leading an instance that its predecessor closed",
		patches: []patch{{"internal/node/node.go", "if n.Cfg.IsFounder() && n.Record.Closed && n.Record.Instance == n.Reg.Instance {", "if false {"}},
		check:   "../control/internal/node TestClosedInstanceIsNotAdopted", breaks: "continues the closed instance",
	},
	{
		name: "a founder that hears that an instance was closed never joins it again",
		patches: []patch{
			closedForAll,
			{"internal/member/record.go", "Instance: o.Instance, Tried: o.Instance,", "Instance: o.Instance, Closed: o.Closed, Tried: o.Instance,"},
			{"record/record.go", "return l.Before(Current(r)) ||", "return l.Before(Current(r)) || l.Instance == r.Instance && r.Closed ||"},
		},
		check: "sim TestShutdownOfRemovedFounderIsIgnored", breaks: "timed out waiting until the second founder has rejoined",
	},
	{
		name:    "a shutdown by a removed founder closes the instance for the remaining members",
		patches: []patch{closedForAll},
		check:   "../control/internal/node TestProposerSkipsWaitIfAllAnswered", breaks: "the other voters continued after the shutdown",
	},
	{
		name: "bootstrap votes count although another register of the host has joined an instance",
		patches: []patch{{"internal/bootstrap/next_generation.go",
			"\theld := max(n.Register().Instance, n.Host().HostInstance)\n\tswitch {\n\tcase n.Role() == member.Leader ",
			"\theld := n.Register().Instance\n\tswitch {\n\tcase n.Role() == member.Leader "}},
		check: "../control/internal/node TestNewInformationInvalidatesVotes", breaks: "heard of its own host",
	},
	{
		name:    "a leader does not announce its group to contacts outside its view",
		patches: []patch{{"internal/leader/step.go", "\tp.announce(n)\n", ""}},
		check:   "../control TestTranscripts/founders-cut-off", breaks: "n0 n1 n2: confirms the roster to n3",
	},
	{
		name:    "a founder does not record the voters that another founder reports",
		patches: []patch{{"internal/node/bootstrap.go", "\t}\n\tbootstrap.Learn(n.ForBootstrap(), m)\n\tif n.isPromise", "\t}\n\tif n.isPromise"}},
		check:   "../control/internal/node TestNewInformationInvalidatesVotes", breaks: "heard of other voters",
	},
	{
		name: "bootstrap votes count although a member was heard after they were requested",
		patches: []patch{{"internal/bootstrap/votes.go",
			"!f.hasWaitedEnough(n, f.quietTime(n)) || !f.MayTakePart(n, f.Proposed) || !f.Promise",
			"!f.MayTakePart(n, f.Proposed) || !f.Promise"}},
		check: "../control/internal/node TestNewInformationInvalidatesVotes", breaks: "heard of a member",
	},
	{
		name:    "founders that all answer and know no instance do not wait for other nodes",
		patches: []patch{{"internal/bootstrap/wait.go", "return f.allNodesWait(n)", "return true"}},
		check:   "sim TestReinstalledFoundersJoinRunningCluster", breaks: "G1",
	},
	{
		name:    "founders that were all told to shut down do not wait for other nodes",
		patches: []patch{{"internal/bootstrap/wait.go", "return !record.IsQuorum(&old, vacant)", "return false"}},
		check:   "sim TestMinorityShutdownStartsNoSecondInstance", breaks: "G3",
	},
	{
		name:    "bootstrap votes count although other voters became known after they were requested",
		patches: []patch{{"internal/bootstrap/votes.go", "|| !record.Covers(&f.Evidence, &known) {", "|| known.Epoch == 1 {"}},
		check:   "../control/internal/node TestNewInformationInvalidatesVotes", breaks: "heard of other voters",
	},
	{
		name:    "a founder's record goes backward",
		patches: []patch{{"record/record.go", "\t\tif compareViews(o, r) > 0 {", "\t\tif compareViews(o, r) != 0 {"}},
		check:   "../control/internal/member TestRecordIgnoresOlderViews", breaks: "after view 4 followed view 5, the record has view 4",
	},
	{
		name: "a founder that votes for another proposal keeps its own",
		patches: []patch{{"internal/bootstrap/votes.go",
			"\tf.WithdrawProposal(n)\n\town :=",
			"\town :="}},
		check: "../control/internal/node TestVotingWithdrawsOwnProposal", breaks: "votes [{Instance:1 Generation:1 Proposer:a",
	},
	{
		name:    "a founder abandons a bootstrap proposal when its votes are late",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "\tif f.shouldKeepProposal(n) {\n", "	if false {\n"}},
		check:   "../control/internal/node TestProposerWaitsForLateVotes", breaks: "proposals per instance",
	},
	{
		name: "a founder waits for an absent node although enough other nodes can vote",
		patches: []patch{{"internal/bootstrap/propose.go",
			"\t\t!f.Suffices(n, &known,",
			"\t\tn.Now() != 0 || !f.Suffices(n, &known,"}},
		check: "../control/internal/node TestProposerWaitsForLateVotes", breaks: "proposals per instance",
	},
	{
		name: "a founder keeps its vote for its own failed proposal",
		patches: []patch{
			{"internal/bootstrap/propose.go",
				"return n.Record().DropVotes(func(v *record.BootstrapVote) bool { return v.Proposer == n.Config().Self.Name })",
				"return false"},
			{"internal/bootstrap/bootstrap.go",
				"\tif f.WithdrawProposal(n) {\n",
				"\tif p := f.Proposed; p != (record.Lifetime{}) {\n\t\tf.WithdrawProposal(n)\n"},
		},
		check: "../control TestTranscripts/unused-bootstrap-votes", breaks: "proposes to n2 to bootstrap instance 2",
	},
	{
		name:    "a founder bootstraps although a member of its group answers",
		patches: []patch{{"internal/hierarchy/host.go", ", HeardBelowAt: max(first.MemberHeardAt(), h.identity.otherRanAt)", ""}},
		check:   "../control/internal/hierarchy TestLiveGroupPreventsBootstrap", breaks: "proposes an instance: true",
	},
	{
		name: "the roster of a pending proposal is sent only once",
		patches: []patch{{"internal/leader/batch.go",
			"\tif !ad.proposer.decided { // Keep sending the roster, because a member that lacks it may be unable to vote.\n\t\tad.pushRosters(n)\n",
			"\tif !ad.proposer.decided {\n"}},
		check: "sim TestLostFirstRosterIsResent", breaks: "instances were bootstrapped, want 1",
	},
	{
		name:    "a founder bootstraps next to a duplicate cluster",
		patches: []patch{{"internal/bootstrap/duplicate_cluster.go", "if !w.hearsFrames(n, n.Now()) {", "if true {"}},
		check:   "../control/internal/hierarchy TestFounderWaitsForDuplicateToStop", breaks: "next to a duplicate",
	},
	{
		name:    "a founder bootstraps before it has listened for a duplicate cluster",
		patches: []patch{{"internal/bootstrap/duplicate_cluster.go", "if w.polledAt.Since(w.since) < 2*n.Config().Interval {", "if false {"}},
		check:   "../control/internal/hierarchy TestFounderWaitsForDuplicateToStop", breaks: "next to a duplicate",
	},
	{
		name:    "a founder mistakes its own cluster for a duplicate",
		patches: []patch{{"internal/bootstrap/duplicate_cluster.go", " || f.knowsOfMember(n)", ""}},
		check:   "../control/internal/hierarchy TestFounderBootstrapsWithoutDuplicate", breaks: "from its own cluster",
	},
	{
		name:    "a member trusts heartbeats that announce a different view",
		patches: []patch{{"internal/node/duplicate_cluster.go", "r.EpochDigest != c.Digest", "false"}},
		check:   "../control/internal/node TestForeignHeartbeatsAreDetected", breaks: "another view of that number",
	},
	{
		name:    "the leader of a first view counts the time in which its members start against its quorum",
		patches: []patch{{"rules/sweep.go", "s.QuorumAt, s.Accusing = t.Round, 0", "s.QuorumAt, s.Accusing = t.QuorumAt, 0"}},
		check:   "../control/rules TestLateFirstViewKeepsItsLeader", breaks: "the leader gives up",
	},
	{
		name:    "the rounds before a first view is decided count against its members",
		patches: []patch{{"rules/operation.go", "if t.starting() &&", "if false &&"}},
		check:   "../control/rules TestLateFirstViewGivesMembersKRounds", breaks: "the silent member has failed: true",
	},
	{
		name:    "a leader answers its own reply to a founder's report",
		patches: []patch{{"internal/node/join.go", "if protocol.IsSettlement(m) {", "if false {"}},
		check:   "sim TestLeaderIgnoresItsOwnReply", breaks: "times within an interval",
	},
	{
		name:    "a founder keeps a register that blocks its own proposal",
		patches: []patch{{"internal/bootstrap/propose.go", "n.YieldRegisters(&known) //", "//"}},
		check:   "sim TestInstanceBeginsAlthoughItsProposerDies", breaks: "do not agree",
	},
	{
		name:    "the founders wait for an election among registers that are still joining",
		patches: []patch{{"internal/bootstrap/next_generation.go", "if n.Register().Accepted.Seq == 0 &&", "if false &&"}},
		check:   "sim TestRegistersWithoutAViewDelayNoRestart", breaks: "do not agree",
	},
	{
		name:    "a later epoch of the same voters reopens a closed instance",
		patches: []patch{{"record/record.go", "b.Epoch <= a.ClosedAt", "false"}},
		check:   "sim TestShutdownIsRememberedAfterFounderLeft", breaks: "no view",
	},
	{
		name:    "a shutdown closes a view that returned to the same voters after it",
		patches: []patch{{"record/record.go", " && b.Epoch <= a.ClosedAt", ""}},
		check:   "../control/record TestShutdownAppliesOnlyToViewsBeforeIt", breaks: "the same voters after the shutdown",
	},
	{
		name:    "a restarted daemon leaves the heartbeats of an undecided first view running",
		patches: []patch{{"internal/node/node.go", "n.stopTally() // The heartbeats", "// The heartbeats"}},
		check:   "../control/internal/node TestUndecidedFirstViewIsNotAdopted", breaks: "the heartbeats continue",
	},
	{
		name:    "a founder does not tell the leader of an ended generation",
		patches: []patch{{"internal/node/bootstrap.go", "m.State.Register == own.Instance &&", "false &&"}},
		check:   "../control/internal/node TestLeaderLearnsOfRestart", breaks: "still leads",
	},
	{
		name:    "a leader ignores that a later generation has begun",
		patches: []patch{{"internal/node/bootstrap.go", "if n.leadsEndedGeneration(m) {", "if false {"}},
		check:   "../control/internal/node TestLeaderLearnsOfRestart", breaks: "still leads",
	},
	{
		name:    "the root does not ask for its own group while its register is joining",
		patches: []patch{{"internal/node/status.go", "return r.Serves() && n.Now.Since(", "return r.State == rules.RegisterMember && n.Now.Since("}},
		check:   "sim TestGroupFormsAlthoughItsDaemonRestarts", breaks: "FAIL: TestGroupForms",
	},
	{
		name:    "the register of a group keeps its host from voting for a new instance",
		patches: []patch{{"internal/hierarchy/host.go", "top != nil && top.Founder().HasYielded()", "top != nil && false"}},
		check:   "sim TestFoundersWithGroupsOutlastDeadProposer", breaks: "FAIL: TestFoundersWithGroups",
	},
	{
		name:    "a host rejoins its old group before it has voted for a new instance",
		patches: []patch{{"internal/node/bootstrap.go", "\t\tn.Founder.DeferredProposal = m\n", ""}},
		check:   "sim TestHostVotesAsItGivesUpItsRegisters", breaks: "a prompt vote",
	},
	{
		name:    "a founder keeps its register of an abandoned instance",
		patches: []patch{{"internal/node/bootstrap.go", " && max(n.Reg.Instance, n.HostInstance) > n.Founder.Abandoned", ""}},
		check:   "sim TestAbandonBesideSurvivingRegister", breaks: "do not agree",
	},
	{
		name:    "an abandoned instance stays abandoned although it continues",
		patches: []patch{{"internal/node/node.go", "n.Founder.Abandoned, n.rejoinInstance = 0, 0", "n.rejoinInstance = 0"}},
		check:   "sim TestAbandonEndsWhenTheInstanceContinues", breaks: "G3",
	},
	{
		name:    "an operator can abandon an instance that has not begun",
		patches: []patch{{"internal/hierarchy/host.go", "case h.in.Abandon > latest:", "case false:"}},
		check:   "sim TestAbandonOfFutureInstance", breaks: "G3",
	},
	{
		name:    "a leader with a lease believes a member that has only copied a later record",
		patches: []patch{{"internal/node/bootstrap.go", "(m.Standing == nil || ", "(true || "}},
		check:   "../control/internal/node TestCopyOfOutdatedRecordRemovesNoLeader", breaks: "the healthy leader is absent",
	},
	{
		name:    "a founder waits for a group of an instance that has ended",
		patches: []patch{{"internal/hierarchy/route.go", "m.Instance != 0 && m.Instance < h.recordedInstance()", "false"}},
		check:   "../control/internal/hierarchy TestFounderEndsGroupOfEarlierInstance", breaks: "tells the group of instance 3: false",
	},
	{
		name:    "a founder keeps a register of an instance that has ended",
		patches: []patch{{"internal/hierarchy/host.go", "max(h.instance(), h.recordedInstance())", "h.instance()"}},
		check:   "../control/internal/hierarchy TestFounderEndsGroupOfEarlierInstance", breaks: "gives up its register: false",
	},
	{
		name:    "the record of an earlier cluster ends a running instance",
		patches: []patch{{"internal/node/handle_founder.go", ` || f.DescribeRunningInstance(now) != "" {`, " {"}},
		check:   "sim TestOutdatedFounderEndsNoRunningGroups", breaks: "has given up its register",
	},
	{
		name:    "the first view names an incarnation that has rebooted before its vote",
		patches: []patch{{"internal/bootstrap/votes.go", "e != nil && e.Incarnation != m.From.Incarnation", "e != nil && false"}},
		check:   "../control/internal/node TestFirstViewNamesIncarnationThatVoted", breaks: "was not proposed",
	},
	{
		name: "a voter that has rebooted takes the slot of its proposed incarnation",
		patches: []patch{{"internal/bootstrap/votes.go",
			"e != nil && e.Incarnation != m.From.Incarnation {", "e != nil {\n\t\te.Peer = m.From\n\t} else if false {"}},
		check: "../control/internal/node TestFirstViewNamesIncarnationThatVoted", breaks: "an incarnation that was not proposed",
	},
	{
		name:    "a vote is sent although the record has no room for it",
		patches: []patch{{"internal/bootstrap/votes.go", "return record.HasVote(&n.Record().InstanceRecord, l, m.From.Name)", "return true"}},
		check:   "../control/internal/node TestVoteIsSentOnlyIfStored", breaks: "is sent: true",
	},
	{
		name:    "a founder that missed the roster of the seats does not get it again",
		patches: []patch{{"internal/leader/seats.go", "ad.pushToNewcomer(n, m, seat.Slot)", ""}},
		check:   "sim TestStartingFounderGetsItsSeat", breaks: "no seat",
	},
	{
		name:    "the root waits for the register of a founder that has rebooted",
		patches: []patch{{"internal/leader/seats.go", "ad.proposer.newcomers.Clear(seat.Slot)", ""}},
		check:   "sim TestStartingFounderGetsItsSeat", breaks: "no seat",
	},
}

// closedForAll lets a shutdown by one founder close the instance for members that continued without it.
var closedForAll = patch{"record/record.go", "sameVoters && b.Epoch <= a.ClosedAt", "sameVoters || true"}
