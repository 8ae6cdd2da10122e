package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

// TestRestartReadmitsNoRemovedIncarnation cuts a founder off until it is removed. The other hosts then lose power, and
// the network is repaired.
func TestRestartReadmitsNoRemovedIncarnation(t *testing.T) {
	for victim := range 3 {
		o := defaults(1)
		o.Hosts, o.Kernel, o.FoundWait = 5, true, 10*time.Second
		o.setTiming(100*time.Millisecond, 5*time.Millisecond)
		s := startGroupWith(t, o)
		cut := s.hosts[victim]
		removed, rest := cut.reg.Incarnation, s.except(cut)
		s.partition(cut)
		s.agree(rest, time.Minute)
		s.Run(time.Minute)
		each(rest, (*host).powerOff)
		s.partition()
		each(rest, (*host).powerOn)
		s.agree(s.hosts, time.Minute)
		if cut.reg.Incarnation == removed {
			t.Errorf("G4: %s was removed, and is a member of instance %d again as incarnation %x", cut.name, cut.reg.Instance, removed)
		}
	}
}

// TestDelayedRequestAfterRestart delivers a node's first join request again after a restart, whose roster does not name
// the removed node.
func TestDelayedRequestAfterRestart(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel = 5, true
	s := newScenario(t, o)
	n := s.hosts
	each(n[:4], (*host).powerOn)
	s.agree(n[:4], time.Minute)
	var request *control.Message
	s.afterStep = func(_ *host, in *control.HostInput, _ *control.HostOutput) {
		if m := in.Message; request == nil && m != nil && m.Kind == control.MessageJoin && m.From.Name == n[4].name {
			request = m
		}
	}
	n[4].powerOn()
	s.agree(n, time.Minute)
	removed := n[4].reg.Incarnation
	s.partition(n[4])
	s.agree(n[:4], time.Minute)
	s.Run(time.Second)
	each(n[:3], (*host).powerOff)
	each(n[:3], (*host).powerOn)
	s.agree(n[:4], time.Minute)
	s.Run(time.Second)
	s.partition(n[3]) // The only other register of generation 1 would report the removal.
	s.leader().daemon.inbox = append(s.leader().daemon.inbox, request)
	s.leader().scheduleStep()
	s.Run(time.Second)
	s.partition()
	s.agree(n, time.Minute)
	if n[4].reg.Incarnation == removed {
		t.Errorf("G4: the removed incarnation of %s is a member again", n[4].name)
	}
}

// TestRestartReadmitsNoRemovedNonFounder is TestRestartReadmitsNoRemovedIncarnation for a node that is no founder. The
// founders query it because it is a contact, or because the record of a founder that was off still lists it.
func TestRestartReadmitsNoRemovedNonFounder(t *testing.T) {
	for _, why := range []string{"contact", "outdated record"} {
		t.Run(why, func(t *testing.T) {
			o := defaults(1)
			o.Hosts, o.Kernel, o.FoundWait, o.Founders, o.Contacts = 7, true, 10*time.Second, 3, 3
			if why == "contact" {
				o.Contacts = 4
			}
			o.setTiming(100*time.Millisecond, 5*time.Millisecond)
			s := startGroupWith(t, o)
			s.Run(5 * time.Second)
			cut := s.hosts[3]
			removed, rest := cut.reg.Incarnation, s.except(cut)
			running := rest
			if why != "contact" {
				s.hosts[0].powerOff()
				s.Run(5 * time.Second)
				running = rest[1:]
			}
			s.partition(cut)
			s.agree(running, time.Minute)
			s.Run(time.Minute)
			each(running, (*host).powerOff)
			s.partition()
			each(rest, (*host).powerOn)
			s.agree(s.hosts, time.Minute)
			if cut.reg.Incarnation == removed {
				t.Errorf("G4: %s was removed, and is a member of instance %d again as incarnation %x", cut.name, cut.reg.Instance, removed)
			}
		})
	}
}
