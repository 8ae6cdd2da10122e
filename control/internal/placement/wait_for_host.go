package placement

import (
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/rules"
	"rollcall/control/virtual"
)

// The root measures virtual.Spec.Wait on its own clock, so the wait starts again under a new root. The table never
// records that a wait has ended, because the host may return, or the setting may change, before another host has room.

// hostWait is the state of one VM's wait for its host.
type hostWait struct {
	since rules.Time // since is when this root first saw the VM wait.
	over  bool
}

func (w hostWait) end(c *virtual.Cluster) rules.Time {
	return w.since.Add(time.Duration(c.Wait) * time.Second)
}

// trackWaits advances the limited waits of VMs, and schedules a new placement when one of them ends.
func (l *Scheduler) trackWaits(n *member.State) {
	v := &l.State
	if last, _ := n.VMTable(l.proposer.Roster()); last == nil || !last.Waits() {
		v.waits = nil
		return
	}
	t, waits := l.tableNow(n), map[uint64]hostWait{}
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			m := &c.Machines[j]
			if !hasLimitedWait(c, m) {
				continue
			}
			w, known := v.waits[m.ID]
			if !known {
				w.since = n.Now
			}
			over := !n.Now.Before(w.end(c))
			if !over {
				n.WakeAt(w.end(c))
			} else if !w.over {
				v.placed = 0
			}
			waits[m.ID] = hostWait{w.since, over}
		}
	}
	v.waits = waits
}

// hasLimitedWait reports whether the VM's time to wait is running.
func hasLimitedWait(c *virtual.Cluster, m *virtual.Machine) bool {
	return c.Wait > 0 && m.Host == "" && m.Disk != "" && !m.Stopped
}

// overdueAt returns virtual.Grace.Overdue for a placement at the given time.
func (l *Scheduler) overdueAt(now rules.Time) func(*virtual.Cluster, *virtual.Machine) bool {
	return func(c *virtual.Cluster, m *virtual.Machine) bool {
		w, known := l.State.waits[m.ID]
		return known && !now.Before(w.end(c))
	}
}
