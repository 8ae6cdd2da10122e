package hosting

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/publish"
)

// hostOnlyOrders are the kinds of order with which hosts report on their VMs. Operators must not submit them.
var hostOnlyOrders = []virtual.OrderKind{
	virtual.OrderRelease, virtual.OrderFail, virtual.OrderRun, virtual.OrderAway, virtual.OrderBack, virtual.OrderMoved, virtual.OrderStay,
	virtual.OrderDisk, virtual.OrderFound, virtual.OrderStable, virtual.OrderYield, virtual.OrderAdopt,
}

// Provide validates an operator's command, submits it, and waits for the outcome.
func (s *Hosting) Provide(ctx context.Context, o publish.VirtualOrder) error {
	in := s.Installed()
	switch {
	case len(s.Config.Virtual.Hosts) == 0:
		return errNoVMs
	case in == nil:
		return snapshot.ErrNoView
	case s.GroupStatus().Role == "left":
		return errors.New("this node has left the cluster: run the command on a member")
	}
	if o.Kind == cancelKind && !o.DryRun {
		return s.cancelMigrations(ctx, o.Names)
	}
	if o.Kind == recoverKind {
		return s.recoverVMs(ctx, in.Cluster.Top, o)
	}
	order := virtual.Order{Kind: virtual.OrderKind(o.Kind), Names: o.Names, Count: o.Count, To: o.To}
	if slices.Contains(hostOnlyOrders, order.Kind) {
		return fmt.Errorf("%s is not an operator command", order.Kind)
	}
	if order.Kind == virtual.OrderRestore {
		return errors.New("a restore needs a retained disk: use rollcall vc disks restore")
	}
	if o.Spec != nil {
		spec := virtual.Spec(*o.Spec)
		for _, path := range []*string{&spec.Image, &spec.UserData, &spec.Kernel, &spec.Initrd} {
			*path = publish.ImagePath(s.Config.Virtual.Images, *path)
		}
		order.Spec = &spec
	}
	if order.Spec != nil || order.Kind == virtual.OrderScale {
		if err := s.prepareForNewVMs(ctx, in.Cluster.Top, &order); err != nil {
			return err
		}
	} else if order.Kind == virtual.OrderStart && hasForeignAddresses(s.Table(), s.Config.Virtual.Addresses) {
		order.Taken = s.hostAddresses(ctx, in.Cluster.Top)
	}
	unknown := ""
	movesAnywhere := order.Kind == virtual.OrderMove && order.To == ""
	skipsUnknown := []virtual.OrderKind{virtual.OrderStart, virtual.OrderStop, virtual.OrderMove, virtual.OrderDismiss}
	if slices.Contains(skipsUnknown, order.Kind) && !movesAnywhere {
		// Slurm passes all the VMs that it needs in one command, so an unknown name must not hold up the others.
		if known, others, err := s.Table().Known(order.Names); err == nil && known != "" {
			order.Names, unknown = known, others
		}
	}
	before := s.Table()
	if err := validateOrder(&s.Config.Virtual, s.Config.VirtualHost(), before, in.Cluster.Top, &order); err != nil {
		return err
	}
	if movesAnywhere {
		return s.moveAnywhere(ctx, in.Cluster.Top, order.Names, o.DryRun)
	}
	for _, spec := range neededFiles(before, &order) {
		if err := s.checkBootFilesOnHosts(ctx, in.Cluster.Top, &spec); err != nil {
			return err
		}
	}
	if o.DryRun {
		return nil
	}
	if err := ctx.Err(); err != nil { // The operator has seen a failure, so the command must not take effect now.
		return fmt.Errorf("the command was abandoned before it was submitted: %w", err)
	}
	if err := s.client.submit(ctx, &order); err != nil {
		if valid, _ := s.Lease(s.Installed().Cluster); !valid {
			return fmt.Errorf("this node has no valid view, so it cannot get commands confirmed: %w", err)
		}
		return err
	}
	if order.Kind == virtual.OrderDrain {
		s.retryDrains(ctx, before, order.Names)
	}
	if unknown != "" {
		return fmt.Errorf("%s VMs: no such VM or virtual cluster: %.200s; the command was applied to the others", order.Kind, unknown)
	}
	return nil
}

// prepareForNewVMs completes an order that may create VMs with a key, and with what the hosts know.
func (s *Hosting) prepareForNewVMs(ctx context.Context, top *view.Group, o *virtual.Order) error {
	var asked sync.WaitGroup // A host that does not answer must delay the command only once.
	asked.Go(func() { o.Taken = s.hostAddresses(ctx, top) })
	t := s.Table()
	if name, grows := clusterOf(o, t); grows {
		asked.Go(func() { o.To = s.unknownNamesakes(ctx, top, name) })
	}
	claims, _ := s.gatherClaims(ctx, top, t)
	asked.Wait()
	o.Key = string(key.Ring{key.Generate()}.Text())
	return protectForgotten(claims, t, s.Config.Virtual.Addresses, o)
}
