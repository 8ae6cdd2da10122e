package sim

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/tests/must"
)

// This file checks all guarantees in random and stored runs. It also checks that runs can be repeated and minimized.

var (
	flagSeed    = flag.Uint64("seed", 0, "run only this seed")
	flagFrom    = flag.Uint64("from", 1, "the first of the fixed seeds")
	flagSeeds   = flag.Int("seeds", 0, "run this many fresh seeds instead of the fixed ones, without a time limit")
	flagNodes   = flag.Int("nodes", 0, "number of hosts in every run; if 0, the seed determines it")
	flagSeconds = flag.Float64("seconds", 0, "run fresh seeds for this many seconds instead of the fixed ones")
	flagShrink  = flag.Bool("shrink", false, "with -seed: minimize the failing run and print it in the format of testdata")
	flagStored  = flag.String("stored", "", "run only this file from testdata")
	flagTrace   = flag.Bool("trace", false, "with -seed: print one line per event")
)

// These are the numbers of seeds, starting at 1, that the tests run by default. The seeds are fixed so that the tests
// are reproducible. Use "make soak" to search for new failures.
const (
	fixed         = 3000
	fixedOfGroups = 150
	fixedOfStalls = 200
)

// TestMain collects garbage less often, because the runs allocate much and keep little.
func TestMain(m *testing.M) {
	debug.SetGCPercent(GCPercent)
	m.Run()
}

func tracer() func(string) {
	if !*flagTrace {
		return nil
	}
	return func(line string) { fmt.Println(line) }
}

// drawFunc returns the options of the run for a seed.
type drawFunc func(seed uint64) Options

func draw(seed uint64) Options {
	o := Draw(seed)
	if *flagNodes > 0 {
		o.Hosts = *flagNodes
		o.Founders = min(o.Founders, o.Hosts)
		o.Contacts = min(o.Contacts, o.Hosts)
	}
	return o
}

// TestSeeds checks the guarantees in random runs of one group.
func TestSeeds(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, draw, fixed)
}

// TestSeedsOfGroups checks the guarantees in random runs of several groups.
func TestSeedsOfGroups(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, DrawGroups, fixedOfGroups)
}

// TestSeedsOfStalls plays random runs in which the network stalls.
func TestSeedsOfStalls(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, DrawStalls, fixedOfStalls)
}

// TestSeedsWithRelays plays random runs of several groups under the rules of a large cluster.
func TestSeedsWithRelays(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawRelays, 80)
}

// TestSeedsWithLocalDisks checks V6 and the other guarantees under random faults and operator commands.
func TestSeedsWithLocalDisks(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawLocalDisks, 100)
}

// TestSeedsWithGracePeriod plays random runs whose VMs have recorded local disks, or shared ones.
func TestSeedsWithGracePeriod(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawGracePeriod, 60)
}

// TestSeedsOfMoments plays random runs whose faults come at moments of the protocol.
func TestSeedsOfMoments(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawMoments, 75)
}

// TestSeedsOfRestarts plays random runs with one power failure after another.
func TestSeedsOfRestarts(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawRestarts, 40)
}

// TestSeedsOfVotes plays random runs in which the partition changes while the founders vote for a restart.
func TestSeedsOfVotes(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawVotes, 20)
}

// TestSeedsWithHighCounters plays random runs of clusters that have a long history.
func TestSeedsWithHighCounters(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawCounters, 20)
}

// TestSeedsWithMixedProfiles plays random rolling changes of the interval and the rounds.
func TestSeedsWithMixedProfiles(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawProfiles, 100)
}

// TestSeedsWithBadLinks plays random runs in which a leader's link loses packets or flaps.
func TestSeedsWithBadLinks(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawBadLinks, 25)
}

// TestSeedsWithShortIntervals plays random runs in which the interval is shorter than a message or a stall.
func TestSeedsWithShortIntervals(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawShortIntervals, 32)
}

// TestSeedsWithAliases plays random runs in which the configuration lists other addresses than the daemons announce.
func TestSeedsWithAliases(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawAliases, 40)
}

// TestSeedsOfPartitions plays random runs in which the partition changes several times during a change of the voters.
func TestSeedsOfPartitions(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawPartitions, 100)
}

// TestSeedsOfUplinks plays random runs with VMs in which a group that has used many generations is cut off.
func TestSeedsOfUplinks(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawUplinks, 40)
}

// TestSeedsOfSites plays random runs with empty and slow disks, new addresses and names, and lost frames.
func TestSeedsOfSites(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawSites, 100)
}

// TestSeedsOfLongOutages plays random runs in which frames are lost for minutes or hours while messages arrive.
func TestSeedsOfLongOutages(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawLongOutages, 10)
}

