package jobcli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/job/loss"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// Jobs adds the rule by which jobs give a node up to the commands for membership. It implements cli.Jobs.
type Jobs struct{ *command.App }

// WaitLost waits until all of the nodes are lost. If anyNode is true, one is enough, and it prints the lost nodes.
func (a Jobs) WaitLost(ctx context.Context, nodes []string, anyNode bool) error {
	ctx, cancel := a.WithOptionalTimeout(ctx)
	defer cancel()
	var lost []string
	w, err := loss.NewWatch(ctx, a.Socket, nodes)
	if err == nil {
		lost, err = w.Wait(ctx, !anyNode)
	}
	switch {
	case w != nil && errors.Is(err, context.DeadlineExceeded):
		others := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return slices.Contains(lost, node) })
		return fmt.Errorf("wait for lost: %w after %v: %s not lost", publish.ErrTimeout, a.Timeout, hostlist.Fold(others))
	case err != nil:
		return fmt.Errorf("wait for lost: %w", err)
	case anyNode:
		_, err = fmt.Fprintln(a.Stdout, hostlist.Fold(lost))
	}
	return err
}

// reportLossCommand returns the command that the libraries for Go and C start. It is not meant for users.
func (a *app) reportLossCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "report-loss NODESET",
		Short:   "Report a lost node to the program that has started this command",
		Long:    "Report a lost node to the libraries for Go and C. Scripts use rollcall wait instead.",
		Example: "  rollcall report-loss 'cn[001-064]'",
		Hidden:  true,
		Args:    command.Exactly(1),
		Run: func(_ *cobra.Command, args []string) {
			loss.Report(a.Socket, args[0], a.Stdin, a.Stdout)
		},
	}
}
