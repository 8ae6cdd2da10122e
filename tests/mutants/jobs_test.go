package mutants

// These prefixes name the files and the tests of the package that decides for `rollcall run`.
const (
	jobPolicy     = "../cmd/internal/job/policy/"
	jobPolicyTest = "../cmd/internal/job/policy "
)

// These prefixes name the files and the tests of the wrapper, and of its tracer.
const (
	jobWrapper     = "../cmd/internal/job/"
	jobWrapperTest = "../cmd/internal/job "
	jobTracer      = "../cmd/internal/host/proctree/"
	jobTracerTest  = "../cmd/internal/host/proctree "
)

// jobMutants disable the rules that give a job one list (J1), one copy (J2), and the outcome of a plain job (J5).
var jobMutants = []mutant{
	{
		name:    "a peer starts its own proposal instead of the stored plan",
		patches: []patch{{jobPolicy + "restart.go", "m.ledger.proposal = &next", "m.ledger.next = &next"}},
		check:   jobPolicyTest + "TestPeersWithDifferentOpinionsStartOneList", breaks: "two lists",
	},
	{
		name:    "a node that is cut off never pauses",
		patches: []patch{{jobPolicy + "permission.go", "pause := !m.mayRun()", "pause := false"}},
		check:   jobPolicyTest + "TestRandomFaultsNeverStartTwoCopies", breaks: "two copies",
	},
	{
		name:    "a restart does not wait for the permit of a lost node",
		patches: []patch{{jobPolicy + "restart.go", "if n.permitted || n.announced ||", "if n.announced ||"}},
		check:   jobPolicyTest + "TestNodeWithPermitIsFenced", breaks: "two copies",
	},
	{
		name:    "a peer that watches nothing counts as paused",
		patches: []patch{{jobPolicy + "restart.go", " && !n.unfenced", ""}},
		check:   jobPolicyTest + "TestUnwatchedPeerIsNeverFenced", breaks: "two copies",
	},
	{
		name:    "a launcher that is cut off grants permits without a mandate",
		patches: []patch{{jobPolicy + "registry.go", "if r.needsMandate {", "if false {"}},
		check:   jobPolicyTest + "TestCutOffLauncherHostPausesBeforeRequeue", breaks: "two copies",
	},
	{
		name:    "ranks that are cut off keep their time after SIGTERM",
		patches: []patch{{jobPolicy + "machine.go", "m.reached(m.killAt) || !m.mayRun()", "m.reached(m.killAt)"}},
		check:   jobPolicyTest + "TestSavingRankEndsBeforeRestartIfItIsCutOff", breaks: "two copies",
	},
	{
		name:    "the scheduler permits the ranks of a job that can restart",
		patches: []patch{{jobPolicy + "verdict.go", " && c.IsFinal", ""}},
		check:   jobPolicyTest + "TestDroppedRanksIgnoreSchedulerThatKeepsTheirNode", breaks: "two copies",
	},
	{
		name:    "a scheduler that does not list the node permits its ranks",
		patches: []patch{{jobPolicy + "verdict.go", "a.HoldsNode && ", ""}},
		check:   jobPolicyTest + "TestFinalJobPausesOnNodeThatSchedulerCannotReach", breaks: "two copies",
	},
	{
		name:    "ranks get less time than the scheduler gives them",
		patches: []patch{{jobPolicy + "machine.go", "m.killAt = m.now + m.killWait()", "m.killAt = m.now + KillWaitMin"}},
		check:   jobPolicyTest + "TestRanksSaveBeforeRestart", breaks: "have saved",
	},
	{
		name:    "a launcher exits while ranks save",
		patches: []patch{{jobPolicy + "restart.go", " && !m.awaitsRanks()", ""}},
		check:   jobPolicyTest + "TestRanksSaveBeforeLossIsReported", breaks: "had saved",
	},
	{
		name:    "a failed restart is reported while its ranks run",
		patches: []patch{{jobPolicy + "restart.go", " || m.isAbandoned) &&", ") &&"}},
		check:   jobPolicyTest + "TestRanksSaveBeforeFailedRestartIsReported", breaks: "had saved",
	},
	{
		name:    "a launcher that reaches no scheduler ends its job",
		patches: []patch{{jobPolicy + "verdict.go", "m.allocation.unanswered && m.IsBatchJob", "false"}},
		check:   jobPolicyTest + "TestBatchJobRestartsOnlyWhenSchedulerAnswers", breaks: "may be cut off",
	},
	{
		name:    "silence ends a job that cannot restart",
		patches: []patch{{jobPolicy + "verdict.go", "return m.canRestart() && ", "return "}},
		check:   jobPolicyTest + "TestJobThatCannotRestartOutlastsWhatSchedulerTolerates", breaks: "the job was harmed",
	},
	{
		name:    "a guard without a view does not ask the scheduler",
		patches: []patch{{jobPolicy + "verdict.go", "if isPaused || m.anyNeeded(isAwaited)", "if m.anyNeeded(isAwaited)"}},
		check:   jobPolicyTest + "TestJobThatCannotRestartFollowsVerdict", breaks: "hangs after the verdict",
	},
	{
		name:    "a script counts as finished whatever its launchers did",
		patches: []patch{{jobPolicy + "result.go", " && p.IsUnaffected", ""}},
		check:   jobPolicyTest + "TestLossDoesNotRepeatFinishedScript", breaks: "unaffected false",
	},
	{
		name:    "a loss repeats a script that has finished",
		patches: []patch{{jobPolicy + "machine.go", "!m.hasFinished(in.Process) && ", ""}},
		check:   jobPolicyTest + "TestLossDoesNotRepeatFinishedScript", breaks: "unaffected true",
	},
	{
		name:    "a success counts although guards have ended the ranks",
		patches: []patch{{jobPolicy + "result.go", "c.isWanted = m.Role == Launcher", "c.isWanted = false && m.Role == Launcher"}},
		check:   jobPolicyTest + "TestJobWhoseRanksWereEndedNeverSucceeds", breaks: "the launcher has the exit 1",
	},
	{
		name:    "a script may end its only launcher",
		patches: []patch{{jobWrapper + "outcome.go", "case wasEnded && r.isDispensable():", "case wasEnded:"}},
		check:   jobWrapperTest + "TestKilledLauncherOfRestartIsNoSuccess", breaks: "in doubt",
	},
	{
		name:    "a launcher that returns 0 after the script's signal has succeeded",
		patches: []patch{{jobWrapper + "outcome.go", "status == 0 && !r.wasCutShort(sender)", "status == 0"}},
		check:   jobWrapperTest + "TestRestartIsJudgedByItsLaunchers", breaks: "CODE_AFTER_TERM=0 timeout",
	},
	{
		name:    "a restarted script may exit before its launcher",
		patches: []patch{{jobWrapper + "launchers.go", "l.hasUnclear || !run.isDispensable()", "l.hasUnclear || false && !run.isDispensable()"}},
		check:   jobWrapperTest + "TestRestartIsJudgedByItsLaunchers", breaks: "want:in doubt",
	},
	{
		name:    "a script on a healthy node uses no other node",
		patches: []patch{{jobWrapper + "reach.go", "hosts == nil || !staysThere && !isUnreachable", "hosts == nil || false && isUnreachable"}},
		check:   jobWrapperTest + "TestOnlyEvidenceClearsFailedLauncher", breaks: "run.sh",
	},
	{
		name:    "a shell with a preloaded sanitizer runs no launcher",
		patches: []patch{{jobTracer + "sanitizer.go", "if isPreloaded || interest", "if interest"}},
		check:   jobTracerTest + "TestPreloadedSanitizerHidesNoLauncher", breaks: "got the events []",
	},
}
