package mutants

// leaseMutants disable the rules for leases, which fence a node before its removal is decided (G4).
var leaseMutants = []mutant{
	{
		name:    "a lease is extended although the register does not know the decided view",
		patches: []patch{{"rules/lease.go", "r.State == RegisterMember && r.knowsDecided(f)", "r.State == RegisterMember"}},
		check:   "sim TestReassignedSlotIgnoresOldHolder", breaks: "G4 (always) at ",
	},
	{
		name: "a lease starts at the arrival of the heartbeat",
		patches: []patch{
			{"rules/lease.go", "at = r.repliedAt(f.Round - 1)", "at = now"},
			{"rules/lease.go", "at = r.repliedAt(f.Round - 2)", "at = now"},
		},
		check: "sim", breaks: "G4", seeds: "2000",
	},
	{
		name: "a register grants a promise while it still receives heartbeats",
		patches: []patch{{"rules/register.go",
			"return r.HeartbeatAt != 0 && now.Since(r.HeartbeatAt) < r.Calm()",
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
		name:    "the root extends the cluster's lease without a quorum",
		patches: []patch{{"rules/round.go", "if !t.decides(level, last) {", "if level == 0 && !t.decides(level, last) {"}},
		check:   "../control/rules TestLeasesAboveNeedSeats", breaks: "[0 1 2] answered: leases of",
	},
	{
		name:    "a stale member is removed while its lease runs",
		patches: []patch{{"internal/leader/withhold.go", "if w.since[s] != 0 && l.proposer.hasLeaseEnded(n, w.since[s]) {", "if true {"}},
		check:   "sim", breaks: "G4", seeds: "2000",
	},
	{
		name:    "one missed round removes a member",
		patches: oneMissedRound,
		check:   "sim", breaks: "G4", seeds: "200", harmless: true,
	},
	{
		name: "one missed round removes a member, without waiting for its lease",
		patches: append([]patch{{"rules/lease.go",
			"(at == 0 || now.Since(at) >= length*5/4)",
			"true"}}, oneMissedRound...),
		check: "sim", breaks: "G4", seeds: "2000",
	},
	{
		name:    "one missed round removes a member, immediately after a leadership transfer",
		patches: append([]patch{{"internal/leader/leader.go", "\tif c.Prior != 0 {", "\tif false {"}}, oneMissedRound...),
		check:   "sim", breaks: "G4", from: "120", seeds: "5000",
	},
	{
		name: "a leader keeps extending the lease of a stale member that it is removing",
		patches: []patch{{"rules/round.go",
			"eligible := t.New.Minus(t.Withheld)",
			"eligible := t.New"}},
		check: "sim", breaks: "G4", seeds: "2000",
	},
	{
		name:    "a rejoining node trusts an epoch that contains its old incarnation",
		patches: []patch{{"rules/operation.go", "r.Promised, r.Epoch = c.Ballot, c.Seq", "r.Promised = c.Ballot"}},
		check:   "../control/rules TestJoinSetsMinimumEpoch", breaks: "the register has epoch 0",
	},
	{
		name: "the last view before a removal is not recorded as having been valid",
		patches: []patch{{"internal/hierarchy/group_state_publish.go",
			"r.State != rules.RegisterMember && r.State != rules.RegisterOut",
			"r.State != rules.RegisterMember"}},
		check: "../control/internal/hierarchy TestTrustedEpochSurvivesRejoin", breaks: "removed as soon as",
	},
	{
		name:    "a new leader completes an inherited removal immediately after a leadership transfer",
		patches: []patch{{"internal/node/election.go", "!decided && c.RevivesRemoval(&a)", "false"}},
		check:   "../control/internal/node TestInheritedRemovalDelaysLeadership", breaks: "proposed: the candidate waits: false",
	},
	{
		name: "the kernel removes a member that has answered a heartbeat since the daemon decided",
		patches: []patch{{"rules/operation.go",
			"c.Since.Before(h.AnswerAt) || !LeaseEnded(c.Since, c.Since, h.ReplyAt, lease)",
			"h.ReplyAt == 1 && lease > 0"}},
		check: "stored", breaks: "G4", run: "reply-before-command.json",
	},
	{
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
		name:    "the remaining lease of the higher level counts from the arrival of the heartbeat",
		patches: []patch{{"rules/lease.go", "r.UpperUntil = at + Time(a.UpperUS)*1000", "r.UpperUntil = now + Time(a.UpperUS)*1000"}},
		check:   "../control/rules TestUpperLeaseLimitsValidity", breaks: "the upper lease ends at",
	},
	{
		name:    "the leave message of a group leader ends the lease of its whole group",
		patches: []patch{{"internal/leader/remove.go", "l.failures.leaving.Has(s) && isSeat(n, s)", "l.failures.leaving.Has(s)"}},
		check:   "../control/internal/leader TestLeavingGroupLeaderLosesItsLeaseFirst", breaks: "while its lease may run",
	},
	{
		name:    "a new group leader retracts the epoch that came with the lease of the higher level",
		patches: []patch{{"rules/lease.go", "a.Epoch < r.Epoch", "false"}},
		check:   "../control/rules TestEarlierEpochGrantsNoUpperLease", breaks: "during the lease: epoch",
	},
	{
		name:    "a member stays although it sees that its slot was reassigned",
		patches: []patch{{"internal/node/join.go", "n.Reg.State == rules.RegisterMember && n.isSlotReassigned(m.Roster)", "false"}},
		check:   "sim TestReassignedSlotIgnoresOldHolder", breaks: "G4 (always) at ",
	},
	{
		name:    "a later generation of a group takes the slot of the earlier one immediately",
		patches: []patch{{"internal/handover/slot.go", "s.Holder.Below.Generation() < b.Generation()", "false"}},
		check:   "../control/internal/leader TestLaterGenerationWaits", breaks: "takes the slot immediately",
	},
	{
		name:    "a faster leader waits only for its own hold-off after a transfer",
		patches: []patch{waitsOwnHoldOff},
		check:   "sim TestFasterLeaderWaitsForOldLeases", breaks: "G4",
	},
	{
		name:    "a faster leader removes too early in a random change of the profile",
		patches: []patch{waitsOwnHoldOff},
		check:   "profiles", breaks: "G4", seeds: "1000",
	},
	{
		name:    "a faster leader announces its own hold-off while older leases run",
		patches: []patch{{"internal/leader/proposer.go", "if inherited <= n.Cfg.Rounds ||", "if true ||"}},
		check:   "sim TestFasterLeaderAnnouncesOldHoldOff", breaks: "G4",
	},
	{
		name:    "a heartbeat that contradicts the decided view extends the lease",
		patches: []patch{{"rules/lease.go", "return continues && c.Seq", "return (continues || true) && c.Seq"}},
		check:   "sim TestHeartbeatOfTwinExtendsNoLease", breaks: "the twin keeps",
	},
}

// oneMissedRound makes a single missed round sufficient for a removal. Normally k rounds outlast a lease, so the
// explicit waits for leases rarely matter. With these patches the waits alone must keep fencing intact.
var oneMissedRound = []patch{
	{"internal/leader/detect.go", "if missed >= rules.SuspectAt(n.Cfg.Level, k) {", "if missed >= 1 {"},
	{"internal/leader/detect.go", "if missed < k ||", "if missed < min(1, k) ||"},
	{"rules/sweep.go", "if missed >= SuspectAt(level, k) {", "if missed >= 1 {"},
	{"rules/sweep.go", "if missed >= k &&", "if missed >= min(1, k) &&"},
}

var waitsOwnHoldOff = patch{"internal/leader/leader.go", "n.Now.Add(n.Reg.Calm())", "n.Now.Add(time.Duration(n.Cfg.Rounds+1)*n.Cfg.Interval)"}
