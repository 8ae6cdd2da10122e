package monitoring

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
)

// These are the nodes of a site. One node is less than a tenth of them, and one rack is more.
const head = "n01"

var (
	firstRack  = []string{"n02", "n03", "n04", "n05"}
	secondRack = []string{"n06", "n07", "n08", "n09"}
	cloud      = []string{"n10", "n11", "n12", "n13"} // These are normally off.
)

// site is a lab with one head node and three racks.
type site struct {
	*testing.T
	*cluster.Cluster
	watch *cluster.Watch
}

// startSite starts a site. o may set the rails, the quarantine, more head nodes and other settings. If it sets the number of nodes, the
// site has only one group and no head node.
func startSite(t *testing.T, o cluster.Options) site {
	t.Helper()
	o.Attach, o.Interval = "tc", 200*time.Millisecond
	if o.Nodes == 0 {
		o.Heads, o.Groups, o.PerGroup = max(o.Heads, 1), 4, 4
		o.Extra += "\nnormally_off = \"n[10-13]\""
	}
	c := startCluster(t, o)
	return site{t, c, labtest.Watch(t, c)}
}

func (s site) must(err error) {
	s.Helper()
	must.Do(s, err)
}

func (s site) node(name string) *cluster.Node {
	s.Helper()
	n, err := s.Node(name)
	s.must(err)
	return n
}

// awaitAllBut waits until all other nodes agree on a view without the named ones, and show each other as alive.
func (s site) awaitAllBut(out ...string) {
	s.Helper()
	_, err := s.watch.AllAlive(labtest.Within(s, waitTimeout), cluster.Without(s.Names(), out...)...)
	s.must(err)
}

// awaitSample waits until a daemon exports a line that matches a regular expression. It returns that daemon's node.
func (s site) awaitSample(pattern string) (node string) {
	s.Helper()
	line := regexp.MustCompile("(?m)^" + pattern + "$")
	labtest.Poll(s, waitTimeout, "a daemon exports "+pattern, func() string {
		for _, n := range s.Nodes() {
			if text, _ := metricsOf(n.Socket()); line.MatchString(text) {
				node = n.Name
				return ""
			}
		}
		return "none does"
	})
	return node
}

// awaitNoView waits until none of the named nodes has a valid view.
func (s site) awaitNoView(names ...string) {
	s.Helper()
	s.must(s.watch.Until(labtest.Within(s, waitTimeout), "no view is valid", names, func(_ string, state cluster.NodeState) bool {
		return state.View != nil && !state.View.Valid
	}))
}

// try runs rollcall on a node, and returns its output.
func (s site) try(node string, args ...string) (string, error) {
	var out strings.Builder
	c := exec.CommandContext(labtest.Within(s, waitTimeout), labtest.Command("rollcall"), args...)
	c.Stdout, c.Stderr = &out, &out
	if err := s.StartOn(node, c); err != nil {
		return "", err
	}
	err := c.Wait()
	return out.String(), err
}

// run is like try, but the command must succeed.
func (s site) run(node string, args ...string) string {
	s.Helper()
	out, err := s.try(node, args...)
	if err != nil {
		s.Fatalf("%s: rollcall %s: %v: %s", node, strings.Join(args, " "), err, out)
	}
	return out
}

// shutDown shuts nodes down gracefully.
func (s site) shutDown(names ...string) {
	s.Helper()
	s.must(s.Leave(labtest.Within(s, waitTimeout), names...))
}

// suspend announces nodes and cuts their power, as power saving does.
func (s site) suspend(names ...string) {
	s.Helper()
	s.run(head, "expect", "down", strings.Join(names, ","), "--until-back", "--reason", "power saving")
	s.must(s.Kill(names...))
	s.awaitAllBut(names...)
}

// configure adds a setting to the configuration file of a node.
func (s site) configure(node, key, value string) {
	s.Helper()
	path := s.node(node).Config()
	text, err := os.ReadFile(path)
	s.must(err)
	s.must(os.WriteFile(path, append(fmt.Appendf(nil, "%s = %q\n", key, value), text...), 0o644))
}

// replace changes the lines of a node's configuration file that start with a key.
func (s site) replace(node, key, value string) {
	s.Helper()
	path := s.node(node).Config()
	text, err := os.ReadFile(path)
	s.must(err)
	text = regexp.MustCompile(`(?m)^`+key+` *=.*`).ReplaceAllLiteral(text, fmt.Appendf(nil, "%s = %s", key, value))
	s.must(os.WriteFile(path, text, 0o644))
}

// followAdvice runs the commands that an alert recommends on a node, until their output matches a pattern.
func (s site) followAdvice(alert, node, pattern string) {
	s.Helper()
	rules, err := os.ReadFile(alerts)
	s.must(err)
	advice := regexp.MustCompile(`(?s)alert: ` + alert + `\n.*?description: "(.*?)"\n`).FindSubmatch(rules)[1]
	commands := advisedCommand.FindAllStringSubmatch(strings.ReplaceAll(string(advice), "{{ $labels.virtual }}", virtual), -1)
	labtest.Poll(s, waitTimeout, fmt.Sprintf("%q shows %s on %s", advice, pattern, node), func() string {
		outputs := ""
		for _, command := range commands {
			out, _ := s.try(node, strings.Fields(command[1])...) // The exit code may report the fault too.
			outputs += out
		}
		if !regexp.MustCompile(pattern).MatchString(outputs) {
			return "the output is:\n" + outputs
		}
		return ""
	})
}

// advisedCommand matches the first command of each sentence that tells the operator to run one.
var advisedCommand = regexp.MustCompile(`(?:[Rr]un|output of) rollcall ([a-z ]+?)(?: (?:and|for|in|on|to|with)\b|[,.])`)
