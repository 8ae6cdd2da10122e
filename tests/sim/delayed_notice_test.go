package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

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
	for _, other := range s.hosts {
		s.isolate(other.id, true)
	}
	s.Run(10 * time.Second)
	s.partition()
	h.daemon.inbox = append(h.daemon.inbox, notice)
	h.scheduleStep()
	s.Run(5 * time.Second)
	if h.reg.Incarnation != incarnation {
		t.Errorf("%s, which rejoined at %v, was removed after a stall of the whole network", h.name, rejoined)
	}
}