// TestSeedsOfShutdowns plays random runs in which an operator shuts the cluster down during other faults.
func TestSeedsOfShutdowns(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawShutdowns, 60)
}

// TestSeedsOfLosses plays random runs in which an operator forces a recovery as the manual describes.
func TestSeedsOfLosses(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawLosses, 60)
}

// TestSeedsOfReforms plays random runs in which a group is re-formed while its old generation may continue.
func TestSeedsOfReforms(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawReforms, 30)
}

// TestSeedsWithServiceNodes plays random runs in which the founders hold all seats, and compute nodes lose power.
func TestSeedsWithServiceNodes(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawServiceNodes, 60)
}

// TestSeedsWithOneHead plays random faults and an administrator's work on the only head node.
func TestSeedsWithOneHead(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawHeads(1), 40)
}

// TestSeedsWithTwoHeads also demands that the head node with the deciding vote suffices.
func TestSeedsWithTwoHeads(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawHeads(2), 60)
}

// TestSeedsWithThreeHeads also demands that any majority of the head nodes suffices.
func TestSeedsWithThreeHeads(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawHeads(3), 60)
}

// TestSeedsOfRoutineWork plays a first boot, and then replacements, outages and repairs of head nodes, one at a time.
func TestSeedsOfRoutineWork(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawRoutine, 40)
}

// TestSeedsOfFounders plays random runs in which the founders change, while some nodes keep their old files.
func TestSeedsOfFounders(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawFounders, 60)
}

// TestSeedsOfRecords plays random runs with leftover, cloned and restored records.
func TestSeedsOfRecords(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawRecords, 60)
}

func playSeed(t *testing.T, draw drawFunc, seed uint64, trace func(string)) Result {
	t.Helper()
	res := Run(draw(seed), trace)
	if res.Wait != nil {
		t.Logf("seed %d: counted wait: %v", seed, res.Wait)
	}
	if res.Violation != nil {
		if *flagSeed == 0 {
			res.Final = ""
		}
		t.Errorf("seed %d: %s: %v\n%v\n%s\nreplay: go test ./tests/sim -run %s$ -args -seed %d -nodes %d -trace",
			seed, res.Outcome, res.Violation, res.Options, res.Final, t.Name(), seed, *flagNodes)
	}
	return res
}

// playSeeds runs the seed that the flags select, fresh seeds, or the fixed seeds.
func playSeeds(t *testing.T, draw drawFunc, fixed int) {
	if *flagSeed != 0 {
		if *flagShrink {
			shrinkSeed(t, draw(*flagSeed))
		} else {
			playSeed(t, draw, *flagSeed, tracer())
		}
		return
	}
	began := time.Now()
	next := seeds(*flagSeconds, *flagSeeds, fixed)
	if *flagSeconds != 0 || *flagSeeds != 0 {
		draw = countingWaits(draw)
	}
	sum := totals{ends: map[Outcome]int{}}
	var lock sync.Mutex // lock protects next and sum.
	var runs sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		runs.Go(func() {
			for {
				lock.Lock()
				seed, ok := next()
				lock.Unlock()
				if !ok {
					return
				}
				r := playSeed(t, draw, seed, nil)
				lock.Lock()
				sum.add(r)
				lock.Unlock()
			}
		})
	}
	runs.Wait()
	if excused := sum.ends[Excused]; sum.runs >= 100 && 10*excused > sum.runs {
		t.Errorf("%d of %d runs did not require progress, which is too many to test liveness", excused, sum.runs)
	}
	if IsOverBudget(sum.counted, sum.runs) {
		t.Errorf("%d of %d runs broke a guarantee for one fault at a time; find them with tests/soak", sum.counted, sum.runs)
	}
	if IsOverBudget(sum.ends[Waited], sum.runs) {
		t.Errorf("%d of %d runs waited for missing hosts without need", sum.ends[Waited], sum.runs)
	}
	spent := time.Since(began).Seconds()
	t.Logf(
		"%d runs %v, %v simulated: %d steps, %d events, %d frames, %d views, %d removals, %d elections, %d unroutable frames; %.0f steps/s, %.0f events/s",
		sum.runs, sum.ends, sum.simulated.Round(time.Second), sum.Steps, sum.Events,
		sum.Frames, sum.Views, sum.Removals, sum.Elections, sum.Unroutable,
		float64(sum.Steps)/spent, float64(sum.Events)/spent)
}

// countingWaits returns a function that draws the same runs with Options.CountsWaits.
func countingWaits(draw drawFunc) drawFunc {
	return func(seed uint64) Options {
		o := draw(seed)
		o.CountsWaits = true
		return o
	}
}

