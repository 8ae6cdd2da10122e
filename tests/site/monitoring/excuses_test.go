package monitoring

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"rollcall/tests/must"
)

var excuseSeeds = flag.Uint64("excuse-seeds", 8, "number of random scenarios in TestEveryExcuseEnds")

// A scenario consists of steps. Each step shows its announcements for noticeTime, and then its change for settleTime.
const (
	noticeTime = 2 * time.Minute // noticeTime is enough for a scrape of every node.
	settleTime = 8 * time.Minute // settleTime is enough for every alert about a node that is down.
	stepTime   = noticeTime + settleTime
	untilBack  = 1e6 * time.Hour // untilBack is the length of an announcement that ends when its node boots.
)

// modelGroups lists the nodes of a model by group. The first group holds only the head node.
var modelGroups = [][]string{{head}, {"n02", "n03", "n04"}, {"n05", "n06"}}

// condition is what a node of the model is doing.
type condition int

const (
	running     condition = iota
	stopped               // The daemon is stopped, and the kernel keeps the views valid. Only the head node does this.
	powerless             // The node has lost power.
	poweredDown           // The node has left gracefully, and is off.
	hasLeft               // The daemon answers after rollcall shutdown.
)

// model generates the metrics of a cluster with one head node, and the number of alerts that they must raise.
type model struct {
	recording
	elapsed    time.Duration
	conditions map[string]condition
	ends       map[string]time.Duration // ends holds the end of each node's announcement.
	tests      []object
	wasQuiet   bool // wasQuiet is true if the previous step had no fault.
}

func newModel(t *testing.T) *model {
	m := &model{recording: recording{T: t}, conditions: map[string]condition{}, ends: map[string]time.Duration{}, wasQuiet: true}
	for _, name := range slices.Concat(modelGroups...) {
		m.conditions[name] = running
		m.addTarget(target{name: name})
	}
	return m
}

// TestEveryExcuseEnds checks that routine work raises no alert, and that a node that is down without a current
// announcement raises one, whatever happened before.
func TestEveryExcuseEnds(t *testing.T) {
	must.Suite(t, "site")
	rack, computeNodes := modelGroups[2], slices.Concat(modelGroups[1:]...)
	scenarios := map[string]func(*model){
		"the head's daemon is stopped while a rack is off": func(m *model) {
			m.step(powerless, untilBack, rack...)
			m.step(stopped, 0, head)
		},
		"the head's daemon is stopped for longer than announced": func(m *model) {
			m.step(poweredDown, 0, rack...)
			m.step(stopped, 2*stepTime, head)
			m.wait(2)
		},
		"an announcement ends after a shutdown": func(m *model) {
			m.step(powerless, 3*stepTime, rack[0])
			m.shutDown()
			m.wait(2)
		},
		"all nodes are off for longer than announced, except for one that has left": func(m *model) {
			m.announce(3*stepTime, append(computeNodes, head)...)
			m.shutDown()
			m.step(powerless, 0, append(computeNodes[1:], head)...)
			m.wait(2)
		},
	}
	for seed := range *excuseSeeds {
		scenarios[fmt.Sprint("seed ", seed)] = func(m *model) {
			random := rand.New(rand.NewPCG(seed, 0))
			for range 8 {
				m.randomStep(random)
			}
		}
	}
	for name, scenario := range scenarios {
		t.Run(name, func(t *testing.T) {
			m := newModel(t)
			scenario(m)
			m.replay(m.tests...)
		})
	}
}

// randomStep makes a random change. Nodes can only be announced, leave or join while the head node is running.
func (m *model) randomStep(random *rand.Rand) {
	nodes := modelGroups[1+random.IntN(2)]
	if random.IntN(2) == 0 {
		nodes = []string{nodes[random.IntN(len(nodes))]}
	}
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(name string) bool { return !m.answers(name) })
	length := time.Duration(random.IntN(4)) * stepTime
	choice := random.IntN(8)
	if m.conditions[head] != running {
		switch choice {
		case 0, 1:
			m.step(running, 0, slices.Collect(maps.Keys(m.conditions))...)
		case 2:
			m.step(powerless, 0, nodes...)
		default:
			m.wait(1)
		}
		return
	}
	switch choice {
	case 0, 1:
		m.step(powerless, untilBack, nodes...)
	case 2:
		m.step(powerless, length, nodes...)
	case 3:
		m.step(poweredDown, 0, nodes...)
	case 4, 5:
		m.step(stopped, length, head)
	case 6:
		m.step(powerless, length, head)
	default:
		m.shutDown()
	}
}

func (m *model) announce(length time.Duration, names ...string) {
	for _, name := range names {
		m.ends[name] = m.elapsed + length
	}
}

func (m *model) wait(steps int) {
	for range steps {
		m.step(running, 0)
	}
}

