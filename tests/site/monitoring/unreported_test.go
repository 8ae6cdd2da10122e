package monitoring

import (
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
)

func TestUnreportedNodes(t *testing.T) {
	must.Suite(t, "site")
	promtool(t, "", "test", "rules", "unreported.yml")
}

// One node's long repair must not excuse the silence of its whole rack.
func TestRackWithoutMetricsAlertsDuringRepairOfOneNode(t *testing.T) {
	must.Suite(t, "site")
	s := startSite(t, cluster.Options{})
	r := record(t, s.Cluster)
	broken, others := secondRack[3], secondRack[:3]
	s.run(head, "expect", "down", broken, "--for", "720h", "--reason", "mainboard")
	s.shutDown(broken)
	s.awaitAllBut(broken)
	s.run(head, "expect", "down", strings.Join(others, ","), "--until-back", "--reason", "power saving")
	s.must(s.Kill(others...))
	s.awaitAllBut(secondRack...)
	r.hold(10 * time.Minute)
	for _, name := range others {
		s.replace(name, "http", `":7748"`)
	}
	s.must(s.Boot(others...))
	s.awaitAllBut(broken)
	r.hold(time.Hour)
	r.expectAlerts("RollcallNodesUnreported")
}
