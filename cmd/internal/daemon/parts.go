package daemon

import (
	"context"
	"slices"

	"rollcall/cmd/internal/daemon/part"
	"rollcall/control/protocol"
	"rollcall/dataplane/plane"
	"rollcall/view/publish"
)

// plugParts adds the parts to a daemon that is about to start.
func (d *daemon) plugParts() error {
	options, err := d.plan.options.WithDefaults()
	if err != nil {
		return err
	}
	d.frameKeys.Store(options.Keys)
	core := &part.Core{
		State: d.api.PartState(), Daemon: partAccess{d, options}, Log: d.log, Sender: d.sender, Clock: d.clock, Maintenance: d.maintenance,
	}
	for _, p := range d.plan.args.parts {
		if err := p.Plug(d.parts, core); err != nil {
			return err
		}
	}
	return nil
}

// partAccess implements part.Daemon, which describes its methods.
type partAccess struct {
	d       *daemon
	options plane.Options // options holds the data plane's options at the daemon's start.
}

func (a partAccess) Offer(in protocol.HostInput) error { return a.d.loop.offer(input{HostInput: in}) }

func (a partAccess) Refresh(ctx context.Context) error {
	return a.d.Submit(ctx, publish.Order{}, protocol.HostInput{})
}

func (a partAccess) RecordEvent(e *protocol.Event) {
	e.At = a.d.state.Now()
	a.d.event(e, 0)
}

func (a partAccess) ReportFindings(findings []publish.Finding, omitted int, degraded []string) {
	a.d.reportFindings(findings, omitted)
	a.d.loop.demote(degraded)
}

func (a partAccess) DescribePlane() plane.Description { return a.d.plane.Describe() }

func (a partAccess) PlaneOptions() plane.Options {
	o := a.options
	o.Keys = a.d.frameKeys.Load()
	o.Rails = slices.Clone(o.Rails)
	for i, rail := range a.d.plane.Describe().Rails {
		o.Rails[i].Interface, o.Rails[i].Address = rail.Interface, rail.At.UDP.Addr()
	}
	return o
}

func (a partAccess) Connections() uint64 { return a.d.server.Connections() }

func (a partAccess) IsUnreached() bool {
	return a.d.warnings.inboundFailure(a.d.plan.cfg.GracePeriod) != ""
}
