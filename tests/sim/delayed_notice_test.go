package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

// deliverAfterStall stalls the whole network for ten seconds, and then delivers a notice to h.
func (s scenario) deliverAfterStall(h *host, notice *control.Message) {
	for _, other := range s.hosts {
		s.isolate(other.id, true)
	}
	s.Run(10 * time.Second)
	s.partition()
	h.daemon.inbox = append(h.daemon.inbox, notice)
	h.scheduleStep()
}

// TestDelayedNoticeRemovesNoLaterIncarnation delivers a copy of a notice of removal after its receiver has rejoined,
// at the end of a stall of the whole network.
func TestDelayedNoticeRemovesNoLaterIncarnation(t *testing.T) {
	s := startGroup(t, 5, 3)
	h := s.hosts[4]
	var notice *control.Message
	s.afterStep = func(at *host, in *control.HostInput, _ *control.HostOutput) {
		if m := in.Message; at == h && m != nil && m.Answer != nil && m.Answer.Status == control.AnswerRemoved {
			notice = m
		}
	}
	s.partition(h)
	s.Run(time.Second)
	h.stopDaemon() // Otherwise its campaign reveals the removal first.
	s.partition()
	s.Run(time.Second)
	h.contDaemon()
	s.agree(s.hosts, time.Minute)
	if notice == nil {
		t.Fatal("the scenario needs a notice of removal")
	}
	incarnation, rejoined := h.reg.Incarnation, s.Now
	s.deliverAfterStall(h, notice)
	s.Run(5 * time.Second)
	if h.reg.Incarnation != incarnation {
		t.Errorf("%s, which rejoined at %v, was removed after a stall of the whole network", h.name, rejoined)
	}
}

// TestDelayedNoticeOfLaterInstanceRemovesNoMember is like the previous test, but the notice comes from the root and
// concerns a register of the previous instance.
func TestDelayedNoticeOfLaterInstanceRemovesNoMember(t *testing.T) {
	o := layout(2, 2, 2, 1)
	o.Kernel = true
	s := startCluster(t, o)
	h := s.hosts[6]
	var notice *control.Message
	s.afterStep = func(at *host, in *control.HostInput, _ *control.HostOutput) {
		if m := in.Message; at == h && m != nil && m.Level == 1 && m.Answer != nil && m.Answer.Status == control.AnswerRemoved {
			notice = m
		}
	}
	s.partition(h)
	each(s.except(h), (*host).powerOff)
	each(s.except(h), (*host).powerOn)
	s.agree(s.except(h), time.Minute)
	s.partition()
	s.agree(s.hosts, time.Minute)
	s.Run(10 * time.Second)
	if notice == nil {
		t.Fatal("the scenario needs a notice of removal")
	}
	place := control.SeatAt(1)
	if !notice.Seat {
		place = control.LeaderAt(1)
	}
	before := *h.kernel.Registers[place]
	if before.State != control.RegisterMember {
		t.Fatal("the scenario needs the node to have rejoined level 1")
	}
	s.deliverAfterStall(h, notice)
	s.Run(s.Interval / 10)
	if h.kernel.Registers[place].Incarnation != before.Incarnation {
		t.Errorf("%s gave up its register of instance %d because of a notice for the previous instance", h.name, before.Instance)
	}
}
