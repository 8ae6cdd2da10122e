package monitoring

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// TestRoutineWorkIsQuiet records a day of routine work with one rail and with two. No daemon may log a warning, and no
// alert may fire in the replay.
func TestRoutineWorkIsQuiet(t *testing.T) {
	must.Suite(t, "site")
	for _, rails := range []int{1, 2} {
		t.Run(fmt.Sprint(rails, " rails"), func(t *testing.T) {
			s := startSite(t, cluster.Options{Rails: rails})
			r := record(t, s.Cluster)
			s.doRoutineWork(func(d time.Duration) { r.hold(3 * d) })
			r.expectAlerts()
		})
	}
}

// TestRoutineWorkIsQuietInRealTime does the same work on two rails, while one Prometheus server for each scrape
// interval evaluates the rules. At the end the head node crashes, which must raise one alert.
func TestRoutineWorkIsQuietInRealTime(t *testing.T) {
	must.Suite(t, "alerts")
	s := startSite(t, cluster.Options{Rails: 2})
	var servers []*prometheus
	for i, interval := range scrapeIntervals {
		p := &prometheus{T: t, cluster: s.Cluster, host: "router", port: 9090 + i, interval: interval}
		p.start("")
		servers = append(servers, p)
	}
	for _, p := range servers {
		p.until(`count(rollcall_view_valid == 1)`, "13")
	}
	s.doRoutineWork(time.Sleep)
	for _, p := range servers {
		if fired := p.query(firedWithin(24 * time.Hour)); fired != "" {
			t.Errorf("with a scrape every %v, these alerts have fired:\n%s", p.interval, fired)
		}
	}
	s.must(s.Kill(head))
	time.Sleep(3 * time.Minute) // This is the alert's duration, plus a scrape interval.
	for _, p := range servers {
		p.until(`count(ALERTS{alertname="RollcallHeadsDown",alertstate="firing",heads="n01"})`, "1")
		p.until(`count(ALERTS)`, "1")
	}
}

// doRoutineWork follows the manual's procedures for a day's work, and checks that no daemon logs a warning. hold lets
// time pass.
func (s site) doRoutineWork(hold func(time.Duration)) {
	before := s.warnings()
	hold(time.Minute)

	// Power saving cycles the cloud and shuts it down. It also cuts the power of two nodes that it has announced.
	cycled := cloud[1:]
	s.shutDown(cycled...)
	for i := range 33 { // These are more than 60 views, and they last longer than an alert's duration.
		name := cycled[i%len(cycled)]
		s.must(s.Boot(name))
		s.awaitAllBut(cluster.Without(cycled, name)...)
		hold(5 * time.Second)
		s.shutDown(name)
		s.awaitAllBut(cycled...)
		hold(5 * time.Second)
	}
	s.shutDown(cloud[0])
	off := slices.Clone(cloud)
	for _, name := range secondRack[2:] {
		s.run(head, "expect", "down", name, "--until-back", "--reason", "power saving")
		s.must(s.Kill(name))
		off = append(off, name)
		s.awaitAllBut(off...)
	}
	running := cluster.Without(s.Names(), off...)

	// A rolling upgrade restarts each daemon.
	for _, name := range running {
		s.must(s.Terminate(syscall.SIGTERM, name))
		hold(5 * time.Second)
		s.must(s.Start(name))
		s.awaitAllBut(off...)
	}

	s.rotateKey(running, hold)

	s.run(head, "expect", "down", head, "--for", "1h", "--reason", "kernel", "--force")
	s.shutDown(head)
	s.awaitNoView(running[1:]...)
	if out, _ := s.try(running[1], "check"); !strings.HasPrefix(out, "ROLLCALL WARNING") {
		s.Errorf("during the announced reboot, rollcall check prints %q, want a warning", out)
	}
	hold(7 * time.Minute)
	s.must(s.Boot(head))
	s.awaitAllBut(off...)
	s.run(head, "expect", "clear", head)
	hold(time.Minute)

	s.must(s.Boot(off...))
	s.awaitAllBut()
	hold(time.Minute)
	for _, line := range s.warnings() {
		if !slices.Contains(before, line) {
			s.Errorf("a daemon has logged %s", line)
		}
	}
}

// rotateKey replaces the key on the running nodes. All nodes of a lab share the file.
func (s site) rotateKey(running []string, hold func(time.Duration)) {
	reload := func() {
		for _, name := range running {
			s.run(name, "key", "reload")
			hold(5 * time.Second)
		}
	}
	s.run(head, "key", "rotate", s.KeyFile())
	reload()
	labtest.Poll(s, waitTimeout, "all nodes sign with the next key", func() string {
		if out := s.run(head, "key", "status"); strings.Contains(out, "will sign") {
			return out
		}
		return ""
	})
	time.Sleep(2 * time.Second) // An operator takes longer than the top level needs to follow the groups.
	s.run(head, "key", "retire", s.KeyFile(), "--force")
	reload()
}