func (m *model) shutDown() {
	m.step(hasLeft, 0, slices.DeleteFunc(slices.Concat(modelGroups...), func(name string) bool { return !m.answers(name) })...)
}

// step announces nodes for a length of time, unless that is 0, and then changes their condition.
func (m *model) step(to condition, length time.Duration, names ...string) {
	if length > 0 {
		m.announce(length, names...)
	}
	m.show(noticeTime)
	_, faultsBefore := m.alertsWanted()
	isQuiet := m.wasQuiet && faultsBefore == 0
	for _, name := range names {
		m.conditions[name] = to
		if to == running && m.ends[name] > untilBack/2 {
			delete(m.ends, name)
		}
	}
	least, most := m.alertsWanted()
	m.show(settleTime)
	m.Logf("at %v: conditions %v, announcements %v, want %d to %d alerts", m.elapsed, m.conditions, m.ends, least, most)
	firing := `ALERTS{alertstate="firing"}`
	m.wasQuiet = most == 0
	if isQuiet && m.wasQuiet {
		firing = fmt.Sprintf("max_over_time(%s[%.0fs])", firing, settleTime.Seconds())
	}
	m.tests = append(m.tests, object{ // The result must be empty.
		"expr":      fmt.Sprintf("(count(%[1]s) or vector(0)) < %[2]d or %[1]s and on () count(%[1]s) > %[3]d", firing, least, most),
		"eval_time": (m.elapsed - replayStep).String(),
	})
}

// alertsWanted returns how many alerts may fire. Faults may wait while announced work leaves no view valid.
func (m *model) alertsWanted() (least, most int) {
	hasView := false
	for name, c := range m.conditions {
		hasView = hasView || m.hasView(name)
		if (c == stopped || c == powerless) && !m.isAnnounced(name) {
			most++
		}
	}
	if m.isAnnounced(head) && !hasView {
		return 0, most
	}
	return min(most, 1), most
}

func (m *model) isAnnounced(name string) bool { return m.ends[name] > m.elapsed }

func (m *model) answers(name string) bool {
	return m.conditions[name] == running || m.conditions[name] == hasLeft
}

func (m *model) hasView(name string) bool {
	return m.conditions[name] == running && (m.conditions[head] == running || m.conditions[head] == stopped)
}

// show adds a moment with the metrics of the current state.
func (m *model) show(lasts time.Duration) {
	now := moment{at: time.Unix(0, 0).Add(m.elapsed), nodes: map[string]samples{}, lasts: lasts}
	for name := range m.conditions {
		now.nodes[name] = nil
		if m.answers(name) {
			now.nodes[name] = m.ownSamples(name)
		}
	}
	for i, group := range modelGroups {
		reporters := append(slices.Clone(group), head) // The head node reports a group that has no leader.
		if first := slices.IndexFunc(reporters, func(name string) bool { return m.conditions[name] == running }); first >= 0 {
			m.reportGroup(now.nodes[reporters[first]], i)
		}
	}
	m.moments = append(m.moments, now)
	m.elapsed += lasts
}

// set stores a sample. labels is empty or starts with a comma.
func (s samples) set(metric, labels string, value float64) {
	s[fmt.Sprintf(`rollcall_%s{cluster="tofu"%s}`, metric, labels)] = value
}

// ownSamples returns the samples that every daemon exports.
func (m *model) ownSamples(name string) samples {
	s, number := samples{}, map[bool]float64{true: 1}
	s.set("nodes", "", float64(len(m.conditions)))
	s.set("heads_info", fmt.Sprintf(",heads=%q", head), 1)
	s.set("view_valid", "", number[m.hasView(name)])
	s.set("left", "", number[m.conditions[name] == hasLeft])
	s.set("expected_away_timestamp_seconds", "", number[m.isAnnounced(head)]*m.ends[head].Seconds())
	return s
}

// reportGroup adds the samples about the nodes of a group.
func (m *model) reportGroup(s samples, group int) {
	counts := map[string]float64{}
	for _, name := range modelGroups[group] {
		state := "gone"
		switch {
		case m.conditions[name] == running:
			state = "alive"
		case m.isAnnounced(name):
			state = "planned"
		case m.conditions[name] == poweredDown:
			state = "left"
		}
		counts[state]++
		if state != "alive" {
			s.set("member_state", fmt.Sprintf(",node=%q,state=%q", name, state), 1)
		}
		if m.isAnnounced(name) {
			s.set("expected_down", fmt.Sprintf(`,group="g%d",node=%q,state=%q`, group, name, state), 1)
			s.set("expected_down_timestamp_seconds", fmt.Sprintf(",node=%q", name), m.ends[name].Seconds())
		}
	}
	for state, n := range counts {
		s.set("members", fmt.Sprintf(`,group="g%d",state=%q`, group, state), n)
	}
}
