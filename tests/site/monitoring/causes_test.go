package monitoring

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// lasting is longer than the duration of every alert.
const lasting = 40 * time.Minute

// cause is a fault that must raise one alert and no other.
type cause struct {
	name, alert string
	options     cluster.Options
	// apply causes the fault on a healthy site, and returns once the metrics show it.
	apply func(s site, r *recording)
}

// victim is a node that does not lead its group at first.
const victim = "n05"

var causes = []cause{
	{name: "a node crashes", alert: "RollcallNodesGone", apply: func(s site, _ *recording) {
		s.must(s.Kill(victim))
		s.awaitAllBut(victim)
	}},
	{name: "a node is cut off", alert: "RollcallNodesGone", apply: func(s site, _ *recording) {
		s.must(s.Cut(netlab.Closed, victim))
		s.awaitAllBut(victim)
	}},
	{name: "a rack loses power", alert: "RollcallManyNodesMissing", apply: func(s site, _ *recording) {
		s.must(s.Kill(firstRack...))
		s.awaitSample(`rollcall_members.*state="gone"} 4`)
	}},
	{name: "the uplink of a rack fails", alert: "RollcallManyNodesMissing", apply: func(s site, _ *recording) {
		s.must(s.Network().SetUplink(1, netlab.Closed))
		s.awaitSample(`rollcall_members.*state="gone"} 4`)
	}},
	{name: "the head node crashes while the cloud is off", alert: "RollcallHeadsDown", apply: func(s site, _ *recording) {
		s.shutDown(cloud...)
		s.must(s.Kill(head))
		s.awaitNoView(slices.Concat(firstRack, secondRack)...)
	}},
	{name: "the head node stays down longer than announced", alert: "RollcallHeadsDown", apply: func(s site, _ *recording) {
		s.run(head, "expect", "down", head, "--for", "20m", "--reason", "kernel", "--force")
		s.shutDown(head)
		s.awaitNoView(s.Names()[1:]...)
	}},
	{name: "all nodes lose power", alert: "RollcallNoDaemonAnswers", apply: func(s site, _ *recording) {
		s.must(s.Kill(s.Names()...))
	}},
	{name: "a node of the cloud boots and cannot join", alert: "RollcallNodeCutOff", apply: func(s site, _ *recording) {
		s.shutDown(cloud[3])
		s.must(s.Network().Split(1, cloud[3]))
		s.must(s.Boot(cloud[3]))
		s.awaitSample(`rollcall_view_valid.* 0`)
	}},
	{name: "a daemon is stopped", alert: "RollcallDaemonsSilent", apply: func(s site, _ *recording) {
		s.must(s.Terminate(syscall.SIGTERM, victim))
		s.awaitSample(`rollcall_members.*state="stale"} 1`)
	}},
	{name: "a rail of a node fails", alert: "RollcallDegraded", options: cluster.Options{Rails: 2}, apply: func(s site, _ *recording) {
		s.must(s.CutRail(1, netlab.Closed, victim))
		s.awaitSample(`rollcall_rail_lost_members.* 1`)
		s.awaitSample(`rollcall_finding_info.*`)
	}},
	{
		name: "a rail of a node fails without probes", alert: "RollcallRailLost", options: cluster.Options{Rails: 2, Extra: `probes = "off"`},
		apply: func(s site, _ *recording) {
			s.must(s.CutRail(1, netlab.Closed, victim))
			s.awaitSample(`rollcall_rail_lost_members.* 1`)
		},
	},
	{name: "links keep failing", alert: "RollcallUnsteady", options: cluster.Options{NoQuarantine: true}, apply: func(s site, r *recording) {
		flapping := []string{firstRack[3], secondRack[3], cloud[3]}
		for range 12 {
			s.must(s.Cut(netlab.Closed, flapping...))
			s.awaitAllBut(flapping...)
			s.must(s.Heal(flapping...))
			s.awaitAllBut()
			r.hold(2 * time.Minute)
		}
	}},
	{name: "a node pings with another key", alert: "RollcallForeignFrames", apply: func(s site, r *recording) {
		n, key := s.node(victim), filepath.Join(s.TempDir(), "other.key")
		s.run(victim, "keygen", key)
		text, err := os.ReadFile(n.Config())
		s.must(err)
		s.must(os.WriteFile(key+".toml", []byte(strings.Replace(string(text), s.KeyFile(), key, 1)), 0o644))
		for range 8 {
			out, err := s.try(victim, "ping", firstRack[0], "--config", key+".toml", "--count", "400", "--interval", "1ms")
			if err == nil {
				s.Fatalf("the pings were answered: %s", out)
			}
			r.hold(2 * time.Minute)
		}
	}},
	{name: "a changed setting awaits a restart", alert: "RollcallWarning", apply: func(s site, _ *recording) {
		s.configure(victim, "hook_timeout", "7s")
		s.must(s.Signal(syscall.SIGHUP, victim))
		s.awaitSample(`rollcall_warnings.* 1`)
	}},
	{name: "a hook fails", alert: "RollcallHookFailed", apply: func(s site, r *recording) {
		hooks := filepath.Join(s.node(victim).Dir, "hooks.d")
		s.must(os.Mkdir(hooks, 0o755))
		s.configure(victim, "hooks", hooks)
		s.must(s.Restart(victim))
		s.awaitAllBut()
		r.hold(time.Minute)
		s.must(os.WriteFile(hooks+"/broken", []byte("#!/bin/sh\nexit 1\n"), 0o755))
		s.shutDown(cloud[3])
		s.awaitSample(`rollcall_hooks_total.*result="failed"} [1-9]`)
	}},
}

