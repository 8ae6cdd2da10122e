package e2e

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

var (
	alertRule = regexp.MustCompile(`(?s)- alert: Rollcall(\w+).*?description: "(.*?)"\n`)
	// advisedCommand matches a command in backticks, or else the word rollcall and the rest of its clause.
	advisedCommand = regexp.MustCompile("`([^`]+)`|(rollcall [^`;,.]+?)(?: (?:and|as|for|in|on|to|with)\\b|[;,.)]|$)")
	// advisedPlace matches advice whose commands must run on the node that it is about.
	advisedPlace = regexp.MustCompile(`\bon (it|that node|the node|n\d\d)\b`)
)

// adviser is an operator who does only what Rollcall advises. The operator works on the head node, unless the advice
// names another place.
type adviser struct {
	*operator
	alerts map[string]string // alerts holds the description of each alert whose advice has not been followed yet.
}

// adviser returns an adviser for a test that causes its own faults. Without head nodes, it works on the first node.
func (r *rig) adviser() *adviser { return &adviser{operator: &operator{rig: r}} }

// TestAdviceShowsTheFault causes faults, and runs the commands that the alerts, the findings, `status`, `check`, `why` and
// `doctor` recommend for each. One rail is a subnet, and the other an interface's name.
func TestAdviceShowsTheFault(t *testing.T) { retryOnStall(testAdviceShowsTheFault)(t) }

func testAdviceShowsTheFault(t T) {
	t.Parallel()
	options := cluster.Options{
		Heads: 1, Groups: 2, PerGroup: 5, Rails: 2, Interval: defaultInterval, Quarantine: 1, Extra: `check_interval = "1s"`,
	}
	a := &adviser{operator: newOperator(t, options), alerts: map[string]string{}}
	rules, err := os.ReadFile("../../cmd/internal/packaging/monitoring/alerts.yml")
	a.must(err)
	for _, rule := range alertRule.FindAllStringSubmatch(string(rules), -1) {
		a.alerts[rule[1]] = strings.ReplaceAll(rule[2], "{{ $labels.virtual }}", "mpi")
	}
	for _, n := range a.Nodes() {
		a.rewrite(n, `^(interfaces += \[)"eth0"`, `$1"10.77.0.0/16"`)
		a.must(os.WriteFile(scratch(n), nil, 0o644))
		a.rewrite(n, `^check_interval`, fmt.Sprintf("check_paths = [%q]\ncheck_interval", scratch(n)))
	}
	a.configureVMHost("n02")
	a.start(a.on)
	a.agreed(a.on...)
	a.waitForSeats()
	sick := a.follower(a.Groups()[1]...).Name
	a.afterStopOfDaemon(sick)
	a.afterChangeOfFile(sick)
	a.afterFailedCheck(sick)
	a.afterFaultsOfRails(sick)
	a.afterChangesOfInterface(sick)
	a.afterCrash(sick)
	a.aroundPause(sick)
	a.afterVMFailsToStart()

	// The remaining alerts need real VMs or a second cluster, for example, so tests/site/monitoring causes them. Here
	// their advice must at least run.
	for name, advice := range a.alerts {
		for _, command := range commandsIn(advice, sick) {
			if command != "rollcall shutdown" && a.shell(a.named(a.Heads()[0]), command) != nil {
				t.Errorf("Rollcall%s advises %s, which fails: %s", name, command, a.output)
			}
		}
	}
}

func (a *adviser) afterStopOfDaemon(node string) {
	a.must(a.Terminate(syscall.SIGTERM, node))
	a.followAlert("DaemonsSilent", node, `stale +1 +`+node)
	a.followAdvice(a.alerts["DaemonUnreachable"], node, `its daemon is silent`)
	a.followAlert("ViewBehind", node, `silent.*`+node)
	a.start([]string{node})
	a.run(0, a.Heads()[0], "wait", node, "alive", "-t", "60s")
}

func (a *adviser) afterChangeOfFile(node string) {
	a.rewrite(a.named(node), `^check_interval.*`, `check_interval = "2s"`)
	a.run(0, node, "key", "reload")
	a.followAlert("Warning", node, `warning .*check_interval`)
}

func (a *adviser) afterFailedCheck(node string) {
	a.must(os.Remove(scratch(a.named(node))))
	a.followFinding(node, publish.CodeCheckFailed, `scratch.*no such file`)
	a.must(os.WriteFile(scratch(a.named(node)), nil, 0o644))
}

func (a *adviser) afterFaultsOfRails(node string) {
	a.must(a.SetRailLoss(0, 100, 100, node))
	a.followFinding(node, publish.CodeLoss, `(?s)eth0.*errors.*carrier`)
	a.followAlert("Degraded", node, node+`: .*packet loss`)
	a.followAlert("ForeignFrames", node, `[1-9]\d* \([\d.]+%\)`)
	a.must(a.HealRail(0, node))

	a.must(a.CutRail(1, netlab.Closed, node))
	a.followAlert("RailLost", a.status(node).Leader, `lost to `+node)
	a.followFinding(node, publish.CodeUnreachable, `eth1.*LOWER_UP`)
	a.must(a.HealRail(1, node))
}

func (a *adviser) afterChangesOfInterface(node string) {
	a.ip(node, "link", "set", "eth1", "down")
	a.followWarning(node, "eth1 is down")
	a.ip(node, "link", "set", "eth1", "down")
	a.ip(node, "link", "set", "eth1", "name", "eno2", "up")
	a.followWarning(node, "eth1 was renamed")
	a.eventually(a.named(node), "the daemon finds the interface by its old name", func(d *publish.StatusDocument) bool {
		return d.Valid && !strings.Contains(strings.Join(d.Warnings, "\n"), "eth1")
	})
}

