package sim

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/cmd/internal/health/degraded"
	"rollcall/tests/must"
)

var tcpSeeds = flag.Uint64("tcp-seeds", 120, "number of scenarios in TestRandomTCPFaults")

const (
	// settleOne is the time in which one fault must be named or cleared. D1 and D4 state about a minute.
	settleOne = 70 * second
	// settleTwo is that time after overlapping faults. A statement whose author cannot withdraw it lasts for 100 s.
	settleTwo = settleOne + 100*second
)

// randomRun is a world with random faults. Its methods state what the manual promises about them.
type randomRun struct {
	*world
	t        *testing.T
	history  []string
	sick     *node           // sick fails a host check from the start to the end. It may be nil.
	isExempt bool            // isExempt is true once a documented limit allows the finding about sick to end.
	possible map[string]bool // possible contains the labels of the faults that have existed.
	lossy    *node           // lossy is the node whose link loses or has lost packets, or nil.
	mutings  int             // mutings counts the faults that have kept a node from opening connections.
	changed  time.Duration   // changed is the time of the last fault, repair or change of the root.
	path     [2]*node        // path contains the leader of sick and the root at the last check.
}

// TestRandomTCPFaults begins one or two faults and repairs them in any order. The first is always a fault of TCP.
func TestRandomTCPFaults(t *testing.T) {
	must.Suite(t, "long")
	shapes := []shape{{1, 2, 1}, {1, 3, 1}, {1, 4, 2}, {1, 12, 1}, {4, 1, 1}, {2, 2, 1}, {3, 2, 1}, {2, 3, 1}, {3, 4, 1}, {2, 10, 1}}
	for seed := range *tcpSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := &randomRun{world: newWorld(shapes[seed%uint64(len(shapes))], seed), t: t, possible: map[string]bool{}}
			s.play(s.breakTCP, s.breakTCP, s.breakLink, s.restartDaemon)
		})
	}
}

// play begins a fault of TCP, and usually one of the others, each of which returns its repair.
func (s *randomRun) play(others ...func() func()) {
	if s.random.IntN(2) == 0 {
		s.sick = s.anyOne()
		s.note("%s fails a check", s.sick.Name)
		s.possible["node "+s.sick.Name+" check_hung"] = true
		s.sick.failingChecks = []string{"disk"}
		s.failChecks(s.sick, "disk")
	}
	s.run(s.between(20*second, time.Minute))
	settle, repairs := settleOne, []func(){s.breakTCP()}
	if s.random.IntN(4) > 0 {
		s.watch(s.between(0, 2*time.Minute))
		begin := others[s.random.IntN(len(others))]
		settle, repairs = settleTwo, slices.Insert(repairs, s.random.IntN(2), begin())
	}
	for _, repair := range repairs {
		s.watch(settle)
		s.checkSettled(6 * (len(repairs) - 1))
		repair()
	}
	s.watch(settle)
	s.checkRepaired()
}

func (s *randomRun) note(format string, args ...any) {
	s.changed = s.now
	s.history = append(s.history, fmt.Sprintf("%.0f s: ", s.now.Seconds())+fmt.Sprintf(format, args...))
}

func (s *randomRun) fail(observer *node, problem string) {
	s.t.Helper()
	s.t.Fatalf("%s: at %.0f s, %s shows %q (known: %t); shape %v, leader %s, root %s, history %q", problem, s.now.Seconds(),
		observer.Name, observer.labels(), observer.machine.Known(), s.shape, s.leaderOf(observer).Name, s.cluster.Root, s.history)
}

func (s *randomRun) leaderOf(n *node) *node { return s.byName[s.cluster.Groups[n.Group].Leader] }

func (s *randomRun) root() *node { return s.byName[s.cluster.Root] }

// target prefers the root, the leaders and their witnesses.
func (s *randomRun) target() *node {
	n := s.anyOne()
	leader := s.leaderOf([]*node{n, s.root()}[s.random.IntN(2)])
	witness := s.nodes[int(leader.Group)*s.size+(int(leader.Slot)+s.size-1)%s.size]
	return []*node{n, leader, leader, witness}[s.random.IntN(4)]
}

// breakTCP blocks one or both directions of a node's TCP, and returns the repair.
func (s *randomRun) breakTCP() func() {
	n, kind := s.target(), s.random.IntN(3)
	n.firewalled, n.muted = n.firewalled || kind != 0, n.muted || kind != 1
	s.possible["node "+n.Name+" no_tcp"] = s.possible["node "+n.Name+" no_tcp"] || n.firewalled
	if kind != 1 {
		s.mutings++
	}
	s.note("%s: firewalled %t, muted %t", n.Name, n.firewalled, n.muted)
	return func() {
		s.note("%s has TCP", n.Name)
		n.firewalled, n.muted = false, false
	}
}

// breakLink makes a link lose 10% of its packets, and returns the repair.
func (s *randomRun) breakLink() func() {
	s.lossy = s.target()
	s.faults = []fault{drop(0.1, atLink(s.lossy.index))}
	s.note("%s loses packets", s.lossy.Name)
	return func() {
		s.note("%s loses no packets", s.lossy.Name)
		s.faults = nil
	}
}

// restartDaemon restarts a daemon, which needs no repair.
func (s *randomRun) restartDaemon() func() {
	n := s.target()
	s.note("%s restarts", n.Name)
	s.start(n, true)
	return func() {}
}

func hasTCP(n *node) bool { return !n.firewalled && !n.muted }

