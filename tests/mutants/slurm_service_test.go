package mutants

// These prefixes name the files and the tests of the Slurm service.
const (
	serviceRules     = "../cmd/internal/slurm/nodesync/"
	serviceRulesTest = "../cmd/internal/slurm/nodesync "
	serviceJobs      = "../cmd/internal/job/slurm/"
	serviceJobsTest  = "../cmd/internal/job/slurm "
)

// serviceMutants disable the rules by which the Slurm service ends or repeats no job on silence alone.
var serviceMutants = []mutant{
	{
		name:    "a silent node goes DOWN despite its jobs",
		patches: []patch{{serviceRules + "judge.go", "len(use.neededBy) > 0:", "false:"}},
		check:   serviceRulesTest + "TestJobsEndOnlyAfterRebootOrSiteGracePeriod", breaks: "a job: the node gets",
	},
	{
		name:    "an empty list of jobs overrules an allocated node",
		patches: []patch{{serviceRules + "judge.go", "case j.isAllocated() &&", "case false && j.isAllocated() &&"}},
		check:   serviceRulesTest + "TestJobsEndOnlyAfterRebootOrSiteGracePeriod", breaks: "a job that squeue hides",
	},
	{
		name:    "the service ends the drain of an administrator",
		patches: []patch{{serviceRules + "state.go", "n.hasCordonState() && isOurs", "n.hasCordonState() && (isOurs || true)"}},
		check:   serviceRulesTest + "TestCordonLastsWhileNodeIsLost", breaks: "keep out",
	},
	{
		name:    "the service offers a node whose slurmd is silent",
		patches: []patch{{serviceRules + "assess.go", " && j.slurmdAnswers", ""}},
		check:   serviceRulesTest + "TestCordonEndsOnlyWhenSlurmdAnswers", breaks: "silent slurmd",
	},
	{
		name:    "an update replaces a drain that is newer than the assessment",
		patches: []patch{{serviceRules + "sync.go", " && j.hasSameUse(byName[j.Name])", ""}},
		check:   serviceRulesTest + "TestDrainDuringPassIsKept", breaks: "n[1-2]",
	},
	{
		name:    "the service requeues a plain job that has lost its batch host",
		patches: []patch{{serviceJobs + "stranded.go", "if !script.Has(IsWrapper) {", "if false {"}},
		check:   serviceJobsTest + "TestOnlyWrappedStrandedJobIsRequeued", breaks: "requeued the job",
	},
}
