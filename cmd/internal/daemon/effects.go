package daemon

import (
	"time"

	"rollcall/cmd/internal/daemon/api"
	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/vms"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/dataplane"
	"rollcall/view"
)

// effectRunner implements the effects interface with the daemon's real services.
type effectRunner struct {
	viewPublisher
	cache       *statedir.CacheWriter
	plane       dataplane.Plane
	sender      *rpc.Sender
	hosting     *vms.Hosting
	maintenance *maintenance.Store
	warnings    *warningSet
	instruments *api.Instruments
}

func (p *effectRunner) writeRecord(r *control.InstanceRecord) error {
	return statedir.OpenFounder(p.state.Config, r)
}

func (p *effectRunner) reportDiskError(diskErr error) {
	e, awaits := control.Event{Kind: control.EventDiskBack, At: p.state.Now()}, ""
	if diskErr != nil {
		e.Kind, e.Why = control.EventDiskLost, diskErr.Error()
		awaits = "its disk: " + e.Why
	}
	p.state.Stuck.Set(awaits)
	p.event(&e, 0)
	p.state.Raise()
}

func (p *effectRunner) setRosters(r control.PlaceRosters) {
	p.cache.Held[r.Place] = r.Rosters
	p.sender.SetRosters(r)
}

func (p *effectRunner) setDepartures(d []control.Departure) { p.cache.Departures = d }

func (p *effectRunner) saveCache() { p.cache.Schedule() }

func (p *effectRunner) send(l control.Envelope) { p.sender.Send(l) }

func (p *effectRunner) probe(addresses []string, answered func(string)) {
	p.sender.Probe(addresses, answered)
}

func (p *effectRunner) publish(v *view.ClusterView) { p.viewPublisher.publish(v, p.topMembers()) }

func (p *effectRunner) setVMTable(t *virtual.Table) { p.hosting.SetTable(t) }

func (p *effectRunner) finishVMCommands(outcomes []control.VirtualOutcome) {
	p.hosting.CompleteOrders(outcomes)
}

func (p *effectRunner) event(e *control.Event, hash uint64) {
	p.instruments.ObserveEvent(e)
	p.records.Event(e, hash)
	logEvent(p.log, e, p.state.Config.Interfaces)
}

// topMembers returns the members of the top level, or nil if this node is not one of them.
func (p *effectRunner) topMembers() history.TopMembers {
	for _, at := range []control.Place{control.SeatAt(1), control.LeaderAt(1)} {
		if len(p.cache.Held[at]) == 0 {
			continue
		}
		var r control.Register
		p.plane.Snapshot(at, &r, nil, control.Bitmap{})
		if r.State == control.RegisterMember {
			return history.TopMembersIn(p.cache.Held[at][0], r.Committed.Members)
		}
	}
	return nil
}

func (p *effectRunner) reportSendError(err error) {
	if err != nil {
		p.log.Warn().Err(err).Msg("failed to send frames")
	} else {
		p.log.Info().Msg("sending frames works again")
	}
}

func (p *effectRunner) publishSnapshot(s *snapshot.Host) {
	s.TrackStates(p.state.Host(), snapshot.MomentOf(time.Now()))
	p.state.SetHost(s)
	if s.Register.Valid(s.At) { // Without a valid lease, more urgent RPCs are pending.
		p.sender.KeepConnections(s.Status.RPC, s.Status.Callees)
	}
	if p.state.Config.Size() <= history.SmallCluster {
		p.records.FetchMemberTimes(p.state.Installed())
	}
	p.state.Raise()
}

func (p *effectRunner) tick() {
	p.refresh()
	p.maintenance.Tick()
	p.warnings.leave.retrySave()
	p.warnings.receive.checkHotplug()
	description := p.plane.Describe()
	p.warnings.logChanges(&description)
	p.notifier.tick()
	limitProcs()
}
