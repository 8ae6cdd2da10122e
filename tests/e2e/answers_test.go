package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/view"
	"rollcall/view/publish"
)

var (
	answersSeed  = flag.Uint64("answers", 1, "seed of TestEveryNodeGivesTheSameAnswer")
	answersSteps = flag.Int("answers-steps", 16, "number of steps of that test")
)

// TestEveryNodeGivesTheSameAnswer applies random faults and commands to the compute nodes. After each step, the commands
// on the head node and on one other node must show every node as its own group leader knows it.
func TestEveryNodeGivesTheSameAnswer(t *testing.T) { retryOnStall(testEveryNodeGivesTheSameAnswer)(t) }

func testEveryNodeGivesTheSameAnswer(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Heads: 1, Groups: 3, PerGroup: 4, Interval: defaultInterval, Quarantine: 1})
	w := &randomWork{rig: r, random: rand.New(rand.NewPCG(*answersSeed, 0)), states: map[string]view.State{}, uses: map[string]int{}}
	for _, name := range r.Names() {
		w.states[name] = view.Alive
	}
	r.waitForSeats()
	for range *answersSteps {
		name := w.step()
		for _, observer := range []string{r.Heads()[0], w.anyAlive()} {
			labtest.Poll(t, waitTimeout, observer+" agrees with the groups", func() string { return w.compare(observer, name) })
		}
	}
	for _, s := range workSteps {
		if w.uses[s.name] == 0 {
			t.Errorf("the steps included no %q; use more of them", s.name)
		}
	}
}

// randomWork is a cluster together with the state in which each node should be.
type randomWork struct {
	*rig
	random *rand.Rand
	states map[string]view.State
	uses   map[string]int // uses counts the steps so far, by name.
}

// workStep takes a node from one state to another. It gives any command on the node with the name at.
type workStep struct {
	name     string
	from, to view.State
	do       func(w *randomWork, node, at string)
}

var workSteps = []workStep{
	{"stop of the daemon", view.Alive, view.Stale, func(w *randomWork, node, _ string) { w.must(w.Terminate(syscall.SIGTERM, node)) }},
	{"start of the daemon", view.Stale, view.Alive, func(w *randomWork, node, _ string) { w.must(w.Start(node)) }},
	{"crash", view.Alive, view.Quarantined, func(w *randomWork, node, _ string) {
		time.Sleep(2 * time.Second) // Nodes that fail together are not quarantined.
		w.must(w.Kill(node))
	}},
	{"readmission", view.Quarantined, view.Gone, func(w *randomWork, node, at string) { w.run(0, at, "readmit", node) }},
	{"boot after a crash", view.Gone, view.Alive, func(w *randomWork, node, _ string) { w.must(w.Boot(node)) }},
	{"shutdown", view.Alive, view.Left, func(w *randomWork, node, _ string) { w.must(w.Leave(w.waitContext(), node)) }},
	{"boot after a shutdown", view.Left, view.Alive, func(w *randomWork, node, _ string) { w.must(w.Boot(node)) }},
}

// step performs one of the possible steps that have been used least, and returns the node that it affects.
func (w *randomWork) step() string {
	type choice struct {
		workStep
		node string
	}
	var choices []choice
	for _, group := range w.Groups()[1:] {
		alive := slices.DeleteFunc(slices.Clone(group), func(node string) bool { return w.states[node] != view.Alive })
		for _, node := range group {
			for _, s := range workSteps {
				if keepsQuorum := s.from != view.Alive || len(alive) > 2; keepsQuorum && w.states[node] == s.from {
					choices = append(choices, choice{s, node})
				}
			}
		}
	}
	w.random.Shuffle(len(choices), func(i, j int) { choices[i], choices[j] = choices[j], choices[i] })
	c := slices.MinFunc(choices, func(a, b choice) int { return w.uses[a.name] - w.uses[b.name] })
	at := w.anyAlive()
	w.Logf("%s of %s, with commands on %s (-answers %d)", c.name, c.node, at, *answersSeed)
	c.do(w, c.node, at)
	w.states[c.node] = c.to
	w.uses[c.name]++
	return c.node
}

func (w *randomWork) anyAlive() string {
	alive := slices.DeleteFunc(slices.Clone(w.Names()), func(node string) bool { return w.states[node] != view.Alive })
	return alive[w.random.IntN(len(alive))]
}

// statesInGroups returns the state of each node according to its own group leader, which asks no other daemon.
func (w *randomWork) statesInGroups() map[string]view.State {
	states := map[string]view.State{}
	for _, node := range w.Nodes() {
		g, err := node.Client().Group(w.waitContext(), "")
		if err != nil || g.Role != "leader" {
			continue
		}
		if d, err := node.Client().View(w.waitContext()); err == nil {
			for _, m := range d.Members {
				if m.Group == g.Group {
					states[m.Name] = m.State
				}
			}
		}
	}
	return states
}

// ask decodes the output of a command on a node. After a failure, the document stays empty.
func ask[D any](r *rig, name string, args ...string) (document D) {
	out, _ := r.rollcall(r.named(name), append(args, "-o", "json")...)
	_ = json.Unmarshal([]byte(out), &document)
	return document
}

