package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/control/protocol"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

func (a *app) leaveCommand() *cobra.Command {
	var untilStart, drain bool
	c := &cobra.Command{
		Use:   "leave",
		Short: "Take this node out of the cluster",
		Long: `Remove this node from the cluster gracefully, and return once it is out. If the node leads, it
first transfers leadership. Other nodes show it as left instead of gone. The daemon keeps running.
The node stays out until you run rollcall join, even if the daemon or the host restarts. On a head
node whose departure costs the quorum, the command prints a warning and continues.

The exit code is 4 if the node is not out within the timeout (default 30s). It then continues to
leave in the background.

While the host is shutting down or rebooting, --until-start is implied if systemd confirms that
state within a second. Otherwise the node stays out after the reboot, so scripts that run during a
shutdown should pass the flag.

The host's VMs restart elsewhere after the grace period, except those with local disks.
With --drain they are live-migrated first, and the node stays if one of them cannot be moved.`,
		Example: "  rollcall leave\n  rollcall leave --drain\n  rollcall leave --until-start && systemctl stop rollcalld",
		Args:    command.Exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			untilStart = untilStart || hostIsShuttingDown(c.Context())
			if drain {
				if err := a.vms.DrainSelf(c.Context()); err != nil {
					return fmt.Errorf("this node has not left: %w", err)
				}
			}
			a.warnBeforeLeaving(c.Context(), !drain && !untilStart)
			return a.leave(c.Context(), untilStart)
		},
	}
	c.Flags().BoolVar(&drain, "drain", false, "live-migrate this host's VMs to other hosts first")
	c.Flags().BoolVar(&untilStart, "until-start", false, "rejoin when the daemon next starts, unless the node has also left without this flag")
	return c
}

// warnBeforeLeaving says if the cluster loses its quorum without this node, and can list the VMs that run here.
func (a *app) warnBeforeLeaving(ctx context.Context, listVMs bool) {
	brief, cancel := context.WithTimeout(ctx, time.Second) // A host that shuts down has little time to leave.
	defer cancel()
	s, err := a.Client().Status(brief)
	if err != nil { // If the daemon is unreachable, the leave request reports that.
		return
	}
	if s.LeaveWarning != "" {
		a.Note("%s", s.LeaveWarning)
	}
	if listVMs {
		a.vms.WarnAboutVMs(ctx, []string{s.Node})
	}
}

// hostIsShuttingDown reports whether systemd is shutting down or rebooting this host. A node that leaves at that time
// should rejoin after the next boot.
func hostIsShuttingDown(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	// systemctl exits with an error in every state except "running".
	state, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output()
	return strings.TrimSpace(string(state)) == "stopping"
}

func (a *app) leave(ctx context.Context, untilStart bool) error {
	within := cmp.Or(a.Timeout, command.RequestTimeout)
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	daemon := a.Client()
	err := daemon.Do(ctx, publish.Order{Verb: publish.Leave, UntilStart: untilStart})
	if err != nil && !isUnsaved(err) {
		return err
	}
	if untilStart { // Do not wait for a daemon that restarts from now on, because it would rejoin.
		daemon = publish.NewClient(a.Socket)
	}
	waitErr := awaitLeft(ctx, daemon, within)
	if err != nil && waitErr != nil {
		// If it were wrapped, waitErr would decide the message and the exit code.
		return fmt.Errorf("%w; %s", err, waitErr.Error())
	}
	return cmp.Or(err, waitErr)
}

// isUnsaved reports whether the daemon has carried out a command but failed to store it.
func isUnsaved(err error) bool {
	failed, ok := errors.AsType[*publish.APIError](err)
	return ok && failed.Status == http.StatusInsufficientStorage
}

// awaitLeft waits until the node is out of the cluster. within is the timeout of ctx, for the error message.
func awaitLeft(ctx context.Context, daemon *publish.Client, within time.Duration) error {
	for _, err := range daemon.Watch(ctx) { // Watch yields after each change.
		if errors.Is(err, publish.ErrTimeout) {
			return fmt.Errorf("leave: %w after %v; the node is still leaving, and rollcall status shows what it is waiting for",
				publish.ErrTimeout, within)
		}
		if err != nil {
			return err
		}
		if s, err := daemon.Status(ctx); err == nil && protocol.Role(s.Role) == protocol.RoleLeft {
			return nil
		}
	}
	return nil
}

