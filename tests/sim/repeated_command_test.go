package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/control/virtual"
)

// startWithUnansweredSenders returns a cluster and two of its hosts that reach the root, but get no message from it.
func startWithUnansweredSenders(t *testing.T) (scenario, []*host) {
	o := multiGroup(3, 4)
	o.Virtual = true
	s := startCluster(t, o)
	root := s.root()
	senders := []*host{s.ordinaryMemberOf((root.group + 1) % 3), s.ordinaryMemberOf((root.group + 2) % 3)}
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		out.Messages = slices.DeleteFunc(out.Messages, func(e control.Envelope) bool {
			return h == root && slices.Contains(senders, s.hostOf(e.To))
		})
	}
	return s, senders
}

// TestUnansweredVMCommandsFormNoLoop submits opposite commands whose confirmations are lost. Each host repeats its
// command with every epoch, which must not cause yet another epoch (G15).
func TestUnansweredVMCommandsFormNoLoop(t *testing.T) {
	s, senders := startWithUnansweredSenders(t)
	before := s.Epochs
	s.vmChecker.Create(senders[0].machines, "vc", 2, "")
	s.vmChecker.Order(senders[1].machines, "vc", virtual.Order{Kind: virtual.OrderDelete, Names: "vc"})
	s.Run(20 * time.Second)
	if epochs := s.Epochs - before; epochs > 4 {
		t.Errorf("two commands caused %d epochs, want at most 4", epochs)
	}
}

// TestRepeatedVMCommandUndoesNoLaterOne deletes a virtual cluster while the command that created it is still repeated.
func TestRepeatedVMCommandUndoesNoLaterOne(t *testing.T) {
	s, senders := startWithUnansweredSenders(t)
	s.vmChecker.Create(senders[0].machines, "vc", 2, "")
	s.expect("the VMs run", func() bool { return s.vmsRun(s.hosts, 2) })
	s.vmChecker.Order(s.root().machines, "vc", virtual.Order{Kind: virtual.OrderDelete, Names: "vc"})
	s.Run(20 * time.Second)
	if s.vmsRun(s.hosts, 2) {
		t.Error("the deleted virtual cluster runs again")
	}
}

// TestRememberedVMCommandIsDurable cuts all power when the root answers a repeated command from its memory (V3).
func TestRememberedVMCommandIsDurable(t *testing.T) {
	s, senders := startWithUnansweredSenders(t)
	root, drop, replies := s.root(), s.afterStep, 0
	s.afterStep = func(h *host, in *control.HostInput, out *control.HostOutput) {
		for _, e := range out.Messages {
			if h == root && e.Message.Kind == control.MessageOrdered {
				replies++
			}
		}
		drop(h, in, out)
	}
	s.vmChecker.Create(senders[0].machines, "vc", 2, "")
	s.expect("the root answers again", func() bool { return replies > 1 })
	s.afterStep = nil
	each(s.hosts, (*host).powerOff)
	each(s.hosts, (*host).powerOn)
	s.expect("the VMs run", func() bool { return s.vmsRun(s.hosts, 2) })
}