// compare describes the first answer of an observer that differs from the groups' or from the expected states. It asks
// for the details of one node.
func (w *randomWork) compare(observer, node string) string {
	want := w.statesInGroups()
	if diff := cmp.Diff(w.states, want); diff != "" {
		return "the leaders differ (-expected +leaders):\n" + diff
	}
	answers := map[string]map[string]view.State{"view": {}, "tree": {}, "group": maps.Clone(want), "why": maps.Clone(want)}
	for _, m := range ask[publish.Document](w.rig, observer, "view").Members {
		answers["view"][m.Name], answers["tree"][m.Name] = m.State, view.Alive
	}
	for _, g := range ask[publish.TreeDocument](w.rig, observer, "tree").Groups {
		for _, m := range append(g.Down, g.Stale...) {
			answers["tree"][m.Name] = m.State
		}
	}
	group := ask[publish.GroupDocument](w.rig, observer, "group", fmt.Sprint(w.named(node).Segment))
	for _, m := range group.Members {
		answers["group"][m.Name] = m.State
	}
	if !slices.ContainsFunc(group.Members, func(m publish.GroupEntry) bool { return m.RTTNS > 0 }) {
		return fmt.Sprintf("group lacks the leader's measurements: %+v", group)
	}
	answers["why"][node] = ask[struct{ State view.State }](w.rig, observer, "why", node).State
	for command, got := range answers {
		if diff := cmp.Diff(want, got); diff != "" {
			return command + " differs (-leaders +observer):\n" + diff
		}
	}
	return w.compareReason(observer, node)
}

// compareReason checks that `rollcall why` explains a node's state, and does not blame the head node for the verdict.
func (w *randomWork) compareReason(observer, node string) string {
	phrases := map[view.State][]string{
		view.Stale: {"its daemon is silent"}, view.Quarantined: {"rollcall readmit " + node, "missed"}, view.Gone: {"missed"},
	}
	out, _ := w.rollcall(w.named(observer), "why", node)
	for _, phrase := range phrases[w.states[node]] {
		if !strings.Contains(out, phrase) || strings.Contains(out, "by "+w.Heads()[0]) {
			return fmt.Sprintf("why lacks %q, or names the head node:\n%s", phrase, out)
		}
	}
	return ""
}

// TestHeadShowsGroupWithoutDaemons stops a leader's daemon, and then the other daemons of its group. The head node must
// first learn that from a member, and then say that it cannot know.
func TestHeadShowsGroupWithoutDaemons(t *testing.T) {
	retryOnStall(testHeadShowsGroupWithoutDaemons)(t)
}

func testHeadShowsGroupWithoutDaemons(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Heads: 1, Groups: 2, PerGroup: 3, Interval: 2 * defaultInterval})
	head, group := r.Heads()[0], r.Groups()[1]
	leader := r.status(group[0]).Leader
	r.must(r.Terminate(syscall.SIGTERM, leader))
	r.run(0, head, "wait", leader, "stale", "-t", "60s")
	r.run(4, head, "wait", leader, "alive", "-t", "1s")

	r.must(r.Terminate(syscall.SIGTERM, cluster.Without(group, leader)...))
	labtest.Poll(t, waitTimeout, "the head node names the silent group", func() string {
		d, why := ask[publish.Document](r, head, "view"), ask[struct{ Unanswered bool }](r, head, "why", leader)
		if !slices.Equal(d.UnansweredGroups, []uint16{1}) || !why.Unanswered {
			return fmt.Sprintf("view: %+v; why: %+v", d, why)
		}
		return ""
	})
}

// TestLateRackIsSuspect lets a rack return later than all other nodes. While the root keeps it in the view, no node may
// show it as alive.
func TestLateRackIsSuspect(t *testing.T) { retryOnStall(testLateRackIsSuspect)(t) }

func testLateRackIsSuspect(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Heads: 3, Groups: 3, PerGroup: 2, Interval: defaultInterval, FoundWait: 20 * time.Second})
	r.waitForSeats()
	late, others := r.Groups()[2], r.without(r.Groups()[2]...)
	r.must(r.Cut(netlab.Closed, r.Names()...))
	time.Sleep(6 * time.Second) // The root keeps late groups only after a long outage.
	r.must(r.Heal(others...))
	for _, observer := range others {
		r.run(0, observer, "wait", strings.Join(late, ","), "suspect", "-t", "50s")
	}
}

// TestBootingRackDoesNotBlameRunningHead boots a rack while the second of two head nodes runs without a quorum. The rack
// must not claim that no founder answers, and the restarted daemon of that head node must still name its instance.
func TestBootingRackDoesNotBlameRunningHead(t *testing.T) {
	t.Parallel()
	r := startWithHeads(t, 2, 1)
	r.must(r.Kill("n01", "n03"))
	r.must(r.Boot("n03"))
	r.eventually(r.named("n03"), "the rack allows for a lost quorum", func(d *publish.StatusDocument) bool {
		return d.AwaitingCode == "founders" && strings.Contains(d.Awaiting, "without a quorum")
	})
	r.must(r.Restart("n02"))
	r.eventually(r.named("n02"), "the head node names its instance", func(d *publish.StatusDocument) bool {
		return max(d.Instance, d.LastInstance) == 1
	})
}
