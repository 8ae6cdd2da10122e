package hosting

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control/protocol"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/publish"
)

// hostOnlyCommands are the kinds of command with which hosts report on their VMs. Operators must not submit them.
var hostOnlyCommands = []virtual.CommandKind{
	virtual.CommandRelease, virtual.CommandFail, virtual.CommandRun, virtual.CommandAway, virtual.CommandBack,
	virtual.CommandMoved, virtual.CommandStay,
	virtual.CommandDisk, virtual.CommandFound, virtual.CommandStable, virtual.CommandYield, virtual.CommandAdopt,
}

// Provide validates an operator's command, submits it, and waits for the outcome.
func (s *Hosting) Provide(ctx context.Context, o publish.VirtualOrder) error {
	in := s.Installed()
	switch {
	case len(s.Config.Virtual.Hosts) == 0:
		return errNoVMs
	case in == nil:
		return snapshot.ErrNoView
	case s.GroupStatus().Role == protocol.RoleLeft:
		return errors.New("this node has left the cluster: run the command on a member")
	}
	if o.Kind == cancelKind && !o.DryRun {
		return s.cancelMigrations(ctx, o.Names)
	}
	if o.Kind == recoverKind {
		return s.recoverVMs(ctx, in.Cluster.Top, o)
	}
	command := virtual.Command{Kind: virtual.CommandKind(o.Kind), Names: o.Names, Count: o.Count, To: o.To}
	if slices.Contains(hostOnlyCommands, command.Kind) {
		return fmt.Errorf("%s is not an operator command", command.Kind)
	}
	if command.Kind == virtual.CommandRestore {
		return errors.New("a restore needs a retained disk: use rollcall vc disks restore")
	}
	if o.Spec != nil {
		spec := virtual.Spec(*o.Spec)
		for _, path := range []*string{&spec.Image, &spec.UserData, &spec.Kernel, &spec.Initrd} {
			*path = publish.ImagePath(s.Config.Virtual.Images, *path)
		}
		command.Spec = &spec
	}
	if command.Spec != nil || command.Kind == virtual.CommandScale {
		if err := s.prepareForNewVMs(ctx, in.Cluster.Top, &command); err != nil {
			return err
		}
	} else if command.Kind == virtual.CommandStart && hasForeignAddresses(s.Table(), s.Config.Virtual.Addresses) {
		command.Taken = s.hostAddresses(ctx, in.Cluster.Top)
	}
	unknown := ""
	movesAnywhere := command.Kind == virtual.CommandMove && command.To == ""
	skipsUnknown := []virtual.CommandKind{virtual.CommandStart, virtual.CommandStop, virtual.CommandMove, virtual.CommandDismiss}
	if slices.Contains(skipsUnknown, command.Kind) && !movesAnywhere {
		// Slurm passes all the VMs that it needs in one command, so an unknown name must not hold up the others.
		if known, others, err := s.Table().Known(command.Names); err == nil && known != "" {
			command.Names, unknown = known, others
		}
	}
	before := s.Table()
	if err := validateCommand(&s.Config.Virtual, s.Config.VirtualHost(), before, in.Cluster.Top, &command); err != nil {
		return err
	}
	if movesAnywhere {
		return s.moveAnywhere(ctx, in.Cluster.Top, command.Names, o.DryRun)
	}
	for _, spec := range neededFiles(before, &command) {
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
	if err := s.client.submit(ctx, &command); err != nil {
		if valid, _ := s.Lease(s.Installed().Cluster); !valid {
			return fmt.Errorf("this node has no valid view, so it cannot get commands confirmed: %w", err)
		}
		return err
	}
	if command.Kind == virtual.CommandDrain {
		s.retryDrains(ctx, before, command.Names)
	}
	if unknown != "" {
		return fmt.Errorf("%s VMs: no such VM or virtual cluster: %.200s; the command was applied to the others", command.Kind, unknown)
	}
	return nil
}

// prepareForNewVMs completes a command that may create VMs with a key, and with what the hosts know.
func (s *Hosting) prepareForNewVMs(ctx context.Context, top *view.Group, o *virtual.Command) error {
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