// seeds returns an iterator over fresh seeds, limited by count or by time. If both limits are 0, it iterates over the
// fixed seeds.
func seeds(seconds float64, fresh, fixed int) func() (uint64, bool) {
	first, most, began := rand.Uint64()>>16, fresh, time.Now()
	if seconds == 0 && fresh == 0 {
		first, most = *flagFrom, fixed
	}
	n := -1
	return func() (uint64, bool) {
		n++
		return first + uint64(n), n < most || most == 0 && time.Since(began).Seconds() < seconds
	}
}

// shrinkSeed prints the smallest run that it can find with the same violation.
func shrinkSeed(t *testing.T, o Options) {
	s := Minimize(o, 3000)
	if s == nil {
		t.Fatalf("seed %d violates no guarantee", o.Seed)
	}
	fmt.Println(s)
	t.Errorf("seed %d, shrunk: %s\n%v", o.Seed, s.Description, s.Options)
}

// TestStored replays the runs in testdata, which must pass. Package tests/mutants checks that each fails without the
// rule that fixed it.
func TestStored(t *testing.T) {
	files, err := filepath.Glob("testdata/*.json")
	if err != nil {
		t.Fatal(err)
	}
	if *flagStored != "" {
		files = []string{*flagStored}
	}
	if len(files) == 0 {
		t.Fatal("no run is stored in testdata")
	}
	for _, file := range files {
		s, err := Load(file)
		if err != nil {
			t.Fatal(err)
		}
		if r := s.Replay(tracer()); r.Violation != nil {
			t.Errorf("%s: %v\n%s\nonce: %s", file, r.Violation, r.Final, s.Description)
		}
	}
}

// TestShrink checks that a run with many irrelevant faults is reduced to the cause of its violation.
func TestShrink(t *testing.T) {
	draw := func(seed uint64) Options { // In these runs, nodes publish an old view again.
		o := Draw(seed)
		o.afterStep = republishFirstView()
		return o
	}
	seed := uint64(1)
	for ; draw(seed).Class != Chaos || Run(draw(seed), nil).Violation == nil; seed++ {
	}
	before := Run(draw(seed), nil)
	o, after := Shrink(draw(seed), 300)
	if after.Violation == nil || after.Violation.Guarantee != before.Violation.Guarantee {
		t.Fatalf("%v became %v", before.Violation, after.Violation)
	}
	if o.Hosts > 3 || len(o.Plan) > 1 || o.Noise != (Noise{LateMax: o.LateMax, PreemptMax: o.PreemptMax}) {
		t.Errorf("the shrunk run is not minimal: %v", o)
	}
}

// TestShrinkKeepsAnEmptyPlan shrinks a run that fails without any injection. The run must not get a new random plan
// when its last injection is dropped.
func TestShrinkKeepsAnEmptyPlan(t *testing.T) {
	o := Draw(1)
	for seed := uint64(1); o.afterStep == nil || Run(o, nil).Violation == nil; seed++ {
		o = Draw(seed)
		o.afterStep, o.Plan = republishFirstView(), []Injection{{At: time.Hour, Fault: faultHeal}}
	}
	s := shrinker{best: o, guarantee: Run(o, nil).Violation.Guarantee, outcome: Safety, tries: reseeds}
	if !s.fewerInjections() || s.best.Plan == nil || len(s.best.Plan) > 0 {
		t.Errorf("the plan is %#v, want an empty one that is not nil", s.best.Plan)
	}
}

// totals sums the statistics of several runs.
type totals struct {
	Stats
	runs, counted int
	simulated     time.Duration
	ends          map[Outcome]int
}

func (t *totals) add(r Result) {
	t.runs++
	if r.Counted != nil {
		t.counted++
	}
	t.simulated += r.Simulated
	t.ends[r.Outcome]++
	t.Events += r.Events
	t.Steps += r.Steps
	t.Frames += r.Frames
	t.Views += r.Views
	t.Removals += r.Removals
	t.Elections += r.Elections
	t.Unroutable += r.Unroutable
}

// TestRunsAreDeterministic checks that two runs of one seed produce the same trace.
func TestRunsAreDeterministic(t *testing.T) {
	for seed := uint64(100); seed < 104; seed++ {
		var first, second []string
		Run(Draw(seed), func(l string) { first = append(first, l) })
		Run(Draw(seed), func(l string) { second = append(second, l) })
		if len(first) != len(second) {
			t.Fatalf("seed %d: %d lines, then %d", seed, len(first), len(second))
		}
		for i := range first {
			if first[i] != second[i] {
				t.Fatalf("seed %d, line %d:\n%s\n%s", seed, i, first[i], second[i])
			}
		}
	}
}

