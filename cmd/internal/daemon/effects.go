package daemon

import (
	"time"

	"rollcall/cmd/internal/daemon/api"
	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/daemon/part"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/window"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/rpc/datagram"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/view"
)

// effectRunner implements the effects interface with the daemon's real services.
type effectRunner struct {
	viewPublisher
	cache       *statedir.CacheWriter
	plane       plane.Plane
	sender      *rpc.Sender
	datagrams   *datagram.Transport
	parts       *part.Registry
	maintenance *maintenance.Store
	warnings    *warningSet
	findingLog  findingLogger
	clock       *window.Clock
	clockSync   *window.Synchronizer
	instruments *api.Instruments
}

func (fx *effectRunner) writeRecord(r *record.InstanceRecord) error {
	return statedir.OpenFounder(fx.state.Config.StateDir, r)
}

func (fx *effectRunner) reportDiskError(diskErr error) {
	e, awaits := protocol.Event{Kind: protocol.EventDiskBack, At: fx.state.Now()}, ""
	if diskErr != nil {
		e.Kind, e.Why = protocol.EventDiskLost, diskErr.Error()
		awaits = "its disk: " + e.Why
	}
	fx.state.Stuck.Set(awaits)
	fx.event(&e, 0)
	fx.state.Raise()
}

func (fx *effectRunner) setRosters(r protocol.PlaceRosters) {
	fx.cache.Held[r.Place] = r.Rosters
	fx.sender.SetRosters(r)
}

func (fx *effectRunner) setDepartures(d []protocol.Departure) { fx.cache.Departures = d }

func (fx *effectRunner) setFounders(l *record.FounderList) { fx.cache.Founders = *l }

func (fx *effectRunner) saveCache() { fx.cache.Schedule() }

func (fx *effectRunner) probe(addresses []string, answered func(string)) {
	fx.sender.Probe(addresses, answered)
}

func (fx *effectRunner) beforePublish(out *protocol.HostOutput) { fx.parts.BeforePublish.Call(out) }

func (fx *effectRunner) publish(v *view.ClusterView) { fx.viewPublisher.publish(v, fx.topMembers()) }

func (fx *effectRunner) afterInstall(out *protocol.HostOutput) { fx.parts.AfterInstall.Call(out) }

func (fx *effectRunner) event(e *protocol.Event, hash uint64) {
	fx.instruments.ObserveEvent(e)
	if fx.expected.isFailure(e) {
		fx.instruments.ObserveFailure()
	}
	fx.records.Event(e, hash)
	logEvent(fx.log, e, fx.state.Config.Interfaces, fx.expected)
}

// topMembers returns the members of the top level, or nil if this node is not one of them.
func (fx *effectRunner) topMembers() history.TopMembers {
	for _, at := range []rules.Place{rules.SeatAt(1), rules.LeaderAt(1)} {
		if len(fx.cache.Held[at]) == 0 {
			continue
		}
		var r rules.Register
		fx.plane.Snapshot(at, &r, nil, rules.Bitmap{})
		if r.State == rules.RegisterMember {
			return history.TopMembersIn(fx.cache.Held[at][0], r.Committed.Members)
		}
	}
	return nil
}

func (fx *effectRunner) reportSendError(err error) {
	if err != nil {
		fx.log.Warn().Err(err).Msg("failed to send frames")
	} else {
		fx.log.Info().Msg("sending frames works again")
	}
}

func (fx *effectRunner) publishSnapshot(s *snapshot.Host) {
	s.TrackStates(fx.state.Host(), snapshot.MomentOf(time.Now()))
	fx.state.SetHost(s)
	fx.parts.OnSnapshot.Call()
	fx.maintenance.CheckReturns()
	if s.Register.Valid(s.At) { // Without a valid lease, more urgent RPCs are pending.
		fx.prepareFailover(&s.Status)
	}
	if fx.state.Config.Size() <= history.SmallCluster {
		fx.records.FetchMemberTimes(fx.state.Installed())
	}
	fx.state.Raise()
}

func (fx *effectRunner) tick() {
	fx.refresh()
	fx.maintenance.Tick()
	fx.clockSync.Tick()
	fx.warnings.leave.retrySave()
	fx.warnings.host.tick()
	description := fx.plane.Describe()
	fx.warnings.logChanges(&description)
	fx.findingLog.tick(fx.log, fx.expected)
	fx.notifier.tick()
}
