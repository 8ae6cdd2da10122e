package vc

import (
	"strings"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/view/publish"
)

func (a *app) vcRecoverCommand() *cobra.Command {
	order := publish.VirtualOrder{Kind: "recover"}
	c := &cobra.Command{
		Use:   "recover [NODESET]",
		Short: "Get back the VMs that the cluster has forgotten",
		Long: `Get back the VMs that the cluster has forgotten, for example because its only head node was
reinstalled or restored from a snapshot. Guests that still run continue without a restart. NODESET
names VMs or whole virtual clusters, and defaults to all. It is safe to repeat the command.

If two hosts have the same VM, the newer disk wins, and then the running guest. The other host
stops its copy and retains its disk.`,
		Example: "  rollcall vc recover\n  rollcall vc recover db1 --host cn002",
		Args:    command.Arguments(0, 1),
		RunE: func(c *cobra.Command, args []string) error {
			order.Names = strings.Join(args, "")
			return a.sendVMRequest(c.Context(), order, "rollcall vc list shows the VMs")
		},
	}
	c.Flags().StringVar(&order.To, "host", "", "`NAME` of the host that wins if two hosts have equal claims to a VM")
	c.Flags().BoolVar(&order.Partial, "partial", false, "proceed although some hosts do not answer; repeat the command when they are back")
	command.CompleteFlag(c, "host", a.CompleteNodes())
	return c
}