// warnings returns the lines of all daemons' logs that are warnings or errors.
func (s site) warnings() (lines []string) {
	for _, n := range s.Nodes() {
		log, err := os.ReadFile(n.Log())
		s.must(err)
		for line := range strings.Lines(string(log)) {
			if !strings.Contains(line, `"level":"info"`) {
				lines = append(lines, strings.TrimSpace(line))
			}
		}
	}
	return lines
}

// TestHeadRebootsWhileAllNodesAreOff announces a reboot of the head node when it is the only daemon that answers.
func TestHeadRebootsWhileAllNodesAreOff(t *testing.T) {
	must.Suite(t, "site")
	s := startSite(t, cluster.Options{})
	r := record(t, s.Cluster)
	off := s.Names()[1:]
	s.shutDown(off...)
	s.awaitAllBut(off...)
	s.run(head, "expect", "down", head, "--for", "1h", "--reason", "kernel", "--force")
	r.hold(time.Minute)
	s.shutDown(head)
	r.hold(30 * time.Minute)
	s.must(s.Boot(head))
	s.awaitAllBut(off...)
	r.hold(30 * time.Minute)
	r.expectAlerts()
}

// TestAnnouncedOutageOfRailIsQuiet cuts the second rail of a node, of a rack and of all nodes, as announced. No daemon
// may log a warning, and no alert may fire.
func TestAnnouncedOutageOfRailIsQuiet(t *testing.T) {
	must.Suite(t, "site")
	s := startSite(t, cluster.Options{Rails: 2})
	r := record(t, s.Cluster)
	before := s.warnings()
	for _, outage := range []struct {
		scope string
		names []string
	}{{"node", []string{victim}}, {"group", firstRack}, {"fabric", s.Names()}} {
		s.run(head, "expect", "outage", strings.Join(outage.names, ","), "--for", "1h", "--reason", "firmware")
		s.must(s.CutRail(1, netlab.Closed, outage.names...))
		s.awaitSample(`rollcall_finding_info.*scope="` + outage.scope + `".*`)
		r.hold(10 * time.Minute)
	}
	time.Sleep(15 * time.Second) // RPCs must fail for 10 s to cause a warning.
	for _, line := range s.warnings() {
		if !slices.Contains(before, line) {
			s.Errorf("a daemon has logged %s", line)
		}
	}
	r.expectAlerts()
}

// TestShutdownWhileNodeIsOff shuts the cluster down while power saving has switched a node off.
func TestShutdownWhileNodeIsOff(t *testing.T) {
	must.Suite(t, "site")
	s := startSite(t, cluster.Options{})
	r := record(t, s.Cluster)
	s.suspend(victim)
	r.hold(5 * time.Minute)
	s.run(head, "shutdown")
	s.awaitNoView(cluster.Without(s.Names(), victim)...)
	r.hold(lasting)
	r.expectAlerts()
}

// TestAnnouncedOutageOfRailIsQuietWithoutProbes announces the loss of a rail, and later ends the announcement.
func TestAnnouncedOutageOfRailIsQuietWithoutProbes(t *testing.T) {
	must.Suite(t, "site")
	s := startSite(t, cluster.Options{Rails: 2, Extra: `probes = "off"`})
	s.must(s.CutRail(1, netlab.Closed, victim))
	s.awaitSample(`rollcall_rail_lost_members.* 1`)
	s.run(head, "expect", "outage", victim, "--for", "1h", "--reason", "firmware")
	r := record(t, s.Cluster)
	r.hold(20 * time.Minute)
	r.expectAlerts()
	s.run(head, "expect", "clear", "--outage", victim)
	s.awaitSample(`rollcall_rail_lost_members.* 1`)
}

// TestAnnouncedStopOfRacksDaemonsIsQuiet leaves a rack in the view without a daemon that could report it.
func TestAnnouncedStopOfRacksDaemonsIsQuiet(t *testing.T) {
	must.Suite(t, "site")
	s := startSite(t, cluster.Options{})
	r := record(t, s.Cluster)
	s.run(head, "expect", "down", strings.Join(secondRack, ","), "--for", "1h", "--reason", "upgrade")
	r.hold(2 * time.Minute)
	s.must(s.Terminate(syscall.SIGTERM, secondRack...))
	r.hold(30 * time.Minute)
	r.expectAlerts()
}