// others counts the nodes besides n that satisfy ok.
func (s *randomRun) others(n *node, ok func(*node) bool) (count int) {
	for _, p := range s.nodes {
		if p != n && ok(p) {
			count++
		}
	}
	return count
}

// witnesses counts the members that can report that n accepts no connection.
func (s *randomRun) witnesses(n *node) int {
	return s.others(n, func(p *node) bool { return p.Group == n.Group && !p.muted })
}

// isServed reports whether n, its leader and the root all have TCP.
func (s *randomRun) isServed(n *node) bool {
	return hasTCP(n) && hasTCP(s.leaderOf(n)) && hasTCP(s.root())
}

// watch runs the world, and checks the promises that hold at all times.
func (s *randomRun) watch(d time.Duration) {
	s.t.Helper()
	for end := s.now + d; s.now < end; {
		root := s.root()
		if s.run(second); s.root() != root {
			s.note("%s is the root", s.cluster.Root)
		}
		for _, n := range s.nodes {
			s.checkBlame(n)
		}
		if s.sick != nil {
			s.checkSickNode()
		}
	}
}

// checkBlame checks that n names only faults that have existed. Two nodes that could not open connections may send
// their accusations just after their repair, before their next probes.
func (s *randomRun) checkBlame(n *node) {
	s.t.Helper()
	for _, f := range n.machine.Verdict().Findings {
		isLossy := s.lossy != nil && f.Rail != degraded.NoRail && (f.Scope != degraded.ScopeNode || f.Degrades(s.lossy.Name))
		isBrief := s.mutings == 2 && s.now-s.changed < 30*second
		if n.machine.Known() && !s.possible[label(f)] && !isLossy && !isBrief {
			s.fail(n, "D2: wrong finding "+label(f))
		}
	}
}

// checkSickNode checks that no list loses the failed check. The exception is that the simulator elects nodes without
// TCP, which start with no reports.
func (s *randomRun) checkSickNode() {
	s.t.Helper()
	leader := s.leaderOf(s.sick)
	for i, n := range []*node{leader, s.root()} {
		s.isExempt, s.path[i] = s.isExempt || s.path[i] != nil && s.path[i] != n && !hasTCP(n), n
	}
	for _, n := range s.nodes {
		if !s.isExempt && n.machine.Known() && !s.sick.isDegradedFor(n) {
			s.fail(n, "D4: the failed check is missing")
		}
	}
}

// checkSettled checks twelve times in a minute the promises that hold once the faults have lasted. The list of a
// healthy node may be unknown in the given number of these checks.
func (s *randomRun) checkSettled(unknownMax int) {
	s.t.Helper()
	unknown := map[*node]int{}
	for range 12 {
		for _, n := range s.nodes {
			if s.mustKnow(n) && !n.machine.Known() {
				if unknown[n]++; unknown[n] > unknownMax {
					s.fail(n, "D3: the list is unknown")
				}
			}
			for _, subject := range s.nodes {
				s.checkSubject(n, subject)
			}
		}
		s.watch(5 * second)
	}
}

// mustKnow reports whether n is served and has a peer that confirms its TCP in each direction.
func (s *randomRun) mustKnow(n *node) bool {
	reaches := s.size == 1 || s.others(n, func(p *node) bool { return p.Group == n.Group && !p.firewalled }) > 0
	return s.isServed(n) && reaches && s.witnesses(n)+s.others(n, s.isServed) > 0
}

// checkSubject checks what the list of n says about the TCP of subject.
func (s *randomRun) checkSubject(n, subject *node) {
	s.t.Helper()
	known, isNamed := n.machine.Known(), slices.Contains(n.labels(), "node "+subject.Name+" no_tcp")
	leader, root := s.leaderOf(subject), s.root()
	isOnPath := subject == s.leaderOf(n) || subject == root
	canReport := subject == leader || hasTCP(leader)
	switch {
	case !subject.firewalled:
		if known && isNamed && !n.firewalled && !leader.firewalled && !s.leaderOf(n).firewalled && !root.firewalled {
			s.fail(n, "D4: the repaired "+subject.Name+" is named")
		}
	case n == subject:
		if isOnPath && s.size > 1 && known && !isNamed && s.now-s.changed >= settleOne {
			s.fail(n, "D1: a leader without TCP trusts its list")
		}
	case s.witnesses(subject) >= 2 && canReport && (s.isServed(n) || hasTCP(n) && isOnPath && s.others(subject, hasTCP) == len(s.nodes)-1):
		if !isNamed {
			s.fail(n, "D1: "+subject.Name+" is not named")
		}
	case s.witnesses(subject) >= 1 && isOnPath && hasTCP(n) && (subject == s.leaderOf(n) || hasTCP(s.leaderOf(n))):
		isBlocked := slices.ContainsFunc(n.machine.Verdict().Findings, func(f degraded.Finding) bool { return f.BlocksReports })
		if known && !isBlocked && s.now-s.changed > 2*time.Minute {
			s.fail(n, "D1: the list looks current although it travels through "+subject.Name)
		}
	}
}

// checkRepaired checks that every list is known, and contains only the failed check.
func (s *randomRun) checkRepaired() {
	s.t.Helper()
	var want []string
	if s.sick != nil {
		want = []string{"node " + s.sick.Name + " check_hung"}
	}
	for _, n := range s.nodes {
		if !n.machine.Known() || !slices.Equal(n.labels(), want) {
			s.fail(n, "D4: the list is wrong after the repairs")
		}
	}
}