func (a *app) joinCommand() *cobra.Command {
	return a.SimpleCommand(publish.Join, &cobra.Command{
		Use:   "join",
		Short: "Rejoin the cluster after rollcall leave",
		Long: "Make this node rejoin the cluster after rollcall leave or rollcall shutdown. A node that was\n" +
			"removed because it failed rejoins automatically.",
		Example: "  rollcall join && rollcall wait $(hostname -s) alive -t 10s",
	}, "joining; rollcall status shows when this node is a member")
}

func (a *app) shutdownCommand() *cobra.Command {
	var confirmed string
	c := &cobra.Command{
		Use:   "shutdown",
		Short: "Shut down the cluster on every node",
		Long: `Gracefully end the current instance of the cluster on every node. An instance lasts from bootstrap
to shutdown. Once a quorum has left it, the founders record that it has ended, so they can
bootstrap the next one without waiting for its members.

The daemons keep running. To start the next instance, run rollcall join on every node or restart
the daemons.

If this node has no valid view, you must confirm by typing the cluster's name. The instance then
ends without a quorum. Warning: first make sure that the missing nodes are really down. If they are
only cut off, they continue beside the next instance. See docs/troubleshoot.md.`,
		Example: "  rollcall shutdown",
		Args:    command.Exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return a.shutdown(c.Context(), confirmed) },
	}
	c.Flags().StringVar(&confirmed, "confirm", "", confirmUsage)
	return c
}

func (a *app) shutdown(ctx context.Context, confirmed string) error {
	s, err := a.currentStatus(ctx)
	if err == nil && (!s.Valid || confirmed != "") {
		err = a.confirm(s, confirmed, "The instance will end without a quorum.")
	}
	if err != nil {
		return err
	}
	return a.SendRequest(ctx, publish.Order{Verb: publish.Shutdown, Force: !s.Valid}, "shutting down the cluster")
}

func (a *app) foundCommand() *cobra.Command {
	var abandon uint32
	var force bool
	c := &cobra.Command{
		Use:   "found --abandon INSTANCE",
		Short: "Abandon a lost cluster instance so that the founders can bootstrap a new one",
		Long: `Declare that an instance of the cluster is permanently lost, because a majority of its members lost
their state and it will never have a quorum again. The founder then stops waiting for that
instance. Run the command on a majority of the founders, while they have no leader. Surviving
members of the old instance join the new one. On a founder that has already joined a later
instance, the command succeeds and changes nothing. If the founder has heard another running
cluster of the same name during the outage, the command also lets it discard its record and join
that one.

Warning: if the old instance is still running elsewhere, this creates a second cluster. The command
fails if a member has reported a leader of that instance in the last 4 s, unless you give --force.
A lost founder must never start again with its state_dir. See docs/troubleshoot.md.`,
		Example: "  rollcall status\n  rollcall found --abandon 4",
	}
	c.Flags().Uint32Var(&abandon, "abandon", 0, "the lost `INSTANCE`; all earlier instances are abandoned too")
	c.Flags().BoolVar(&force, "force", false, "abandon the instance even if members still run it, which removes them from it")
	return a.RequestCommand(func() (publish.Order, error) {
		if abandon == 0 {
			return publish.Order{}, errors.New("specify the lost instance with --abandon INSTANCE; rollcall status shows its number")
		}
		return publish.Order{Verb: publish.Found, Abandon: abandon, Force: force}, nil
	}, c, "accepted; rollcall status shows this founder's instance and what it waits for")
}

