package daemon

import (
	"context"
	"slices"
	"time"

	"rollcall/cmd/internal/daemon/diagnosis"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/view/publish"
)

// newDiagnosis returns the service that searches for degraded nodes.
func (d *daemon) newDiagnosis() (*diagnosis.Service, error) {
	options, err := d.plan.options.WithDefaults()
	if err != nil {
		return nil, err
	}
	d.frameKeys.Store(options.Keys)
	return diagnosis.New(diagnosis.Options{
		State: d.state, Transport: d.sender, Clock: d.clock, Log: d.log,
		Plane:        func() dataplane.Options { return d.withCurrentValues(options) },
		Refresh:      func(ctx context.Context) error { return d.Order(ctx, publish.Order{}, control.HostInput{}) },
		Rails:        func() []dataplane.OnRail { return d.plane.Describe().Rails },
		Accepted:     func() uint64 { return d.server.Connections() },
		IsUnreached:  func() bool { return d.warnings.inboundFailure(d.plan.cfg.GracePeriod) != "" },
		IsAnnounced:  d.isAnnounced,
		Acknowledged: func(id string) *publish.Expected { return d.maintenance.Snapshot().Findings.Node(id, time.Now()) },
		Report: func(findings []publish.Finding, omitted int, degraded []string) {
			d.reportFindings(findings, omitted)
			d.loop.demote(degraded)
		},
	}), nil
}

// withCurrentValues returns the data plane's options with the keys, interfaces and addresses that it uses now.
func (d *daemon) withCurrentValues(o dataplane.Options) dataplane.Options {
	o.Keys, o.Rails = d.frameKeys.Load(), slices.Clone(o.Rails)
	for i, rail := range d.plane.Describe().Rails {
		o.Rails[i].Interface, o.Rails[i].Address = rail.Interface, rail.At.UDP.Addr()
	}
	return o
}

// setFrameKeys replaces the keys of the data plane and of the probes.
func (d *daemon) setFrameKeys(ctx context.Context, keys *dataplane.Keys) error {
	err := d.loop.setKeys(ctx, keys)
	if err == nil {
		d.frameKeys.Store(keys)
	}
	return err
}

func (d *daemon) isAnnounced(node string) bool {
	announced, now := d.maintenance.Snapshot(), time.Now()
	return announced.Down.Node(node, now) != nil || announced.Outages.Node(node, now) != nil
}
