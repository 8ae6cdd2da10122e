package e2e

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// defaultInterval is the heartbeat interval of the default profile.
const defaultInterval = 100 * time.Millisecond

// These are the times within which a fault must be named.
const (
	nameSoon  = 30 * time.Second
	nameLater = 60 * time.Second
)

// quietSpan is longer than the time in which total loss is named, so a wrong finding would appear within it.
const quietSpan = 45 * time.Second

// summarize describes findings by their scope, their nodes or groups, and their code, such as "node n03 loss".
func summarize(findings ...publish.Finding) string {
	var lines []string
	for _, f := range findings {
		lines = append(lines, strings.Join(slices.Concat([]string{string(f.Scope)}, f.Nodes, f.Groups, []string{string(f.Code)}), " "))
	}
	return strings.Join(lines, "; ")
}

// awaitFindings waits until the named nodes list exactly the given findings, and returns the time that this took.
func (r *rig) awaitFindings(want string, names ...string) time.Duration {
	r.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(r.Context(), 2*waitTimeout)
	defer cancel()
	lists := func(_ string, s cluster.NodeState) bool {
		return s.View != nil && s.View.Findings != nil && summarize(s.View.Findings...) == want
	}
	if err := r.watch.Until(ctx, fmt.Sprintf("the findings are %q", want), names, lists); err != nil {
		for _, name := range names {
			if v := r.watch.State(name).View; v != nil {
				r.Logf("%s lists %q (known: %v)", name, summarize(v.Findings...), v.Findings != nil)
			}
		}
		r.Fatal(err)
	}
	return time.Since(began)
}

// checkOnlyFindings checks that no node has reported a finding other than the given ones, even briefly.
func (r *rig) checkOnlyFindings(allowed ...string) {
	r.Helper()
	for _, name := range r.Names() {
		for _, e := range r.watch.State(name).Events {
			if e.Kind == publish.EventDegraded && !slices.Contains(allowed, summarize(*e.Finding)) {
				r.Fatalf("%s reported the wrong finding %q: %s", name, summarize(*e.Finding), e.Finding.Evidence)
			}
		}
	}
}

// scratch returns the file that a node of startCheckedCluster checks every second.
func scratch(n *cluster.Node) string { return filepath.Join(n.Dir, "scratch") }

// startCheckedCluster starts two groups whose nodes each check a file of their own. If there are head nodes, they are
// the first group.
func startCheckedCluster(t T, heads int) *rig {
	r := build(t, cluster.Options{Heads: heads, Groups: 2, PerGroup: 3, Interval: defaultInterval, Extra: `check_interval = "1s"`})
	for _, n := range r.Nodes() {
		r.must(os.WriteFile(scratch(n), nil, 0o644))
		r.rewrite(n, `^check_interval`, fmt.Sprintf("check_paths = [%q]\ncheck_interval", scratch(n)))
	}
	r.startAll()
	for _, n := range r.Nodes() { // A check that has never passed would be pending for a minute instead of failing.
		r.eventually(n, "all checks have passed", func(d *publish.StatusDocument) bool {
			return len(d.Checks) > 0 && !slices.ContainsFunc(d.Checks, func(c publish.CheckResult) bool { return c.Result != publish.CheckPassed })
		})
	}
	return r
}

// TestDegradedLeader fails a site's check on the root. Every node must learn of it, and the root must give up both
// leaderships and stay a member. The finding must clear when the check passes again.
func TestDegradedLeader(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers findings.
	retryOnStall(testDegradedLeader)(t)
}

func testDegradedLeader(t T) {
	t.Parallel()
	r := startCheckedCluster(t, 0)
	began, sick := plane.Now(), r.first.Leader
	n := r.named(sick)
	r.must(os.Remove(scratch(n)))
	want := "node " + sick + " check_failed"
	r.awaitFindings(want, r.Names()...)
	r.eventually(n, "the degraded node leads nothing", func(d *publish.StatusDocument) bool { return d.Role != "leader" })
	r.until("another node is the root", r.Names(), func(s cluster.NodeState) bool {
		return s.View != nil && s.View.Leader != "" && s.View.Leader != sick && state(s.View, sick) == "alive"
	})

	r.checkAcknowledgment(n)

	r.must(os.WriteFile(scratch(n), nil, 0o644))
	r.awaitFindings("", r.Names()...)
	r.checkOnlyFindings(want)
	r.checkNoRemovals(began)
	for _, name := range r.Names() { // The checks run at normal priority, but no thread of the daemon may.
		if warnings := strings.Join(r.status(name).Warnings, "\n"); strings.Contains(warnings, "scheduling policy") {
			r.Errorf("%s warns: %s", name, warnings)
		}
	}
}