func (a *app) readmitCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "readmit NODESET",
		Short: "Release nodes from quarantine or probation",
		Long: `Release nodes from quarantine or probation. They rejoin immediately.

A node is quarantined if it fails three times within ten minutes (see the key quarantine), so that
it cannot keep changing the view. Failures that were announced or shared with other nodes do not
count. A quarantine also ends by itself after ten minutes, and lasts twice as long each time.

A removed node is on probation while its link loses too many probes. The link is tested again after
1 second for the first five retries, then after 10 seconds, after 20, and so on.`,
		Example:           "  rollcall view -s quarantined,probation\n  rollcall readmit cn007",
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(a.CompleteNodes(view.Quarantined, view.Probation)),
		RunE: func(c *cobra.Command, args []string) error {
			nodes, err := command.ExpandNonEmpty(args[0])
			if err != nil {
				return err
			}
			ctx, cancel := a.WithTimeout(c.Context())
			defer cancel()
			if nodes, err = a.ResolveNames(ctx, nodes); err != nil {
				return err
			}
			for _, node := range nodes {
				if err := a.Client().Do(ctx, publish.Order{Verb: publish.Readmit, Node: node}); err != nil {
					return err
				}
			}
			a.Note("readmitted; rollcall wait %s alive returns once they are members", hostlist.Fold(nodes))
			return nil
		},
	}
}

// lineMax limits the length in bytes of a typed confirmation.
const lineMax = 256

// confirmUsage describes the flag --confirm.
const confirmUsage = "confirm with the cluster's `NAME` instead of typing it"

func (a *app) recoverCommand() *cobra.Command {
	var confirmed string
	c := &cobra.Command{
		Use:   "recover",
		Short: "Recover from quorum loss by removing unreachable voters",
		Long: `Force a cluster of several groups to continue with the top-level voters (seats) that remain. Use it
only if a majority of all voters is permanently lost, so that there will never be a quorum again.
Run it on a node that holds a seat. You must confirm by typing the cluster's name.

On a node that waits for a lost founder to withdraw its restart (code vote), the command cancels
that node's vote instead.

Warning: first make sure that the missing voters are really down. If they are only cut off, both
sides may continue and disagree. A lost founder must never start again with its state_dir. See
docs/troubleshoot.md.`,
		Example: "  rollcall status\n  rollcall recover",
		Args:    command.Exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.recover(c.Context(), confirmed)
		},
	}
	c.Flags().StringVar(&confirmed, "confirm", "", confirmUsage)
	return c
}

func (a *app) recover(ctx context.Context, confirmed string) error {
	s, err := a.currentStatus(ctx)
	if err == nil {
		err = a.confirm(s, confirmed, "The nodes that this node is waiting for will be declared failed.")
	}
	if err != nil {
		return err
	}
	return a.SendRequest(ctx, publish.Order{Verb: publish.Recover}, "accepted; rollcall status shows what this node is still waiting for")
}

// currentStatus fetches the node's status with a timeout of its own, so that the user has time to type afterward.
func (a *app) currentStatus(ctx context.Context) (*publish.StatusDocument, error) {
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	return a.Client().Status(ctx)
}

// confirm checks that confirmed is the cluster's name. If confirmed is empty, it states the command's effect and asks
// for the name.
func (a *app) confirm(s *publish.StatusDocument, confirmed, effect string) (err error) {
	if confirmed == "" {
		a.Note("Node %s: %s", s.Node, describeView(s))
		if s.Awaiting != "" {
			a.Note("Waiting: %s", s.Awaiting)
		}
		fmt.Fprintf(a.Stderr, "%s Type the cluster's name to continue: ", effect)
		if confirmed, err = a.readLine(); err != nil {
			return err
		}
	}
	if confirmed != s.Cluster {
		return fmt.Errorf("%.80q is not the name of this cluster; nothing was changed", confirmed)
	}
	return nil
}

// readLine reads one line from standard input.
func (a *app) readLine() (string, error) {
	if a.Stdin == nil {
		return "", errors.New("cannot prompt without standard input; give --confirm with the cluster's name")
	}
	s, err := bufio.NewReader(io.LimitReader(a.Stdin, lineMax)).ReadString('\n')
	if err != nil && s == "" {
		return "", fmt.Errorf("no confirmation was entered, so nothing was changed (%w)", err)
	}
	return strings.TrimSpace(s), nil
}
