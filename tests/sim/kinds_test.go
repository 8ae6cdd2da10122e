package sim

import (
	"slices"
	"strings"
	"testing"
)

// TestSeedsThatOnceFailed replays the fresh seeds that found faults in the protocol or in a checker.
func TestSeedsThatOnceFailed(t *testing.T) {
	for name, seeds := range map[string][]uint64{
		"groups":      {172228813806924, 193861876023137, 62082757185658, 62082757187181},
		"aliases":     {64297347809437},
		"local-disks": {62082757186992},
		"profiles":    {181892613597503, 193861876024156, 65411912238492, 257917288516194, 164461717572355, 233522548291373},
		"moments":     {99732879305584, 17112007628517, 220734169256667, 220734169256914, 220734169257110, 233522548291267, 124149264807753},
		"sim":         {3121576811820, 164375671192974, 230282752661837, 48350917931226, 77700477623862},
		"sites":       {128864941092530, 10126673057817, 281097929584986, 147651223980922},
		"outages":     {180704596821128, 21755924391794, 229846817175319, 117107194133607},
		"losses":      {147651223980932, 147651223981816, 265721741038064},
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
		k := Kinds[slices.IndexFunc(Kinds, func(k Kind) bool { return k.Name == name })]
		for _, seed := range seeds {
			if v := Run(k.Draw(seed), nil).Violation; v != nil {
				t.Errorf("%v\nreplay: go test ./tests/sim -v -run '%s$' -args -seed %d -trace", v, k.Test, seed)
			}
		}
	}
}

// TestEveryMomentTriggersFaults fails if a change of the protocol makes a moment unrecognizable. The runs would then
// pass without injecting the faults that wait for it.
func TestEveryMomentTriggersFaults(t *testing.T) {
	missing := []Moment{
		momentCampaign, momentElect, momentPropose, momentDecide, momentAnchor, momentJoin, momentVacate, momentVote, momentFound,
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

func TestCheckerDetectsCollateralRemoval(t *testing.T) {
	o := defaults(1)
	o.Class, o.Plan = BadLinks, []Injection{{Fault: faultIsolate, A: 4}}
	if v := Run(o, nil).Violation; v == nil || v.Guarantee != "G11" {
		t.Errorf("the removal of a host without a bad link gave %v, want a violation of G11", v)
	}
}

// TestReelectedLeaderEndsAdmissionOfSuccessor replays stalls in which a node leads its group just long enough to ask a
// new root for the slot. The root needs a report from every group, and that node will never send one.
func TestReelectedLeaderEndsAdmissionOfSuccessor(t *testing.T) {
	for _, seed := range []uint64{78499883289294, 78499883290959} {
		playSeed(t, DrawStalls, seed, nil)
	}
}

// TestContestedElectionIsRepeated replays a run in which a slow and a fast clock make two successors campaign at once.
func TestContestedElectionIsRepeated(t *testing.T) {
	contested, repeated := false, false
	playSeed(t, drawShortIntervals, 205279720948402, func(line string) {
		contested = contested || strings.Contains(line, "other members promised ballot")
		repeated = repeated || contested && strings.Contains(line, "elected")
	})
	if !repeated {
		t.Error("invalid test setup: the run repeats no contested election")
	}
}
