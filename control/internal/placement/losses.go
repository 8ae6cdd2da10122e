package placement

import (
	"math"
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

// Hosts that leave the view together have usually lost power or their link to the root, and will return with their
// disks. The root keeps its quorum meanwhile if the head nodes hold all seats, so the rule in away.go does not apply.
//
// A stall of the network also hits the hosts together, although only a host whose port returns late may leave the view.
// The stall therefore counts like the loss of another host.

// stillInView is the value in losses.leftAt for a host that was in the view at the last placement.
const stillInView = rules.Time(math.MaxInt64)

// losses is what the root remembers about the VM hosts of earlier placements.
type losses struct {
	// leftAt holds the time of the first placement that lacked a host. It is 0 if this root has never seen the host.
	leftAt map[string]rules.Time
	// all is set if no host could run VMs at the last placement.
	all bool
	// returnEnd is when the hosts' time to return ends after the last such period. It is 0 if there has been none.
	returnEnd rules.Time
	// groupsSilentAt is when several child groups were last silent together. It is 0 if they never were.
	groupsSilentAt rules.Time
}

// watchGroups notes a stall that leaves the root its quorum. It shows as the silence of several child groups.
func (s *losses) watchGroups(n *member.State) {
	silent := n.Tally.Suspects
	if groups := silent.Minus(rules.Voters(n.Cfg.Level, silent)); groups.Len() > 1 {
		s.groupsSilentAt = n.Now
	}
}

// trackLosses describes the hosts that are missing from a view with the given groups. Hosts were lost together if they
// have left within the grace period or the time to return, whichever is longer, and are still missing.
func (l *Scheduler) trackLosses(n *member.State, t *virtual.Table, groups []*view.Group) virtual.Loss {
	s, returnTime := &l.State.lost, protocol.ReturnTime(n.Cfg.FoundWait)
	var names []string
	for i := range n.Cfg.VirtualHosts {
		names = append(names, n.Cfg.VirtualHosts[i].Name)
	}
	present, leftAt := homesOf(names, groups, t), map[string]rules.Time{}
	// Any other stall has cost the quorum. Unlike n.Away, an unanswered campaign also shows a short one.
	lostAt := []rules.Time{max(s.groupsSilentAt, n.UnansweredAt)}
	agreed, _ := n.VMTable(l.proposer.Roster())
	for _, name := range names {
		at, known := s.leftAt[name]
		if !known && agreed != nil && agreed.Home(name) != nil { // The previous root may have been lost with this host.
			at = stillInView
		}
		if _, in := present[name]; in {
			leftAt[name] = stillInView
			continue
		}
		leftAt[name] = min(at, n.Now)
		lostAt = append(lostAt, leftAt[name])
	}
	isOld := func(at rules.Time) bool { return at == 0 || n.Now.Since(at) > max(n.Cfg.VirtualGrace, returnTime) }
	recent := len(slices.DeleteFunc(lostAt, isOld))
	if s.all {
		s.returnEnd = n.Now.Add(returnTime)
	}
	s.leftAt = leftAt
	s.all = len(HostsIn(groups, n.Cfg.VirtualHosts, t)) == 0
	return virtual.Loss{Several: recent > 1, All: s.all}
}