// checkAcknowledgment acknowledges the only finding, which is about a failed check of sick, and lets that expire.
func (r *rig) checkAcknowledgment(sick *cluster.Node) {
	r.Helper()
	other, id := r.without(sick.Name)[0], ""
	awaitAcknowledged := func(want bool) {
		r.Helper()
		r.until(fmt.Sprint("the finding is acknowledged: ", want), r.Names(), func(s cluster.NodeState) bool {
			if s.View == nil || !s.View.Valid || len(s.View.Findings) != 1 {
				return false
			}
			id = s.View.Findings[0].ID
			return (s.View.Findings[0].Acknowledged != nil) == want &&
				slices.ContainsFunc(s.View.Members, func(m publish.Member) bool { return m.Degraded != nil }) != want
		})
	}
	awaitAcknowledged(false)
	if out := r.run(0, sick.Name, "status"); !strings.Contains(out, scratch(sick)+": failed at ") {
		r.Errorf("the status does not list the check:\n%s", out)
	}
	r.run(1, sick.Name, "check")
	r.run(1, sick.Name, "expect", "--finding", "nosuchid", "--for", "1h", "--reason", "known")
	r.run(0, other, "expect", "--finding", id, "--for", "1h", "--reason", "known")
	awaitAcknowledged(true)
	r.run(0, sick.Name, "check")
	r.run(0, other, "expect", "--finding", id, "--for", "1s", "--reason", "known")
	awaitAcknowledged(false)
}

// TestHungCheckIsNamed lets a site's check wait forever, in a way that leaves no trace in the kernel's log.
func TestHungCheckIsNamed(t *testing.T) {
	t.Parallel()
	r := build(t, cluster.Options{Nodes: 3, Interval: defaultInterval, Extra: "check_interval = \"1s\"\ncheck_timeout = \"1s\""})
	sick := r.named("n03")
	program := filepath.Join(sick.Dir, "storage")
	r.must(os.WriteFile(program, []byte("#!/bin/sh\n[ ! -e $0.hangs ] || { echo reading /home; exec sleep 100; }\n"), 0o755))
	r.rewrite(sick, `^check_interval`, fmt.Sprintf("check_programs = %q\ncheck_interval", program))
	r.startAll()
	r.eventually(sick, "the check has passed", func(d *publish.StatusDocument) bool {
		return slices.ContainsFunc(d.Checks, func(c publish.CheckResult) bool { return c.Name == program && c.Result == publish.CheckPassed })
	})
	r.must(os.WriteFile(program+".hangs", nil, 0o644))
	r.adviser().followFinding(sick.Name, publish.CodeCheckHung, `storage: hung.*reading /home`)
}

// TestFindingOutlastsRestarts restarts the daemons of a degraded node, of its leader and of the root. The finding must
// not clear in between, because Slurm would then resume the node. It must clear after a repair during a restart.
func TestFindingOutlastsRestarts(t *testing.T) {
	must.Suite(t, "degraded")
	t.Parallel()
	r := startCheckedCluster(t, 1)
	sick := r.Nodes()[len(r.Nodes())-1]
	r.must(os.Remove(scratch(sick)))
	want := "node " + sick.Name + " check_failed"
	r.awaitFindings(want, r.Names()...)
	r.restart(false, sick.Name, r.status(sick.Name).Leader, r.first.Leader)
	time.Sleep(quietSpan)
	r.awaitFindings(want, r.Names()...)
	for _, name := range r.Names() {
		if slices.ContainsFunc(r.watch.State(name).Events, func(e publish.EventDocument) bool { return e.Kind == publish.EventCleared }) {
			t.Errorf("%s reported that the finding had cleared", name)
		}
	}
	r.must(r.Terminate(syscall.SIGTERM, sick.Name))
	r.must(os.WriteFile(scratch(sick), nil, 0o644))
	r.must(r.Start(sick.Name))
	if cleared := r.awaitFindings("", r.Names()...); cleared > nameLater {
		t.Errorf("the finding cleared after %v, want at most %v", cleared, nameLater)
	}
}

