package mutants

// These are the directory of package degraded and its checks, in the form that patch and mutant need.
const (
	degradedDir  = "../cmd/internal/health/degraded/"
	degradedUnit = "../cmd/internal/health/degraded "
	degradedSim  = "../cmd/internal/health/degraded/sim "
)

// degradedMutants disable the rules by which faults are named (D1 to D6).
var degradedMutants = []mutant{
	{
		name:    "a test is shorter than a stall",
		patches: []patch{{degradedDir + "observer.go", "+ 2*windowTicks", "- windowTicks"}},
		check:   degradedSim + "TestRepeatedStallsCauseNoFinding", breaks: "D3",
	},
	{
		name:    "a node is blamed on its own claim",
		patches: []patch{{degradedDir + "evidence.go", "isOneSided) || e.stands(f))", "isOneSided) || e.stands(f) || true)"}},
		check:   degradedUnit + "TestJudgeNeedsASecondOpinion", breaks: "D2",
	},
	{
		name:    "a control is clean after its first pause",
		patches: []patch{{degradedDir + "trial.go", ">= cleanLosses", ">= 0"}},
		check:   degradedSim + "TestLightLossEverywhereBlamesNoNode", breaks: "D2",
	},
	{
		name:    "chance selects the groups that a group screens",
		patches: []patch{{degradedDir + "roster.go", "len(others) > n &&", "false &&"}},
		check:   degradedUnit + "TestEveryOtherGroupIsScreened", breaks: "D1",
	},
	{
		name:    "no message avoids a cut",
		patches: []patch{{degradedDir + "spread.go", "if !m.isCutFrom(to) {", "if true {"}},
		check:   degradedSim + "TestFaultsAreNamed/cut_between_the_root.s_group_and_another", breaks: "D1",
	},
	{
		name:    "a node that cannot report is not blamed",
		patches: []patch{{degradedDir + "evidence.go", "agreed || len(accusers) >= enough", "agreed || false && len(accusers) >= enough"}},
		check:   degradedSim + "TestFaultsAreNamed/link_passes_only_heartbeats", breaks: "D1",
	},
	{
		name:    "claims are not renewed",
		patches: []patch{{degradedDir + "observer.go", "m.now.Sub(h.confirmed) < renewAfter ||", "true ||"}},
		check:   degradedSim + "TestFaultsAreNamed/MTU_black_hole", breaks: "D4",
	},
	{
		name:    "a new leader or root does not wait for reports",
		patches: []patch{{degradedDir + "machine.go", "m.now.Add(takeoverDelay)", "m.now.Add(-changeGap)"}},
		check:   degradedSim + "TestNewLeaderAwaitsReports", breaks: "D4",
	},
	{
		name:    "a restarted leader does not wait for reports",
		patches: []patch{{degradedDir + "machine.go", "m.config.Resumed &&", "false &&"}},
		check:   degradedSim + "TestFindingsSurviveFailovers", breaks: "D4",
	},
	{
		name:    "an old verdict is passed on",
		patches: []patch{{degradedDir + "spread.go", "len(m.verdict.Findings) == 0 || m.now.Sub(m.heard.at) <", "true || m.now.Sub(m.heard.at) <"}},
		check:   degradedSim + "TestFindingsExpireWithTheirSource", breaks: "D4",
	},
	{
		name:    "a leader awaits a withdrawal that 0.5 does not repeat",
		patches: []patch{{degradedDir + "host.go", "!m.verdict.hasLasting(member.Name) &&", "false &&"}},
		check:   degradedSim + "TestRepairedCheckClearsInMixedCluster/0.5_on_.6.", breaks: "D4",
	},
	{
		name:    "the root awaits a withdrawal that 0.5 does not repeat",
		patches: []patch{{degradedDir + "judge.go", "isMissing && f.Lasting", "isMissing && f.Rail == NoRail"}},
		check:   degradedSim + "TestRepairedCheckClearsInMixedCluster/0.5_on_.4.", breaks: "D4",
	},
	{
		name:    "a node stops withdrawing a listed check",
		patches: []patch{{degradedDir + "spread.go", "!mayBeListed)", "!mayBeListed || true)"}},
		check:   degradedSim + "TestFailedCheckOutlastsLossOfOutgoingTCP", breaks: "D4",
	},
	{
		name:    "a leader stops withdrawing a listed check",
		patches: []patch{{degradedDir + "spread.go", " && !m.verdict.hasLastingIn(m.roster.own)", ""}},
		check:   degradedSim + "TestRepairedCheckClearsAfterLongLossOfSummaries", breaks: "D4",
	},
	{
		name:    "a restarted root asks only one node for the verdict",
		patches: []patch{{degradedDir + "spread.go", "r.isRoot() && m.config.Resumed", "false"}},
		check:   degradedSim + "TestRestartedRootKeepsFailedCheckOfSilentGroup", breaks: "D4",
	},
}
