package diagnosis

import (
	"time"

	"rollcall/cmd/internal/daemon/part"
	"rollcall/dataplane/plane"
	"rollcall/view/publish"
)

// Part plugs the search for sick nodes into rollcalld. The main package must also call hostcheck.BecomeWorker.
type Part struct{}

// Plug implements part.Part.
func (Part) Plug(r *part.Registry, core *part.Core) error {
	New(Options{
		State: core.Survey.State, Transport: Client{Sender: core.Sender}, Clock: core.Clock, Log: core.Log,
		Plane:        core.Daemon.PlaneOptions,
		Rails:        func() []plane.OnRail { return core.Daemon.DescribePlane().Rails },
		Accepted:     core.Daemon.Connections,
		IsUnreached:  core.Daemon.IsUnreached,
		Refresh:      core.Daemon.Refresh,
		IsAnnounced:  func(node string) bool { return core.Maintenance.Snapshot().Covers(node, time.Now()) },
		Acknowledged: func(id string) *publish.Expected { return core.Maintenance.Snapshot().Findings.Node(id, time.Now()) },
		Report:       core.Daemon.ReportFindings,
	}).plugInto(r)
	NewReporter(core.State).PlugInto(r)
	return nil
}

// PlugWaiting implements part.Part.
func (Part) PlugWaiting(r *part.Registry, state part.State, _ error) { NewReporter(state).PlugInto(r) }

func (s *Service) plugInto(r *part.Registry) {
	r.Services = append(r.Services, s.Run)
	r.RPCs = append(r.RPCs, routes(s.Deliver, s.Targets)...)
	r.OnStatus = append(r.OnStatus, func(d *publish.StatusDocument) { d.Checks = s.checker.Results() })
	r.OnSnapshot = append(r.OnSnapshot, s.Notice)
	r.OnAnnouncement = append(r.OnAnnouncement, s.NoticeAcknowledgments)
}