// TestFindingOutlastsWorkOnHeads applies each step to a head node while a compute node fails a check. Every node must
// name that node again afterwards, and nothing else. The head node stays off for longer than the grace period. Three
// head nodes take turns, because a third crash would quarantine one.
func TestFindingOutlastsWorkOnHeads(t *testing.T) {
	must.Suite(t, "degraded")
	t.Parallel()
	for _, heads := range []int{1, 3} {
		t.Run(fmt.Sprint(heads), func(t *testing.T) {
			t.Parallel()
			r := startCheckedCluster(t, heads)
			sick := r.Nodes()[heads]
			r.must(os.Remove(scratch(sick)))
			want := "node " + sick.Name + " check_failed"
			r.awaitFindings(want, r.Names()...)
			stayOff := func() { time.Sleep(view.DefaultGracePeriod + 5*time.Second) }
			for i, step := range cluster.HeadSteps {
				head := r.Heads()[i%heads]
				r.waitForSeats()
				r.must(r.Snapshot(head))
				r.must(r.WorkOnHead(labtest.Within(t, 3*waitTimeout), step, head, stayOff))
				r.agreed(r.Names()...)
				if named := r.awaitFindings(want, r.Names()...); named > nameLater {
					t.Errorf("after the %s, %q was named after %v, want at most %v", step, want, named, nameLater)
				}
			}
			r.must(os.WriteFile(scratch(sick), nil, 0o644))
			r.awaitFindings("", r.Names()...)
			time.Sleep(quietSpan)
			r.checkOnlyFindings(want)
		})
	}
}

// fault is a fault that removes no node and must be named.
type fault struct {
	options cluster.Options
	within  time.Duration
	// inject causes the fault and returns the summary of the expected finding.
	inject func(r *rig) string
}

// onMember returns a fault of the link of a member that does not lead.
func onMember(code publish.FindingCode, change func(*netlab.Link)) func(*rig) string {
	return func(r *rig) string {
		victim := r.members(1)[0]
		r.must(r.Network().ChangeRail(max(r.Options().Rails, 1)-1, change, victim))
		return fmt.Sprintf("node %s %s", victim, code)
	}
}

func losing(thousandths uint32) func(*netlab.Link) {
	return func(l *netlab.Link) { l.LossTo, l.LossFrom = thousandths, thousandths }
}

func dropLarge(l *netlab.Link) { l.MTU = 1400 }

// otherGroups returns the numbers of the groups that do not contain the root.
func (r *rig) otherGroups() (numbers []int) {
	for i, g := range r.Groups() {
		if !slices.Contains(g, r.first.Leader) {
			numbers = append(numbers, i)
		}
	}
	return numbers
}

var (
	oneGroup   = cluster.Options{Nodes: 6}
	fourGroups = cluster.Options{Groups: 4, PerGroup: 3}
	withHead   = cluster.Options{Heads: 1, Groups: 4, PerGroup: 3}
)

