package sim

import (
	"fmt"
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

// TestRestartReadmitsNoRemovedLeader cuts a leader off as it proposes to remove a dead member, so its register accepts
// a view that is never decided. The other nodes remove the leader in a view with the same number, and then lose power.
func TestRestartReadmitsNoRemovedLeader(t *testing.T) {
	for _, founder := range []bool{true, false} {
		t.Run(fmt.Sprint("founder=", founder), func(t *testing.T) {
			o := defaults(1)
			o.Hosts, o.Kernel, o.FoundWait, o.Founders, o.Contacts = 7, true, 10*time.Second, 3, 4
			o.setTiming(100*time.Millisecond, 5*time.Millisecond)
			s := startGroupWith(t, o)
			s.Run(5 * time.Second)
			for i := 0; !founder && s.leader() != s.hosts[3] && i < 20; i++ {
				old := s.leader()
				old.powerOff()
				s.Run(5 * time.Second)
				if s.leader() == s.hosts[3] {
					each(s.hosts[:3], func(h *host) {
						if h.daemon.state == daemonDead {
							h.powerOn()
						}
					})
					s.agree(s.hosts, time.Minute)
					s.Run(5 * time.Second)
				}
			}
			cut, dead := s.leader(), s.hosts[6]
			if !founder && cut != s.hosts[3] {
				t.Fatalf("the scenario needs n03 to lead\n%s", s.Describe())
			}
			removed, rest := cut.reg.Incarnation, s.except(cut, dead)
			s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
				for i := range out.Commands {
					if h == cut && out.Commands[i].Kind == control.CommandBeat && out.Commands[i].Seq > cut.reg.Committed.Seq {
						s.partition(cut, dead)
					}
				}
			}
			dead.powerOff()
			s.Run(2 * time.Second)
			s.afterStep = nil
			s.agree(rest, time.Minute)
			s.Run(time.Minute)
			if own, decided := cut.reg.Accepted.Seq, rest[0].reg.Committed.Seq; own != decided {
				t.Fatalf("the scenario needs equal numbers, but the leader accepted %d and the others decided %d", own, decided)
			}
			each(rest, (*host).powerOff)
			s.partition()
			each(rest, (*host).powerOn)
			s.agree(s.except(dead), time.Minute)
			if cut.reg.Incarnation == removed {
				t.Errorf("G4: %s was removed, and is a member of instance %d again as incarnation %x", cut.name, cut.reg.Instance, removed)
			}
		})
	}
}
