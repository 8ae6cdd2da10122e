package mpi

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
)

var (
	differential = flag.Bool("differential", false, "run the whole table of TestWrappedJobFaresNoWorse")
	firstSeed    = flag.Uint64("seed", 1, "the first seed of TestWrappedJobFaresNoWorse")
	seeds        = flag.Uint64("seeds", 8, "the `number` of random scenarios in TestWrappedJobFaresNoWorse")
)

// installation is what a site has installed of Rollcall.
type installation string

const (
	nothing      installation = "private clusters"
	onlyDaemons  installation = "no service"
	service      installation = "service"       // rollcall slurm sync runs with its defaults.
	eagerService installation = "eager service" // Its file has a grace_period, after which it sets any lost node DOWN.
)

// never is the time of an event that does not happen.
const never = time.Duration(math.MaxInt64)

// scenario describes one lab, in which one node fails under many jobs. Its times count from the fault.
type scenario struct {
	node      string
	isCut     bool          // isCut is true if the node keeps running without its network. Otherwise it crashes.
	returns   time.Duration // returns is when the network is back, or when the node boots.
	workEnds  time.Duration // workEnds is when the ranks of the first start may finish their phase.
	installed installation
	head      headFault // head must be headStays unless both times are never.
	groups    [][]trial // groups holds results of trialGroups.
}

func (sc *scenario) String() string {
	text := map[bool]string{true: "cut", false: "crash"}[sc.isCut] + " of " + sc.node
	if sc.returns != never {
		text += fmt.Sprint(" for ", sc.returns)
	}
	if sc.workEnds != never {
		text += fmt.Sprint(", work for ", sc.workEnds)
	}
	return text + ", " + string(sc.installed) + ", " + string(sc.head)
}

// isOutage reports whether the node returns with its processes.
func (sc *scenario) isOutage() bool { return sc.isCut && sc.returns != never }

// covers reports whether the manual promises anything for a trial.
func (sc *scenario) covers(c trial) bool {
	switch {
	case c.form == noKill && c.phase != "train" && sc.installed != eagerService:
		return false // Only the service notices a loss while no wrapper runs.
	case c.form != whole && c.phase == "setup" && sc.workEnds != never:
		return false // The script's next srun has no wrapper, and races with Slurm as in the plain job.
	}
	return !c.script.hasTimeLimit() || sc.returns == never && sc.workEnds == never
}

// tableFaults lists the faults that are combined with those of the head node.
var tableFaults = []scenario{
	{node: lastNode, isCut: true, installed: eagerService}, {node: lastNode, installed: onlyDaemons},
	{node: batchHost, installed: eagerService}, {node: batchHost, installed: onlyDaemons},
}

// quickTrials is the part of the table that `make test-site` runs with the first fault, while the head node stays.
var quickTrials = []string{
	"simple/train/whole", "simple/train/prefix", "simple/prepare/no-kill", "checkpoint/train/whole", "checkpoint/train/no-kill",
	"fixed/train/whole", "fixed/train/prefix", "ssh/train/whole", "slow trap/train/whole", "shards/train/whole at full size",
}

// quickHeadTrials is the part that it runs with each fault of the head node.
var quickHeadTrials = []string{"simple/train/whole", "simple/train/prefix", "simple/train/no-kill", "fixed/train/whole"}

// groupsPerLab limits the jobs that run side by side.
const groupsPerLab = 5

// tableScenarios returns scenarios in which the node never returns. They take turns with the faults of the head node,
// each of which happens once alone, and once more around the other fault.
func tableScenarios(isWhole bool) (all []scenario) {
	add := func(sc scenario, head int, groups [][]trial) {
		sc.returns, sc.workEnds, sc.head, sc.groups = never, never, headFaults[head%len(headFaults)], groups
		all = append(all, sc)
	}
	if !isWhole {
		for i, h := range headFaults {
			names := quickHeadTrials
			if h == headStays {
				names = quickTrials
			}
			add(tableFaults[i%len(tableFaults)], i, trialGroups(func(c trial) bool { return slices.Contains(names, c.String()) }))
		}
		return all
	}
	for i, sc := range tableFaults {
		sc.returns, sc.workEnds = never, never
		groups := trialGroups(func(c trial) bool { return sc.covers(c) && c.mayShrink != c.script.hasShards })
		for lab, chunk := range slices.Collect(slices.Chunk(groups, groupsPerLab)) {
			add(sc, i+lab, chunk)
		}
	}
	return all
}