var faults = map[string]fault{
	"10% loss":       {oneGroup, nameSoon, onMember(publish.CodeLoss, losing(100))},
	"5% loss":        {withHead, nameSoon, onMember(publish.CodeLoss, losing(50))},
	"1% loss":        {oneGroup, nameLater, onMember(publish.CodeLoss, losing(10))},
	"1% loss inward": {oneGroup, nameLater, onMember(publish.CodeLoss, func(l *netlab.Link) { l.LossTo = 10 })},
	"second rail":    {cluster.Options{Nodes: 6, Rails: 2}, nameSoon, onMember(publish.CodeLoss, losing(50))},
	"sockets":        {cluster.Options{Nodes: 6, Attach: "socket"}, nameSoon, onMember(publish.CodeLoss, losing(50))},
	"raw Ethernet":   {cluster.Options{Nodes: 6, Transport: "ether"}, nameSoon, onMember(publish.CodeLoss, losing(50))},
	"MTU hole":       {oneGroup, nameSoon, onMember(publish.CodeMTU, dropLarge)},
	"MTU hole IPv6":  {cluster.Options{Nodes: 6, IPv6: true, Attach: "tc"}, nameSoon, onMember(publish.CodeMTU, dropLarge)},
	"bond member":    {oneGroup, nameSoon, onMember(publish.CodeFlows, func(l *netlab.Link) { l.Paths = 2 })},
	"class of jobs": {
		cluster.Options{Nodes: 6, Extra: "probe_dscp = 26"}, nameSoon,
		onMember(publish.CodeUnreachable, func(l *netlab.Link) { l.DeadClasses = 1 << 26 }),
	},
	"flapping": {oneGroup, nameSoon, func(r *rig) string {
		victim := r.members(1)[0]
		r.must(r.Flip(300*time.Millisecond, victim))
		return "node " + victim + " flapping"
	}},
	"MTU hole at the root": {fourGroups, nameSoon, func(r *rig) string {
		r.must(r.Network().Change(dropLarge, r.first.Leader))
		return "node " + r.first.Leader + " mtu"
	}},
	"cut between nodes": {oneGroup, nameLater, func(r *rig) string {
		pair := r.members(2)
		r.must(r.Network().CutBetween(pair[:1], pair[1:]))
		return fmt.Sprintf("path %s %s unreachable", pair[0], pair[1])
	}},
	"cut between groups": {withHead, nameLater, func(r *rig) string {
		a, b := r.otherGroups()[0], r.otherGroups()[1]
		r.must(r.Network().CutBetween(r.Groups()[a], r.Groups()[b]))
		return fmt.Sprintf("group_path %s %s unreachable", r.groupLabel(a), r.groupLabel(b))
	}},
	"lossy uplink": {withHead, nameSoon, func(r *rig) string {
		g := r.otherGroups()[0]
		r.must(r.Network().ChangeUplink(g, losing(50)))
		return fmt.Sprintf("uplink %s loss", r.groupLabel(g))
	}},
	"lossy fabric": {withHead, nameLater, func(r *rig) string {
		r.must(r.SetLoss(25, 25, r.Names()...))
		return "fabric loss"
	}},
}

func (r *rig) groupLabel(number int) string { return publish.GroupLabel("", uint16(number)) }

// healAll ends the faults of all links.
func (r *rig) healAll() {
	r.must(r.Heal(r.Names()...))
	for g := range r.Groups() {
		if len(r.Groups()) > 1 {
			r.must(r.Network().ChangeUplink(g, func(l *netlab.Link) { *l = netlab.Link{} }))
		}
	}
}

// linkAdviceShows holds what the advice for a fault of a node's link must print. The lab drops packets in its switch,
// so the counters stay at zero. TestAdviceShowsTheInterface changes the interface itself.
var linkAdviceShows = map[publish.FindingCode]string{
	publish.CodeLoss:        `(?s)errors.*carrier`,
	publish.CodeFlapping:    `(?s)errors.*carrier.*transns`,
	publish.CodeMTU:         `mtu 1500`,
	publish.CodeUnreachable: `LOWER_UP`,
}

// TestFaultsAreNamed checks that every node names each fault in time and blames nothing else, that the advice works,
// that no node is removed, and that the finding clears.
func TestFaultsAreNamed(t *testing.T) {
	must.Suite(t, "degraded")
	for name, f := range faults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f.options.Interval = defaultInterval
			r := startCluster(t, f.options)
			r.awaitFindings("", r.Names()...)
			began, want := plane.Now(), f.inject(r)
			named := r.awaitFindings(want, r.Names()...)
			if named > f.within {
				t.Errorf("%q was named after %v, want at most %v", want, named, f.within)
			}
			found := r.watch.State(r.Names()[0]).View.Findings[0]
			if found.Scope == publish.ScopeNode && len(commandsIn(found.NextCheck, "")) > 0 {
				r.adviser().followFinding(found.Nodes[0], found.Code, `^\d+: `+found.Rail+`[@:]`, cmp.Or(linkAdviceShows[found.Code], "no pattern"))
			}
			r.healAll()
			cleared := r.awaitFindings("", r.Names()...)
			t.Logf("%q was named after %.0f s, and cleared after %.0f s", want, named.Seconds(), cleared.Seconds())
			r.checkOnlyFindings(want)
			r.checkNoRemovals(began)
		})
	}
}

