package hosting

import (
	"time"

	"rollcall/cmd/internal/daemon/part"
	"rollcall/control/protocol"
	"rollcall/view/publish"
)

// Part plugs VMs into rollcalld.
type Part struct{}

// Plug implements part.Part.
func (Part) Plug(r *part.Registry, core *part.Core) error {
	usesKernel := func() bool { return core.Daemon.DescribePlane().Plane == "kernel" }
	s := New(core.Survey, usesKernel, core.Daemon.Offer)
	s.OnEvent = core.Daemon.RecordEvent
	s.UseSender(core.Sender)
	s.Maintenance = func(host string) bool { return core.Maintenance.Snapshot().Outages.Node(host, time.Now()) != nil }
	s.PlugInto(r)
	return nil
}

// PlugWaiting implements part.Part.
func (Part) PlugWaiting(r *part.Registry, state part.State, refusal error) {
	s := New(state.Survey, func() bool { return false }, nil)
	s.refusal = refusal
	s.PlugInto(r)
}

// PlugInto adds the services, routes and callbacks of s to r.
func (s *Hosting) PlugInto(r *part.Registry) {
	r.Services = append(r.Services, s.RunHostChecks)
	r.RPCs = append(r.RPCs, s.routes()...)
	r.API = append(r.API, s.apiRoutes()...)
	r.OnStatus = append(r.OnStatus, s.addStatus)
	r.OnStats = append(r.OnStats, func(d *publish.StatsDocument) { d.MachineFrames = s.FrameCounts() })
	r.OnScrape = append(r.OnScrape, s.emitMetrics)
	r.BeforePublish = append(r.BeforePublish, s.beforePublish)
	r.AfterInstall = append(r.AfterInstall, s.afterInstall)
}

func (s *Hosting) addStatus(d *publish.StatusDocument) {
	d.Amiss, d.VMsLostData, d.VMsOffline = s.Problems(), s.LostData(), s.Offline()
	d.StorageProblem, _ = s.StorageProblem()
	d.VMsForgotten = s.Forgotten()
	d.VMDProblem = s.VMDProblem()
}

// beforePublish stores the table of a step, because a reader of the view assumes that the current table belongs to it.
func (s *Hosting) beforePublish(out *protocol.HostOutput) {
	if out.Virtual != nil {
		s.SetTable(out.Virtual)
	}
	if out.View != nil {
		s.BeforeView(out.View)
	}
}

func (s *Hosting) afterInstall(out *protocol.HostOutput) {
	if len(out.Outcomes) > 0 {
		s.CompleteOrders(out.Outcomes)
	}
}
