package daemon

import (
	"testing"
	"time"

	"rollcall/control"
)

func TestPathWarmerProbesPeriodicallyAndAfterChanges(t *testing.T) {
	var registers [control.Places]control.Register
	var probe control.Outgoing
	sent := false
	w := &pathWarmer{
		probes: func() []control.Outgoing { return []control.Outgoing{probe} },
		send:   func([]control.Outgoing) error { sent = true; return nil },
	}
	now := control.Time(time.Hour)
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

func TestPathWarmerIsOffWithoutInfiniBand(t *testing.T) {
	if w := newPathWarmer([]string{"lo"}, nil, nil); w != nil {
		t.Error("a daemon on the loopback device sends probes")
	}
}

// A node that leaves under its previous identity gets a new state machine, and the probes must come from that one.
func TestElectionProbesComeFromTheCurrentHost(t *testing.T) {
	l := newLoop(&fakeNode{}, &fakeNode{}, &fakeNode{})
	probes := l.electionProbes
	l.host = &fakeNode{out: control.HostOutput{Frames: make([]control.Outgoing, 1)}}
	if got := len(probes()); got != 1 {
		t.Errorf("got %d probes, want the 1 of the new state machine", got)
	}
}
