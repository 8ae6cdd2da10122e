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
