package vc

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

func (a *app) vcDrainCommand() *cobra.Command {
	return &cobra.Command{
		Use:        "drain HOSTS",
		SuggestFor: []string{"evacuate", "maintenance"},
		Short:      "Live-migrate all VMs away from hosts",
		Long: `Live-migrate all VMs from these hosts to other hosts, and show the progress until that is done. The
hosts get no new VMs until you run rollcall vc undrain.

If no other host accepts a VM, the VM keeps running where it is, and the command reports the
reasons. The drain then stays in effect, and tries again later or when you repeat the command.

Ctrl-C cancels the migrations, and undrains the hosts that this command drained. If --timeout
expires, only the command ends, and the drain continues.

` + migrationExitCodes,
		Example:           "  rollcall vc drain cn007",
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(a.CompleteNodes()),
		RunE:              func(c *cobra.Command, args []string) error { return a.drain(c.Context(), args[0]) },
	}
}

// drain migrates the VMs of the given hosts away, and returns once no movable VM is left.
func (a *app) drain(ctx context.Context, list string) error {
	hosts, err := hostlist.Expand(list)
	if err != nil {
		return err
	}
	w := &migrationWatch{
		app: a, retried: true,
		selects: func(_ *publish.VirtualCluster, m *publish.VirtualMachine) bool {
			return !m.Stopped && (slices.Contains(hosts, m.Host) || m.Moving && slices.Contains(hosts, m.Next))
		},
		isGoal: func(_, host string) bool { return !slices.Contains(hosts, host) },
	}
	before, err := w.begin(ctx)
	if err != nil {
		return err
	}
	if err := a.sendVMRequest(ctx, publish.VirtualOrder{Kind: "drain", Names: list}, "waiting for the VMs to migrate"); err != nil {
		return err
	}
	err = w.follow(ctx)
	if errors.Is(err, context.Canceled) {
		return errors.Join(a.cancelDrain(context.WithoutCancel(ctx), w, hosts, before.Drained), w.result(command.ErrInterrupted))
	}
	if len(w.namesWith(vmPending))+len(w.namesWith(vmStays)) > 0 {
		a.Note("the drain of %s continues in the background; run rollcall vc undrain %[1]s to end it", list)
	}
	return w.result(err)
}

// cancelDrain undoes an interrupted drain. The hosts in drainedBefore stay drained, because another operator or an
// earlier command may rely on that.
func (a *app) cancelDrain(ctx context.Context, w *migrationWatch, hosts, drainedBefore []string) error {
	var undrain, keep []string
	for _, host := range hosts {
		if slices.Contains(drainedBefore, host) {
			keep = append(keep, host)
		} else {
			undrain = append(undrain, host)
		}
	}
	if len(keep) > 0 {
		a.Note("the drain of %s began earlier and continues; run rollcall vc undrain %[1]s to end it", hostlist.Fold(keep))
	}
	if len(undrain) == 0 {
		return nil
	}
	list := hostlist.Fold(undrain)
	err := a.sendVMRequest(ctx, publish.VirtualOrder{Kind: "undrain", Names: list},
		"the drain of "+list+" is canceled, so VMs may be placed there again")
	if err != nil {
		return err
	}
	w.vms = slices.DeleteFunc(w.vms, func(v *watchedVM) bool { return v.verdict != vmLost && slices.Contains(keep, v.origin) })
	return w.cancel(ctx)
}

func (a *app) vcUndrainCommand() *cobra.Command {
	return &cobra.Command{
		Use:               "undrain HOSTS",
		Short:             "Allow drained hosts to run VMs again",
		Long:              "Allow drained hosts to run VMs again. VMs do not move back unless balance is set in [virtual].",
		Example:           "  rollcall vc undrain cn007",
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(a.CompleteNodes()),
		RunE: func(c *cobra.Command, args []string) error {
			return a.sendVMRequest(c.Context(), publish.VirtualOrder{Kind: "undrain", Names: args[0]},
				"rollcall vc room shows the available capacity")
		},
	}
}
