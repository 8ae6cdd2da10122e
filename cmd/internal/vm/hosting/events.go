package hosting

import (
	"time"

	"rollcall/control/protocol"
	"rollcall/control/virtual"
	"rollcall/view/publish"
)

// eventStartsMax is the number of consecutive starts of a VM that produce events. Without a limit, a VM in a crash loop
// would push all other events out of the history.
const eventStartsMax = 2

// vmEvents returns the events for the changes between two reports of rollcall-vmd. For the first report, before is nil,
// and only changes after since, the start of this daemon, produce events.
func vmEvents(t *virtual.Table, before, now map[uint64]publish.MachineReport, since time.Time) (events []protocol.Event) {
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			r, reported := now[c.Machines[j].ID]
			previous, known := before[r.ID]
			if !reported || before == nil && r.Since.Before(since) {
				continue
			}
			e := protocol.Event{Nodes: []string{c.MachineName(&c.Machines[j])}}
			if isNewlyBlank(t.RecordOf(c, &c.Machines[j]), &previous, &r) {
				events = append(events, protocol.Event{Kind: protocol.EventVMLostData, Nodes: e.Nodes, Why: "rollcall vc disks lists its old disk"})
			}
			crashLoop := r.Starts > eventStartsMax
			switch ran := previous.State == publish.MachineRuns || previous.State == publish.MachinePaused; {
			case r.State == publish.MachineRuns && !(known && ran) && !crashLoop && !arrivedByMigration(&r):
				e.Kind, e.Why = protocol.EventVMStarted, shortReason(r.Anew)
			case r.State == publish.MachineFailed && (previous.State != publish.MachineFailed && !crashLoop || r.GivenUp && !previous.GivenUp):
				e.Kind, e.Why = protocol.EventVMFailed, shortReason(r.Why)
			default:
				continue
			}
			events = append(events, e)
		}
	}
	return events
}

// isNewlyBlank reports whether now is the first report on a disk that has taken the place of a VM's data.
func isNewlyBlank(r virtual.Record, before, now *publish.MachineReport) bool {
	if now.Disk == nil || !now.Disk.Blank || !now.Disk.Ran || now.Disk.Serial <= r.Disk.Serial {
		return false
	}
	return before.Disk == nil || before.Disk.Serial != now.Disk.Serial
}