// TestSeedsThatOnceFailed replays the fresh seeds that found faults in the protocol or in a checker.
func TestSeedsThatOnceFailed(t *testing.T) {
	must.Suite(t, "long")
	for name, seeds := range map[string][]uint64{
		"groups":      {172228813806924, 193861876023137, 62082757185658, 62082757187181},
		"aliases":     {64297347809437},
		"local-disks": {62082757186992},
		"profiles":    {181892613597503, 193861876024156, 65411912238492, 257917288516194, 164461717572355, 233522548291373},
		"moments":     {99732879305584, 17112007628517, 220734169256667, 220734169256914, 220734169257110, 233522548291267, 124149264807753},
		"sim":         {3121576811820, 164375671192974, 230282752661837, 48350917931226, 77700477623862, 178860611742353},
		"sites":       {128864941092530, 10126673057817, 281097929584986, 147651223980922},
		"outages":     {180704596821128, 21755924391794, 229846817175319, 117107194133607},
		"losses":      {147651223980932, 147651223981816, 265721741038064},
		"founders":    {203149997401701},
		"records":     {69513965289994},
		"short":       {88216150125485},
		"restarts":    {3121576810605, 116126511881032, 117678569020310},
		"bad-links":   {65411912236865, 257917288514514, 257917288514702, 257917288514853, 34766311239342, 220381426945539},
		"relays": {78499883291254, 154578189272030, 154578189272289, 219390311448124, 219390311448337,
			219390311449150, 219390311449278, 34766311240100, 67115118533308, 67115118533324, 241368477933468, 57518340358916,
			106248093117324, 7247564829174, 7247564829317, 198561157506339, 145996105366927, 145996105367462, 39920396239026},
		"stalls": {18089055355830, 18089055356081, 18089055356111, 18089055356578, 18089055356647, 216415377824335,
			216415377824500, 62082757186766, 62082757187497, 164461717572890, 164461717573165, 241368477930695, 241368477932975,
			101384991602404, 230282752660844, 230082542246680},
	} {
		k := kindNamed(name)
		for _, seed := range seeds {
			if v := Run(k.Draw(seed), nil).Violation; v != nil {
				t.Errorf("%v\nreplay: go test ./tests/sim -v -run '%s$' -args -seed %d -trace", v, k.Test, seed)
			}
		}
	}
}

func kindNamed(name string) Kind {
	return Kinds[slices.IndexFunc(Kinds, func(k Kind) bool { return k.Name == name })]
}

// TestEveryMomentTriggersFaults fails if a change of the protocol makes a moment unrecognizable. The runs would then
// pass without injecting the faults that wait for it.
func TestEveryMomentTriggersFaults(t *testing.T) {
	missing := []Moment{
		momentCampaign, momentElect, momentPropose, momentDecide, momentAnchor, momentJoin, momentVacate, momentVote, momentBootstrap,
		momentAppoint,
	}
	watch := func(line string) {
		if strings.Contains(line, " fault ") {
			missing = slices.DeleteFunc(missing, func(m Moment) bool { return strings.Contains(line, " on "+string(m)) })
		}
	}
	for seed := uint64(1); seed <= 20 && len(missing) > 0; seed++ {
		Run(drawMoments(seed), watch)
		Run(drawRestarts(seed), watch)
		Run(drawReforms(seed), watch)
	}
	if len(missing) > 0 {
		t.Errorf("no fault came at the moments %v", missing)
	}
}

// repeatMessages makes a run deliver a third of its messages a second time, up to 300 intervals later.
func repeatMessages(o *Options) {
	r := rand.New(rand.NewPCG(o.Seed, 1))
	o.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		w := h.w
		for i := range out.Messages {
			to := w.hostOf(out.Messages[i].To)
			if to == nil || out.RecordFirst || r.IntN(3) != 0 { // A message that waits for the disk may never be sent.
				continue
			}
			body, _ := json.Marshal(&out.Messages[i].Message)
			delay := w.PreemptMax + time.Duration(r.Float64()*float64(pick(r, 10, 60, 300))*float64(w.Interval))
			w.After(delay, func() { w.inSafetyPhase(func() { to.deliver(&message{body: body}) }) })
		}
	}
}

// TestRepeatedMessagesBreakNoGuarantee plays random runs in which old messages arrive again.
func TestRepeatedMessagesBreakNoGuarantee(t *testing.T) {
	must.Suite(t, "long")
	for name, draw := range map[string]func(uint64) Options{"votes": drawVotes, "restarts": drawRestarts, "groups": DrawGroups} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(10) {
				o := draw(seed)
				if o.Class != Chaos {
					continue
				}
				repeatMessages(&o)
				if r := Run(o, nil); r.Violation != nil {
					t.Errorf("seed %d: %s: %.300v", seed, r.Outcome, r.Violation)
				}
			}
		})
	}
}
