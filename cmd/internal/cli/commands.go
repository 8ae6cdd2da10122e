package cli

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
)

// VMs adds VMs to the commands for membership. Package vc implements it.
type VMs interface {
	// DrainSelf migrates the VMs of this host away, before the host leaves.
	DrainSelf(ctx context.Context) error
	// DrainHostsAmong drains those of the nodes that are VM hosts.
	DrainHostsAmong(ctx context.Context, nodes []string) error
	// WarnAboutVMs lists the VMs that run on the nodes.
	WarnAboutVMs(ctx context.Context, nodes []string)
	// WarnAboutDrainedHosts lists those of the nodes that are drained.
	WarnAboutDrainedHosts(ctx context.Context, nodes []string)
	// Show prints the details of a VM. It returns false if no VM has that name.
	Show(ctx context.Context, name string) (isVM bool, _ error)
}

// Jobs adds the rule by which jobs give a node up. Package jobcli implements it.
type Jobs interface {
	// WaitLost carries out rollcall wait for the state lost.
	WaitLost(ctx context.Context, nodes []string, anyNode bool) error
}

// app is one invocation of a command of this package.
type app struct {
	*command.App
	vms  VMs
	jobs Jobs
}

// Commands returns the commands for membership.
func Commands(shared *command.App, vms VMs, jobs Jobs) []*cobra.Command {
	a := &app{App: shared, vms: vms, jobs: jobs}
	return slices.Concat(
		command.InGroup(command.GroupInspect,
			a.viewCommand(), a.watchCommand(), a.statusCommand(), a.nodeCommand(), a.whyCommand(), a.groupCommand(), a.treeCommand(),
			a.diffCommand(), a.verifyCommand(), a.eventsCommand(), a.statsCommand(), a.waitCommand(), a.checkCommand()),
		command.InGroup(command.GroupChange,
			a.leaveCommand(), a.joinCommand(), a.expectCommand(), a.readmitCommand(), a.shutdownCommand(), a.foundCommand(), a.recoverCommand()),
		command.InGroup(command.GroupSetUp, a.detachCommand()),
		[]*cobra.Command{a.versionCommand()},
	)
}
