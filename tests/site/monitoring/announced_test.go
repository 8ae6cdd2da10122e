package monitoring

import (
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
)

func TestAnnouncedRacks(t *testing.T) {
	must.Suite(t, "site")
	promtool(t, "", "test", "rules", "announced.yml")
}

// A node that is off for a repair is not in the view, so it must not excuse the silence of a member.
func TestNodeWithoutMetricsAlertsDuringRepairOfAnother(t *testing.T) {
	must.Suite(t, "site")
	s := startSite(t, cluster.Options{})
	r := record(t, s.Cluster)
	broken, resumed := secondRack[3], secondRack[0]
	s.run(head, "expect", "down", broken, "--for", "720h", "--reason", "mainboard")
	s.shutDown(broken)
	s.awaitAllBut(broken)
	s.run(head, "expect", "down", "n[06-08]", "--until-back", "--reason", "power saving")
	s.must(s.Kill(secondRack[:3]...))
	s.awaitAllBut(secondRack...)
	r.hold(10 * time.Minute)
	s.replace(resumed, "http", `":7748"`)
	s.must(s.Boot(resumed))
	s.awaitAllBut(secondRack[1:]...)
	r.hold(time.Hour)
	r.expectAlerts("RollcallNodesUnreported")
}

func TestCanceledAnnouncementsExcuseNothing(t *testing.T) {
	must.Suite(t, "site")
	promtool(t, "", "test", "rules", "canceled.yml")
}
