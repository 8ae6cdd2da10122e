package vc

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// migrationExitCodes ends the help of the commands that migrate VMs.
const migrationExitCodes = `Exit codes: 0 all guests have moved and kept running, 1 error or a guest stays on its host,
3 daemon unreachable, 4 timeout, 5 a guest was restarted, stopped or deleted on the way.`

func (a *app) vcMoveCommand() *cobra.Command {
	cancel := false
	c := &cobra.Command{
		Use:        "move NODESET [HOST]",
		SuggestFor: []string{"migrate"},
		Short:      "Live-migrate VMs to another host",
		Long: `Live-migrate VMs to HOST, and show the progress until they have arrived. The VMs must have shared
disks or no disks. HOST must have the same CPU model, and all CPU features that the guests see.

Ctrl-C and --timeout cancel the migrations that are not complete, and those guests keep running on
their old hosts. --cancel does the same for migrations that this command did not start.

Without HOST, the cluster chooses the hosts. VMs that wait for a lost host then restart elsewhere
immediately, provided that they have shared disks or none. The command never costs a VM its disk.

` + migrationExitCodes,
		Example:           "  rollcall vc move mpi3 cn007\n  rollcall vc move mpi3\n  rollcall vc move --cancel mpi3",
		Args:              command.Arguments(1, 2),
		ValidArgsFunction: command.Positional(a.completeVMs, a.CompleteNodes()),
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case cancel && len(args) == 2:
				return errors.New("--cancel takes only the names of VMs; remove the host")
			case cancel:
				return a.cancelMove(c.Context(), args[0])
			case len(args) == 1:
				return a.move(c.Context(), args[0], "")
			}
			return a.move(c.Context(), args[0], args[1])
		},
	}
	c.Flags().BoolVar(&cancel, "cancel", false, "cancel the running migrations of the VMs")
	return c
}

// move live-migrates the VMs in a hostlist to a host, or to any hosts if to is empty. It cancels the migrations if it
// is interrupted or times out.
func (a *app) move(ctx context.Context, list, to string) error {
	names, err := hostlist.Expand(list)
	if err != nil {
		return err
	}
	w := &migrationWatch{app: a, selects: namedIn(names), isGoal: func(_, host string) bool { return host == to }, destination: to}
	if to == "" { // A VM without a host only stops waiting, so it has no migration to watch.
		isNamed := w.selects
		w.selects = func(c *publish.VirtualCluster, m *publish.VirtualMachine) bool { return m.Host != "" && isNamed(c, m) }
		w.isGoal = func(origin, host string) bool { return host != origin }
	}
	if _, err := w.begin(ctx); err != nil {
		return err
	}
	if to == "" && len(w.vms) == 0 {
		return a.sendVMRequest(ctx, publish.VirtualOrder{Kind: "move", Names: list}, "rollcall vc list shows what is running")
	}
	if err := a.sendVMRequest(ctx, publish.VirtualOrder{Kind: "move", Names: list, To: to}, "waiting for the migration to finish"); err != nil {
		return err
	}
	switch err = w.follow(ctx); {
	case errors.Is(err, context.Canceled):
		err = command.ErrInterrupted
	case !errors.Is(err, publish.ErrTimeout):
		return w.result(err)
	}
	if failed := w.cancel(context.WithoutCancel(ctx)); failed != nil {
		return w.result(errors.Join(err, failed))
	}
	if len(w.namesWith(vmArrived)) == len(w.vms) {
		return nil // The migrations finished before they could be canceled.
	}
	return w.result(err)
}

// cancelMove cancels the running migrations of the VMs in a hostlist.
func (a *app) cancelMove(ctx context.Context, list string) error {
	names, err := hostlist.Expand(list)
	if err != nil {
		return err
	}
	if unknown := a.unknownVMs(ctx, list); len(unknown) > 0 {
		return fmt.Errorf("cancel migrations: no such VM or virtual cluster: %.200s", hostlist.Fold(unknown))
	}
	named := namedIn(names)
	w := &migrationWatch{
		app:     a,
		selects: func(c *publish.VirtualCluster, m *publish.VirtualMachine) bool { return m.Moving && named(c, m) },
		isGoal:  func(origin, host string) bool { return host == origin },
	}
	d, err := w.begin(ctx)
	if err != nil {
		return err
	}
	if len(w.vms) == 0 {
		a.Note("no migration of %s is running", list)
		return nil
	}
	if i := slices.IndexFunc(w.vms, func(v *watchedVM) bool { return slices.Contains(d.Drained, v.origin) }); i >= 0 {
		a.Note("%s is drained, so it will try again; run rollcall vc undrain %[1]s to prevent that", w.vms[i].origin)
	}
	return w.result(w.cancel(ctx))
}

// namedIn returns a function that reports whether names contains a VM or its whole cluster.
func namedIn(names []string) func(*publish.VirtualCluster, *publish.VirtualMachine) bool {
	return func(c *publish.VirtualCluster, m *publish.VirtualMachine) bool {
		return slices.Contains(names, m.Name) || slices.Contains(names, c.Name)
	}
}
