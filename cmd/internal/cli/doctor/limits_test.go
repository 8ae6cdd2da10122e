package doctor

import (
	"strings"
	"testing"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/hostlimits"
)

func TestDoctorSaysWhichLimitToRaise(t *testing.T) {
	c := &config.Config{Interfaces: []string{"eth0", "eth1"}, Groups: []config.Group{{Nodes: make([]string, 256)}, {Nodes: make([]string, 256)}}}
	found := checkLimits(c, hostlimits.Limits{NeighborsIPv4: 1024})
	if len(found) != 1 || found[0].Verdict != VerdictNote || !strings.Contains(found[0].Remedy, "sysctl -w net.ipv4.neigh.default.gc_thresh3=1280") {
		t.Errorf("with the default limit: %+v", found)
	}
	if found := checkLimits(c, hostlimits.Limits{NeighborsIPv4: 1280}); len(found) != 1 || found[0].Verdict != VerdictOK {
		t.Errorf("after following the advice: %+v", found)
	}
}
