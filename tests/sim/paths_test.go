package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// In each group three followers probe all other members, and the next leader is one of them.
func TestElectionProbesComeFromSuccessors(t *testing.T) {
	w := startCluster(t, multiGroup(3, 6))
	probers := func(level uint8, among []*host) (found []*host) {
		for _, h := range among {
			for _, p := range h.daemon.ElectionProbes() {
				if p.Frame.Level != level {
					continue
				}
				r := h.kernel.Registers[p.Place]
				if want := r.Committed.Members.Minus(control.Of(r.Slot)); p.To != want {
					t.Errorf("%s probes slots %v at level %d, want %v", h.name, p.To, level, want)
				}
				found = append(found, h)
			}
		}
		return found
	}
	if found := probers(1, w.hosts); len(found) != 3 {
		t.Errorf("%d hosts probe the top group, want 3", len(found))
	}
	group := w.Groups[1]
	leader, successors := w.leaderOf(0, group), probers(0, w.hostsIn(group))
	if len(successors) != 3 || slices.Contains(successors, leader) {
		t.Fatalf("%d hosts probe group %d, want 3 followers", len(successors), group)
	}
	leader.powerOff()
	w.agree(slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h == leader }), 60*time.Second)
	if next := w.leaderOf(0, group); !slices.Contains(successors, next) {
		t.Errorf("%s leads next, and sent no probes", next.name)
	}
}

// TestGroupCutOffFromRootGetsEpochs cuts a group off from the root and from all contacts. The root's heartbeats still
// reach the group through other members, so it must also get each new epoch from them (G16).
func TestGroupCutOffFromRootGetsEpochs(t *testing.T) {
	o := multiGroup(4, 4)
	o.Founders, o.Contacts = 1, 1
	o.setTiming(100*time.Millisecond, time.Millisecond)
	w := startCluster(t, o)
	root := w.leaderOf(1, 0)
	if root.group != w.ranked[0].group {
		t.Fatalf("the root %s is not in the contact's group", root.name)
	}
	for _, a := range w.hostsIn(root.group) {
		for _, b := range w.hostsIn(w.Groups[3]) {
			w.cut(a.id, b.id, true)
			w.cut(b.id, a.id, true)
		}
	}
	w.Run(5 * time.Second)
	var crashed []*host
	for _, limit := range []time.Duration{2 * time.Second, 3 * w.Interval} { // The second epoch takes the known detour.
		victim := w.ordinaryMemberOf(w.Groups[1+len(crashed)])
		crashed = append(crashed, victim)
		victim.powerOff()
		w.within(5*time.Second, func() bool { return root.daemon.view.Top.Len() == len(w.except(crashed...)) })
		epoch, member := root.daemon.view.Epoch(), w.ordinaryMemberOf(w.Groups[3])
		if !w.within(limit, func() bool { return member.daemon.view.Epoch() >= epoch }) {
			t.Fatalf("%s lacks the epoch of crash %d after %v", member.name, len(crashed), limit)
		}
		w.agree(w.except(crashed...), 5*time.Second)
		w.Run(5 * time.Second)
	}
}

// ordinaryMemberOf returns a running host of a group that neither leads it nor has a seat.
func (s scenario) ordinaryMemberOf(group uint16) *host {
	s.t.Helper()
	for _, h := range s.hostsIn(group) {
		if h.up && h.reg.State == control.RegisterMember && h != s.leaderOf(0, group) && !slices.Contains(s.voters(), h) {
			return h
		}
	}
	s.t.Fatalf("group %d has no ordinary member", group)
	return nil
}
