package noise

import (
	"math"
	"testing"
	"time"
)

const us, ms = time.Microsecond, time.Millisecond

func TestSlowdownCountsOnlyTheSlowestNode(t *testing.T) {
	// A job of two steps of 10 ms runs on two nodes. Node 0 is delayed by 4 ms in the first step.
	for name, c := range map[string]struct {
		second delay
		lost   time.Duration
	}{
		"same step":          {delay{5 * ms, 3 * ms, 1, MemberKernel}, 4 * ms},
		"same node":          {delay{12 * ms, 3 * ms, 0, MemberKernel}, 7 * ms},
		"next step":          {delay{15 * ms, 3 * ms, 1, MemberKernel}, 7 * ms},
		"at the barrier":     {delay{11 * ms, 2 * ms, 1, MemberKernel}, 4 * ms},
		"beyond the barrier": {delay{13 * ms, 3 * ms, 1, MemberKernel}, 6 * ms},
		"other source":       {delay{15 * ms, 3 * ms, 1, LeaderProcess}, 4 * ms},
	} {
		m := Model{nodes: 2, span: 20 * ms, delays: []delay{{ms, 4 * ms, 0, MemberProcess}, c.second}}
		if got, want := m.Slowdown(10*ms, Members), float64(c.lost)/float64(m.span); math.Abs(got-want) > 1e-9 {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestModelShiftsOnlyWorkThatGroupsDoNotShare(t *testing.T) {
	const span, nodes, length = 100 * time.Second, 200, ms / 2
	at := func(second time.Duration, kernel bool) []*Node {
		n := &Node{Bursts: []Burst{{second * time.Second, length, kernel}}}
		return []*Node{n, n}
	}
	onlyLeader := []*Node{at(1, true)[0], {}}
	for name, c := range map[string]struct {
		groups [][]*Node
		delays float64
	}{
		"shared window":          {[][]*Node{at(1, false), at(1, false)}, 1},
		"a window in each group": {[][]*Node{at(1, false), at(2, false)}, nodes / 2},
		"only one group":         {[][]*Node{at(1, false)}, nodes / 2},
		"aligned heartbeats":     {[][]*Node{at(1, true), at(1, true)}, 1},
		"unaligned heartbeats":   {[][]*Node{at(1, true), at(2, true)}, nodes / 2},
		"replies to the root":    {[][]*Node{onlyLeader, onlyLeader}, nodes / 2},
		"only the root's group":  {[][]*Node{at(1, false), {{}, {}}}, 1},
	} {
		got := NewModel(c.groups, span, nodes).Slowdown(Step, All) * float64(span/length)
		if math.Abs(got/c.delays-1) > 0.02 {
			t.Errorf("%s: the job waited for %.2f bursts, want %v", name, got, c.delays)
		}
	}
}

func TestSharedSlotsCoverAWindowWithTurns(t *testing.T) {
	for start := time.Second; start < time.Second+slot; start += ms {
		var group []*Node
		for turn := range time.Duration(16) {
			group = append(group, &Node{Bursts: []Burst{{start + turn*300*ms, us, false}}})
		}
		if got := NewModel([][]*Node{group, group}, time.Minute, 32).Together; got != 1 {
			t.Errorf("a window at %v contains %v of the work, want all", start, got)
		}
	}
}
