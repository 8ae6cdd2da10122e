package daemon

import (
	"context"
	"slices"
	"time"

	"rollcall/cmd/internal/daemon/api"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/health/diagnosis"
	"rollcall/cmd/internal/health/hostcheck"
	"rollcall/cmd/internal/vm/hosting"
	"rollcall/control/protocol"
	"rollcall/dataplane/plane"
	"rollcall/view/publish"
)

// This is the only file of the membership core that may import VMs or the search for sick nodes, as tests/tidy checks.
// Jobs have no code in the daemon, because they use only its API and the mapped view.

// plugParts adds the other parts to a daemon that is about to start.
func (d *daemon) plugParts() error {
	search, err := d.newDiagnosis()
	if err != nil {
		return err
	}
	d.parts.Plug(d.newHosting(d.api.Survey), search, newFindingsReporter(d.api))
	return nil
}

// plugIdleParts lets a daemon that cannot start yet answer requests about the other parts.
func plugIdleParts(s *api.Source) {
	s.Plug(hosting.New(s.Survey, func() bool { return false }, nil), newFindingsReporter(s))
}

// becomeWorkerOfPart does not return if a part has started this process as its worker.
func becomeWorkerOfPart() { hostcheck.BecomeWorker() }

// newHosting returns the daemon's part in running VMs.
func (d *daemon) newHosting(surveyor *survey.Survey) *hosting.Hosting {
	usesKernel := func() bool { return d.plane.Describe().Plane == "kernel" }
	h := hosting.New(surveyor, usesKernel, func(in protocol.HostInput) error { return d.loop.offer(input{HostInput: in}) })
	h.OnEvent = func(e *protocol.Event) {
		e.At = d.state.Now()
		d.event(e, 0)
	}
	h.UseSender(d.sender)
	h.Maintenance = func(host string) bool { return d.maintenance.Snapshot().Outages.Node(host, time.Now()) != nil }
	return h
}

func newFindingsReporter(s *api.Source) diagnosis.Reporter {
	return diagnosis.Reporter{State: s.State, HasValidView: s.HasValidView}
}

// newDiagnosis returns the service that searches for degraded nodes.
func (d *daemon) newDiagnosis() (*diagnosis.Service, error) {
	options, err := d.plan.options.WithDefaults()
	if err != nil {
		return nil, err
	}
	d.frameKeys.Store(options.Keys)
	return diagnosis.New(diagnosis.Options{
		State: d.state, Transport: diagnosis.Client{Sender: d.sender}, Clock: d.clock, Log: d.log,
		Plane:        func() plane.Options { return d.withCurrentValues(options) },
		Refresh:      func(ctx context.Context) error { return d.Order(ctx, publish.Order{}, protocol.HostInput{}) },
		Rails:        func() []plane.OnRail { return d.plane.Describe().Rails },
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
func (d *daemon) withCurrentValues(o plane.Options) plane.Options {
	o.Keys, o.Rails = d.frameKeys.Load(), slices.Clone(o.Rails)
	for i, rail := range d.plane.Describe().Rails {
		o.Rails[i].Interface, o.Rails[i].Address = rail.Interface, rail.At.UDP.Addr()
	}
	return o
}

func (d *daemon) isAnnounced(node string) bool {
	return d.maintenance.Snapshot().Covers(node, time.Now())
}