// TestNodesThatFailTogetherAreNamed cuts two nodes off repeatedly. Quarantine excuses their shared failures, so they
// keep returning, but both must be degraded.
func TestNodesThatFailTogetherAreNamed(t *testing.T) {
	must.Suite(t, "degraded")
	t.Parallel()
	for outage, times := range map[time.Duration]int{view.DefaultGracePeriod + 2*time.Second: 3, 6 * time.Second: 6} {
		t.Run(fmt.Sprintf("%d outages of %s", times, outage), func(t *testing.T) { testSharedOutages(t, outage, times) })
	}
}

func testSharedOutages(t *testing.T, outage time.Duration, times int) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 8, Interval: defaultInterval})
	pair := r.members(2)
	for range times {
		r.must(r.Cut(netlab.ClosedIn, pair...))
		r.agreed(r.without(pair...)...)
		time.Sleep(outage)
		r.must(r.Heal(pair...))
		r.agreed(r.Names()...)
	}
	want := []string{"node " + pair[0] + " unsteady", "node " + pair[1] + " unsteady"}
	r.awaitFindings(strings.Join(want, "; "), r.Names()...)
	r.checkOnlyFindings(want...)
	r.adviser().followFinding(pair[0], publish.CodeUnsteady, `(?s)(Z +installed [^\n]* -`+regexp.QuoteMeta(hostlist.Fold(pair))+`.*){3}`)
}

// TestMaintenanceIsNoFault changes the cluster's key, restarts all daemons, and lets nodes crash and leave.
func TestMaintenanceIsNoFault(t *testing.T) {
	must.Suite(t, "degraded")
	t.Parallel()
	r := startCluster(t, cluster.Options{Heads: 3, Groups: 3, PerGroup: 3, Interval: defaultInterval})
	r.awaitFindings("", r.Names()...)
	time.Sleep(quietSpan / 3)
	r.run(0, r.first.Leader, "key", "rotate", r.KeyFile())
	for _, name := range r.Groups()[0] { // One group switches to a key that the other groups lack.
		r.run(0, name, "key", "reload")
	}
	time.Sleep(quietSpan)
	r.restart(false, r.Names()...)
	gone := []string{r.Groups()[1][2], r.Groups()[2][2]}
	r.must(r.Kill(gone[0]))
	r.must(r.Leave(r.waitContext(), gone[1]))
	time.Sleep(quietSpan)
	r.awaitFindings("", r.without(gone...)...)
	r.checkOnlyFindings()
}

// TestReleasedDaemonsAreNotDegraded checks that a cluster that mixes two releases has no finding, and that a real fault
// is still named.
func TestReleasedDaemonsAreNotDegraded(t *testing.T) {
	must.Suite(t, "upgrade")
	r := build(t, cluster.Options{Groups: 3, PerGroup: 5, Interval: defaultInterval})
	var released []string
	for _, g := range r.Groups() {
		released = append(released, g[0], g[4])
	}
	for _, name := range released {
		r.named(name).SetBinary(*releasedDaemon)
	}
	r.startAll()
	began := plane.Now()
	time.Sleep(quietSpan)
	r.awaitFindings("", r.Names()...)
	r.checkOnlyFindings()
	for _, name := range released {
		if bad := r.frameCounts()[name][rules.ReasonBadTag.String()]; bad != 0 {
			t.Errorf("%s counted %d frames with a bad signature, which raises an alert", name, bad)
		}
	}

	victim := r.Groups()[2][2]
	r.must(r.Network().Change(dropLarge, victim))
	r.awaitFindings("node "+victim+" mtu", r.Names()...)
	r.checkOnlyFindings("node " + victim + " mtu")
	r.checkNoRemovals(began)
}

