package monitoring

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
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
	// shows is what the alert's advice must print on the node adviser. TestAdviceShowsTheFault in tests/e2e follows the
	// advice of the causes that leave both empty.
	adviser, shows string
	unrelated      []string // unrelated lists the alerts that the site raises without the fault.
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
	{
		name: "two of three head nodes crash", alert: "RollcallHeadsDown", options: cluster.Options{Heads: 3},
		adviser: head, shows: `(?m)^awaiting .*n(02|\[02)`,
		apply: func(s site, _ *recording) {
			s.must(s.WaitForSeats(labtest.Within(s, waitTimeout)))
			s.must(s.Kill("n02", "n03"))
			s.awaitNoView(cluster.Without(s.Names(), "n02", "n03")...)
		},
	},
	{name: "the head node stays down longer than announced", alert: "RollcallHeadsDown", apply: func(s site, _ *recording) {
		s.run(head, "expect", "down", head, "--for", "20m", "--reason", "kernel", "--force")
		s.shutDown(head)
		s.awaitNoView(s.Names()[1:]...)
	}},
	{name: "the head node's daemon is stopped while a rack is off", alert: "RollcallDaemonUnreachable", apply: func(s site, r *recording) {
		s.suspend(secondRack...)
		s.shutDown(cloud...)
		s.awaitAllBut(slices.Concat(secondRack, cloud)...)
		r.hold(5 * time.Minute)
		s.must(s.Terminate(syscall.SIGTERM, head))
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
	{name: "a node serves its metrics on another port", alert: "RollcallDaemonUnreachable", apply: func(s site, _ *recording) {
		s.replace(victim, "http", `":7748"`)
		s.must(s.Restart(victim))
		s.must(s.WaitForAPI(labtest.Within(s, waitTimeout), victim))
		s.awaitAllBut()
	}},
	{
		name: "a rack resumes from power saving without its metrics", alert: "RollcallNodesUnreported",
		adviser: head, shows: `led by .*0[6-9]`,
		apply: func(s site, r *recording) {
			s.suspend(secondRack...)
			r.hold(10 * time.Minute)
			for _, name := range secondRack {
				s.replace(name, "http", `":7748"`)
			}
			s.must(s.Boot(secondRack...))
			s.awaitAllBut()
		},
	},
	{
		name: "two founders are reinstalled behind a partition", alert: "RollcallTwoClusters", options: cluster.Options{Nodes: 5},
		adviser: "n01", shows: `(?s)identity +[0-9a-f]{16}.*two clusters|two clusters.*identity +[0-9a-f]{16}`,
		apply: func(s site, _ *recording) {
			blank := []string{"n01", "n02"}
			for _, founder := range []string{"n01", "n02", "n03"} {
				must.Await(s, waitTimeout, founder+" has recorded all voters", func() bool {
					record, err := testbridge.LoadRecord(s.node(founder).StateDir())
					return err == nil && record.Settled && len(record.Voters) == len(s.Names())
				})
			}
			s.must(s.Kill(blank...))
			s.awaitAllBut(blank...)
			s.must(s.Partition(blank))
			s.must(s.Reinstall(blank...))
			s.must(s.Boot(blank...))
			s.awaitAllBut("n03", "n04", "n05")
			s.must(s.Heal(s.Names()...))
			s.awaitSample(`rollcall_two_clusters.* 1`)
		},
	},
	// Within one cluster, the next two alerts need a bug.
	{
		name: "two new clusters have one name", alert: "RollcallViewsDisagree", options: cluster.Options{Nodes: 2},
		apply: func(s site, _ *recording) { s.splitInto("n01", "n02") },
	},
	{
		name: "two clusters of different ages have one name", alert: "RollcallViewBehind", options: cluster.Options{Nodes: 3},
		apply: func(s site, _ *recording) {
			s.splitInto("n01,n02", "n03")
			s.run("n02", "leave")
		},
	},
}

// splitInto reinstalls all nodes as separate clusters, which keep the name. Each argument lists the nodes of one.
func (s site) splitInto(clusters ...string) {
	s.must(s.Kill(s.Names()...))
	s.must(s.Reinstall(s.Names()...))
	for _, list := range clusters {
		names := strings.Split(list, ",")
		for _, name := range names {
			s.replace(name, "nodes", strconv.Quote(list))
			s.replace(name, "founders", strconv.Quote(names[0]))
			s.replace(name, "contacts", fmt.Sprintf(`["%v:7746"]`, s.node(names[0]).IPv4))
		}
		s.must(s.Boot(names...))
		s.awaitAllBut(cluster.Without(s.Names(), names...)...)
	}
}

// TestEachCauseRaisesOneAlert causes each fault on real daemons, and replays their metrics.
func TestEachCauseRaisesOneAlert(t *testing.T) {
	must.Suite(t, "site")
	for _, c := range slices.Concat(causes, vmCauses) {
		t.Run(c.name, func(t *testing.T) {
			s := startSite(t, c.options)
			r := record(t, s.Cluster)
			r.hold(5 * time.Minute)
			c.apply(s, r)
			r.hold(lasting)
			r.expectAlerts(append(c.unrelated, c.alert)...)
			if c.shows != "" {
				s.followAdvice(c.alert, c.adviser, c.shows)
			}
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
		if alert := match[1]; !slices.ContainsFunc(slices.Concat(causes, vmCauses), func(c cause) bool { return c.alert == alert }) {
			t.Errorf("no test raises %s", alert)
		}
	}
}
