package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/view"
)

// TestRestartWaitsForVoterThatRebooted reboots a founder that has answered with a register, before it votes for a
// restart. Its roster is then late. The leader must wait for it like for any other node without a register.
func TestRestartWaitsForVoterThatRebooted(t *testing.T) {
	for name, delay := range map[string]func(scenario, *host){
		"link is cut":   func(s scenario, h *host) { s.isolate(h.id, true) },
		"daemon stalls": func(_ scenario, h *host) { h.stopDaemon() },
	} {
		t.Run(name, func(t *testing.T) {
			s := startGroup(t, 7, 3)
			s.Run(5 * time.Second)
			proposer, voter, absent := s.ranked[0], s.ranked[1], s.ranked[2]
			var rebooted, listed bool
			var voted uint64
			s.afterStep = func(h *host, in *control.HostInput, out *control.HostOutput) {
				for _, e := range out.Messages {
					if e.Message.Kind == control.MessagePropose && h != voter && !rebooted {
						rebooted = true
						voter.powerOff()
						voter.powerOn()
					}
				}
				if m := in.Message; m != nil && m.Kind == control.MessageVote && m.From.Name == voter.name && voted == 0 {
					voted = m.From.Incarnation
					delay(s, voter)
				}
				if h == proposer && voted != 0 && out.Group != nil {
					lists := slices.ContainsFunc(out.Group.Members, func(m view.Identity) bool { return m.Incarnation == voted })
					if listed && !lists {
						t.Fatalf("epoch %d removes the incarnation that voted", out.Group.Epoch)
					}
					listed = lists
				}
			}
			each(s.except(proposer, voter), (*host).powerOff)
			s.Run(5 * time.Second)
			each(s.except(proposer, voter, absent), (*host).powerOn)
			s.expect("the rebooted founder has voted", func() bool { return voted != 0 })
			s.Run(s.intervals(30))
			s.partition()
			voter.contDaemon()
			s.agree(s.except(absent), time.Minute)
			if !rebooted || !listed {
				t.Errorf("the founder rebooted: %v; the view lists the incarnation that voted: %v", rebooted, listed)
			}
		})
	}
}
