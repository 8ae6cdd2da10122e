package vc

import (
	"context"
	"slices"

	"rollcall/cmd/internal/cli/command"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// VMs adds VMs to the commands for membership. It implements cli.VMs.
type VMs struct{ app *app }

// NewVMs returns the VMs for one invocation of rollcall.
func NewVMs(shared *command.App) *VMs { return &VMs{app: &app{App: shared}} }

// DrainSelf migrates this host's VMs away. It then undrains the host, so that the host can run VMs again after it
// rejoins.
func (v *VMs) DrainSelf(ctx context.Context) error {
	s, err := v.app.Client().Status(ctx)
	if err != nil {
		return err
	}
	if err := v.app.drain(ctx, s.Node); err != nil {
		return err
	}
	return v.app.sendVMRequest(ctx, publish.VirtualOrder{Kind: "undrain", Names: s.Node}, "leaving")
}

// DrainHostsAmong drains those of the given nodes that are VM hosts.
func (v *VMs) DrainHostsAmong(ctx context.Context, nodes []string) error {
	d, err := v.app.virtual(ctx)
	if err != nil {
		return err
	}
	var hosts []string
	for i := range d.Hosts {
		if slices.Contains(nodes, d.Hosts[i].Name) {
			hosts = append(hosts, d.Hosts[i].Name)
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	if err := v.app.drain(ctx, hostlist.Fold(hosts)); err != nil {
		return err
	}
	v.app.Note("the VMs have moved; run rollcall vc undrain %s to allow VMs there again", hostlist.Fold(hosts))
	return nil
}

// WarnAboutVMs lists the VMs, if any, that run on nodes that are about to go down.
func (v *VMs) WarnAboutVMs(ctx context.Context, nodes []string) {
	ctx, cancel := v.app.WithTimeout(ctx)
	defer cancel()
	d, err := v.app.Client().Virtual(ctx)
	if err != nil { // The cluster has no VMs.
		return
	}
	var names, on []string
	for i := range d.Clusters {
		for _, m := range d.Clusters[i].Machines {
			if slices.Contains(nodes, m.Host) && !m.Stopped {
				names, on = append(names, m.Name), append(on, m.Host)
			}
		}
	}
	if len(names) > 0 {
		v.app.Note("%s runs %s; use --drain to live-migrate VMs first", hostlist.Fold(on), hostlist.Fold(names))
	}
}

// WarnAboutDrainedHosts lists those of the given nodes that are still drained although their downtime is over.
func (v *VMs) WarnAboutDrainedHosts(ctx context.Context, nodes []string) {
	ctx, cancel := v.app.WithTimeout(ctx)
	defer cancel()
	d, err := v.app.Client().Virtual(ctx)
	if err != nil {
		return
	}
	drained := slices.DeleteFunc(d.Drained, func(host string) bool { return !slices.Contains(nodes, host) })
	if len(drained) > 0 {
		v.app.Note("%s: still drained; run rollcall vc undrain to allow VMs there again", hostlist.Fold(drained))
	}
}

// Show prints the details of a VM. It returns false if the daemon knows no VM of that name.
func (v *VMs) Show(ctx context.Context, name string) (isVM bool, _ error) {
	d, err := v.app.Client().Virtual(ctx)
	if err != nil { // The cluster has no VMs.
		return false, nil
	}
	c, m := findVM(d, name)
	if m == nil {
		return false, nil
	}
	return true, v.app.printVM(c, m)
}
