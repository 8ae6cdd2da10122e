package daemon

import (
	"time"

	"rollcall/cmd/internal/daemon/api"
	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/vms"
	"rollcall/cmd/internal/garbage"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/dataplane"
	"rollcall/view"
)

// performer carries out the loop's effects.
type performer struct {
	views
	keeper   *statedir.CacheWriter
	plane    dataplane.Plane
	sender   *rpc.Sender
	hosting  *vms.Hosting
	expected *maintenance.Store
	warnings *troubles
	measured *api.Instruments
}

func (p *performer) record(r *control.InstanceRecord) error {
	return statedir.OpenFounder(p.board.Config, r)
}

func (p *performer) unwritten(trouble error) {
	e, awaits := control.Event{Kind: control.EventDiskBack, At: p.board.Now()}, ""
	if trouble != nil {
		e.Kind, e.Why = control.EventDiskLost, trouble.Error()
		awaits = "its disk: " + e.Why
	}
	p.board.Stuck.Set(awaits)
	p.event(&e, 0)
	p.board.Raise()
}

func (p *performer) hold(r control.PlaceRosters) {
	p.keeper.Held[r.Place] = r.Rosters
	p.sender.SetRosters(r)
}

func (p *performer) depart(d []control.Departure) { p.keeper.Departures = d }

func (p *performer) remember() { p.keeper.Schedule() }

func (p *performer) message(l control.Envelope) { p.sender.Send(l) }

func (p *performer) knock(addresses []string, answered func(string)) {
	p.sender.Probe(addresses, answered)
}

func (p *performer) publish(v *view.ClusterView) { p.views.publish(v, p.above()) }

func (p *performer) install(v *view.ClusterView) {
	p.views.install(v)
	garbage.CollectAhead()
}

func (p *performer) provide(t *virtual.Table) { p.hosting.Know(t) }

func (p *performer) ordered(outcomes []control.VirtualOutcome) { p.hosting.Ordered(outcomes) }

func (p *performer) event(e *control.Event, hash uint64) {
	p.measured.ObserveEvent(e)
	p.records.Event(e, hash)
	logEvent(p.log, e, p.board.Config.Interfaces)
}

// above are those who have places above the groups, where this node has one.
func (p *performer) above() history.TopMembers {
	for _, at := range []control.Place{control.SeatAt(1), control.LeaderAt(1)} {
		if len(p.keeper.Held[at]) == 0 {
			continue
		}
		var r control.Register
		p.plane.Snapshot(at, &r, nil, control.Bitmap{})
		if r.State == control.RegisterMember {
			return history.TopMembersIn(p.keeper.Held[at][0], r.Committed.Members)
		}
	}
	return nil
}

func (p *performer) troubled(err error) {
	if err != nil {
		p.log.Warn().Err(err).Msg("frames cannot be sent")
	} else {
		p.log.Info().Msg("frames can be sent again")
	}
}

func (p *performer) look(s *snapshot.Host) {
	s.TrackStates(p.board.Host(), snapshot.MomentOf(time.Now()))
	p.board.SetHost(s)
	if s.Register.Valid(s.At) { // else there are calls that cannot wait
		p.sender.KeepConnections(s.Status.RPC, s.Status.Callees)
	}
	if p.board.Config.Size() <= history.SmallCluster {
		p.records.FetchMemberTimes(p.board.Installed())
	}
	p.board.Raise()
}

func (p *performer) tick() {
	p.refresh()
	p.expected.Tick()
	p.warnings.stayed.pass()
	p.warnings.receiving.look()
	about := p.plane.Describe()
	p.warnings.tell(&about)
	p.notifier.tick()
	garbage.CollectAhead()
}
