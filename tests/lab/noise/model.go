package noise

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"
)

// Source is a set of the kinds of work that can delay a job.
type Source uint8

// The kinds of work.
const (
	MemberProcess Source = 1 << iota
	MemberKernel
	LeaderProcess
	LeaderKernel

	Members = MemberProcess | MemberKernel
	All     = Members | LeaderProcess | LeaderKernel
)

func (n *Node) source(b Burst) Source {
	s := MemberProcess
	if n.Leader {
		s = LeaderProcess
	}
	if b.Kernel {
		s <<= 1
	}
	return s
}

// Model is a job whose nodes wait for each other after every step. A node makes no progress during a burst, whatever
// the burst's priority. That is the worst case, in which the job leaves no hardware thread idle.
type Model struct {
	// Together is the fraction of the processes' time that falls into windows that all groups share.
	Together float64

	nodes  int
	span   time.Duration
	delays []delay // delays is sorted by start.
}

// delay is a burst on a node of the model.
type delay struct {
	start, length time.Duration
	node          int32
	source        Source
}

// NewModel fills a cluster of the given size with copies of groups that were recorded for the span. If there are
// several groups, the first must contain the root, and is used only once.
//
// Each further copy is shifted by a random time, except for work that all recorded groups do together: that of
// processes in shared windows, and that of kernels if the leaders send heartbeats simultaneously. Such bursts move by
// less than one Step, which fills the gaps between the few recorded nodes. The model does not extrapolate any work
// that grows with the number of groups.
func NewModel(groups [][]*Node, span time.Duration, nodes int) *Model {
	m, random := &Model{span: span}, rand.New(rand.NewPCG(1, 1))
	windows, heartbeats := sharedSlots(groups, false), sharedSlots(groups, true)
	var shift, together, total time.Duration
	group, repeated := groups[0], groups[min(1, len(groups)-1):]
	for i := 0; m.nodes < nodes; i++ {
		for _, n := range group[:min(len(group), nodes-m.nodes)] {
			for _, b := range n.Bursts {
				moved, kept := shift, time.Duration(0)
				if s := int(b.Start / slot); windows[s] || b.Kernel && heartbeats[s] {
					moved, kept = shift%Step, b.Length
				}
				if !b.Kernel {
					together, total = together+kept, total+b.Length
				}
				m.delays = append(m.delays, delay{(b.Start + moved) % span, b.Length, int32(m.nodes), n.source(b)})
			}
			m.nodes++
		}
		group, shift = repeated[i%len(repeated)], time.Duration(random.Int64N(int64(span)))
	}
	slices.SortFunc(m.delays, func(a, b delay) int { return cmp.Compare(a.start, b.start) })
	m.Together = float64(together) / float64(max(total, 1))
	return m
}

// slot is the precision with which groups must agree on a window.
const slot = 3 * time.Millisecond

// sharedSlots returns the numbers of the slots in or next to which every group works. With four groups, that rarely
// happens by chance. A single group is no evidence of a window that other groups would share.
//
// One process suffices, but kernels must be the majority of their group, because leaders and seats answer the root
// simultaneously even if the groups' heartbeats are not aligned.
func sharedSlots(groups [][]*Node, kernel bool) map[int]bool {
	shared, busyGroups := map[int]bool{}, map[int]int{}
	for _, group := range groups {
		for s, nodes := range busyNodes(group, kernel) {
			if !kernel || 2*nodes > len(group) {
				busyGroups[s]++
				shared[s] = len(groups) > 1 && busyGroups[s] == len(groups)
			}
		}
	}
	return shared
}

// busyNodes counts, by slot, the nodes whose kernel or process works in or next to the slot.
func busyNodes(group []*Node, kernel bool) map[int]int {
	counts := map[int]int{}
	for _, n := range group {
		next := 0 // The node has been counted in the slots before next.
		for _, b := range n.Bursts {
			for s := max(next, int(b.Start/slot)-1); b.Kernel == kernel && s <= int(b.end()/slot)+1; s++ {
				counts[s]++
				next = s + 1
			}
		}
	}
	return counts
}

// Slowdown returns the fraction by which the given kinds of work prolong a job that computes for step between barriers.
func (m *Model) Slowdown(step time.Duration, sources Source) float64 {
	var now, computed time.Duration
	finishes := make([]time.Duration, m.nodes) // finishes holds when each node last reached the barrier after a delay.
	var waiting []delay                        // waiting holds the delays that began while their node was at the barrier.
	for rest := m.delays; now < m.span; computed += step {
		end := now + step
		prolong := func(node int32, by time.Duration) {
			finishes[node] = max(finishes[node], now+step) + by
			end = max(end, finishes[node])
		}
		for _, d := range waiting {
			prolong(d.node, max(d.start+d.length-now, 0))
		}
		for waiting = waiting[:0]; len(rest) > 0 && rest[0].start < end; rest = rest[1:] {
			switch d := rest[0]; {
			case d.source&sources == 0:
			case d.start < max(finishes[d.node], now+step):
				prolong(d.node, d.length)
			default:
				waiting = append(waiting, d)
			}
		}
		now = end
	}
	return float64(now)/float64(computed) - 1
}
