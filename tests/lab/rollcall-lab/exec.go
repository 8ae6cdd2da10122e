package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"rollcall/tests/lab/cluster"
)

// exitStatus is an error that makes rollcall-lab exit with the given status, without a message.
type exitStatus int

func (s exitStatus) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// arguments returns the arguments for the root command. If the program was started through the link named ssh that
// exec installs, they select the ssh subcommand.
func arguments(argv []string) []string {
	if filepath.Base(argv[0]) == "ssh" {
		return append([]string{"ssh"}, argv[1:]...)
	}
	return argv[1:]
}

func execCommand() *cobra.Command {
	var lab string
	c := &cobra.Command{
		Use:   "exec NODE -- COMMAND [ARGUMENT …]",
		Short: "Run a command on a node",
		Long: `Run a command on a node. The command sees the node's network devices, host name and boot ID, and
resolves the names of the other nodes. The node's daemon is at the default socket, which
ROLLCALL_SOCKET also names, and ROLLCALL_CONFIG names its configuration. TMPDIR is a directory of
the node, and all other files are shared with this host.

The command replaces rollcall-lab, so it keeps the standard streams, receives signals and sets the
exit code. "kill" and "down" end the command and all its descendants.

On a node, "ssh NODE COMMAND" runs a command on another node of the lab, so mpirun and mpiexec work
without further options. Like the real ssh, it does not notice when the other node crashes. It
ignores all options, and only root can use it. Unlike with the real ssh, the remote command is a
descendant of the caller, so a program that kills its descendants reaches it even on a cut link.`,
		Example: "  rollcall-lab exec n03 -- bin/rollcall status\n  rollcall-lab exec n01 -- mpiexec -hosts n01,n02,n03 hostname",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			if !c.Flags().Changed("name") {
				lab = cmp.Or(os.Getenv(cluster.LabVariable), lab)
			}
			return withNode(lab, args[0], func(k *cluster.Cluster, node string) error {
				self, err := os.Executable()
				if err != nil {
					return fmt.Errorf("find the path of rollcall-lab: %w", err)
				}
				if err := k.InstallSSH(self); err != nil {
					return err
				}
				signal.Reset() // Signals that were ignored when this process started stay ignored.
				return k.Exec(node, args[1:])
			})
		},
	}
	nameFlag(c.Flags(), &lab, "lab")
	return c
}

// sshCommand returns the command that stands in for ssh on a node.
func sshCommand() *cobra.Command {
	return &cobra.Command{
		Use:                "ssh NODE COMMAND …",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(c *cobra.Command, args []string) error {
			lab := os.Getenv(cluster.LabVariable)
			if args = skipSSHOptions(args); len(args) < 2 || lab == "" {
				return errors.New(`the lab's ssh needs a node and a command, and works only within "rollcall-lab exec"`)
			}
			return withNode(lab, args[0], func(k *cluster.Cluster, node string) error {
				status, err := k.RemoteShell(c.Context(), node, strings.Join(args[1:], " "))
				if err != nil || status == 0 {
					return err
				}
				return exitStatus(status)
			})
		},
	}
}

// skipSSHOptions returns the arguments of ssh from the host name on.
func skipSSHOptions(args []string) []string {
	const withValue = "BbcDEeFIiJLlmOoPpQRSWw"
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		if len(args) > 1 && strings.IndexAny(args[0], withValue) == len(args[0])-1 {
			args = args[1:]
		}
		args = args[1:]
	}
	return args
}

// withNode is like withNodes, for commands that need exactly one node.
func withNode(lab, arg string, do func(*cluster.Cluster, string) error) error {
	return withNodes(lab, []string{arg}, func(k *cluster.Cluster, names []string) error {
		if len(names) != 1 {
			return fmt.Errorf("%s names %d nodes; name exactly one", arg, len(names))
		}
		return do(k, names[0])
	})
}
