package hosting

import (
	"rollcall/cmd/internal/daemon/part"
	"rollcall/control/protocol"
	"rollcall/view/publish"
)

// PlugInto implements part.Part.
func (s *Hosting) PlugInto(r *part.Registry) {
	r.Services = append(r.Services, s.RunHostChecks)
	r.RPCs = append(r.RPCs, s.routes()...)
	r.VMHandlers = s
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

// SurveySize implements publish.SurveySizer for the lists of VMs and of retained disks.
func (s *Hosting) SurveySize(path string) int {
	switch in := s.Installed(); {
	case path == "/v1/virtual":
		return s.DaemonsAskedForVMs()
	case in == nil:
		return 0
	default:
		return min(len(s.Config.Virtual.Hosts), in.Len())
	}
}
