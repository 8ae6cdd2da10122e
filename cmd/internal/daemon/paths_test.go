package daemon

import (
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

func TestPathWarmerProbesPeriodicallyAndAfterChanges(t *testing.T) {
	var registers [rules.Places]rules.Register
	var probe rules.Outgoing
	sent := false
	w := &pathWarmer{
		probes: func() []rules.Outgoing { return []rules.Outgoing{probe} },
		send:   func([]rules.Outgoing) error { sent = true; return nil },
	}
	now := rules.Time(time.Hour)
	for _, step := range []struct {
		name   string
		change func()
		want   bool
	}{
		{"at first", func() {}, true},
		{"while the next call is early enough", func() { now = now.Add(warmInterval - warmCheck - 1) }, false},
		{"when the next call may be too late", func() { now = now.Add(1) }, true},
		{"after a member joined", func() { probe.To.Set(7) }, true},
		{"after a member changed its address", func() { registers[0].Rosters[0]++ }, true},
		{"without another change", func() {}, false},
	} {
		step.change()
		sent = false
		if w.warm(now, &registers); sent != step.want {
			t.Errorf("%s: sent probes: %v, want %v", step.name, sent, step.want)
		}
	}
}

func TestOnlyInfiniBandNeedsWarmPaths(t *testing.T) {
	rails := []plane.OnRail{{Absent: true}, {Layer: plane.LinkLayer{Ethernet: true}}}
	if needsWarmPaths(rails) {
		t.Error("a node without InfiniBand would send probes")
	}
	if rails[0] = (plane.OnRail{Layer: plane.LinkLayer{SubnetManager: true}}); !needsWarmPaths(rails) {
		t.Error("a node whose InfiniBand rail has appeared would send no probes")
	}
}
