package api

import (
	"testing"

	"rollcall/cmd/internal/config"
	"rollcall/control/virtual"
)

func TestSurveySizeCountsAskedDaemons(t *testing.T) {
	s, _, _ := newSource()
	check := func(path string, want int) {
		t.Helper()
		if got := routesOf(s)[path].DaemonsAsked(s); got != want {
			t.Errorf("%s: %d daemons, want %d", path, got, want)
		}
	}
	check("/v1/verify", s.Installed().Len())
	check("/v1/virtual", 0)
	check("/v1/virtual-disks", 0)

	s.Config.Virtual.Hosts = []string{"cn001", "cn002"}
	hostingOf(s).SetTable(&virtual.Table{Clusters: []virtual.Cluster{{Machines: []virtual.Machine{
		{Host: "cn001"}, {Host: "cn001"}, {Host: "cn001", Stopped: true}, {},
	}}}})
	check("/v1/virtual", 1+2)
	check("/v1/virtual-disks", 2)
	s.Config.Groups = make([]config.Group, 40)
	check("/v1/virtual", 40+1+2)
}
