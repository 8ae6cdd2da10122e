package sim

import (
	"testing"
	"time"
)

// TestOutdatedFounderEndsNoRunningGroups runs a cluster of three groups in instance 2, and replaces the disks of two of
// its three founders. They bootstrap instance 1 again. The third founder then returns with its old record.
func TestOutdatedFounderEndsNoRunningGroups(t *testing.T) {
	o := multiGroup(3, 4)
	s := startCluster(t, o)
	each(s.hosts, (*host).powerOff)
	each(s.hosts, (*host).powerOn)
	s.agree(s.hosts, time.Minute)
	s.Run(3 * time.Second)
	founder := s.hostsIn(2)[0]
	if r := founder.record(); r.Instance != 2 {
		t.Fatalf("the scenario needs instance 2: %+v", r)
	}
	outdated := founder.disk

	s = newScenario(t, o) // The checkers must forget the first cluster.
	founder = s.hostsIn(2)[0]
	rest := s.except(founder)
	each(rest, (*host).powerOn)
	s.agree(rest, time.Minute)
	s.Run(5 * time.Second)
	incarnations := map[*host]uint64{}
	for _, h := range rest {
		incarnations[h] = h.reg.Incarnation
	}
	founder.disk = outdated
	founder.powerOn()
	s.expectNoBusyLoop(t, time.Minute)
	for _, h := range rest {
		if h.reg.Incarnation != incarnations[h] {
			t.Fatalf("the healthy node %s has given up its register:\n%s", h.name, s.Describe())
		}
	}
	s.agree(s.hosts, time.Second)
}