func (a *adviser) afterCrash(node string) {
	a.must(a.Kill(node))
	a.followAlert("NodesGone", node, `quarantined +1 +`+node, node+`.*unanswered`)
	a.followAlert("ManyNodesMissing", node, `quarantined +1 +`+node)
	a.followAlert("Unsteady", node, node+`.*unanswered`)
	a.followAlert("DaemonUnreachable", node, `(?s)state +quarantined.*rollcall readmit `+node)
	a.start([]string{node})
	a.followAlert("NodeCutOff", node, `awaiting .*quarantine`)
	awaiting := a.status(node).Awaiting
	if _ = a.shell(a.named(node), "rollcall doctor"); !strings.Contains(a.output, awaiting) { // Other checks may fail in a lab.
		a.Errorf("doctor does not give the advice of status, which is %q:\n%s", awaiting, a.output)
	}
	a.followAdvice(awaiting, node, `readmitted`)
	a.followAdvice(strings.TrimSuffix(a.output, " returns once they are members\n"), node, `^$`)
}

// aroundPause lets doctor believe that the node is a VM. A node that is paused must hold no lease, and must be a member
// again afterwards.
func (a *adviser) aroundPause(node string) {
	n := a.named(node)
	a.must(os.WriteFile(n.Dir+"/cpuinfo", []byte("flags : hypervisor\n"), 0o644))
	a.must(a.shell(n, "unshare -m sh -c 'mount --bind "+n.Dir+"/cpuinfo /proc/cpuinfo; rollcall doctor' | grep 'this host is a VM'"))
	before, after, _ := strings.Cut(a.output, "before you pause it")
	a.followAdvice(before+" on it", node)
	if s := a.status(node); s.Valid || s.Role != "left" {
		a.Errorf("%s has the role %s, and its view is valid: %v", node, s.Role, s.Valid)
	}
	if fromCheck := commandsIn(a.run(1, node, "check"), node); !slices.Equal(fromCheck, commandsIn(after, node)) {
		a.Errorf("check recommends %q, but doctor says: %s", fromCheck, after)
	}
	a.followAdvice(after+" on it", node, `joining`)
	a.agreed(a.on...)
}

// afterVMFailsToStart creates a VM on a host on which nothing starts it.
func (a *adviser) afterVMFailsToStart() {
	a.run(0, a.Heads()[0], "vc", "create", "mpi", "--count", "1", "--kernel", "vmlinuz")
	a.followAlert("MachinesDown", "", `mpi1 .* waits`)
}

// followAlert follows the description of an alert about a node.
func (a *adviser) followAlert(name, node string, patterns ...string) {
	a.Helper()
	a.followAdvice(a.alerts[name], node, patterns...)
	delete(a.alerts, name)
}

// followFinding waits until the head node lists a finding about a node, and follows its advice.
func (a *adviser) followFinding(node string, code publish.FindingCode, patterns ...string) {
	a.Helper()
	advice := ""
	labtest.Poll(a, 2*waitTimeout, "the head node lists the finding "+string(code), func() string {
		findings := ask[publish.FindingsDocument](a.rig, a.Names()[0], "findings").Findings
		for _, f := range findings {
			if f.Code == code && slices.Contains(f.Nodes, node) {
				advice = f.NextCheck
				return ""
			}
		}
		return "it lists: " + summarize(findings...)
	})
	a.followAdvice(advice, node, patterns...)
}

// followWarning waits until the status of a node has a warning with the given words, and runs its commands once. The
// warning must then end.
func (a *adviser) followWarning(node, words string) {
	a.Helper()
	warning := ""
	warns := func(d *publish.StatusDocument) bool {
		i := slices.IndexFunc(d.Warnings, func(w string) bool { return strings.Contains(w, words) })
		if i >= 0 {
			warning = d.Warnings[i]
		}
		return i >= 0
	}
	a.eventually(a.named(node), "the status warns: "+words, warns)
	for _, command := range commandsIn(warning, node) {
		if err := a.shell(a.named(node), command); err != nil {
			a.Fatalf("%q advises %s, which fails: %v: %s", warning, command, err, a.output)
		}
	}
	a.eventually(a.named(node), "the advice ends the warning: "+warning, func(d *publish.StatusDocument) bool { return !warns(d) })
}

// followAdvice runs the commands that a text about a node recommends, until their output matches all patterns.
func (a *adviser) followAdvice(advice, node string, patterns ...string) {
	a.Helper()
	place := a.Names()[0] // The head nodes come first.
	if advisedPlace.MatchString(advice) {
		place = node
	}
	commands := commandsIn(advice, node)
	if len(commands) == 0 {
		a.Fatalf("%q recommends no command", advice)
	}
	a.Logf("on %s: %q", place, commands)
	labtest.Poll(a, waitTimeout, fmt.Sprintf("%q shows the fault on %s", advice, place), func() string {
		outputs := ""
		for _, command := range commands {
			// doctor and ping report a fault with their exit code too.
			err := a.shell(a.named(place), command)
			if err != nil && command != "rollcall doctor" && !strings.HasPrefix(command, "rollcall ping") {
				return fmt.Sprintf("%s: %v: %s", command, err, a.output)
			}
			outputs += a.output
		}
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(outputs) {
				return fmt.Sprintf("the output lacks %s:\n%s", pattern, outputs)
			}
		}
		return ""
	})
}

// commandsIn returns the commands in a piece of advice. It gives the name of a node to those that need one.
func commandsIn(advice, node string) (commands []string) {
	for _, match := range advisedCommand.FindAllStringSubmatch(advice, -1) {
		command := cmp.Or(match[1], match[2])
		if command == "rollcall why" || command == "rollcall ping" {
			command += " " + node
		}
		commands = append(commands, command)
	}
	return commands
}
