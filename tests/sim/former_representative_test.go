package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// removeRepresentative isolates a group's leader until a successor has its slot, and calls meanwhile before the network
// is back. It returns when the former leader has learned of its removal from its group, but not yet from the root.
func removeRepresentative(t *testing.T, seed uint64, meanwhile func(*host)) (s scenario, former *host) {
	t.Helper()
	o := multiGroup(6, 3)
	o.Kernel, o.Seed = true, seed
	s = startCluster(t, o)
	former = s.leaderOf(0, 5)
	s.isolate(former.id, true)
	s.agree(s.except(former), time.Minute)
	meanwhile(former)
	s.Run(5 * time.Second)
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		if h == former {
			out.Messages = slices.DeleteFunc(out.Messages, func(e control.Envelope) bool { return e.Message.Level == 1 })
		}
	}
	s.isolate(former.id, false)
	s.expect("the former leader knows of its removal", func() bool { return former.reg.State == control.RegisterVacant })
	s.afterStep = nil
	return s, former
}

// TestRemovedRepresentativeCompletesLeave checks that a former leader without a register in its group gives up its
// obsolete register at level 1. The root answers its requests with a notice for the generation that it once led.
func TestRemovedRepresentativeCompletesLeave(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			s, former := removeRepresentative(t, seed, func(h *host) { h.command(control.OrderLeave, 0) })
			slot := former.kernel.Registers[control.LeaderAt(1)]
			if !s.within(time.Minute, func() bool { return slot.State == control.RegisterVacant }) {
				t.Errorf("%s still has its register at level 1 after a minute: %s", former.name, former.status().Awaiting)
			}
		})
	}
}