// TestEachCauseRaisesOneAlert causes each fault on real daemons, and replays their metrics.
func TestEachCauseRaisesOneAlert(t *testing.T) {
	must.NeedSite(t)
	for _, c := range causes {
		t.Run(c.name, func(t *testing.T) {
			s := startSite(t, c.options)
			r := record(t, s.Cluster)
			r.hold(5 * time.Minute)
			c.apply(s, r)
			r.hold(lasting)
			r.expectAlerts(c.alert)
		})
	}
}

// edits holds the causes that need a bug, VMs or a fault of Prometheus. Each one changes the samples of a healthy site.
// The argument of returns the key of a series of that site, given its name and further labels.
var edits = map[string]func(nodes map[string]samples, of func(name, labels string) string){
	"RollcallDaemonUnreachable": func(nodes map[string]samples, _ func(_, _ string) string) { delete(nodes, victim) },
	"RollcallViewBehind":        func(nodes map[string]samples, of func(_, _ string) string) { nodes[victim][of("view_epoch", "")]-- },
	"RollcallViewsDisagree":     func(nodes map[string]samples, of func(_, _ string) string) { nodes[victim][of("view_hash", "")]++ },
	"RollcallTwoClusters": func(nodes map[string]samples, of func(_, _ string) string) {
		nodes[head][of("two_clusters", "")] = 1
		nodes[victim][of("view_epoch", "")]--
	},
	"RollcallMachinesDown": func(nodes map[string]samples, of func(_, _ string) string) {
		nodes[victim][of("machines", `,virtual="mpi",state="failed"`)] = 1
	},
	"RollcallMachinesLostData": func(nodes map[string]samples, of func(_, _ string) string) {
		nodes[victim][of("machines_lost_data", `,virtual="mpi"`)] = 1
	},
	"RollcallMachinesAlone": func(nodes map[string]samples, of func(_, _ string) string) {
		nodes[victim][of("machines_alone", `,virtual="mpi"`)] = 1
	},
	"RollcallMachinesSilent": func(nodes map[string]samples, of func(_, _ string) string) {
		nodes[victim][of("machines", `,virtual="mpi",state="runs"`)] = 2
		nodes[victim][`rollcall_view_members{cluster="mpi"}`] = 1
		nodes[victim][`rollcall_view_valid{cluster="mpi"}`] = 1
	},
}

// TestEachEditRaisesOneAlert replays the changed metrics of a healthy site.
func TestEachEditRaisesOneAlert(t *testing.T) {
	must.NeedSite(t)
	c := startSite(t, cluster.Options{}).Cluster
	of := func(name, labels string) string {
		return fmt.Sprintf("rollcall_%s{cluster=%q%s}", name, c.Options().Lab, labels)
	}
	for alert, edit := range edits {
		t.Run(alert, func(t *testing.T) {
			r := record(t, c)
			r.hold(5 * time.Minute)
			r.holdEdited(lasting, func(nodes map[string]samples) { edit(nodes, of) })
			r.expectAlerts(alert)
		})
	}
}

func TestEveryAlertHasACause(t *testing.T) {
	rules, err := os.ReadFile(alerts)
	must.Do(t, err)
	found := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(string(rules), -1)
	if len(found) == 0 {
		t.Error("found no alert")
	}
	for _, match := range found {
		if alert := match[1]; edits[alert] == nil && !slices.ContainsFunc(causes, func(c cause) bool { return c.alert == alert }) {
			t.Errorf("no test raises %s", alert)
		}
	}
}