// randomScenario draws times from far below the grace period to beyond Slurm's own timeout.
func randomScenario(seed uint64) scenario {
	r := rand.New(rand.NewPCG(seed, 0))
	drawTime := func() time.Duration {
		const shortest, longest = shortGrace / 8, 2 * slurmdTimeout
		if r.IntN(4) == 0 {
			return never
		}
		return time.Duration(float64(shortest) * math.Pow(float64(longest/shortest), r.Float64())).Round(10 * time.Millisecond)
	}
	sc := scenario{
		node: []string{batchHost, "n03", lastNode}[r.IntN(3)], isCut: r.IntN(3) > 0, returns: drawTime(), workEnds: drawTime(),
		installed: []installation{nothing, onlyDaemons, service}[r.IntN(3)], head: headStays,
	}
	switch {
	case sc.isOutage():
		sc.workEnds = min(sc.workEnds, sc.returns+2*shortGrace)
	case sc.installed == nothing: // The lab cannot boot a node without a daemon.
		sc.returns = never
	case sc.returns != never && sc.workEnds < sc.returns+endTime: // The plain job's end must not race with the boot.
		sc.returns = max(sc.returns, sc.workEnds+endTime)
	case sc.returns == never && sc.workEnds == never:
		sc.head = headFaults[r.IntN(len(headFaults))]
	}
	groups := trialGroups(func(c trial) bool { return sc.covers(c) && (c.form == whole || r.IntN(4) == 0) })
	r.Shuffle(len(groups), func(i, k int) { groups[i], groups[k] = groups[k], groups[i] })
	sc.groups = groups[:groupsPerLab]
	return sc
}

// TestWrappedJobFaresNoWorse runs job scripts with and without the wrapper through the same crash or outage, until they
// end. A seed determines the scripts, the fault and its times, but not the timing of the processes.
func TestWrappedJobFaresNoWorse(t *testing.T) {
	must.Suite(t, "site", "slurm", "job-scripts")
	for _, sc := range tableScenarios(*differential) {
		t.Run("table/"+sc.String()+"/"+sc.groups[0][0].script.name, func(t *testing.T) { compareEndings(t, &sc) })
	}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		sc := randomScenario(seed)
		t.Run(fmt.Sprint("seed/", seed), func(t *testing.T) {
			t.Logf("%v; repeat with: -run 'TestWrappedJobFaresNoWorse/seed' -args -seed %d -seeds 1", &sc, seed)
			compareEndings(t, &sc)
		})
	}
}

func compareEndings(t *testing.T, sc *scenario) {
	running, outage := runScenario(t, sc)
	for _, group := range sc.groups {
		baseline := running[group[0]].ending(group[0])
		for _, c := range group[1:] {
			got := running[c].ending(c)
			t.Logf("%s: %s; plain: %s", c, got.outcome, baseline.outcome)
			if complaints := sc.judge(c, outage, got, baseline); complaints != nil {
				t.Errorf("%s: %s\nresults:\n%s\nresults of the plain job:\n%s",
					c, strings.Join(complaints, "; "), running[c].read("results"), running[group[0]].read("results"))
			}
		}
	}
}

// outcome is how a job has ended. A larger value is better.
type outcome int

const (
	wrongResult outcome = iota // The job has done damage, or counts as completed although it is not.
	failed
	reportedLoss // The job has the exit code for a loss, or is canceled.
	nodeFailure  // Workflow tools submit such a job again.
	requeued
	completed
)

func (o outcome) String() string {
	return []string{"wrong result", "failed", "reported loss", "node failure", "completed after a requeue", "completed"}[o]
}

// ending describes a job that has ended.
type ending struct {
	outcome      outcome
	hasDamage    bool     // hasDamage is true if a rank or the script has reported something wrong.
	missing      []string // missing lists the phases without a result if the job counts as completed.
	hasRepeated  bool     // hasRepeated is true if a rank of a phase has started twice.
	publications int      // publications counts the results of lastPhase.
}

// judge returns the ways in which a wrapped job has ended worse than the plain one. The outage has lasted for the given
// time at most.
func (sc *scenario) judge(c trial, outage time.Duration, got, baseline ending) (complaints []string) {
	if got.hasDamage && !baseline.hasDamage {
		complaints = append(complaints, "the job has done damage")
	}
	if slices.ContainsFunc(got.missing, func(phase string) bool { return !slices.Contains(baseline.missing, phase) }) {
		complaints = append(complaints, fmt.Sprintf("the job reports success without the results of %v", got.missing))
	}
	if got.publications > max(baseline.publications, 1) {
		complaints = append(complaints, "the script has run again after it had succeeded")
	}
	// With --min-nodes, the user has asked for a restart after the grace period, whatever the plain job would outlast.
	mayRestart := c.mayShrink && sc.node != batchHost && outage > shortGrace*3/4
	if got.hasRepeated && !mayRestart && baseline.outcome == completed && !baseline.hasRepeated {
		complaints = append(complaints, "the job has repeated work that the plain job does once")
	}
	if worst := sc.worstOutcome(c, mayRestart, baseline.outcome); got.outcome < worst {
		complaints = append(complaints, "the outcome should be at least: "+worst.String())
	}
	return complaints
}

// worstOutcome returns the worst outcome that a wrapped job may have.
func (sc *scenario) worstOutcome(c trial, mayRestart bool, baseline outcome) outcome {
	staysBlocked := sc.returns == never && sc.workEnds == never
	isRestartable := slices.Contains(c.script.restarts, c.form) && (c.phase == "train" || c.form == whole)
	switch {
	case mayRestart && isRestartable && staysBlocked:
		return completed
	case strings.Contains(c.script.options, "--no-requeue") && (mayRestart || c.form == noKill):
		return min(baseline, reportedLoss) // Slurm gives NODE_FAIL only to a job that still has the node, and that lacks --no-kill.
	case baseline < nodeFailure && staysBlocked:
		return requeued // The plain job must not fail because of the test.
	case mayRestart:
		return min(baseline, requeued)
	}
	return baseline
}