// TestIsolatedLeaderWithoutTCPIsNamed changes the top level just after a group's leader has closed its port. The leader
// misses the new roster, so a peer reports that it cannot connect, and another member must lead.
func TestIsolatedLeaderWithoutTCPIsNamed(t *testing.T) {
	must.Suite(t, "degraded")
	t.Parallel()
	r := startCluster(t, cluster.Options{Groups: 3, PerGroup: 3, Attach: "tc", Interval: 2 * defaultInterval})
	r.waitForSeats()
	others := r.otherGroups()
	sick, leaving := r.status(r.Groups()[others[0]][0]).Leader, r.status(r.Groups()[others[1]][0]).Leader
	r.ip(sick, strings.Fields("rule add ipproto tcp sport 7746 blackhole")...)
	r.must(r.Leave(r.waitContext(), leaving))
	t.Logf("named after %v", r.awaitFindings("node "+sick+" no_tcp", r.without(sick, leaving)...))
	r.until("the views are valid", r.without(sick, leaving), func(s cluster.NodeState) bool { return s.View.Valid })
}

// TestNodeWithoutTCPIsNamed blocks a member's TCP with a firewall in its namespace. The advice must show the rule.
func TestNodeWithoutTCPIsNamed(t *testing.T) {
	must.Suite(t, "degraded")
	_, err := exec.LookPath("nft")
	must.Need(t, "needs the package nftables", err)
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 5, Attach: "tc", Interval: 2 * defaultInterval})
	sick := r.members(1)[0]
	a := r.adviser()
	r.must(a.shell(r.named(sick), `nft 'add table inet site; add chain inet site input { type filter hook input priority 0; };
		add rule inet site input meta l4proto tcp drop'`))
	r.awaitFindings("node "+sick+" no_tcp", r.without(sick)...)
	a.followFinding(sick, publish.CodeNoTCP, `tcp drop`)
	r.must(a.shell(r.named(sick), "nft delete table inet site"))
	r.awaitFindings("", r.Names()...)
	r.checkOnlyFindings("node " + sick + " no_tcp")
	// EOF means that a starting daemon has canceled an RPC. A probe would end in the middle of a TLS record.
	if log := r.named(r.status(sick).Leader).LogTail(1000); strings.Count(log, "rejected an RPC") > strings.Count(log, `"why":"EOF"`) {
		t.Errorf("the probes disturb the leader:\n%s", log)
	}
}

// TestQuietLeaderWithoutTCPIsNamed blocks a leader's TCP in both directions, while the view does not change.
func TestQuietLeaderWithoutTCPIsNamed(t *testing.T) {
	must.Suite(t, "degraded")
	for _, role := range []string{"root", "group leader"} {
		t.Run(role, retryOnStall(func(t T) {
			r := startCluster(t, cluster.Options{Groups: 3, PerGroup: 3, Attach: "tc", Interval: 2 * defaultInterval})
			r.waitForSeats()
			r.awaitFindings("", r.Names()...)
			time.Sleep(quietSpan) // The members look up their peers in the other groups, and must name no node.
			r.checkOnlyFindings()
			group := r.Groups()[r.otherGroups()[0]]
			sick := r.status(group[0]).Leader
			if role == "root" {
				_, sick = r.seats()
			}
			r.ip(sick, "rule", "add", "ipproto", "tcp", "blackhole")
			t.Logf("named after %v", r.awaitFindings("node "+sick+" no_tcp", r.without(sick)...))
			member := group[slices.IndexFunc(group, func(name string) bool { return name != sick })]
			for command, code := range map[string]int{"status": 0, "check": 1, "findings": 2} {
				if out := r.run(code, member, command); !strings.Contains(out, "accepts no TCP connections") {
					t.Errorf("%s does not name %s: %s", command, sick, out)
				}
			}
			r.ip(sick, "rule", "del", "ipproto", "tcp", "blackhole")
			r.awaitFindings("", r.Names()...)
			r.checkOnlyFindings("node " + sick + " no_tcp")
		}))
	}
}
